/** What a panel of live rows is: a row of the table in panel-table.ts. */
import type { PanelName, ScreenState } from '../session/state.js';
import { displayWidth, truncateEnd } from '../terminal/cells.js';
import type { Theme } from './look.js';
import type { ScreenRow } from './row.js';
import { dim, type TextSpan } from './row.js';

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
  renderTable(state: ScreenState, size: PanelViewport, theme: Theme): ScreenRow[];
  /** The first entries in one row, where rows are scarce. */
  renderSummary(state: ScreenState, theme: Theme): ScreenRow;
  /** What its marks mean, for the corner of its frame. */
  readonly legend?: string;
}

/** The room for a panel, its head included. */
export interface PanelViewport {
  readonly width: number;
  readonly offset: number;
  readonly rows: number;
}

/** A column of rows of type T. */
export interface PanelColumn<T> {
  readonly header: string;
  /** Cells; 0 for the last one, which takes what is left. A function derives the width from the visible rows. */
  readonly width: number | ((rows: readonly T[]) => number);
  readonly align?: 'right';
  /** Narrowest panel that shows it, cells. */
  readonly panelWidthMin?: number;
  cell(row: T): TextSpan | ScreenRow;
}

const GAP = 2;
const FITTED_WIDTH_MIN = 4;

/** A head and a row each. */
function renderColumns<T>(rows: readonly T[], allColumns: readonly PanelColumn<T>[], width: number): ScreenRow[] {
  const columns = allColumns.filter(({ panelWidthMin = 0 }) => width >= panelWidthMin);
  const widths = columns.map((column) => (typeof column.width === 'number' ? column.width : column.width(rows)));
  const renderRow = (cellOf: (column: PanelColumn<T>) => TextSpan | ScreenRow) =>
    columns.flatMap((column, i) => padCell(column, widths[i] ?? 0, cellOf(column)));
  return [renderRow(({ header }) => dim(header)), ...rows.map((row) => renderRow((column) => column.cell(row)))];
}

/** What a cell holds, cut and filled up to its width and the gap behind it. */
function padCell<T>({ align }: PanelColumn<T>, width: number, cell: TextSpan | ScreenRow): ScreenRow {
  if (!('text' in cell)) return cell;
  const text = width === 0 ? cell.text : truncateEnd(cell.text, width);
  const blank = { text: ' '.repeat(Math.max(0, width - displayWidth(text))) };
  const gap = { text: ' '.repeat(GAP) };
  return align === 'right' ? [blank, { ...cell, text }, gap] : [{ ...cell, text }, blank, gap];
}

/** A text column that is as wide as its head or its longest cell, up to `most` cells. */
export function fittedColumn<T>(header: string, widthMax: number, cell: (row: T) => TextSpan): PanelColumn<T> {
  return {
    header,
    cell,
    width: (rows) =>
      Math.min(widthMax, Math.max(FITTED_WIDTH_MIN, header.length, ...rows.map((row) => displayWidth(cell(row).text)))),
  };
}

/** The parts of a panel that lists `rowsOf(state)`: as a table, or with `summaryOf` each row in a single line. */
export function listPanel<T>(
  selectRows: (state: ScreenState) => readonly T[],
  getColumns: (width: number, visible: readonly T[], state: ScreenState, theme: Theme) => readonly PanelColumn<T>[],
  summarize: (row: T, state: ScreenState) => ScreenRow,
): Pick<LivePanel, 'count' | 'renderTable' | 'renderSummary'> {
  return {
    count: (state) => selectRows(state).length,
    renderTable(state, { width, offset, rows }, theme) {
      const visible = selectRows(state).slice(offset, offset + rows - 1);
      return renderColumns(visible, getColumns(width, visible, state, theme), width);
    },
    renderSummary: (state) => selectRows(state).flatMap((row) => summarize(row, state)),
  };
}
