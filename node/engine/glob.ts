/** Glob patterns with `*` and `?`. Matching never backtracks, because a client's listing can test 250,000 names. */

const CACHED_PATTERNS_MAX = 256;
const patternCache = new Map<string, readonly GlobSegment[]>();

export function matchesGlob(name: string, pattern: string): boolean {
  return hasMatchingEnds(name, pattern) && matchesSegments(name, segmentsOf(pattern));
}

/**
 * Compares the characters before the first `*` and after the last one. This rejects most patterns without compiling
 * them, which matters because the permissions of a few users can have more patterns than the cache holds.
 */
function hasMatchingEnds(name: string, pattern: string): boolean {
  for (let i = 0; i < pattern.length && pattern.charCodeAt(i) !== ANY_TEXT; i++)
    if (!matchesCharacter(name.charCodeAt(i), pattern.charCodeAt(i))) return false;
  for (let i = 1; i <= pattern.length && pattern.charCodeAt(pattern.length - i) !== ANY_TEXT; i++)
    if (!matchesCharacter(name.charCodeAt(name.length - i), pattern.charCodeAt(pattern.length - i))) return false;
  return true;
}

const matchesCharacter = (actual: number, expected: number) => expected === actual || expected === ANY_CHARACTER;

/** Returns a matcher that is faster than `matchesGlob` if one pattern is tested against many names. */
export function compileGlob(pattern: string): (name: string) => boolean {
  const segments = segmentsOf(pattern);
  return (name) => matchesSegments(name, segments);
}

function matchesSegments(name: string, segments: readonly GlobSegment[]): boolean {
  const first = segments[0] as GlobSegment;
  if (segments.length === 1) return name.length === first.length && first.matchesAt(name, 0);
  const last = segments[segments.length - 1] as GlobSegment;
  const end = name.length - last.length;
  if (end < first.length || !first.matchesAt(name, 0) || !last.matchesAt(name, end)) return false;
  // Taking the leftmost match of a segment leaves the most characters for the following segments.
  let offset = first.length;
  for (let i = 1; i < segments.length - 1 && offset <= end; i++)
    offset = (segments[i] as GlobSegment).findMatchEnd(name, offset);
  return offset <= end;
}

export function literalPrefixOf(pattern: string): string {
  return /^[^*?]*/.exec(pattern)?.[0] ?? '';
}

function segmentsOf(pattern: string): readonly GlobSegment[] {
  let segments = patternCache.get(pattern);
  if (segments === undefined) {
    if (patternCache.size === CACHED_PATTERNS_MAX) patternCache.clear();
    segments = pattern.split(/\*+/).map((text) => new GlobSegment(text));
    patternCache.set(pattern, segments);
  }
  return segments;
}

const ANY_CHARACTER = '?'.charCodeAt(0);
const ANY_TEXT = '*'.charCodeAt(0);

/** A piece of a glob pattern that contains no `*`. */
class GlobSegment {
  readonly length: number;
  readonly #text: string;
  readonly #isLiteral: boolean;
  #search: ShiftAndSearch | undefined;

  constructor(text: string) {
    this.length = text.length;
    this.#text = text;
    this.#isLiteral = !text.includes('?');
  }

  /** The caller must ensure that the segment ends within `name` when it is placed at `start`. */
  matchesAt(name: string, start: number): boolean {
    if (this.#isLiteral) return name.startsWith(this.#text, start);
    for (let i = 0; i < this.length; i++)
      if (!matchesCharacter(name.charCodeAt(start + i), this.#text.charCodeAt(i))) return false;
    return true;
  }

  /** Returns the end offset of the first match at or after `from`, or Infinity. */
  findMatchEnd(name: string, from: number): number {
    if (this.#isLiteral) {
      const start = name.indexOf(this.#text, from);
      return start < 0 ? Number.POSITIVE_INFINITY : start + this.length;
    }
    this.#search ??= new ShiftAndSearch(this.#text);
    return this.#search.findMatchEnd(name, from);
  }
}

/** Shift-and search: bit i of the state is set if the last i + 1 characters match the start of the pattern. */
class ShiftAndSearch {
  readonly #lastBit: number;
  readonly #anyMask: Int32Array;
  /** For each character code, a bit mask of the pattern positions that the character matches. */
  readonly #masks: (Int32Array | undefined)[] = [];
  readonly #state: Int32Array;

  constructor(text: string) {
    this.#lastBit = text.length - 1;
    this.#anyMask = new Int32Array((this.#lastBit >> 5) + 1);
    this.#state = this.#anyMask.slice();
    const setBit = (mask: Int32Array, i: number) =>
      mask.fill((mask[i >> 5] as number) | (1 << i), i >> 5, (i >> 5) + 1);
    for (let i = 0; i < text.length; i++) if (text.charCodeAt(i) === ANY_CHARACTER) setBit(this.#anyMask, i);
    for (let i = 0; i < text.length; i++) {
      const unit = text.charCodeAt(i);
      this.#masks[unit] = setBit(this.#masks[unit] ?? this.#anyMask.slice(), i);
    }
  }

  findMatchEnd(name: string, from: number): number {
    const last = this.#lastBit;
    if (name.length - from <= last) return Number.POSITIVE_INFINITY;
    const state = this.#state.fill(0);
    for (let offset = from; offset < name.length; offset++) {
      const mask = this.#masks[name.charCodeAt(offset)] ?? this.#anyMask;
      // Lower bits cannot reach the end of the pattern before the name ends, and higher bits cannot be set yet.
      const lowest = Math.max(0, last - (name.length - offset)) >> 5;
      const highest = Math.min(last, offset - from) >> 5;
      let carry = 1;
      for (let word = lowest; word <= highest; word++) {
        const before = state[word] as number;
        state[word] = ((before << 1) | carry) & (mask[word] as number);
        carry = before >>> 31;
      }
      if ((state[last >> 5] as number) & (1 << last)) return offset + 1;
    }
    return Number.POSITIVE_INFINITY;
  }
}
