/** Decides which exceptions stop only one replica or request, and describes why a replica has stopped. */

import { clipText } from '../../../protocol/encoding/fields.js';
import { ConcordError } from '../../../protocol/errors.js';
import type { ReplicaStop } from '../../../protocol/schema/node-state.js';
import type { LogPosition } from '../../engine/service.js';
import { InvariantError } from '../../raft/types.js';
import { StorageError } from '../../storage/errors.js';

/** Exception messages are truncated to this length in status and errors. The node's log has the full text. */
const ERROR_LENGTH_MAX = 200;

/** Why a replica has stopped: a software fault, or `discarded` if it has deleted its state to make space for a snapshot. */
export type StopReason = ReplicaStop | (Omit<ReplicaStop, 'cause'> & { readonly cause: 'discarded' });

/** Returns false for disk errors, corruption and violated Raft invariants, which make the whole node untrustworthy. */
export function isConfinedToReplica(error: unknown): boolean {
  if (error instanceof ConcordError) return true;
  // The operating system reports codes such as EIO, and LMDB reports numbers.
  const { code } = Object(error);
  const isDiskError = error instanceof StorageError || typeof code === 'number' || /^E[A-Z]+$/.test(code);
  return !isDiskError && !(error instanceof InvariantError);
}

export function errorText(error: unknown): string {
  return clipText(error instanceof Error ? error.message : String(error), ERROR_LENGTH_MAX);
}

export function createReplicaStop(
  cause: ReplicaStop['cause'],
  { index, term }: Pick<LogPosition, 'index' | 'term'>,
  error: unknown,
  operation = '',
): ReplicaStop {
  return { cause, index, term, operation, error: errorText(error) };
}

/** Creates the error for requests to a stopped replica. Clients of every release retry NO_LEADER on other nodes. */
export function replicaStoppedError(
  group: string,
  { cause, index, operation }: StopReason,
  definite: boolean,
): ConcordError {
  if (cause === 'discarded')
    return new ConcordError('NO_LEADER', `the replica of ${group} is waiting for a snapshot`, { definite });
  const entry = `entry ${index}${operation === '' ? '' : ` (${operation})`}`;
  const message = `the replica of ${group} is stopped at ${entry} by a software fault: run \`concord health\``;
  return new ConcordError('NO_LEADER', message, { definite });
}
