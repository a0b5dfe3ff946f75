/** Whoever waits for a lock is told who holds it, and its own place in line. */
import type { Cluster } from '../../protocol/client/types.js';
import { escapeHidden } from '../grammar/write.js';
import { formatList } from '../names.js';
import type { CommandCall } from './call.js';
import { findLock, type LockDetails } from './lock-pages.js';

/** How often a command that waits looks who is before it, ms. */
const POLL_INTERVAL_MS = 1000;

/** `ci-7 holds build, and you are waiter 2 of 3`, or null when the owner does not wait for that lock. */
function describePosition({ lock, holders, queue }: LockDetails, session: number, owner: number): string | null {
  const position = queue.findIndex((waiter) => waiter.session === session && waiter.owner === owner) + 1;
  if (position === 0) return null;
  const positionText = position === 1 ? 'you are next' : `you are waiter ${position} of ${queue.length}`;
  const names = [...new Set(holders.map(({ session: id, client }) => escapeHidden(client) || `session ${id}`))];
  const name = escapeHidden(lock);
  return names.length === 0
    ? `${name} will be free soon, and ${positionText}`
    : `${formatList(names)} ${names.length === 1 ? 'holds' : 'hold'} ${name}, and ${positionText}`;
}

/** What `taking` comes to; while it waits for one of the locks, the command tells who is before it. */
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
  // What is granted at once needs no word.
  timer = setTimeout(poll, POLL_INTERVAL_MS / 4);
  try {
    return await acquisition;
  } finally {
    isDone = true;
    clearTimeout(timer);
  }
}

/** The first of the locks that is waited for: they are taken one after the other. */
async function fetchWaitPosition(
  locks: readonly string[],
  cluster: Cluster,
  call: CommandCall,
): Promise<string | null> {
  const { owner } = call.locks.owner(cluster);
  for (const lock of locks) {
    const { value: details } = await findLock(cluster, lock, call.callOptions(call.node));
    const text = details === null ? null : describePosition(details, cluster.session.id, owner);
    if (text !== null) return text;
  }
  return null;
}
