/** The environment variables that lead a guarded program to the cluster of its lock. They contain no secret. */
import type { GlobalOptions } from '../../config/global-options.js';

/** Replaces inherited values, which can name another cluster. `addresses` are those of the cluster's nodes. */
export function withClusterVariables(
  environment: NodeJS.ProcessEnv,
  options: GlobalOptions,
  addresses: readonly string[],
): NodeJS.ProcessEnv {
  const nodes = addresses.join(',');
  return {
    ...environment,
    // With CONCORD_CONNECT, a nested `concord` would lose the login of this machine's node.
    ...(!options.isOwnNode && { CONCORD_CONNECT: options.connectName ?? nodes }),
    CONCORD_NODES: nodes,
  };
}
