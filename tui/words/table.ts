/** Rows as an aligned table, or as single lines. */
import { escapeHidden, formatValue } from '../grammar/write.js';
import { isEmptyValue, truncate } from '../spelling.js';
import { displayWidth, fitToWidth } from '../terminal/cells.js';

/** Longest cell that is never cut, in letters. */
export const CELL_LENGTH_MAX = 100;

/** Columns that hold milliseconds. */
const DURATION_COLUMNS: ReadonlySet<string> = new Set([
  'since',
  'ttl',
  'age',
  'left',
  'delay',
  'oldest',
  'until',
  'every',
]);

/** A row of a table: its keys are the columns. */
export type TableRow = object;

/** A table with a head. Its columns are the keys of the first row. '' when there are no rows. Cells of more than `most` letters are cut. */
export function formatTable(rows: readonly TableRow[], cell_max = Number.POSITIVE_INFINITY): string {
  const columns = Object.keys(rows[0] ?? {});
  const values = rows.map((row) => new Map<string, unknown>(Object.entries(row)));
  const lines = [
    columns,
    ...values.map((row) => columns.map((column) => truncate(formatCell(column, row.get(column)), cell_max))),
  ];
  const widths = columns.map((_, i) => Math.max(...lines.map((line) => requiredWidth(line[i] ?? ''))));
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

/** The width that a column needs for this cell. A long cell does not count: it would fill all other cells of its column with spaces. */
function requiredWidth(text: string): number {
  return isLongCell(text) ? 0 : displayWidth(text);
}

function isLongCell(text: string): boolean {
  return text.length > CELL_LENGTH_MAX;
}

/** The table of these rows, or `(none)`. */
export function formatTableOrNone(rows: readonly TableRow[], cell_max?: number): string {
  return rows.length === 0 ? '(none)' : formatTable(rows, cell_max);
}

/** One row on one line: `queue default  id 12`. */
export function formatRecord(row: TableRow, cell_max = Number.POSITIVE_INFINITY): string {
  return Object.entries(row)
    .map(([column, value]) => `${column} ${truncate(formatCell(column, value), cell_max)}`)
    .join('  ');
}

/** A value as the text of a cell; `-` for a void one. */
function formatCell(column: string, value: unknown): string {
  if (isEmptyValue(value)) return '-';
  if (typeof value === 'number' && DURATION_COLUMNS.has(column)) return formatRoundedDuration(value);
  if (typeof value === 'string') return escapeHidden(value);
  if (Array.isArray(value)) return value.map((item) => formatCell(column, item)).join(',');
  return formatValue(value);
}

/** A duration as people type it, rounded to one unit: 350ms, 4s, 12m, 3h. */
function formatRoundedDuration(ms: number): string {
  if (ms < 1000) return `${Math.round(ms)}ms`;
  if (ms < 120_000) return `${Math.round(ms / 1000)}s`;
  if (ms < 7_200_000) return `${Math.round(ms / 60_000)}m`;
  return `${Math.round(ms / 3_600_000)}h`;
}

function isRightAligned(column: string, value: unknown): boolean {
  return value === null || (typeof value === 'number' && !DURATION_COLUMNS.has(column));
}
