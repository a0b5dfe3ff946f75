/** Tracks the index range and the terms of one Raft group's log, from its records in write order. */
import type { EntryBatchHeader, ResolvedStartRecord } from './log-format.js';

/** Consecutive entries of one term. A range ends where the next one begins, or at the end of the log. */
interface TermRange {
  readonly first: number;
  readonly term: number;
}

export class LogExtent {
  /** Entries up to this index are not in the log, because they were removed or never written. */
  floor = 0;
  /** Index of the last entry, or `floor` if the log is empty. */
  last = 0;
  /** Entries up to this index are no longer needed and can be deleted. */
  released = 0;
  /** Sorted by first index. The terms of entries before the first range are unknown. */
  #termRanges: TermRange[] = [];

  /** Returns the term of an entry or of the checkpoint that replaces it, or undefined if the term is unknown. */
  termAt(index: number): number | undefined {
    return index > this.last ? undefined : this.#termRanges.findLast(({ first }) => first <= index)?.term;
  }

  resetTo(index: number): void {
    this.floor = index;
    this.last = index;
    this.#termRanges = [];
  }

  /** Applies a start record, which states that a checkpoint replaces the entries up to its index. */
  applyStart({ index, term, keepsSuffix }: ResolvedStartRecord): void {
    if (keepsSuffix) {
      this.floor = Math.max(this.floor, index);
      return;
    }
    this.resetTo(index);
    this.#termRanges.push({ first: index, term });
  }

  /** Applies an entry batch, which either continues the log or replaces all entries from its first index on. */
  applyEntryBatch({ first, count, term }: EntryBatchHeader): void {
    if (first > this.last + 1) this.resetTo(first - 1);
    this.floor = Math.min(this.floor, first - 1);
    while ((this.#termRanges.at(-1)?.first ?? 0) >= first) this.#termRanges.pop();
    if (this.#termRanges.at(-1)?.term !== term) this.#termRanges.push({ first, term });
    this.last = first + count - 1;
  }

  release(index: number): void {
    this.released = Math.max(this.released, index);
    // The terms of later entries are still needed, so keep the term range that contains `released`.
    while ((this.#termRanges[1]?.first ?? Number.POSITIVE_INFINITY) <= this.released) this.#termRanges.shift();
  }
}
