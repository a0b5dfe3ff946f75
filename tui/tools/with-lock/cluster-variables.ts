/** The environment variables that lead a guarded program to the cluster of its lock. They contain no secret. */
import type { GlobalOptions } from '../../config/global-options.js';
import { isLocalFallback } from '../../connection/local-fallback.js';

/** Returns `environment` with the variables that it lacks. `addresses` are those of the cluster's nodes. */
export function withClusterVariables(
  environment: NodeJS.ProcessEnv,
  options: GlobalOptions,
  addresses: readonly string[],
): NodeJS.ProcessEnv {
  const nodes = addresses.join(',');
  // A nested `concord` finds these clusters itself. By address, it would lose the node's login or the fallback warning.
  const isFoundAgain = options.isOwnNode === true || isLocalFallback(options);
  return {
    ...environment,
    ...(!isFoundAgain && { CONCORD_CONNECT: environment['CONCORD_CONNECT'] || (options.connectName ?? nodes) }),
    CONCORD_NODES: environment['CONCORD_NODES'] || nodes,
  };
}
