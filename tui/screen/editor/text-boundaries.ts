/** Finds grapheme and word boundaries in a line. Positions are UTF-16 indexes on grapheme boundaries. */

const segmenter = new Intl.Segmenter(undefined, { granularity: 'grapheme' });
const WORD_CHARACTER = /[\p{L}\p{N}\p{M}_]/u;
/** A mark belongs to the character before it, so it starts no word. */
const SEPARATOR = /[^\p{L}\p{N}_]/u;
/** An emoji with its joiners, skin tones, tags and selectors, or a flag or keycap, without any other combining mark. */
const EMOJI = /^(?:\p{Extended_Pictographic}|\p{Emoji_Component}|\p{Variation_Selector})+$/u;
/** A variation selector is invisible, so it is deleted with the character that it modifies. */
const LAST_CHARACTER = /\P{Variation_Selector}?\p{Variation_Selector}*$/u;
/** The segmenter copies its whole input, so it gets only this many UTF-16 units on each side of a position. */
const CONTEXT_LENGTH = 256;

function findGrapheme(text: string, at: number): { readonly start: number; readonly end: number } {
  const offset = Math.max(0, at - CONTEXT_LENGTH);
  const found = segmenter.segment(text.slice(offset, at + CONTEXT_LENGTH)).containing(at - offset);
  const start = found === undefined ? text.length : offset + found.index;
  return { start, end: start + (found?.segment.length ?? 0) };
}

export function graphemeBefore(text: string, at: number): number {
  return at <= 0 ? 0 : findGrapheme(text, at - 1).start;
}

export function graphemeAfter(text: string, at: number): number {
  return findGrapheme(text, at).end;
}

/** Returns the start of what Backspace deletes: a whole emoji, or else one character, such as a combining mark. */
export function characterBefore(text: string, at: number): number {
  const start = graphemeBefore(text, at);
  const grapheme = text.slice(start, at);
  return EMOJI.test(grapheme) ? start : start + grapheme.search(LAST_CHARACTER);
}

export function dropLastCharacter(text: string): string {
  return text.slice(0, characterBefore(text, text.length));
}

export function wordStartBefore(text: string, at: number): number {
  const start = skipBack(text, skipBack(text, at, SEPARATOR), WORD_CHARACTER);
  return start === 0 ? 0 : graphemeAfter(text, start - 1);
}

export function wordEndAfter(text: string, at: number): number {
  const end = skipForward(text, skipForward(text, at, SEPARATOR), WORD_CHARACTER);
  return end === 0 ? 0 : graphemeAfter(text, end - 1);
}

/** Returns the start of the space-delimited token before `at`, which is what ^W cuts. */
export function tokenStartBefore(text: string, at: number): number {
  return skipBack(text, skipBack(text, at, /\s/), /\S/);
}

function skipBack(text: string, from: number, pattern: RegExp): number {
  let at = from;
  while (at > 0) {
    const start = (text.codePointAt(at - 2) ?? 0) > 0xffff ? at - 2 : at - 1;
    if (!pattern.test(text.slice(start, at))) break;
    at = start;
  }
  return at;
}

function skipForward(text: string, from: number, pattern: RegExp): number {
  let at = from;
  while (at < text.length) {
    const end = (text.codePointAt(at) ?? 0) > 0xffff ? at + 2 : at + 1;
    if (!pattern.test(text.slice(at, end))) break;
    at = end;
  }
  return at;
}
