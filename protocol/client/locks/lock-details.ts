/** Reads the holders and waiters of a lock, with the host and the process ID of each. */

import type { ArgumentOf, ResultOf } from '../../schema/operations.js';
import { SESSION_PROCESS } from '../../schema/services/sessions.js';
import type { CallResponse } from '../session/types.js';

/** Sends one read to the coordination group. */
export type LockReader = (
  name: 'lock.describe',
  argument: ArgumentOf<'lock.describe'>,
) => Promise<CallResponse<ResultOf<'lock.describe'>>>;

export type LockDetails = ReturnType<typeof decodeLock>;

/** Reads a lock with all its holders and waiters. The value is null if it has neither. `receipt` is the last page's. */
export async function readLock(
  read: LockReader,
  lock: string,
): Promise<{ readonly receipt: CallResponse; readonly value: LockDetails | null }> {
  let { receipt, value } = await readLockPage(read, [lock]);
  if (value === null) return { receipt, value };
  const { holders, queue } = value;
  for (let page = value; holders.length < page.holderCount || queue.length < page.waiterCount;) {
    const next = await readLockPage(read, [lock, holders.length, queue.length]);
    if (next.value === null) break;
    page = next.value;
    if (page.holders.length + page.queue.length === 0) break;
    receipt = next.receipt;
    holders.push(...page.holders);
    queue.push(...page.queue);
  }
  return { receipt, value };
}

/** Reads one page of a lock's holders and waiters. */
export async function readLockPage(read: LockReader, argument: ArgumentOf<'lock.describe'>) {
  const receipt = await read('lock.describe', argument);
  const [value, processes] = receipt.value;
  return { receipt, value: value && decodeLock(value, processes) };
}

/** Decodes one page of `lock.find`. `holderCount` and `waiterCount` are totals of all pages. Modes stay numeric. */
export function decodeLock(value: NonNullable<ResultOf<'lock.find'>>, processes: ProcessRows = []) {
  const [lock, token, holderRows, waiterRows, holderCount, waiterCount, delay_ms] = value;
  const processOf = decodeProcesses(processes);
  const holders = holderRows.map(([session, client, owner, mode, count, age, left, note]) => {
    return { session, client, owner, mode, count, age, left: left || null, note: note || null, ...processOf(session) };
  });
  const queue = waiterRows.map(([session, client, owner, mode, age, left, conversion]) => {
    return { session, client, owner, mode, age, left, conversion, ...processOf(session) };
  });
  return { lock, token, holders, queue, holderCount, waiterCount, delay_ms };
}

type ProcessRows = ResultOf<'lock.describe'>[1];

/** Returns a lookup by session ID. Both fields are null for a lease, and for a session that reported no process. */
export function decodeProcesses(rows: ProcessRows): (session: number) => { host: string | null; pid: number | null } {
  const bySession = new Map(rows.map(SESSION_PROCESS.toFields).map((process) => [process.session, process]));
  return (session) => ({ host: bySession.get(session)?.host || null, pid: bySession.get(session)?.pid || null });
}
