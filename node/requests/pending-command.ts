/** A valid command that the leader has not proposed yet. */
import type { ConcordError } from '../../protocol/errors.js';
import { type Requester, sendFailure } from '../network/client.js';
import type { Replica } from '../replication/replicas/replica.js';
import { REQUEST_OUTCOMES } from '../stats/request-counts.js';

export interface PendingCommand {
  readonly client: Requester;
  readonly correlation: number;
  readonly session: number;
  readonly operation: number;
  /** The operation of the rejected command that this `lane.void` replaces, or 0. */
  readonly replacedOperation: number;
  /** For a batch in which `lane.void` replaces a rejected command: the operations that the client has sent. */
  readonly batchOperations?: readonly number[] | undefined;
  readonly needsSpace: boolean;
  readonly isUnsequenced: boolean;
  /** The session that this command closes, or 0. */
  readonly closedSession: number;
  /**
   * The newest session that the command refers to and that this node must know before it proposes, or 0. A backup
   * replica must exist so that its end is detected later, and closing a session depends on whether it is a cache.
   */
  readonly requiredSession: number;
  readonly bytes: Buffer;
  readonly replica: Replica;
  /** Arrival time, in monotonic ms. */
  readonly arrivedAt: number;
  /** Monotonic time in ms by which the command must be proposed. */
  readonly deadline: number;
}

export function rejectCommand(
  { client, correlation, operation, replica }: PendingCommand,
  error: ConcordError,
): 'rejected' {
  replica.counts.commands.increment(operation, REQUEST_OUTCOMES.failed);
  sendFailure(client, correlation, error);
  return 'rejected';
}
