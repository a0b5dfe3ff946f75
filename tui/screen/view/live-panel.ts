/** The interface of the TUI's live panels, and helpers that build a panel from table columns. */

import { displayWidth, truncateEnd } from '../../terminal/cells.js';
import type { PanelName, ScreenState } from '../state/screen-state.js';
import { dim, fadeRow, fitRow, LAST_KNOWN_MARK, rowWidth, type ScreenRow, type TextSpan } from './row.js';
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
  renderSummary(state: ScreenState, theme: Theme, width?: number): ScreenRow;
  readonly legend?: ScreenRow;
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
  /** If true, the column is truncated to make room for the others. */
  readonly canShrink?: boolean;
  /** The column is hidden in a panel that is narrower than this many cells. */
  readonly panelWidthMin?: number;
  cell(row: T): TextSpan | ScreenRow;
}

/** A node reports at most this many queues, locks or files, so a panel with as many entries can be incomplete. */
export const REPORTED_ENTRIES_MAX = 8;

export const forbiddenPanelText = (permission: 'monitor' | 'read all') =>
  `This panel needs the permission \`${permission}\`.`;

const COLUMN_GAP = 2;
const COLUMN_WIDTH_MIN = 4;
const TEXT_WIDTH_MIN = 7;
/** The cells reserved for a last column that takes the rest of the row, so that a count at its start stays whole. */
const LAST_COLUMN_WIDTH_MIN = 6;

function renderColumns<T>(rows: readonly T[], allColumns: readonly PanelColumn<T>[], width: number): ScreenRow[] {
  const columns = allColumns.filter(({ panelWidthMin = 0 }) => width >= panelWidthMin);
  const widths = fitWidths(rows, columns, width);
  const renderRow = (cellOf: (column: PanelColumn<T>) => TextSpan | ScreenRow) =>
    columns
      .slice(0, widths.length)
      .flatMap((column, i) => [
        { text: ' '.repeat(i === 0 ? 0 : COLUMN_GAP) },
        ...padCell(column, widths[i] ?? 0, cellOf(column)),
      ]);
  return [renderRow(({ header }) => dim(header)), ...rows.map((row) => renderRow((column) => column.cell(row)))];
}

/** Returns the widths of the columns that fit. The widest texts shrink first, and then the last columns are dropped. */
function fitWidths<T>(rows: readonly T[], columns: readonly PanelColumn<T>[], available: number): number[] {
  const widths = columns.map(({ width }) => (typeof width === 'number' ? width : width(rows)));
  const total = widths.reduce((sum, own) => sum + (own || LAST_COLUMN_WIDTH_MIN) + COLUMN_GAP, -COLUMN_GAP);
  for (let excess = total - available; excess > 0 && columns.length > 1; excess--) {
    const textWidths = widths.map((own, i) => (columns[i]?.canShrink ? own : 0));
    const widest = Math.max(...textWidths);
    if (widest <= TEXT_WIDTH_MIN) return fitWidths(rows, columns.slice(0, -1), available);
    widths[textWidths.indexOf(widest)] = widest - 1;
  }
  return widths;
}

/** Joins whole entries, and counts those that do not fit. The first span of an entry is its name, which can shrink. */
function joinEntries(entries: readonly ScreenRow[], width: number, theme: Theme): ScreenRow {
  const more = (count: number) => (count < entries.length ? [dim(` and ${moreText(entries.length, count)}`)] : []);
  for (let count = entries.length; count > 0; count--) {
    const row = [...entries.slice(0, count).flat(), ...more(count)];
    if (rowWidth(row) <= width) return row;
  }
  const [name = dim(''), ...figures] = entries[0] ?? [];
  const nameWidth = () => width - rowWidth([...figures, ...more(1)]);
  while (figures.length > 0 && nameWidth() < TEXT_WIDTH_MIN) figures.pop();
  return [{ ...name, text: truncateEnd(name.text, nameWidth(), theme.glyphs.more) }, ...figures, ...more(1)];
}

function padCell<T>({ align }: PanelColumn<T>, width: number, cell: TextSpan | ScreenRow): ScreenRow {
  if (!('text' in cell)) return cell;
  const text = width === 0 ? cell.text : truncateEnd(cell.text, width);
  const blank = { text: ' '.repeat(Math.max(0, width - displayWidth(text))) };
  return align === 'right' ? [blank, { ...cell, text }] : [{ ...cell, text }, blank];
}

/** Returns a text column that is as wide as its header or its longest cell, up to `widthMax`. */
export function fittedColumn<T>(header: string, widthMax: number, cell: (row: T) => TextSpan): PanelColumn<T> {
  return {
    header,
    cell,
    canShrink: true,
    width: (rows) =>
      Math.min(widthMax, Math.max(COLUMN_WIDTH_MIN, header.length, ...rows.map((row) => displayWidth(cell(row).text)))),
  };
}

/** Returns a column that is never truncated. */
export function figureColumn<T>(header: string, widthMin: number, cell: (row: T) => TextSpan): PanelColumn<T> {
  return { header, cell, width: (rows) => Math.max(widthMin, ...rows.map((row) => displayWidth(cell(row).text))) };
}

/** Counts the hidden entries of a panel, as in `5 more`. A plus sign means that the cluster can have further ones. */
export function moreText(count: number, shown: number): string {
  return `${count - shown}${count >= REPORTED_ENTRIES_MAX ? '+' : ''} more`;
}

function isLastKnown(row: object | undefined): boolean {
  return row !== undefined && 'isLastKnown' in row && row.isLastKnown === true;
}

/**
 * Builds the methods of a panel that lists `selectRows(state)`, as a table or as a one-line summary. A row whose
 * `isLastKnown` is true is dimmed and marked, and columns give way to the mark.
 */
export function listPanel<T extends object>(
  selectRows: (state: ScreenState) => readonly T[],
  getColumns: (width: number, visible: readonly T[], state: ScreenState, theme: Theme) => readonly PanelColumn<T>[],
  summarize: (row: T, state: ScreenState) => ScreenRow,
): Pick<LivePanel, 'count' | 'renderTable' | 'renderSummary'> {
  return {
    count: (state) => selectRows(state).length,
    renderTable(state, { width, offset, rows }, theme) {
      const visible = selectRows(state).slice(offset, offset + rows - 1);
      const tableWidth = width - (visible.some(isLastKnown) ? rowWidth([LAST_KNOWN_MARK]) : 0);
      const table = renderColumns(visible, getColumns(tableWidth, visible, state, theme), tableWidth);
      const markColumn = Math.min(tableWidth, Math.max(...table.map(rowWidth)) + 1);
      return table.map((row, index) =>
        isLastKnown(visible[index - 1]) ? [...fadeRow(fitRow(row, markColumn, theme)), LAST_KNOWN_MARK] : row,
      );
    },
    renderSummary: (state, theme, width = Number.POSITIVE_INFINITY) =>
      joinEntries(
        selectRows(state).map((row) => {
          const entry = summarize(row, state);
          // The mark follows the name, because a narrow summary drops the last spans of an entry.
          return isLastKnown(row) ? [...entry.slice(0, 1), LAST_KNOWN_MARK, ...fadeRow(entry.slice(1))] : entry;
        }),
        width,
        theme,
      ),
  };
}
