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
const READABLE_TEXT_WIDTH = 14;
/** The cells for the number of hidden columns, such as ` +2`. */
const HIDDEN_COUNT_WIDTH = 3;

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
  const { widths, hiddenCount } = fitColumns(columns, measureCells(items), width - MARKER_WIDTH);
  const renderCells = (cells: readonly TextSpan[]): ScreenRow =>
    cells.flatMap((cell, index) => {
      const align = columns[index]?.kind === 'number' ? 'right' : 'left';
      const text = fitToWidth(cell.text, widths[index] ?? 0, align, theme.glyphs.more);
      return text === '' ? [] : [{ text: index === 0 ? '' : COLUMN_GAP }, { ...cell, text }];
    });
  const first = firstVisibleIndex(list, height);
  const rows = items.slice(first, first + height).map((item, index): ScreenRow => {
    const cells = renderCells(item.cells.map(styledSpan));
    const mark = list.marked.some(({ id }) => id === item.id) ? '*' : ' ';
    if (first + index !== list.selected) return [span(` ${mark}`, { tone: 'command', bold: true }), ...cells];
    return fitRow([span(`${theme.glyphs.pick}${mark}`), ...cells], width, theme).map(({ text }) => ({
      text,
      inverse: true,
    }));
  });
  const hidden = hiddenCount === 0 ? [] : [dim(` +${hiddenCount}`)];
  return [[span('  '), ...renderCells(columns.map(({ header }) => dim(header))), ...hidden], ...rows];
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

/** Returns the width of each column, or 0 to hide it. Only texts shrink: a figure is displayed whole or not at all. */
function fitColumns(columns: readonly ListColumn[], cellWidths: readonly number[], width: number) {
  const widths = columns.map(({ header }, i) => (cellWidths[i] ? Math.max(header.length, cellWidths[i]) : 0));
  let hiddenCount = 0;
  const excessAt = (textWidthMax: number) =>
    widths
      .map((own, i) => (columns[i]?.kind === 'text' ? Math.min(own, textWidthMax) : own))
      .reduce((sum, own) => (own === 0 ? sum : sum + own + COLUMN_GAP.length), -COLUMN_GAP.length) -
    (hiddenCount === 0 ? width : width - HIDDEN_COUNT_WIDTH);
  for (; excessAt(READABLE_TEXT_WIDTH) > 0; hiddenCount++) {
    let index = widths.findLastIndex((own, i) => own > 0 && columns[i]?.isOptional);
    if (index < 0 && excessAt(TEXT_WIDTH_MIN) > 0) index = widths.findLastIndex((own) => own > 0);
    if (index <= 0) break;
    widths[index] = 0;
  }
  for (let excess = excessAt(Number.POSITIVE_INFINITY); excess > 0; excess--) {
    const textWidths = widths.map((own, i) => (columns[i]?.kind === 'text' ? own : 0));
    const widest = Math.max(...textWidths);
    if (widest <= TEXT_WIDTH_MIN) break;
    widths[textWidths.indexOf(widest)] = widest - 1;
  }
  return { widths, hiddenCount };
}
