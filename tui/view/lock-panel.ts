/** The locks that somebody waits for or got last: who has them, for how long, and who comes next. */
import { type LockRow, OWN_CLIENT_LABEL, selectLocks } from '../session/locks.js';
import { formatAge } from '../spelling.js';
import type { LivePanel } from './live-panel.js';
import { type Column, fittedColumn, listing } from './live-panel.js';
import { dim, type ScreenRow, type Span, span } from './row.js';

export const LOCKS: LivePanel = {
  name: 'locks',
  example: 'acquire deploy',
  ...listing(selectLocks, columnsOf, (lock) => [
    span(` ${lock.name}`, { bold: true }),
    ...(lock.held === 0 ? [dim(' not held')] : [dim(' held by '), holdersOf(lock)]),
    ...(lock.waiting > 0 ? [span(` ${lock.waiting} waiting`, { tone: 'warn' })] : []),
    span(' '),
  ]),
};

function columnsOf(width: number): Column<LockRow>[] {
  return [
    fittedColumn('LOCK', width < 50 ? 10 : 28, (lock) => span(lock.name)),
    fittedColumn('HELD BY', width < 50 ? 9 : 20, holdersOf),
    { head: 'FOR', width: 6, cell: ({ age, held }) => (held === 0 ? dim('-') : span(formatAge(age))) },
    { head: width < 50 ? 'NEXT' : 'WAIT QUEUE', width: 0, cell: waitersOf },
  ];
}

function holdersOf({ holders, held }: LockRow): Span {
  const more = held - holders.length;
  const text = [...holders, ...(more > 0 ? [`+${more}`] : [])].join(' ');
  return span(text === '' ? '-' : text, { bold: holders.includes(OWN_CLIENT_LABEL) });
}

function waitersOf({ queue, waiting }: LockRow): ScreenRow {
  if (waiting === 0) return [dim('-')];
  const more = waiting - queue.length;
  return [span(queue.join('  '), { tone: 'warn' }), ...(more > 0 ? [dim(`  and ${more} more`)] : [])];
}
