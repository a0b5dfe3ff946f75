/** The locks panel: contended and recently acquired locks, with their holders, hold time and waiters. */

import { formatAge } from '../../format/format.js';
import { type LockRow, OWN_CLIENT_LABEL, selectLocks } from '../state/lock-rows.js';
import { figureColumn, fittedColumn, type LivePanel, listPanel, type PanelColumn } from './live-panel.js';
import { maskSessionIds } from './masked-names.js';
import { dim, type ScreenRow, span, type TextSpan } from './row.js';

export const LOCK_PANEL: LivePanel = {
  name: 'locks',
  example: 'acquire deploy',
  ...listPanel(selectLocks, lockColumns, (lock) => [
    span(` ${maskSessionIds(lock.name)}`, { bold: true }),
    ...(lock.held === 0 ? [dim(' not held')] : [dim(' held by '), holdersSpan(lock)]),
    ...(lock.waiting > 0 ? [span(` ${lock.waiting} waiting`, { tone: 'warn' })] : []),
    span(' '),
  ]),
};

function lockColumns(width: number): PanelColumn<LockRow>[] {
  return [
    fittedColumn('LOCK', width < 50 ? 10 : 28, (lock) => span(maskSessionIds(lock.name))),
    fittedColumn('HELD BY', width < 50 ? 9 : 20, holdersSpan),
    figureColumn('FOR', 6, ({ heldFor_ms, held }) => (held === 0 ? dim('-') : span(formatAge(heldFor_ms)))),
    { header: width < 50 ? 'NEXT' : 'WAIT QUEUE', width: 0, cell: waitersRow },
  ];
}

/** The number of several holders or waiters comes first, where a narrow column does not truncate it. */
function countedNames(names: readonly string[], count: number, separator: string): string {
  return `${count > 1 ? `${count}: ` : ''}${names.join(separator)}`;
}

function holdersSpan({ holders, held }: LockRow): TextSpan {
  const text = countedNames(holders, held, ' ');
  return span(text === '' ? '-' : text, { bold: holders.includes(OWN_CLIENT_LABEL) });
}

function waitersRow({ queue, waiting }: LockRow): ScreenRow {
  if (waiting === 0) return [dim('-')];
  return [span(countedNames(queue, waiting, '  '), { tone: 'warn' })];
}
