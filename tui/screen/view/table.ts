/** Renders an array of objects as a table with one column per key, fitted to a width. */

import { ownValue } from '../../../protocol/util/records.js';
import { formatDuration, isEmptyValue } from '../../format/format.js';
import { displayWidth, fitToWidth, truncateEnd } from '../../terminal/cells.js';
import { dim, type ScreenRow, span } from './row.js';
import type { Theme } from './theme.js';
import { formatCellValue, isDuration, isPlainObject } from './value-row.js';

export const TABLE_ROWS_MAX = 200;
/** A text column shrinks to this width before the columns after it are hidden. */
const READABLE_TEXT_WIDTH = 24;
/** The last displayed column shrinks to this width, or to that of its header, before it is hidden itself. */
const TEXT_WIDTH_MIN = 12;
/** Spaces between two columns. `COLUMN_GAP_MIN` applies if the table does not fit otherwise. */
const COLUMN_GAP = 2;
const COLUMN_GAP_MIN = 1;
const FORMATTED_FIGURE = /^[\d,]{1,15}(\.\d{1,3})? ?[a-z%]{0,3}([ /]\d{1,9}[a-z]{1,2})?$/i;

export function isTable(value: unknown): value is readonly Readonly<Record<string, unknown>>[] {
  return Array.isArray(value) && value.length > 0 && value.every(isPlainObject);
}

interface TableColumn {
  readonly key: string;
  readonly cells: readonly string[];
  readonly isNumeric: boolean;
  /** True for numbers, and for formatted figures such as `30/1m` or `1.2 GB`. */
  readonly isFigure: boolean;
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
  const { columns, gapWidth, hiddenCount } = layOutTable(visible, width);
  const gap = (index: number) => ' '.repeat(index === 0 ? 0 : gapWidth);
  const header: ScreenRow = [
    ...columns.map((column, index) => dim(gap(index) + formatCell(column, column.key.toUpperCase(), theme))),
    ...(hiddenCount > 0 ? [dim(hiddenLabel(hiddenCount))] : []),
  ];
  const rows = visible.map(
    (_, line): ScreenRow =>
      columns.map((column, index) => span(gap(index) + formatCell(column, column.cells[line] ?? '', theme))),
  );
  const omitted = list.length - visible.length;
  return omitted > 0 ? [header, ...rows, [dim(`and ${omitted} more`)]] : [header, ...rows];
}

export function fitsUntruncated(list: readonly Readonly<Record<string, unknown>>[], width: number): boolean {
  const { columns, hiddenCount } = layOutTable(list, width);
  return hiddenCount === 0 && columns.every((column) => column.width >= column.contentWidth);
}

interface TableLayout {
  readonly columns: readonly TableColumn[];
  readonly gapWidth: number;
  /** The number of columns that have values but do not fit. */
  readonly hiddenCount: number;
}

function hiddenLabel(hiddenCount: number): string {
  return hiddenCount === 0 ? '' : ` +${hiddenCount}`;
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
  const isFigure = isNumeric || cells.every((cell) => cell === '-' || FORMATTED_FIGURE.test(cell));
  return { key, cells, isNumeric, isFigure, isEmpty, contentWidth, width: Math.max(displayWidth(key), contentWidth) };
}

function cellText(key: string, value: unknown): string {
  if (isEmptyValue(value)) return '-';
  return isDuration(key, value) ? formatDuration(value) : formatCellValue(value);
}

/**
 * Fits columns to `width` by dropping empty columns, narrowing the gaps, and shrinking the widest texts, in that order.
 * If that is not enough, the last columns are hidden: a clipped figure would be wrong, and a clipped header unreadable.
 */
function shrinkToFit(columns: readonly TableColumn[], width: number, hiddenCount = 0): TableLayout {
  const excessOf = (subset: readonly TableColumn[], gapWidth: number) =>
    subset.reduce((sum, column) => sum + column.width + gapWidth, hiddenLabel(hiddenCount).length - gapWidth) - width;
  const kept = excessOf(columns, COLUMN_GAP) > 0 ? columns.filter(({ isEmpty }) => !isEmpty) : columns;
  const gapWidth = excessOf(kept, COLUMN_GAP) > 0 ? COLUMN_GAP_MIN : COLUMN_GAP;
  const shrunk = kept.map((column) => ({ ...column, width: Math.min(column.width, width) }));
  for (let excess = excessOf(shrunk, gapWidth); excess > 0; excess--) {
    const target =
      findMostShrinkable(shrunk, (column) => minWidthOf(column, READABLE_TEXT_WIDTH)) ??
      findMostShrinkable(shrunk.slice(-1), (column) => minWidthOf(column, TEXT_WIDTH_MIN));
    if (target === undefined && kept.length > 1) return shrinkToFit(kept.slice(0, -1), width, hiddenCount + 1);
    if (target === undefined) break;
    target.width--;
  }
  return { columns: shrunk, gapWidth, hiddenCount };
}

function minWidthOf({ key, isFigure, width }: TableColumn, textWidth: number): number {
  return isFigure ? width : Math.max(displayWidth(key), textWidth);
}

/** Returns the column that is furthest above its minimum width, or undefined if no column can shrink. */
function findMostShrinkable<T extends TableColumn>(
  columns: readonly T[],
  getMinWidth: (candidate: T) => number,
): T | undefined {
  let best: T | undefined;
  let maxSlack = 0;
  for (const candidate of columns) {
    const slack = candidate.width - getMinWidth(candidate);
    if (slack > maxSlack) [best, maxSlack] = [candidate, slack];
  }
  return best;
}

function formatCell(column: TableColumn, text: string, theme: Theme): string {
  const truncated = truncateEnd(text, column.width, theme.glyphs.more);
  return fitToWidth(truncated, column.width, column.isNumeric ? 'right' : 'left');
}
