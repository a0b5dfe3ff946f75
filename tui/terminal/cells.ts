/** Measures, truncates and wraps text by its width in terminal cells. The text must be sanitized. */
import { eastAsianWidth } from 'get-east-asian-width';

const segmenter = new Intl.Segmenter(undefined, { granularity: 'grapheme' });
/** Matches text of one-cell characters that never combine: ASCII, Latin, punctuation, box drawing and blocks. */
const SINGLE_WIDTH_TEXT = /^[\x20-\x7e\xa1-\xac\xae-\u02ff\u2010-\u2027\u2030-\u205e\u2500-\u25fc]*$/;
const EMOJI = /^\p{Emoji_Presentation}$/u;
const ZERO_WIDTH = /^[\p{Mn}\p{Me}]$/u;

export interface Grapheme {
  readonly text: string;
  readonly width: number;
}

export function splitGraphemes(text: string): Grapheme[] {
  if (SINGLE_WIDTH_TEXT.test(text)) return Array.from(text, (character) => ({ text: character, width: 1 }));
  return Array.from(segmenter.segment(text), ({ segment }) => ({ text: segment, width: graphemeWidth(segment) }));
}

export function displayWidth(text: string): number {
  if (SINGLE_WIDTH_TEXT.test(text)) return text.length;
  return splitGraphemes(text).reduce((sum, grapheme) => sum + grapheme.width, 0);
}

/** The maximum UTF-16 length of a grapheme. Segmenting is slow, so only the part that can be displayed is segmented. */
const GRAPHEME_UTF16_LENGTH_MAX = 10;

export function truncateEnd(text: string, width: number, ellipsis = '…'): string {
  if (width <= 0) return '';
  const prefix = text.slice(0, GRAPHEME_UTF16_LENGTH_MAX * (width + 1));
  if (prefix.length === text.length && displayWidth(text) <= width) return text;
  const available = width - displayWidth(ellipsis);
  if (available < 0) return '';
  let usedWidth = 0;
  let kept = '';
  for (const grapheme of splitGraphemes(prefix)) {
    if (usedWidth + grapheme.width > available) break;
    kept += grapheme.text;
    usedWidth += grapheme.width;
  }
  return dropPartialFigure(kept, text.slice(kept.length, kept.length + 2)) + ellipsis;
}

/** Removes a figure at the end of `kept` if it continues in `rest`, because `1,2…` or `5m…` for `5ms` would be wrong. */
function dropPartialFigure(kept: string, rest: string): string {
  return /^(\w|[.,]\d)/.test(rest) ? kept.replace(/(?<= )\d[\d,]{0,14}(\.\d{0,3})?m?$/, '') : kept;
}

export function truncateStart(text: string, width: number, ellipsis = '…'): string {
  const end = text.slice(-GRAPHEME_UTF16_LENGTH_MAX * (width + 1));
  if (end.length === text.length && displayWidth(text) <= width) return text;
  let usedWidth = displayWidth(ellipsis);
  let kept = '';
  for (const grapheme of splitGraphemes(end).reverse()) {
    if (usedWidth + grapheme.width > width) break;
    kept = grapheme.text + kept;
    usedWidth += grapheme.width;
  }
  return ellipsis + kept;
}

export function fitToWidth(text: string, width: number, align: 'left' | 'right' = 'left', ellipsis = '…'): string {
  const truncated = truncateEnd(text, width, ellipsis);
  const padding = ' '.repeat(Math.max(0, width - displayWidth(truncated)));
  return align === 'left' ? truncated + padding : padding + truncated;
}

/** Even a narrow line does not split a word of up to this many characters. */
const WORD_LENGTH_MAX = 12;

/** Wraps the text into at most `lines_max` lines of `width` cells, preferably at spaces. */
export function wrapText(text: string, width: number, lines_max: number): string[] {
  const lines: string[] = [];
  let rest = text;
  while (displayWidth(rest) > width && lines.length < lines_max - 1) {
    const prefix = fittingPrefix(rest, Math.max(1, width));
    const space = prefix.lastIndexOf(' ');
    const end =
      space > Math.max(0, Math.min(prefix.length / 2, prefix.length - WORD_LENGTH_MAX)) ? space : prefix.length;
    lines.push(rest.slice(0, end));
    rest = rest.slice(end).trimStart();
  }
  lines.push(truncateEnd(rest, width));
  return lines;
}

/** Wraps the whole text into lines of at most `width` cells, preferably after commas and spaces. */
export function wrapWholeText(text: string, width: number): string[] {
  const lines: string[] = [];
  for (let at = 0; at < text.length; at += lines.at(-1)?.length ?? 1) {
    // Test one more character, which may be a combining mark on the last one.
    const isPlain = SINGLE_WIDTH_TEXT.test(text.slice(at, at + width + 1));
    const prefix = isPlain ? text.slice(at, at + width) : fittingPrefix(text.slice(at, at + 2 * width), width);
    const end = Math.max(prefix.lastIndexOf(' '), prefix.lastIndexOf(',')) + 1;
    lines.push(at + prefix.length < text.length && end > prefix.length / 2 ? prefix.slice(0, end) : prefix);
  }
  return lines;
}

/** Returns as many leading graphemes as fit in `width` cells, but at least one. */
function fittingPrefix(text: string, width: number): string {
  let usedWidth = 0;
  let prefix = '';
  for (const grapheme of splitGraphemes(text)) {
    if (usedWidth + grapheme.width > width && prefix !== '') break;
    prefix += grapheme.text;
    usedWidth += grapheme.width;
  }
  return prefix;
}

function graphemeWidth(grapheme: string): number {
  let width = 0;
  for (const character of grapheme) width += characterWidth(character);
  return width;
}

function characterWidth(character: string): number {
  const code = character.codePointAt(0) ?? 0;
  if (code < 0x300) return 1;
  if (ZERO_WIDTH.test(character)) return 0;
  if (EMOJI.test(character)) return 2;
  return eastAsianWidth(code);
}
