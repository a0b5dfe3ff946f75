/** Renders an array of objects as a table with one column per key, fitted to a width. */

import { ownValue } from '../../../protocol/util/records.js';
import { formatDuration, isEmptyValue } from '../../format/format.js';
import { displayWidth, fitToWidth, truncateEnd } from '../../terminal/cells.js';
import { dim, type ScreenRow, span } from './row.js';
import type { Theme } from './theme.js';
import { formatCellValue, isDuration, isPlainObject } from './value-row.js';

export const TABLE_ROWS_MAX = 200;
/** Minimum column width when a table is shrunk. A column with narrower content can shrink to `HEADER_WIDTH_MIN`. */
const COLUMN_WIDTH_MIN = 6;
const HEADER_WIDTH_MIN = 4;
/** Spaces between two columns. `COLUMN_GAP_MIN` applies if the table does not fit otherwise. */
const COLUMN_GAP = 2;
const COLUMN_GAP_MIN = 1;

export function isTable(value: unknown): value is readonly Readonly<Record<string, unknown>>[] {
  return Array.isArray(value) && value.length > 0 && value.every(isPlainObject);
}

interface TableColumn {
  readonly key: string;
  readonly cells: readonly string[];
  readonly isNumeric: boolean;
  readonly isEmpty: boolean;
  readonly contentWidth: number;
  readonly width: number;
}

export function tableRows(
  list: readonly Readonly<Record<string, unknown>>[],
  width: number,
  theme: Theme,
): ScreenRow[] {
  const visible = list.slice(0, TABLE_ROWS_MAX);
  const { columns, gapWidth } = layOutTable(visible, width);
  const gap = (index: number) => ' '.repeat(index === 0 ? 0 : gapWidth);
  const header: ScreenRow = columns.map((column, index) =>
    dim(gap(index) + formatCell(column, column.key.toUpperCase(), theme)),
  );
  const rows = visible.map(
    (_, line): ScreenRow =>
      columns.map((column, index) => span(gap(index) + formatCell(column, column.cells[line] ?? '', theme))),
  );
  const omitted = list.length - visible.length;
  return omitted > 0 ? [header, ...rows, [dim(`and ${omitted} more`)]] : [header, ...rows];
}

export function fitsUntruncated(list: readonly Readonly<Record<string, unknown>>[], width: number): boolean {
  return layOutTable(list, width).columns.every((column) => column.width >= column.contentWidth);
}

interface TableLayout {
  readonly columns: readonly TableColumn[];
  readonly gapWidth: number;
}

function layOutTable(list: readonly Readonly<Record<string, unknown>>[], width: number): TableLayout {
  const keys = [...new Set(list.flatMap((record) => Object.keys(record)))];
  return shrinkToFit(
    keys.map((key) => measureColumn(key, list)),
    width,
  );
}

function measureColumn(key: string, list: readonly Readonly<Record<string, unknown>>[]): TableColumn {
  const values = list.map((record) => ownValue(record, key));
  const cells = values.map((value) => span(cellText(key, value)).text);
  const filled = values.filter((value) => !isEmptyValue(value));
  const isEmpty = filled.length === 0;
  const isNumeric = !isEmpty && filled.every((value) => typeof value === 'number');
  const contentWidth = Math.max(...cells.map(displayWidth));
  return { key, cells, isNumeric, isEmpty, contentWidth, width: Math.max(displayWidth(key), contentWidth) };
}

function cellText(key: string, value: unknown): string {
  if (isEmptyValue(value)) return '-';
  return isDuration(key, value) ? formatDuration(value) : formatCellValue(value);
}

/**
 * Fits columns to `width` by dropping empty columns, narrowing the gaps, truncating headers and then shrinking the
 * widest columns, in that order. Anything that still does not fit is truncated with the row.
 */
function shrinkToFit(columns: readonly TableColumn[], width: number): TableLayout {
  const excessOf = (subset: readonly TableColumn[], gapWidth: number) =>
    subset.reduce((sum, column) => sum + column.width + gapWidth, -gapWidth) - width;
  const kept = excessOf(columns, COLUMN_GAP) > 0 ? columns.filter(({ isEmpty }) => !isEmpty) : columns;
  const gapWidth = excessOf(kept, COLUMN_GAP) > 0 ? COLUMN_GAP_MIN : COLUMN_GAP;
  const shrunk = kept.map((column) => ({ ...column, width: Math.min(column.width, width) }));
  for (let excess = excessOf(shrunk, gapWidth); excess > 0; excess--) {
    const target =
      findMostShrinkable(shrunk, ({ contentWidth }) => Math.max(contentWidth, HEADER_WIDTH_MIN)) ??
      findMostShrinkable(shrunk, () => COLUMN_WIDTH_MIN);
    if (target === undefined) break;
    target.width--;
  }
  return { columns: shrunk, gapWidth };
}

/** Returns the column that is furthest above its minimum width, or undefined if no column can shrink. */
function findMostShrinkable<T extends TableColumn>(
  columns: readonly T[],
  minWidthOf: (candidate: T) => number,
): T | undefined {
  let best: T | undefined;
  let maxSlack = 0;
  for (const candidate of columns) {
    const slack = candidate.width - minWidthOf(candidate);
    if (slack > maxSlack) [best, maxSlack] = [candidate, slack];
  }
  return best;
}

function formatCell(column: TableColumn, text: string, theme: Theme): string {
  const truncated = truncateEnd(text, column.width, theme.glyphs.more);
  return fitToWidth(truncated, column.width, column.isNumeric ? 'right' : 'left');
}
