/** Where the log of one group begins and ends, and the terms of its entries, as its records tell in order. */
import type { EntryBatchHeader, ResolvedStartRecord } from './record.js';

/** Entries of one term. A stretch ends where the next one begins, or at the end of the log. */
interface TermRange {
  readonly first: number;
  readonly term: number;
}

export class LogExtent {
  /** Entries up to this index are not in the log: they were removed, or never written. */
  floor = 0;
  /** Index of the last entry; equal to `floor` when there is none. */
  last = 0;
  /** Entries up to this index are not needed any more. */
  released = 0;
  /** Ascending. The terms of entries before the first stretch are not known. */
  #termRanges: TermRange[] = [];

  /** The term of an entry, or of the checkpoint that replaces it; undefined when it is not known. */
  termAt(index: number): number | undefined {
    return index > this.last ? undefined : this.#termRanges.findLast(({ first }) => first <= index)?.term;
  }

  /** Empties the log: it begins behind `index`. */
  resetTo(index: number): void {
    this.floor = index;
    this.last = index;
    this.#termRanges = [];
  }

  /** Takes a start into account: a checkpoint replaces the entries up to its index. */
  applyStart({ index, term, keepsSuffix }: ResolvedStartRecord): void {
    if (keepsSuffix) {
      this.floor = Math.max(this.floor, index);
      return;
    }
    this.resetTo(index);
    this.#termRanges.push({ first: index, term });
  }

  /** Takes a run into account: it continues the log, or replaces all entries from its first one on. */
  applyEntryBatch({ first, count, term }: EntryBatchHeader): void {
    if (first > this.last + 1) this.resetTo(first - 1);
    this.floor = Math.min(this.floor, first - 1);
    while ((this.#termRanges.at(-1)?.first ?? 0) >= first) this.#termRanges.pop();
    if (this.#termRanges.at(-1)?.term !== term) this.#termRanges.push({ first, term });
    this.last = first + count - 1;
  }

  /** Entries up to `index` are not needed any more. */
  release(index: number): void {
    this.released = Math.max(this.released, index);
    // Terms of later entries are still asked for, so keep the stretch that holds `released`.
    while ((this.#termRanges[1]?.first ?? Number.POSITIVE_INFINITY) <= this.released) this.#termRanges.shift();
  }
}
