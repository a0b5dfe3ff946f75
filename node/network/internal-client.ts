/**
 * The node as a client of its own cluster. Only a leader can propose, and nodes do not forward commands, so a node
 * sends its own commands as any client does: to the leader, in a session, and exactly once.
 *
 * The node's cache shares this connection, so that a node has only one session. The cache opens and ends that session,
 * because its cache lines are all that the session holds. A command waits until the session is open.
 */

import { createCacheConnection } from '../../protocol/client/cache/host.js';
import type { ClusterConnection } from '../../protocol/client/session/connection.js';
import { submitCommand } from '../../protocol/client/session/internal-command.js';
import { encode } from '../../protocol/encoding/codec.js';
import type { Env } from '../../protocol/platform/env.js';
import { type ArgumentOf, OPERATIONS, type OperationName, type ResultOf } from '../../protocol/schema/operations.js';
import { COORDINATION_GROUP } from '../../protocol/schema/routing.js';
import { CACHE_CLIENT_PREFIX } from '../../protocol/schema/services/cache.js';

export class InternalClient {
  readonly connection: ClusterConnection;

  constructor(id: string, env: Env) {
    // Nodes of every release find each other's caches by this client ID.
    this.connection = createCacheConnection({ clientId: CACHE_CLIENT_PREFIX.node + id, cluster: '' }, env);
  }

  /**
   * Runs a command in the coordination group. `done` gets undefined if it failed or its outcome is unknown. The command
   * has no timeout and follows leader changes, so it can apply long after this call.
   */
  runCommand<N extends OperationName>(
    name: N,
    argument: ArgumentOf<N>,
    done: (result: ResultOf<N> | undefined) => void,
  ): void {
    const command = { operation: OPERATIONS[name].number, body: encode(argument), mustRun: true };
    submitCommand(this.connection, COORDINATION_GROUP, command, (result) => done(result as ResultOf<N> | undefined));
  }
}
