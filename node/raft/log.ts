/** A group's log as the core sees it: where it begins, its runs in order, which of them are durable here, and which are in memory. */
import { decodeEntryBatch, type EntryBatch, EntryBatchError, lastIndexOf, retainBatch, sliceBatch } from './run.js';
import { invariant } from './types.js';

/** Runs that are read from disk at once for one follower. */
const READ_AHEAD_BATCHES_MAX = 64;

/** Where a log begins: entries up to `index`, which has the term `term`, are in a checkpoint and no longer in the log. */
export interface LogStart {
  readonly index: number;
  readonly term: number;
}

/** The start of a log from which nothing has been removed. */
export const INITIAL_LOG_START: LogStart = { index: 0, term: 0 };

/** What to send next: runs that are in memory, or else runs that have to be read from disk first. */
export interface LogSlice {
  readonly batches: Buffer[];
  readonly bytes: number;
  /** Index of the last entry in `runs`; the index before the slice when there are none. */
  readonly last: number;
  /** The next runs when they are not in memory, in order: ask again once the first has been loaded. Empty when `runs` is not. */
  readonly missing: readonly EntryBatch[];
}

/** A log that can only be read. Only the core changes it, because it knows what still has to be saved. */
export type LogView = Pick<
  RaftLog,
  | 'start'
  | 'first'
  | 'last'
  | 'lastTerm'
  | 'durable'
  | 'batchCount'
  | 'lastTime'
  | 'cachedBytes'
  | 'termAt'
  | 'batchAt'
  | 'contains'
  | 'slice'
>;

export class RaftLog {
  #start: LogStart;
  /** Without gaps, ascending, terms never falling. The first run may begin before the start: its entries up to there are no part of the log. */
  readonly #batches: EntryBatch[];
  /** Entries up to here are durable on this node, in its log or in a checkpoint. Invariant: start <= durable <= last. */
  #durable: number;
  readonly #cache_bytes_max: number;
  /** Bytes in memory of runs that were appended. */
  #appendedBytes = 0;
  /** All runs before this position have been dropped from memory, as far as they were appended. */
  #evictionCursor: number;
  readonly #reloaded_bytes_max: number;
  /** Runs that were read back for a follower or to be applied, oldest first. */
  readonly #reloaded = new Set<EntryBatch>();
  #reloadedBytes = 0;

  /**
   * `runs` are what recovery found: durable, and not in memory. Memory holds about `cache_bytes_max` of appended runs, and about `reloaded_bytes_max` of runs
   * that were read back. With a `checkpoint`, `runs` begin right behind it or hold its entry; runs from before it serve followers that were away for a short
   * time.
   */
  constructor(
    batches: readonly EntryBatch[],
    cache_bytes_max: number,
    reloaded_bytes_max: number,
    checkpoint: LogStart = INITIAL_LOG_START,
  ) {
    this.#batches = [...batches];
    this.#start = this.#chooseStart(checkpoint);
    this.#cache_bytes_max = cache_bytes_max;
    this.#reloaded_bytes_max = reloaded_bytes_max;
    this.#durable = this.last;
    this.#evictionCursor = this.#batches.length;
    invariant(
      (batches[0]?.first ?? 0) <= checkpoint.index + 1,
      `there is a gap between the checkpoint and the log, which begins at ${batches[0]?.first}`,
    );
    invariant(
      this.termAt(checkpoint.index) === checkpoint.term,
      `log entry ${checkpoint.index} does not have the checkpoint's term ${checkpoint.term}`,
    );
  }

  /** Entries up to the start are purged. */
  get start(): LogStart {
    return this.#start;
  }

  /** Index of the first entry that is here, or would be if there were one. */
  get first(): number {
    return this.#start.index + 1;
  }

  /** Index of the last entry; that of the start when the log is empty. */
  get last(): number {
    const batch = this.#batches.at(-1);
    return batch === undefined ? this.#start.index : lastIndexOf(batch);
  }

  get lastTerm(): number {
    return this.#batches.at(-1)?.term ?? this.#start.term;
  }

  get durable(): number {
    return this.#durable;
  }

  /** Number of runs in the log. */
  get batchCount(): number {
    return this.#batches.length;
  }

  /** Cluster time of the last run, ms; 0 when there is none. */
  get lastTime(): number {
    return this.#batches.at(-1)?.time ?? 0;
  }

  /** Bytes of all runs in memory. */
  get cachedBytes(): number {
    return this.#appendedBytes + this.#reloadedBytes;
  }

  /** Term of the entry at `index`, or of the start (0 before the very first entry); undefined before the start and beyond the end. */
  termAt(index: number): number | undefined {
    return index === this.#start.index ? this.#start.term : this.batchAt(index)?.term;
  }

  /** The run that holds the entry at `index`; undefined when the entry is purged or not there yet. */
  batchAt(index: number): EntryBatch | undefined {
    return index <= this.#start.index || index > this.last ? undefined : this.#batches[this.#positionOf(index)];
  }

  /** True while a run is part of the log: it may have been removed while it was read from disk. */
  contains(batch: EntryBatch): boolean {
    return this.batchAt(lastIndexOf(batch)) === batch;
  }

  /**
   * The greatest index <= `index` whose term is <= `term`: up to there, a log that ends with `term` could agree with this one. An index before the start only
   * says that this log cannot tell.
   */
  lastPossibleMatch(index: number, term: number): number {
    const { index: start, term: startTerm } = this.#start;
    let candidate = Math.min(index, this.last);
    if (candidate < start) return candidate;
    while (candidate > start) {
      const batch = this.batchAt(candidate);
      if (batch === undefined || batch.term <= term) return candidate;
      candidate = batch.first - 1;
    }
    return startTerm <= term ? start : start - 1;
  }

  /** Appends a run that continues the log. */
  append(batch: EntryBatch): void {
    invariant(
      batch.first === this.last + 1,
      `cannot append an entry batch that starts at index ${batch.first}: the log ends at index ${this.last}`,
    );
    invariant(
      batch.term >= this.lastTerm,
      `cannot append entries of term ${batch.term} after an entry of term ${this.lastTerm}`,
    );
    this.#batches.push(batch);
    if (batch.bytes !== null) this.#appendedBytes += batch.size;
  }

  /** Removes the entries from `index` on. A run that is cut in the middle keeps its place on disk: replay cuts it in the same way. */
  truncate(index: number): void {
    invariant(index > this.#start.index, `entry ${index} is purged (${this.#start.index}) and cannot be truncated`);
    for (
      let batch = this.#batches.at(-1);
      batch !== undefined && lastIndexOf(batch) >= index;
      batch = this.#batches.at(-1)
    ) {
      // Entries before the start are no part of the log, so nothing is left of such a run.
      if (Math.max(batch.first, this.first) < index) this.#truncateBatch(batch, index);
      else {
        this.#batches.pop();
        this.#subtractBytes(batch);
      }
    }
    this.#durable = Math.min(this.#durable, this.last);
    this.#evictionCursor = Math.min(this.#evictionCursor, this.#batches.length);
  }

  /** All runs with entries behind `index`, and those of them that have to be read from disk. */
  batchesAfter(index: number): { readonly batches: EntryBatch[]; readonly missing: readonly EntryBatch[] } {
    const batches = this.#batches.filter((batch) => lastIndexOf(batch) > index);
    return { batches, missing: batches.filter(({ bytes }) => bytes === null) };
  }

  /** Entries up to `index` are durable. */
  markDurable(index: number): void {
    this.#durable = Math.max(this.#durable, Math.min(index, this.last));
  }

  /** Removes runs that end at or below `index`, as far as they are durable. */
  compact(index: number): void {
    const limit = Math.min(index, this.#durable);
    let count = 0;
    for (const batch of this.#batches) {
      if (lastIndexOf(batch) > limit) break;
      count++;
    }
    const lastRemoved = this.#batches[count - 1];
    if (lastRemoved === undefined) return;
    this.#start = { index: lastIndexOf(lastRemoved), term: lastRemoved.term };
    this.#removeOldest(count);
  }

  /**
   * Moves the start of the log to `start`, because a durable checkpoint has everything up to there. Entries behind it stay only if the log has that very entry:
   * a log that differs there differs from there on, and one that ends before it has no later entries. Returns whether they stayed.
   */
  moveStart(start: LogStart): boolean {
    const hasMatchingEntry = this.termAt(start.index) === start.term;
    const count = hasMatchingEntry ? this.#batches.findIndex((batch) => lastIndexOf(batch) > start.index) : -1;
    this.#removeOldest(count < 0 ? this.#batches.length : count);
    this.#start = start;
    this.#durable = hasMatchingEntry ? Math.max(this.#durable, start.index) : start.index;
    return hasMatchingEntry;
  }

  /** Replaces the first run by one without entries before the start. The run must not have been handed to storage yet. */
  trimFirstBatch(): EntryBatch {
    const batch = this.#batches[0];
    invariant(
      batch !== undefined && batch.location === null,
      'only an unwritten entry batch can be trimmed at its start',
    );
    const sliced = sliceBatch(batch, this.first, lastIndexOf(batch));
    if (sliced === batch) return batch;
    this.#subtractBytes(batch);
    this.#appendedBytes += sliced.size;
    this.#batches[0] = sliced;
    return sliced;
  }

  /** The runs from index `from` on: at least one, otherwise at most `runs_max` runs and `bytes_max` bytes. */
  slice(from: number, bytes_max: number, batches_max: number): LogSlice {
    const batches: Buffer[] = [];
    let bytes = 0;
    let next = from;
    for (let i = this.#positionOf(from); i < this.#batches.length && batches.length < batches_max; i++) {
      const batch = this.#batches[i];
      if (batch === undefined || next > lastIndexOf(batch)) break;
      if (batch.bytes === null) {
        if (batches.length > 0) break;
        return { batches, bytes, last: next - 1, missing: this.#unloadedBatches(i, bytes_max) };
      }
      const sliced = sliceBatch(batch, next, lastIndexOf(batch));
      if (batches.length > 0 && bytes + sliced.size > bytes_max) break;
      if (sliced.bytes !== null) batches.push(sliced.bytes);
      bytes += sliced.size;
      next = lastIndexOf(sliced) + 1;
    }
    return { batches, bytes, last: next - 1, missing: [] };
  }

  /**
   * Puts the bytes of `run`, read from disk, into memory. False when the run is no longer part of the log. @throws RunError when the bytes are not those of the
   * run
   */
  load(batch: EntryBatch, bytes: Buffer): boolean {
    if (!this.contains(batch)) return false;
    const decoded = decodeEntryBatch(bytes);
    if (
      decoded.group !== batch.group ||
      decoded.term !== batch.term ||
      decoded.first > batch.first ||
      lastIndexOf(decoded) < lastIndexOf(batch)
    )
      throw new EntryBatchError('the record on disk is not the expected entry batch');
    if (batch.bytes === null) {
      const remainder = sliceBatch(decoded, batch.first, lastIndexOf(batch));
      const sliced = remainder === decoded ? retainBatch(decoded) : remainder;
      batch.bytes = sliced.bytes;
      batch.size = sliced.size;
      this.#reloaded.add(batch);
      this.#reloadedBytes += batch.size;
    }
    return true;
  }

  /**
   * Drops the oldest bytes above the limits, from runs that are durable and end at or below `needed`: later ones will be applied soon. While nothing is
   * applied, `needed` is Infinity, and entries are read back later. `cache_bytes_max`: a lower limit for this call.
   */
  evict(evictUpTo: number, cache_bytes_max = this.#cache_bytes_max): void {
    const limit = Math.min(evictUpTo, this.#durable);
    // Runs that were read back are worth no more than appended ones, and must not displace them.
    for (const batch of this.#reloaded) {
      if (this.#reloadedBytes <= this.#reloaded_bytes_max) break;
      if (lastIndexOf(batch) > limit) continue;
      this.#subtractBytes(batch);
      batch.bytes = null;
    }
    while (this.#appendedBytes > cache_bytes_max && this.#evictionCursor < this.#batches.length) {
      const batch = this.#batches[this.#evictionCursor];
      if (batch === undefined || lastIndexOf(batch) > limit) return;
      if (batch.bytes !== null && batch.location !== null && !this.#reloaded.has(batch)) {
        this.#subtractBytes(batch);
        batch.bytes = null;
      }
      this.#evictionCursor++;
    }
  }

  // Keeps the entries of `run` before `index`, in the same object: if the run is being saved, it still gets its place.
  #truncateBatch(batch: EntryBatch, index: number): void {
    if (batch.bytes === null) {
      batch.count = index - batch.first;
      return;
    }
    const sliced = sliceBatch(batch, batch.first, index - 1);
    if (this.#reloaded.has(batch)) this.#reloadedBytes += sliced.size - batch.size;
    else this.#appendedBytes += sliced.size - batch.size;
    batch.count = sliced.count;
    batch.size = sliced.size;
    batch.bytes = sliced.bytes;
  }

  // Where a log begins when there is a checkpoint. The term before a first run that reaches back behind the checkpoint is not known: only the end of that run
  // can serve as the start.
  #chooseStart(checkpoint: LogStart): LogStart {
    const [batch] = this.#batches;
    if (batch?.first === 1) return INITIAL_LOG_START;
    if (batch === undefined || lastIndexOf(batch) > checkpoint.index) return checkpoint;
    this.#batches.shift();
    return { index: lastIndexOf(batch), term: batch.term };
  }

  // Removes the oldest runs from the log.
  #removeOldest(count: number): void {
    for (const batch of this.#batches.splice(0, count)) this.#subtractBytes(batch);
    this.#evictionCursor = Math.max(0, this.#evictionCursor - count);
  }

  // Subtracts a run that leaves memory from the counts.
  #subtractBytes(batch: EntryBatch): void {
    if (batch.bytes === null) return;
    if (this.#reloaded.delete(batch)) this.#reloadedBytes -= batch.size;
    else this.#appendedBytes -= batch.size;
  }

  // The runs from a position on that are not in memory, up to the first that is.
  #unloadedBatches(from: number, bytes_max: number): EntryBatch[] {
    const missing: EntryBatch[] = [];
    let bytes = 0;
    for (let i = from; i < this.#batches.length && missing.length < READ_AHEAD_BATCHES_MAX; i++) {
      const batch = this.#batches[i];
      if (batch === undefined || batch.bytes !== null || (missing.length > 0 && bytes + batch.size > bytes_max)) break;
      missing.push(batch);
      bytes += batch.size;
    }
    return missing;
  }

  // Position of the run that holds `index`, which must not be before the log.
  #positionOf(index: number): number {
    let high = Math.max(0, this.#batches.length - 1);
    // Nearly always it is one of the last, and a search of all would fetch a dozen others from memory.
    let low = high;
    for (let step = 1; low > 0 && (this.#batches[low] as EntryBatch).first > index; step *= 2) {
      high = low - 1;
      low = Math.max(0, low - step);
    }
    while (low < high) {
      const middle = (low + high + 1) >> 1;
      const batch = this.#batches[middle];
      if (batch !== undefined && batch.first <= index) low = middle;
      else high = middle - 1;
    }
    return low;
  }
}
