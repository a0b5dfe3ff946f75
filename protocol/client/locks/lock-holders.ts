/** Implements `NamedLock.holders()`. */
import { COORDINATION_DESTINATION } from '../../schema/routing.js';
import { type LockModeNumber, lockModeName } from '../../schema/services/locks.js';
import { checkName } from '../session/arguments.js';
import { fullResponse } from '../session/calls/results.js';
import type { ClusterConnection } from '../session/connection.js';
import type { CallOptions } from '../session/types.js';
import { type LockReader, readLock } from './lock-details.js';
import { LOCK_OPTIONS } from './options.js';
import type { LockHolder } from './types.js';

export async function readHolders(
  connection: ClusterConnection,
  name: string,
  options?: CallOptions,
): Promise<LockHolder[]> {
  const remainingOptions = connection.compatibility.startDeadline(LOCK_OPTIONS.holders.check(options));
  const read: LockReader = (operation, argument) =>
    connection.readAt(COORDINATION_DESTINATION, operation, argument, remainingOptions(), fullResponse);
  const { value: lock } = await readLock(read, checkName('the lock name', name));
  if (lock === null) return [];
  return lock.holders.map(({ client, host, pid, session, owner, mode, age, note }) => ({
    clientId: client,
    host,
    pid,
    session,
    owner,
    mode: lockModeName(mode as LockModeNumber),
    token: lock.token,
    held_ms: age,
    note: note ?? '',
  }));
}
