/** The locks panel: contended and recently acquired locks, with their mode, holders, hold time and waiters. */

import { formatAge } from '../../format/format.js';
import { describeParty, hasOwnClient, type LockRow, selectLocks } from '../state/lock-rows.js';
import { figureColumn, fittedColumn, type LivePanel, listPanel, type PanelColumn } from './live-panel.js';
import { maskSessionIds } from './masked-names.js';
import { dim, type ScreenRow, span, type TextSpan } from './row.js';

export const LOCK_PANEL: LivePanel = {
  name: 'locks',
  example: 'acquire deploy',
  ...listPanel(selectLocks, lockColumns, (lock) => [
    span(` ${maskSessionIds(lock.name)}`, { bold: true }),
    ...(lock.mode === null ? [dim(' not held')] : [span(` ${lock.mode}`), dim(' by '), holdersSpan(lock)]),
    ...(lock.waiting > 0 ? [span(` ${lock.waiting} waiting`, { tone: 'warn' })] : []),
    ...(hasToken(lock) ? [dim(` token ${lock.token}`)] : []),
    span(' '),
  ]),
};

/** A narrow panel abbreviates the mode, to make room for the fencing token. */
const SHORT_MODES = { exclusive: 'excl', update: 'upd', shared: 'shrd' } as const;
/** The cells that a narrow panel needs for its other columns. The waiters matter more than a long token. */
const WIDTH_WITHOUT_TOKEN = 32;

function hasToken({ token, held }: LockRow): boolean {
  return token !== undefined && held > 0;
}

function lockColumns(width: number, visible: readonly LockRow[]): PanelColumn<LockRow>[] {
  const digits = Math.max(0, ...visible.filter(hasToken).map(({ token }) => String(token).length));
  const showsToken = digits > 0 && width >= WIDTH_WITHOUT_TOKEN + Math.max('TOKEN'.length, digits);
  const tokenSpan = (lock: LockRow) => (hasToken(lock) ? span(String(lock.token)) : dim('-'));
  return [
    fittedColumn('LOCK', width < 50 ? 10 : 28, (lock) => span(maskSessionIds(lock.name))),
    figureColumn('MODE', 4, ({ mode }) =>
      mode === null ? dim('-') : span(showsToken && width < 50 ? SHORT_MODES[mode] : mode),
    ),
    fittedColumn('HELD BY', width < 50 ? 9 : width < 100 ? 20 : 40, holdersSpan),
    ...(showsToken ? [figureColumn('TOKEN', 'TOKEN'.length, tokenSpan)] : []),
    { ...figureColumn('FOR', showsToken ? 4 : 6, holdTimeSpan), panelWidthMin: 50 },
    { header: width < 50 ? 'NEXT' : 'WAIT QUEUE', width: 0, cell: waitersRow },
  ];
}

/** The number of several holders or waiters comes first, where a narrow column does not truncate it. */
function countedNames(names: readonly string[], count: number, separator: string): string {
  return `${count > 1 ? `${count}: ` : ''}${names.join(separator)}`;
}

function holdTimeSpan({ heldFor_ms, held }: LockRow): TextSpan {
  return held === 0 ? dim('-') : span(formatAge(heldFor_ms));
}

function holdersSpan({ mode, holders, held }: LockRow): TextSpan {
  const text = countedNames(
    holders.map((holder) => describeParty(holder, mode)),
    held,
    ' ',
  );
  return span(text === '' ? '-' : text, { bold: hasOwnClient(holders) });
}

function waitersRow({ queue, waiting }: LockRow): ScreenRow {
  if (waiting === 0) return [dim('-')];
  return [
    span(
      countedNames(
        queue.map((waiter) => describeParty(waiter)),
        waiting,
        '  ',
      ),
      { tone: 'warn' },
    ),
  ];
}
