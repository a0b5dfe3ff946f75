/** Renders the browser's list as a table with one selected row. */
import { displayWidth, fitToWidth } from '../../terminal/cells.js';
import type { ListColumn, ListItem, StyledText } from '../browser/collection.js';
import { firstVisibleIndex } from '../state/browser-list.js';
import type { ListState } from '../state/browser-state.js';
import { dim, fitRow, type ScreenRow, span, type TextSpan } from './row.js';
import type { Theme } from './theme.js';

const COLUMN_GAP = '  ';
const MARKER_WIDTH = 2;
const TEXT_WIDTH_MIN = 8;

export function styledSpan(text: StyledText): TextSpan {
  return typeof text === 'string' ? span(text) : span(text.text, { tone: text.tone });
}

/** Renders the column headers and up to `height` items. */
export function browserTableRows(
  list: ListState,
  columns: readonly ListColumn[],
  width: number,
  height: number,
  theme: Theme,
): ScreenRow[] {
  const { items } = list.window;
  const widths = fitColumns(columns, measureCells(items), width - MARKER_WIDTH);
  const renderCells = (cells: readonly TextSpan[]): ScreenRow =>
    cells.flatMap((cell, index) => {
      const align = columns[index]?.kind === 'number' ? 'right' : 'left';
      const text = fitToWidth(cell.text, widths[index] ?? 0, align, theme.glyphs.more);
      return text === '' ? [] : [{ text: index === 0 ? '' : COLUMN_GAP }, { ...cell, text }];
    });
  const first = firstVisibleIndex(list, height);
  const rows = items.slice(first, first + height).map((item, index): ScreenRow => {
    const cells = renderCells(item.cells.map(styledSpan));
    if (first + index !== list.selected) return [span('  '), ...cells];
    return fitRow([span(`${theme.glyphs.pick} `), ...cells], width, theme).map(({ text }) => ({ text, inverse: true }));
  });
  return [[span('  '), ...renderCells(columns.map(({ header }) => dim(header)))], ...rows];
}

const cellWidthCache = new WeakMap<readonly ListItem[], readonly number[]>();

/** Measures the whole window instead of the visible items, so that the columns do not move with every key press. */
function measureCells(items: readonly ListItem[]): readonly number[] {
  const widths =
    cellWidthCache.get(items) ??
    items.reduce<readonly number[]>(
      (widest, { cells }) => cells.map((cell, i) => Math.max(widest[i] ?? 0, displayWidth(styledSpan(cell).text))),
      [],
    );
  cellWidthCache.set(items, widths);
  return widths;
}

/** Returns the width of each column, or 0 to hide it. While the table is too wide, the widest text column shrinks. */
function fitColumns(columns: readonly ListColumn[], cellWidths: readonly number[], width: number): number[] {
  const widths = columns.map(({ header }, i) => (cellWidths[i] ? Math.max(header.length, cellWidths[i]) : 0));
  const total = widths.reduce((sum, own) => (own === 0 ? sum : sum + own + COLUMN_GAP.length), -COLUMN_GAP.length);
  for (let excess = total - width; excess > 0; excess--) {
    const textWidths = widths.map((own, i) => (columns[i]?.kind === 'text' ? own : 0));
    const widest = Math.max(...textWidths);
    if (widest <= TEXT_WIDTH_MIN) break;
    widths[textWidths.indexOf(widest)] = widest - 1;
  }
  return widths;
}
