/** Draws boxes around rows, with a title in the top border and hints in the bottom border. */

import { fitRow, rowWidth, type ScreenRow, type SpanStyle, type TextSpan } from './row.js';
import type { Theme } from './theme.js';

export interface BoxOptions {
  readonly title?: ScreenRow;
  readonly topRightText?: ScreenRow;
  readonly footer?: ScreenRow;
  readonly borderStyle?: SpanStyle;
}

/** The cells of a box's width that its borders and padding take. */
export const BOX_FRAME_WIDTH = 4;

export function drawBox(
  rows: readonly ScreenRow[],
  width: number,
  theme: Theme,
  options: BoxOptions = {},
): ScreenRow[] {
  const { top, bottom } = theme.glyphs.box;
  return [
    drawBorder(top, options.title ?? [], options.topRightText ?? [], width, theme, options.borderStyle),
    ...rows.map((row) => withSideBorders(row, width, theme, options.borderStyle)),
    drawBorder(bottom, [], options.footer ?? [], width, theme, options.borderStyle),
  ];
}

export function drawDivider(width: number, theme: Theme, style: SpanStyle = {}): ScreenRow {
  return drawBorder(theme.glyphs.box.divider, [], [], width, theme, style);
}

function withSideBorders(row: ScreenRow, width: number, theme: Theme, style: SpanStyle = {}): ScreenRow {
  const side: TextSpan = { text: theme.glyphs.box.vertical, ...style };
  return [side, { text: ' ' }, ...fitRow(row, width - BOX_FRAME_WIDTH, theme), { text: ' ' }, side];
}

function drawBorder(
  [left = '', right = '']: readonly string[],
  title: ScreenRow,
  end: ScreenRow,
  width: number,
  theme: Theme,
  style: SpanStyle = {},
): ScreenRow {
  const line = theme.glyphs.box.horizontal;
  const leftCaption = padCaption(title, line, style, 'before');
  const rightCaption = padCaption(end, line, style, 'after');
  const innerWidth = width - 2;
  const fits = rowWidth(leftCaption) + rowWidth(rightCaption) <= innerWidth;
  const first = rowWidth(leftCaption) <= innerWidth ? leftCaption : fitRow(leftCaption, innerWidth, theme);
  const last = fits ? rightCaption : [];
  const rest = innerWidth - rowWidth(first) - rowWidth(last);
  return [
    { text: left, ...style },
    ...first,
    { text: line.repeat(Math.max(0, rest)), ...style },
    ...last,
    { text: right, ...style },
  ];
}

function padCaption(row: ScreenRow, line: string, style: SpanStyle, side: 'before' | 'after'): ScreenRow {
  if (row.length === 0) return [];
  const borderSpan: TextSpan = { text: line, ...style };
  const blank: TextSpan = { text: ' ' };
  return side === 'before' ? [borderSpan, blank, ...row, blank] : [blank, ...row, blank, borderSpan];
}
