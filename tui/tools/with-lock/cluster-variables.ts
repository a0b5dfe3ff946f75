/** The environment variables that lead a guarded program to the cluster of its lock. They contain no secret. */
import type { GlobalOptions } from '../../config/global-options.js';

/** Returns `environment` with the variables that it lacks. `addresses` are those of the cluster's nodes. */
export function withClusterVariables(
  environment: NodeJS.ProcessEnv,
  options: GlobalOptions,
  addresses: readonly string[],
): NodeJS.ProcessEnv {
  const nodes = addresses.join(',');
  return {
    ...environment,
    // With CONCORD_CONNECT, a nested `concord` would lose the login of this machine's node.
    ...(!options.isOwnNode && { CONCORD_CONNECT: environment['CONCORD_CONNECT'] || (options.connectName ?? nodes) }),
    CONCORD_NODES: environment['CONCORD_NODES'] || nodes,
  };
}
