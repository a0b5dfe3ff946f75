/** The interface of the TUI's live panels, and helpers that build a panel from table columns. */

import { displayWidth, truncateEnd } from '../../terminal/cells.js';
import type { PanelName, ScreenState } from '../state/screen-state.js';
import { dim, type ScreenRow, type TextSpan } from './row.js';
import type { Theme } from './theme.js';

/** A TUI panel whose rows update live. It takes no space on the screen until it has an entry. */
export interface LivePanel {
  readonly name: PanelName;
  /** The title in the panel's frame. Default: `name`. */
  readonly title?: string;
  /** A command that creates a first entry, suggested while the panel is empty. */
  readonly example?: string;
  count(state: ScreenState): number;
  /** Renders a header, and as many entries from index `offset` as fit. */
  renderTable(state: ScreenState, size: PanelViewport, theme: Theme): ScreenRow[];
  /** Renders the first entries in one row, for small terminals. */
  renderSummary(state: ScreenState, theme: Theme): ScreenRow;
  readonly legend?: string;
}

export interface PanelViewport {
  readonly width: number;
  readonly offset: number;
  readonly rows: number;
}

export interface PanelColumn<T> {
  readonly header: string;
  /** The width in cells, or a function of the visible rows. 0 makes the last column take the remaining space. */
  readonly width: number | ((rows: readonly T[]) => number);
  readonly align?: 'right';
  /** The column is hidden in a panel that is narrower than this many cells. */
  readonly panelWidthMin?: number;
  cell(row: T): TextSpan | ScreenRow;
}

const COLUMN_GAP = 2;
const COLUMN_WIDTH_MIN = 4;

function renderColumns<T>(rows: readonly T[], allColumns: readonly PanelColumn<T>[], width: number): ScreenRow[] {
  const columns = allColumns.filter(({ panelWidthMin = 0 }) => width >= panelWidthMin);
  const widths = columns.map((column) => (typeof column.width === 'number' ? column.width : column.width(rows)));
  const renderRow = (cellOf: (column: PanelColumn<T>) => TextSpan | ScreenRow) =>
    columns.flatMap((column, i) => padCell(column, widths[i] ?? 0, cellOf(column)));
  return [renderRow(({ header }) => dim(header)), ...rows.map((row) => renderRow((column) => column.cell(row)))];
}

function padCell<T>({ align }: PanelColumn<T>, width: number, cell: TextSpan | ScreenRow): ScreenRow {
  if (!('text' in cell)) return cell;
  const text = width === 0 ? cell.text : truncateEnd(cell.text, width);
  const blank = { text: ' '.repeat(Math.max(0, width - displayWidth(text))) };
  const gap = { text: ' '.repeat(COLUMN_GAP) };
  return align === 'right' ? [blank, { ...cell, text }, gap] : [{ ...cell, text }, blank, gap];
}

/** Returns a text column that is as wide as its header or its longest cell, up to `widthMax`. */
export function fittedColumn<T>(header: string, widthMax: number, cell: (row: T) => TextSpan): PanelColumn<T> {
  return {
    header,
    cell,
    width: (rows) =>
      Math.min(widthMax, Math.max(COLUMN_WIDTH_MIN, header.length, ...rows.map((row) => displayWidth(cell(row).text)))),
  };
}

/** Builds the methods of a panel that lists `selectRows(state)`, as a table or as a one-line summary. */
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
