/**
 * Patterns with `*` (any text) and `?` (any character). Patterns come from clients and a listing matches one against
 * up to 250,000 names, so matching never backtracks: it takes one pass over the name.
 */

/** Compiled patterns that are cached. The cache never affects a result. */
const COMPILED_MAX = 256;
const compiled = new Map<string, readonly Segment[]>();

/** True when the pattern matches the whole name. */
export function fitsGlob(name: string, pattern: string): boolean {
  return fitsSegments(name, segmentsOf(pattern));
}

/** Like `fitsGlob`, but faster if one pattern is matched against many names. */
export function compileGlob(pattern: string): (name: string) => boolean {
  const segments = segmentsOf(pattern);
  return (name) => fitsSegments(name, segments);
}

function fitsSegments(name: string, segments: readonly Segment[]): boolean {
  const first = segments[0] as Segment;
  if (segments.length === 1) return name.length === first.length && first.isAt(name, 0);
  const last = segments[segments.length - 1] as Segment;
  const end = name.length - last.length;
  if (end < first.length || !first.isAt(name, 0) || !last.isAt(name, end)) return false;
  // The leftmost match of a segment leaves the most room for the following ones.
  let at = first.length;
  for (let i = 1; i < segments.length - 1 && at <= end; i++) at = (segments[i] as Segment).endOfNext(name, at);
  return at <= end;
}

/** The text with which every matching name begins. */
export function beginningOf(pattern: string): string {
  return /^[^*?]*/.exec(pattern)?.[0] ?? '';
}

function segmentsOf(pattern: string): readonly Segment[] {
  let segments = compiled.get(pattern);
  if (segments === undefined) {
    if (compiled.size === COMPILED_MAX) compiled.clear();
    segments = pattern.split(/\*+/).map((text) => new Segment(text));
    compiled.set(pattern, segments);
  }
  return segments;
}

const ANY = '?'.charCodeAt(0);

/** A part of a pattern without `*`. */
class Segment {
  readonly length: number;
  readonly #text: string;
  readonly #isLiteral: boolean;
  #search: BitSearch | undefined;

  constructor(text: string) {
    this.length = text.length;
    this.#text = text;
    this.#isLiteral = !text.includes('?');
  }

  /** The name must have room for the segment at `start`. */
  isAt(name: string, start: number): boolean {
    if (this.#isLiteral) return name.startsWith(this.#text, start);
    for (let i = 0; i < this.length; i++) {
      const wanted = this.#text.charCodeAt(i);
      if (wanted !== ANY && wanted !== name.charCodeAt(start + i)) return false;
    }
    return true;
  }

  /** The end of the first match at or after `from`, or Infinity. */
  endOfNext(name: string, from: number): number {
    if (this.#isLiteral) {
      const start = name.indexOf(this.#text, from);
      return start < 0 ? Number.POSITIVE_INFINITY : start + this.length;
    }
    this.#search ??= new BitSearch(this.#text);
    return this.#search.endOfNext(name, from);
  }
}

/** Shift-and search: bit i of the state is set if the last i + 1 characters match the beginning of the text. */
class BitSearch {
  readonly #last: number;
  /** The positions of `?`. */
  readonly #anyMask: Int32Array;
  /** By character code, the positions that it matches. */
  readonly #masks: (Int32Array | undefined)[] = [];
  readonly #state: Int32Array;

  constructor(text: string) {
    this.#last = text.length - 1;
    this.#anyMask = new Int32Array((this.#last >> 5) + 1);
    this.#state = this.#anyMask.slice();
    const set = (mask: Int32Array, i: number) => mask.fill((mask[i >> 5] as number) | (1 << i), i >> 5, (i >> 5) + 1);
    for (let i = 0; i < text.length; i++) if (text.charCodeAt(i) === ANY) set(this.#anyMask, i);
    for (let i = 0; i < text.length; i++) {
      const unit = text.charCodeAt(i);
      this.#masks[unit] = set(this.#masks[unit] ?? this.#anyMask.slice(), i);
    }
  }

  endOfNext(name: string, from: number): number {
    const last = this.#last;
    if (name.length - from <= last) return Number.POSITIVE_INFINITY;
    const state = this.#state.fill(0);
    for (let at = from; at < name.length; at++) {
      const mask = this.#masks[name.charCodeAt(at)] ?? this.#anyMask;
      // Lower bits cannot reach the end of the text before the name ends, and higher bits cannot be set yet.
      const lowest = Math.max(0, last - (name.length - at)) >> 5;
      const highest = Math.min(last, at - from) >> 5;
      let carry = 1;
      for (let word = lowest; word <= highest; word++) {
        const before = state[word] as number;
        state[word] = ((before << 1) | carry) & (mask[word] as number);
        carry = before >>> 31;
      }
      if ((state[last >> 5] as number) & (1 << last)) return at + 1;
    }
    return Number.POSITIVE_INFINITY;
  }
}
