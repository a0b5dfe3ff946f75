/** What a panel of live rows is: a row of the table in panel-table.ts. */
import type { PanelName, ScreenState } from '../session/state.js';
import { displayWidth, truncateEnd } from '../terminal/cells.js';
import type { Look } from './look.js';
import type { ScreenRow } from './row.js';
import { dim, type Span } from './row.js';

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
  /** Cells; 0 for the last one, which takes what is left. A function derives the width from the visible rows. */
  readonly width: number | ((rows: readonly T[]) => number);
  readonly align?: 'right';
  /** Narrowest panel that shows it, cells. */
  readonly from?: number;
  cell(row: T): Span | ScreenRow;
}

const GAP = 2;
const FITTED_WIDTH_MIN = 4;

/** A head and a row each. */
function columnRows<T>(rows: readonly T[], all: readonly Column<T>[], width: number): ScreenRow[] {
  const columns = all.filter(({ from = 0 }) => width >= from);
  const widths = columns.map((column) => (typeof column.width === 'number' ? column.width : column.width(rows)));
  const line = (cellOf: (column: Column<T>) => Span | ScreenRow) =>
    columns.flatMap((column, i) => padded(column, widths[i] ?? 0, cellOf(column)));
  return [line(({ head }) => dim(head)), ...rows.map((row) => line((column) => column.cell(row)))];
}

/** What a cell holds, cut and filled up to its width and the gap behind it. */
function padded<T>({ align }: Column<T>, width: number, cell: Span | ScreenRow): ScreenRow {
  if (!('text' in cell)) return cell;
  const text = width === 0 ? cell.text : truncateEnd(cell.text, width);
  const blank = { text: ' '.repeat(Math.max(0, width - displayWidth(text))) };
  const gap = { text: ' '.repeat(GAP) };
  return align === 'right' ? [blank, { ...cell, text }, gap] : [{ ...cell, text }, blank, gap];
}

/** A text column that is as wide as its head or its longest cell, up to `most` cells. */
export function fittedColumn<T>(head: string, most: number, cell: (row: T) => Span): Column<T> {
  return {
    head,
    cell,
    width: (rows) =>
      Math.min(most, Math.max(FITTED_WIDTH_MIN, head.length, ...rows.map((row) => displayWidth(cell(row).text)))),
  };
}

/** The parts of a panel that lists `rowsOf(state)`: as a table, or with `summaryOf` each row in a single line. */
export function listing<T>(
  rowsOf: (state: ScreenState) => readonly T[],
  columnsOf: (width: number, shown: readonly T[], state: ScreenState, look: Look) => readonly Column<T>[],
  summaryOf: (row: T, state: ScreenState) => ScreenRow,
): Pick<LivePanel, 'count' | 'table' | 'line'> {
  return {
    count: (state) => rowsOf(state).length,
    table(state, { width, from, rows }, look) {
      const shown = rowsOf(state).slice(from, from + rows - 1);
      return columnRows(shown, columnsOf(width, shown, state, look), width);
    },
    line: (state) => rowsOf(state).flatMap((row) => summaryOf(row, state)),
  };
}
