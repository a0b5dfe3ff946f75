/** Whoever waits for a lock is told who holds it, and its own place in line. */
import type { Cluster } from '../../protocol/client/types.js';
import { escapeHidden } from '../grammar/write.js';
import { formatList } from '../names.js';
import type { Call } from './call.js';
import { type Found, findLock } from './lock-pages.js';

/** How often a command that waits looks who is before it, ms. */
const LOOK_MS = 1000;

/** `ci-7 holds build, and you are waiter 2 of 3`, or null when the owner does not wait for that lock. */
function placeText({ lock, holders, queue }: Found, session: number, owner: number): string | null {
  const place = queue.findIndex((one) => one.session === session && one.owner === owner) + 1;
  if (place === 0) return null;
  const line = place === 1 ? 'you are next' : `you are waiter ${place} of ${queue.length}`;
  const names = [...new Set(holders.map(({ session: id, client }) => escapeHidden(client) || `session ${id}`))];
  const name = escapeHidden(lock);
  return names.length === 0
    ? `${name} will be free soon, and ${line}`
    : `${formatList(names)} ${names.length === 1 ? 'holds' : 'hold'} ${name}, and ${line}`;
}

/** What `taking` comes to; while it waits for one of the locks, the command tells who is before it. */
export async function tellingPlace<T>(
  locks: readonly string[],
  cluster: Cluster,
  call: Call,
  taking: Promise<T>,
): Promise<T> {
  let isOver = false;
  let timer: NodeJS.Timeout | undefined;
  const look = async (): Promise<void> => {
    const text = await placeAmong(locks, cluster, call).catch(() => null);
    if (isOver) return;
    if (text !== null) call.tell(text);
    timer = setTimeout(look, LOOK_MS);
  };
  // What is granted at once needs no word.
  timer = setTimeout(look, LOOK_MS / 4);
  try {
    return await taking;
  } finally {
    isOver = true;
    clearTimeout(timer);
  }
}

/** The first of the locks that is waited for: they are taken one after the other. */
async function placeAmong(locks: readonly string[], cluster: Cluster, call: Call): Promise<string | null> {
  const { owner } = call.locks.owner(cluster);
  for (const lock of locks) {
    const { value: found } = await findLock(cluster, lock, call.asking(call.node));
    const text = found === null ? null : placeText(found, cluster.session.id, owner);
    if (text !== null) return text;
  }
  return null;
}
