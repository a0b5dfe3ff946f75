/** Rows of the screen as data: pieces of text with a tone, fitted to a width and painted into terminal codes. */
import { displayWidth, splitGraphemes, truncateEnd } from '../terminal/cells.js';
import { sanitize } from '../terminal/sanitize.js';
import { type Look, TONE_CODES, type Tone } from './look.js';

/** A piece of a row. */
export interface Span {
  readonly text: string;
  readonly tone?: Tone;
  readonly bold?: boolean;
  readonly dim?: boolean;
  readonly inverse?: boolean;
}

/** A row, from left to right. */
export type ScreenRow = readonly Span[];

/** How a piece looks. */
export type Style = Omit<Span, 'text'>;

/** A piece of text; whatever it holds is made safe here, so that nothing can reach the screen another way. */
export function span(text: string, style: Style = {}): Span {
  return { text: sanitize(text), ...style };
}

/** A piece in the background: labels, hints, what is out of date. */
export function dim(text: string): Span {
  return span(text, { dim: true });
}

/** The cells that a row takes. */
export function rowWidth(row: ScreenRow): number {
  return row.reduce((sum, piece) => sum + displayWidth(piece.text), 0);
}

/** The row in exactly `width` cells: cut with a mark, or filled with blanks. */
export function fitRow(row: ScreenRow, width: number, look: Look): ScreenRow {
  const fitted: Span[] = [];
  let room = width;
  for (const piece of row) {
    const text = truncateEnd(piece.text, room, look.glyphs.more);
    if (text === piece.text) {
      fitted.push(piece);
      room -= displayWidth(text);
      continue;
    }
    // Not even the mark fits: it takes the place of the last cell.
    if (text === '' && room === 0) return markLast(fitted, look);
    fitted.push({ ...piece, text });
    room -= displayWidth(text);
    break;
  }
  if (room > 0) fitted.push({ text: ' '.repeat(room) });
  return fitted;
}

/** The letters `from` to `to` of a row's text, each as it looks. */
export function piecesOf(row: ScreenRow, from: number, to: number): ScreenRow {
  const pieces: Span[] = [];
  let at = 0;
  for (const piece of row) {
    const text = piece.text.slice(Math.max(0, from - at), Math.max(0, to - at));
    if (text !== '') pieces.push({ ...piece, text });
    at += piece.text.length;
  }
  return pieces;
}

function markLast(row: readonly Span[], look: Look): ScreenRow {
  const last = row.at(-1);
  if (!last) return row;
  const cells = splitGraphemes(last.text);
  const end = cells.at(-1);
  if (!end) return row;
  const head = cells.slice(0, -1).map((cell) => cell.text);
  const mark = look.glyphs.more + ' '.repeat(end.width - 1);
  return [...row.slice(0, -1), { ...last, text: head.join('') + mark }];
}

/** Left and right part of a row, the right one at the right edge. Where both do not fit the right one goes. */
export function spread(left: ScreenRow, right: ScreenRow, width: number): ScreenRow {
  const gap = width - rowWidth(left) - rowWidth(right);
  if (gap < 1 || right.length === 0) return left;
  return [...left, { text: ' '.repeat(gap) }, ...right];
}

/** The whole row in the background, its colours gone: for values that are out of date. */
export function faded(row: ScreenRow): ScreenRow {
  return row.map(({ text }) => ({ text, dim: true }));
}

/** The row as a line of terminal codes. Neighbours that look the same share theirs. */
export function paintRow(row: ScreenRow, look: Look): string {
  let painted = '';
  let codes = '';
  for (const piece of row) {
    const next = codesOf(piece, look);
    if (piece.text === '') continue;
    if (next !== codes) painted += codes === '' ? next : RESET + next;
    painted += look.ascii ? asciiOf(piece.text) : piece.text;
    codes = next;
  }
  return codes === '' ? painted : painted + RESET;
}

/** The row as plain text, without blanks at its end. */
export function rowText(row: ScreenRow, look: Look): string {
  const text = row.map((piece) => piece.text).join('');
  return (look.ascii ? asciiOf(text) : text).trimEnd();
}

const RESET = '\u001b[0m';

/** What gives a piece its look; '' for plain text. */
function codesOf({ bold, dim, inverse, tone = 'plain' }: Span, look: Look): string {
  const colour = look.colour ? TONE_CODES[tone] : null;
  const codes = [bold ? 1 : null, dim ? 2 : null, inverse ? 7 : null, colour].filter((code) => code !== null);
  return codes.length === 0 ? '' : `\u001b[${codes.join(';')}m`;
}

const NOT_ASCII = /[^\x20-\x7e]/;

function asciiOf(text: string): string {
  if (!NOT_ASCII.test(text)) return text;
  return splitGraphemes(text)
    .map((cell) => (NOT_ASCII.test(cell.text) ? '?'.repeat(cell.width) : cell.text))
    .join('');
}

/** `width` bars, of which one of height `top` fills its cell. */
export function sparkline(values: readonly number[], width: number, top: number, { glyphs: { spark } }: Look): string {
  const bars = values.slice(-width).map((value) => {
    const height = Math.ceil((value / Math.max(1, top)) * (spark.length - 1));
    return spark[Math.min(spark.length - 1, height)] ?? '';
  });
  return bars.join('').padStart(width, spark[0] ?? ' ');
}

/** A part of a row with its forms, longest first. */
export interface Segment {
  readonly forms: readonly ScreenRow[];
  /** Those with the greatest number give way first; 0 never goes. */
  readonly yields: number;
}

/** Joins segments with `mark`. If they exceed `width` cells, it first shortens them and then drops some. */
export function joinSegments(segments: readonly Segment[], width: number, mark: string): ScreenRow {
  const chosen = segments.map((segment) => ({ segment, form: 0, shown: true }));
  const order = [...chosen].sort((a, b) => b.segment.yields - a.segment.yields);
  const row = (): ScreenRow =>
    joined(
      chosen.filter((each) => each.shown).map((each) => each.segment.forms[each.form] ?? []),
      mark,
    );
  for (const each of order) {
    while (each.form < each.segment.forms.length - 1 && rowWidth(row()) > width) each.form += 1;
  }
  for (const each of order) {
    if (each.segment.yields > 0 && rowWidth(row()) > width) each.shown = false;
  }
  return row();
}

function joined(rows: readonly ScreenRow[], mark: string): ScreenRow {
  return rows.flatMap((row, nth) => (nth === 0 ? row : [dim(mark), ...row]));
}
