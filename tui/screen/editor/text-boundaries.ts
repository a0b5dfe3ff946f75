/** Finds grapheme and word boundaries in a line. Positions are UTF-16 indexes on grapheme boundaries. */

const segmenter = new Intl.Segmenter(undefined, { granularity: 'grapheme' });
const WORD_CHARACTER = /[\p{L}\p{N}\p{M}_]/u;

export function graphemeBefore(text: string, at: number): number {
  if (at <= 0) return 0;
  return segmenter.segment(text).containing(at - 1)?.index ?? 0;
}

export function graphemeAfter(text: string, at: number): number {
  const segment = segmenter.segment(text).containing(at);
  return segment ? segment.index + segment.segment.length : text.length;
}

export function wordStartBefore(text: string, at: number): number {
  let position = at;
  while (position > 0 && !isWordCharacterAt(text, graphemeBefore(text, position)))
    position = graphemeBefore(text, position);
  while (position > 0 && isWordCharacterAt(text, graphemeBefore(text, position)))
    position = graphemeBefore(text, position);
  return position;
}

export function wordEndAfter(text: string, at: number): number {
  let position = at;
  while (position < text.length && !isWordCharacterAt(text, position)) position = graphemeAfter(text, position);
  while (position < text.length && isWordCharacterAt(text, position)) position = graphemeAfter(text, position);
  return position;
}

/** Returns the start of the space-delimited token before `at`, which is what ^W cuts. */
export function tokenStartBefore(text: string, at: number): number {
  let position = at;
  while (position > 0 && /\s/.test(text[position - 1] ?? '')) position--;
  while (position > 0 && /\S/.test(text[position - 1] ?? '')) position--;
  return position;
}

function isWordCharacterAt(text: string, at: number): boolean {
  return WORD_CHARACTER.test(String.fromCodePoint(text.codePointAt(at) ?? 0x20));
}
