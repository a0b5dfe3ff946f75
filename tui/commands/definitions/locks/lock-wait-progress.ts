/** Reports the lock's holders and the command's position in the wait queue while a command waits for a lock. */

import type { LockDetails } from '../../../../protocol/client/locks/lock-details.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { lockModeWord } from '../../../../protocol/schema/services/locks.js';
import type { CommandCall } from '../../../connection/command-call.js';
import { escapeHidden } from '../../../syntax/format-value.js';
import { formatList } from '../../../syntax/names.js';
import { findLock } from './lock-pages.js';

const POLL_INTERVAL_MS = 1000;

/** Returns `ci-7 holds build (shared), and you are waiter 2 of 3`, or null if the owner is not waiting for the lock. */
function describePosition({ lock, holders, queue }: LockDetails, session: number, owner: number): string | null {
  const position = queue.findIndex((waiter) => waiter.session === session && waiter.owner === owner) + 1;
  if (position === 0) return null;
  const positionText = position === 1 ? 'you are next' : `you are waiter ${position} of ${queue.length}`;
  const names = [...new Set(holders.map(({ session: id, client }) => escapeHidden(client) || `session ${id}`))];
  const name = escapeHidden(lock);
  const modes = [...new Set(holders.map(({ mode }) => lockModeWord(mode)))].join(', ');
  return names.length === 0
    ? `${name} will be free soon, and ${positionText}`
    : `${formatList(names)} ${names.length === 1 ? 'holds' : 'hold'} ${name} (${modes}), and ${positionText}`;
}

/** Awaits `acquisition`, and periodically reports the command's position in the wait queue. */
export async function withWaitPosition<T>(
  locks: readonly string[],
  cluster: Cluster,
  call: CommandCall,
  acquisition: Promise<T>,
): Promise<T> {
  let isDone = false;
  let timer: NodeJS.Timeout | undefined;
  const poll = async (): Promise<void> => {
    const text = await fetchWaitPosition(locks, cluster, call).catch(() => null);
    if (isDone) return;
    if (text !== null) call.reportProgress(text);
    timer = setTimeout(poll, POLL_INTERVAL_MS);
  };
  // Delay the first poll, so that an immediate grant prints nothing.
  timer = setTimeout(poll, POLL_INTERVAL_MS / 4);
  try {
    return await acquisition;
  } finally {
    isDone = true;
    clearTimeout(timer);
  }
}

/** Describes the wait for the first lock that the owner is queued on. Locks are acquired one at a time. */
async function fetchWaitPosition(
  locks: readonly string[],
  cluster: Cluster,
  call: CommandCall,
): Promise<string | null> {
  const { owner } = call.locks.getLockContext(cluster);
  for (const lock of locks) {
    const { value: details } = await findLock(cluster, lock, call.callOptions(call.node));
    const text = details === null ? null : describePosition(details, cluster.session.id, owner);
    if (text !== null) return text;
  }
  return null;
}
