/** Formats rows as an aligned table or as single lines. */
import { escapeHidden, formatValue } from '../syntax/format-value.js';
import { displayWidth, fitToWidth } from '../terminal/cells.js';
import { isEmptyValue, truncate } from './format.js';

/** Table cells with more characters than this are not aligned, and are truncated on a terminal. */
export const CELL_LENGTH_MAX = 100;
/** ASCII, because line mode prints text unchanged in every locale. */
const ELLIPSIS = '...';

const DURATION_MS_COLUMNS: ReadonlySet<string> = new Set([
  'since',
  'ttl',
  'age',
  'left',
  'delay',
  'oldest',
  'until',
  'running',
  'every',
  'pausedFor',
  'limitedFor',
]);

export type TableRow = object;

/** The keys of the first row form the header. Returns '' for no rows. Truncates cells longer than `cell_max`. */
export function formatTable(rows: readonly TableRow[], cell_max = Number.POSITIVE_INFINITY): string {
  const columns = Object.keys(rows[0] ?? {});
  const values = rows.map((row) => new Map<string, unknown>(Object.entries(row)));
  const lines = [
    columns,
    ...values.map((row) => columns.map((column) => truncate(formatCell(column, row.get(column)), cell_max, ELLIPSIS))),
  ];
  const widths = columns.map((_, i) => lines.reduce((max, line) => Math.max(max, widthForAlignment(line[i] ?? '')), 0));
  const alignsRight = columns.map((column) => values.every((row) => isRightAligned(column, row.get(column))));
  return lines
    .map((line) =>
      line
        .map((text, i) =>
          isLongCell(text) ? text : fitToWidth(text, widths[i] ?? 0, alignsRight[i] ? 'right' : 'left'),
        )
        .join('  ')
        .trimEnd(),
    )
    .join('\n');
}

/** A long cell counts as width 0, because it would otherwise pad every other cell in its column. */
function widthForAlignment(text: string): number {
  return isLongCell(text) ? 0 : displayWidth(text);
}

function isLongCell(text: string): boolean {
  return text.length > CELL_LENGTH_MAX;
}

export function formatTableOrNone(rows: readonly TableRow[], cell_max?: number): string {
  return rows.length === 0 ? '(none)' : formatTable(rows, cell_max);
}

/** Formats one row on one line: `queue default  id 12`. */
export function formatRecord(row: TableRow, cell_max = Number.POSITIVE_INFINITY): string {
  return Object.entries(row)
    .map(([column, value]) => `${column} ${truncate(formatCell(column, value), cell_max, ELLIPSIS)}`)
    .join('  ');
}

function formatCell(column: string, value: unknown): string {
  if (isEmptyValue(value)) return '-';
  if (typeof value === 'number' && DURATION_MS_COLUMNS.has(column)) return formatRoundedDuration(value);
  if (typeof value === 'string') return escapeHidden(value);
  if (Array.isArray(value)) return value.map((item) => formatCell(column, item)).join(',');
  return formatValue(value);
}

export function formatRoundedDuration(ms: number): string {
  if (ms < 1000) return `${Math.round(ms)}ms`;
  if (ms < 120_000) return `${Math.round(ms / 1000)}s`;
  if (ms < 7_200_000) return `${Math.round(ms / 60_000)}m`;
  return `${Math.round(ms / 3_600_000)}h`;
}

function isRightAligned(column: string, value: unknown): boolean {
  return value === null || (typeof value === 'number' && !DURATION_MS_COLUMNS.has(column));
}
