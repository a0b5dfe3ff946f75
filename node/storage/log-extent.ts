/** Tracks the index range and the terms of one Raft group's log, from its records in write order. */
import type { EntryBatchHeader, ResolvedLogStart } from './log-format.js';

/** Consecutive entries of one term. A range ends where the next one begins, or at the end of the log. */
interface TermRange {
  readonly firstIndex: number;
  readonly term: number;
}

export class LogExtent {
  /** Entries up to this index are not in the log, because they were removed or never written. */
  floorIndex = 0;
  /** Index of the last entry, or `floor` if the log is empty. */
  lastIndex = 0;
  /** Entries up to this index are no longer needed and can be deleted. */
  releasedIndex = 0;
  /** Sorted by first index. The terms of entries before the first range are unknown. */
  #termRanges: TermRange[] = [];

  /** Returns the term of an entry or of the checkpoint that replaces it, or undefined if the term is unknown. */
  termAt(index: number): number | undefined {
    return index > this.lastIndex
      ? undefined
      : this.#termRanges.findLast(({ firstIndex }) => firstIndex <= index)?.term;
  }

  resetTo(index: number): void {
    this.floorIndex = index;
    this.lastIndex = index;
    this.#termRanges = [];
  }

  /** Applies a start record, which states that a checkpoint replaces the entries up to its index. */
  applyStart({ index, term, keepsSuffix }: ResolvedLogStart): void {
    if (keepsSuffix) {
      this.floorIndex = Math.max(this.floorIndex, index);
      return;
    }
    this.resetTo(index);
    this.#termRanges.push({ firstIndex: index, term });
  }

  /** Applies an entry batch, which either continues the log or replaces all entries from its first index on. */
  applyEntryBatch({ first: firstIndex, count, term }: EntryBatchHeader): void {
    if (firstIndex > this.lastIndex + 1) this.resetTo(firstIndex - 1);
    this.floorIndex = Math.min(this.floorIndex, firstIndex - 1);
    while ((this.#termRanges.at(-1)?.firstIndex ?? 0) >= firstIndex) this.#termRanges.pop();
    if (this.#termRanges.at(-1)?.term !== term) this.#termRanges.push({ firstIndex, term });
    this.lastIndex = firstIndex + count - 1;
  }

  release(index: number): void {
    this.releasedIndex = Math.max(this.releasedIndex, index);
    // The terms of later entries are still needed, so keep the term range that contains `released`.
    while ((this.#termRanges[1]?.firstIndex ?? Number.POSITIVE_INFINITY) <= this.releasedIndex)
      this.#termRanges.shift();
  }
}
