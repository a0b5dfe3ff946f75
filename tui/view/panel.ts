/** Frames around rows: a box with a title in its upper edge and hints in its lower one. */
import type { Look } from './look.js';
import { fitRow, rowWidth, type ScreenRow, type Span, type Style } from './row.js';

/** What stands in the edges of a box. */
export interface PanelText {
  readonly title?: ScreenRow;
  /** At the right end of the upper edge. */
  readonly corner?: ScreenRow;
  /** At the right end of the lower edge. */
  readonly footer?: ScreenRow;
  /** Look of the edges. */
  readonly edge?: Style;
}

/** Cells that the edges and margins take of a box's width. */
export const PANEL_MARGIN = 4;

/** Rows in a box of `width` cells. It is two rows higher than its content. */
export function panel(rows: readonly ScreenRow[], width: number, look: Look, text: PanelText = {}): ScreenRow[] {
  const { top, bottom } = look.glyphs.box;
  return [
    edge(top, text.title ?? [], text.corner ?? [], width, look, text.edge),
    ...rows.map((row) => sides(row, width, look, text.edge)),
    edge(bottom, [], text.footer ?? [], width, look, text.edge),
  ];
}

/** A line across a box, to stand among its rows: it takes the whole width, edges included. */
export function divider(width: number, look: Look, style: Style = {}): ScreenRow {
  return edge(look.glyphs.box.divider, [], [], width, look, style);
}

/** One row between the sides of a box. */
function sides(row: ScreenRow, width: number, look: Look, style: Style = {}): ScreenRow {
  const side: Span = { text: look.glyphs.box.vertical, ...style };
  return [side, { text: ' ' }, ...fitRow(row, width - PANEL_MARGIN, look), { text: ' ' }, side];
}

function edge(
  [left = '', right = '']: readonly string[],
  title: ScreenRow,
  end: ScreenRow,
  width: number,
  look: Look,
  style: Style = {},
): ScreenRow {
  const line = look.glyphs.box.horizontal;
  const head = captioned(title, line, style, 'before');
  const tail = captioned(end, line, style, 'after');
  const room = width - 2;
  const fits = rowWidth(head) + rowWidth(tail) <= room;
  const first = rowWidth(head) <= room ? head : fitRow(head, room, look);
  const last = fits ? tail : [];
  const rest = room - rowWidth(first) - rowWidth(last);
  return [
    { text: left, ...style },
    ...first,
    { text: line.repeat(Math.max(0, rest)), ...style },
    ...last,
    { text: right, ...style },
  ];
}

/** A caption with blanks around it, and a bit of the edge before or after. */
function captioned(row: ScreenRow, line: string, style: Style, side: 'before' | 'after'): ScreenRow {
  if (row.length === 0) return [];
  const bit: Span = { text: line, ...style };
  const blank: Span = { text: ' ' };
  return side === 'before' ? [bit, blank, ...row, blank] : [blank, ...row, blank, bit];
}
