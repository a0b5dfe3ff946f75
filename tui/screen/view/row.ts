/** Screen rows as data: styled text spans that are fitted to a width and painted as ANSI escape codes. */

import type { Tone } from '../../format/tone.js';
import { displayWidth, splitGraphemes, truncateEnd } from '../../terminal/cells.js';
import { sanitize } from '../../terminal/sanitize.js';
import { TERM_CODES, type Theme, TONE_CODES } from './theme.js';

export interface TextSpan {
  readonly text: string;
  readonly tone?: Tone;
  /** A Raft term, whose colour replaces that of `tone`. */
  readonly term?: number;
  readonly bold?: boolean;
  readonly dim?: boolean;
  readonly inverse?: boolean;
}

export type ScreenRow = readonly TextSpan[];

export type SpanStyle = Omit<TextSpan, 'text'>;

/** Creates a span and sanitizes its text, so that no control sequence can reach the screen. */
export function span(text: string, style: SpanStyle = {}): TextSpan {
  return { text: sanitize(text), ...style };
}

export function dim(text: string): TextSpan {
  return span(text, { dim: true });
}

export function rowWidth(row: ScreenRow): number {
  return row.reduce((sum, piece) => sum + displayWidth(piece.text), 0);
}

/** Fits a row to exactly `width` cells, by truncating it with an ellipsis or padding it with spaces. */
export function fitRow(row: ScreenRow, width: number, theme: Theme): ScreenRow {
  const fitted: TextSpan[] = [];
  let remaining = width;
  for (const piece of row) {
    const text = truncateEnd(piece.text, remaining, theme.glyphs.more);
    if (text === piece.text) {
      fitted.push(piece);
      remaining -= displayWidth(text);
      continue;
    }
    // No space is left for the ellipsis, so it replaces the last character.
    if (text === '' && remaining === 0) return endWithEllipsis(fitted, theme);
    fitted.push({ ...piece, text });
    remaining -= displayWidth(text);
    break;
  }
  if (remaining > 0) fitted.push({ text: ' '.repeat(remaining) });
  return fitted;
}

export function sliceRow(row: ScreenRow, from: number, to: number): ScreenRow {
  const pieces: TextSpan[] = [];
  let at = 0;
  for (const piece of row) {
    const text = piece.text.slice(Math.max(0, from - at), Math.max(0, to - at));
    if (text !== '') pieces.push({ ...piece, text });
    at += piece.text.length;
  }
  return pieces;
}

function endWithEllipsis(row: readonly TextSpan[], theme: Theme): ScreenRow {
  const last = row.at(-1);
  if (!last) return row;
  const cells = splitGraphemes(last.text);
  const end = cells.at(-1);
  if (!end) return row;
  const head = cells.slice(0, -1).map((cell) => cell.text);
  const ellipsis = theme.glyphs.more + ' '.repeat(end.width - 1);
  return [...row.slice(0, -1), { ...last, text: head.join('') + ellipsis }];
}

/** Aligns `left` and `right` at the two edges of a row. If both do not fit, `right` is dropped. */
export function justify(left: ScreenRow, right: ScreenRow, width: number): ScreenRow {
  const gap = width - rowWidth(left) - rowWidth(right);
  if (gap < 1 || right.length === 0) return left;
  return [...left, { text: ' '.repeat(gap) }, ...right];
}

/** Dims a row and removes its colours, for stale values. */
export function fadeRow(row: ScreenRow): ScreenRow {
  return row.map(({ text }) => ({ text, dim: true }));
}

/** Marks figures that come from a node that no longer responds or leads, or from a Raft group without a quorum. */
export const LAST_KNOWN_MARK: TextSpan = { text: ' last known', tone: 'warn' };

/** Renders a row with ANSI escape codes. Adjacent spans of the same style share one code. */
export function paintRow(row: ScreenRow, theme: Theme): string {
  let painted = '';
  let codes = '';
  for (const piece of row) {
    const next = ansiCodeOf(piece, theme);
    if (piece.text === '') continue;
    if (next !== codes) painted += codes === '' ? next : RESET_STYLE + next;
    painted += theme.ascii ? toAscii(piece.text) : piece.text;
    codes = next;
  }
  return codes === '' ? painted : painted + RESET_STYLE;
}

export function rowText(row: ScreenRow, theme: Theme): string {
  const text = row.map((piece) => piece.text).join('');
  return (theme.ascii ? toAscii(text) : text).trimEnd();
}

const RESET_STYLE = '\u001b[0m';

function ansiCodeOf({ bold, dim, inverse, tone = 'plain', term }: TextSpan, theme: Theme): string {
  const code = term === undefined ? TONE_CODES[tone] : TERM_CODES[term % TERM_CODES.length];
  const colour = theme.colour ? (code ?? null) : null;
  const codes = [bold ? 1 : null, dim ? 2 : null, inverse ? 7 : null, colour].filter((code) => code !== null);
  return codes.length === 0 ? '' : `\u001b[${codes.join(';')}m`;
}

const NON_ASCII = /[^\x20-\x7e]/;

function toAscii(text: string): string {
  if (!NON_ASCII.test(text)) return text;
  return splitGraphemes(text)
    .map((cell) => (NON_ASCII.test(cell.text) ? '?'.repeat(cell.width) : cell.text))
    .join('');
}

/** Draws the last `width` values as bars. A value of `peak` fills its cell. */
export function sparkline(
  values: readonly number[],
  width: number,
  peak: number,
  { glyphs: { spark } }: Theme,
): string {
  const bars = values.slice(-width).map((value) => {
    const height = Math.ceil((value / Math.max(1, peak)) * (spark.length - 1));
    return spark[Math.min(spark.length - 1, height)] ?? '';
  });
  return bars.join('').padStart(width, spark[0] ?? ' ');
}

/** A part of a row with alternative renderings, longest first. */
export interface RowSegment {
  readonly variants: readonly ScreenRow[];
  /** If a row is too wide, segments with higher values are shortened and dropped first. 0 means never drop. */
  readonly dropPriority: number;
}

/** Joins segments with `separator`. If they exceed `width` cells, it first shortens them and then drops some. */
export function joinSegments(segments: readonly RowSegment[], width: number, separator: string): ScreenRow {
  const choices = segments.map((segment) => ({ segment, variantIndex: 0, isVisible: true }));
  const byDropPriority = [...choices].sort((a, b) => b.segment.dropPriority - a.segment.dropPriority);
  const render = (): ScreenRow =>
    joinRows(
      choices.filter((choice) => choice.isVisible).map((choice) => choice.segment.variants[choice.variantIndex] ?? []),
      separator,
    );
  for (const choice of byDropPriority) {
    while (choice.variantIndex < choice.segment.variants.length - 1 && rowWidth(render()) > width)
      choice.variantIndex += 1;
  }
  for (const choice of byDropPriority) {
    if (choice.segment.dropPriority > 0 && rowWidth(render()) > width) choice.isVisible = false;
  }
  return render();
}

function joinRows(rows: readonly ScreenRow[], separator: string): ScreenRow {
  return rows.flatMap((row, index) => (index === 0 ? row : [dim(separator), ...row]));
}
