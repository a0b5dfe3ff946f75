/** What a panel of live rows is: a row of the table in panel-table.ts. */
import type { PanelName, ScreenState } from '../session/state.js';
import { cutTo, widthOf } from '../terminal/cells.js';
import type { Look } from './look.js';
import type { ScreenRow } from './row.js';
import { dim, type Span, span } from './row.js';

/** A panel. With nothing in it it takes no room; the first row opens it. */
export interface LivePanel {
  readonly name: PanelName;
  /** What stands in its frame, if not its name. */
  readonly title?: string;
  /** What to type for a first entry. */
  readonly example?: string;
  /** How many entries it has. */
  count(state: ScreenState): number;
  /** A head, and as many entries from number `from` on as there is room for. */
  table(state: ScreenState, size: PanelSize, look: Look): ScreenRow[];
  /** The first entries in one row, where rows are scarce. */
  line(state: ScreenState, look: Look): ScreenRow;
  /** What its marks mean, for the corner of its frame. */
  readonly legend?: string;
}

/** The room for a panel, its head included. */
export interface PanelSize {
  readonly width: number;
  readonly from: number;
  readonly rows: number;
}

/** A column of rows of type T. */
export interface Column<T> {
  readonly head: string;
  /** Cells; 0 for the last one, which takes what is left. */
  readonly width: number;
  readonly align?: 'right';
  /** Narrowest panel that shows it, cells. */
  readonly from?: number;
  cell(row: T): Span | ScreenRow;
}

const GAP = 2;

/** A head and a row each. */
export function columnRows<T>(rows: readonly T[], all: readonly Column<T>[], width: number): ScreenRow[] {
  const columns = all.filter(({ from = 0 }) => width >= from);
  const line = (cellOf: (column: Column<T>) => Span | ScreenRow) =>
    columns.flatMap((column) => padded(column, cellOf(column)));
  return [line(({ head }) => dim(head)), ...rows.map((row) => line((column) => column.cell(row)))];
}

/** What a cell holds, cut and filled up to its width and the gap behind it. */
function padded<T>({ width, align }: Column<T>, cell: Span | ScreenRow): ScreenRow {
  if (!('text' in cell)) return cell;
  const text = width === 0 ? cell.text : cutTo(cell.text, width);
  const blank = { text: ' '.repeat(Math.max(0, width - widthOf(text))) };
  const gap = { text: ' '.repeat(GAP) };
  return align === 'right' ? [blank, { ...cell, text }, gap] : [{ ...cell, text }, blank, gap];
}

/** The width of a column of names: that of the longest, within limits. */
export function nameWidth(names: readonly string[], least: number, most: number): number {
  return Math.min(most, Math.max(least, ...names.map((name) => widthOf(span(name).text))));
}
