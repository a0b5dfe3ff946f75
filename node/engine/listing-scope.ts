/** Restricts a listing to the names that match one of a user's permission patterns. */
import { compileGlob, literalPrefixOf, matchesGlob } from './glob.js';
import { compareStrings } from './tables/table-keys.js';

/** A contiguous range of sorted names that can match `patterns`. */
interface NameRange {
  readonly prefix: string;
  readonly isExact: boolean;
  readonly patterns: string[];
}

export class PermittedNames {
  static readonly ALL = new PermittedNames(['*']);
  readonly #patterns: readonly string[];
  readonly #isAll: boolean;

  constructor(patterns: readonly string[]) {
    this.#patterns = patterns;
    this.#isAll = patterns.includes('*');
  }

  has(name: string): boolean {
    return this.#isAll || this.#patterns.some((pattern) => matchesGlob(name, pattern));
  }

  /**
   * Yields the rows in scope whose names start with `prefix` and sort after `after`, in order. Seeks to the literal
   * prefix of each pattern, so other names cost nothing. `scan` must return all rows from a given name on, in order.
   */
  *rows<Row extends readonly [string, unknown]>(
    scan: (from: string) => Iterable<Row>,
    prefix: string,
    after: string | undefined,
  ): IterableIterator<Row> {
    for (const range of this.#rangesWithin(prefix)) {
      const matchers = range.patterns.map(compileGlob);
      for (const row of scan(after !== undefined && compareStrings(after, range.prefix) > 0 ? after : range.prefix)) {
        const [name] = row;
        if (range.isExact ? name !== range.prefix : !name.startsWith(range.prefix)) break;
        if (name !== after && (this.#isAll || matchers.some((matches) => matches(name)))) yield row;
      }
    }
  }

  /** Returns disjoint name ranges in ascending order. */
  #rangesWithin(prefix: string): NameRange[] {
    const candidates = this.#patterns.flatMap((pattern): NameRange[] => {
      const literal = literalPrefixOf(pattern);
      const isExact = literal === pattern;
      if (literal.startsWith(prefix)) return [{ prefix: literal, isExact, patterns: [pattern] }];
      return !isExact && prefix.startsWith(literal) ? [{ prefix, isExact, patterns: [pattern] }] : [];
    });
    candidates.sort((a, b) => compareStrings(a.prefix, b.prefix) || Number(a.isExact) - Number(b.isExact));
    const ranges: NameRange[] = [];
    for (const range of candidates) {
      const last = ranges.at(-1);
      const isInside = last?.isExact ? range.prefix === last.prefix : last && range.prefix.startsWith(last.prefix);
      if (isInside) last?.patterns.push(...range.patterns);
      else ranges.push(range);
    }
    return ranges;
  }
}
