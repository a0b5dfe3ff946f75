/** Tables: arrays of objects with a column for each key, fitted to a width. */

import { ownValue } from '../../protocol/records.js';
import { formatDuration, isEmptyValue } from '../spelling.js';
import { displayWidth, fitToWidth, truncateEnd } from '../terminal/cells.js';
import type { Look } from './look.js';
import { dim, type ScreenRow, span } from './row.js';
import { isDuration, isPlainObject, valueText } from './value.js';

/** Rows of a table that are shown. */
export const TABLE_ROWS_MAX = 200;
/** Narrowest that a column is squeezed to, and its head where its content is narrower still, cells. */
const COLUMN_MIN = 6;
const HEAD_MIN = 4;
/** Cells between two columns, and where not all fit otherwise. */
const GAP = 2;
const GAP_MIN = 1;

/** True for what is shown as a table: a list of objects that is not empty. */
export function isTable(value: unknown): value is readonly Readonly<Record<string, unknown>>[] {
  return Array.isArray(value) && value.length > 0 && value.every(isPlainObject);
}

interface Column {
  readonly key: string;
  readonly cells: readonly string[];
  /** Numbers stand at the right. */
  readonly numeric: boolean;
  /** No object has anything there. */
  readonly empty: boolean;
  /** Width of the widest cell. */
  readonly content: number;
  readonly width: number;
}

/** The rows of a table: a head, the objects, and a word about those left out. */
export function tableRows(list: readonly Readonly<Record<string, unknown>>[], width: number, look: Look): ScreenRow[] {
  const shown = list.slice(0, TABLE_ROWS_MAX);
  const { columns, between } = layoutOf(shown, width);
  const gap = (nth: number) => ' '.repeat(nth === 0 ? 0 : between);
  const head: ScreenRow = columns.map((each, nth) => dim(gap(nth) + cell(each, each.key.toUpperCase(), look)));
  const rows = shown.map(
    (_, line): ScreenRow => columns.map((each, nth) => span(gap(nth) + cell(each, each.cells[line] ?? '', look))),
  );
  const rest = list.length - shown.length;
  return rest > 0 ? [head, ...rows, [dim(`and ${rest} more`)]] : [head, ...rows];
}

/** True when each cell of the table can be read to its end. */
export function isReadable(list: readonly Readonly<Record<string, unknown>>[], width: number): boolean {
  return layoutOf(list, width).columns.every((each) => each.width >= each.content);
}

/** Columns with as many cells between two of them. */
interface TableLayout {
  readonly columns: readonly Column[];
  readonly between: number;
}

function layoutOf(list: readonly Readonly<Record<string, unknown>>[], width: number): TableLayout {
  const keys = [...new Set(list.flatMap((each) => Object.keys(each)))];
  return squeeze(
    keys.map((key) => column(key, list)),
    width,
  );
}

function column(key: string, list: readonly Readonly<Record<string, unknown>>[]): Column {
  const values = list.map((each) => ownValue(each, key));
  const cells = values.map((value) => span(cellText(key, value)).text);
  const filled = values.filter((value) => !isEmptyValue(value));
  const empty = filled.length === 0;
  const numeric = !empty && filled.every((value) => typeof value === 'number');
  const content = Math.max(...cells.map(displayWidth));
  return { key, cells, numeric, empty, content, width: Math.max(displayWidth(key), content) };
}

function cellText(key: string, value: unknown): string {
  if (isEmptyValue(value)) return '-';
  return isDuration(key, value) ? formatDuration(value) : valueText(value);
}

/**
 * Where not all fit, leaves out columns without content, then stands columns closer, then cuts heads, which can be guessed, and then takes from the widest. What
 * still does not fit is cut at the edge with the row.
 */
function squeeze(columns: readonly Column[], width: number): TableLayout {
  const excessOf = (some: readonly Column[], between: number) =>
    some.reduce((sum, each) => sum + each.width + between, -between) - width;
  const kept = excessOf(columns, GAP) > 0 ? columns.filter(({ empty }) => !empty) : columns;
  const between = excessOf(kept, GAP) > 0 ? GAP_MIN : GAP;
  const squeezed = kept.map((each) => ({ ...each, width: Math.min(each.width, width) }));
  for (let excess = excessOf(squeezed, between); excess > 0; excess--) {
    const target =
      roomiest(squeezed, ({ content }) => Math.max(content, HEAD_MIN)) ?? roomiest(squeezed, () => COLUMN_MIN);
    if (target === undefined) break;
    target.width--;
  }
  return { columns: squeezed, between };
}

/** The column that has the most to give above a width of its own; undefined when none has. */
function roomiest<T extends Column>(columns: readonly T[], least: (column: T) => number): T | undefined {
  let best: T | undefined;
  let most = 0;
  for (const column of columns) {
    const room = column.width - least(column);
    if (room > most) [best, most] = [column, room];
  }
  return best;
}

function cell(each: Column, text: string, look: Look): string {
  const cut = truncateEnd(text, each.width, look.glyphs.more);
  return fitToWidth(cut, each.width, each.numeric ? 'right' : 'left');
}
