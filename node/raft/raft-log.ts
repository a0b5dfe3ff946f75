/** A Raft group's log as an ordered list of entry batches. Tracks which are durable and which are in memory. */
import {
  decodeEntryBatch,
  type EntryBatch,
  EntryBatchError,
  lastIndexOf,
  retainBatch,
  sliceBatch,
} from './entry-batch.js';
import { InvariantError, invariant } from './types.js';

const READ_AHEAD_BATCHES_MAX = 64;
/**
 * An entry batch of this size is evicted as soon as it has no expected reader. In the cache, it would outlive the young
 * generation, and only a full garbage collection could free it. Reading it back is efficient.
 */
export const LARGE_BATCH_BYTES_MIN = 64 << 10;

/** The point after which a log begins. Entries up to `index`, whose term is `term`, are only in a checkpoint. */
export interface LogStart {
  readonly index: number;
  readonly term: number;
}

export const INITIAL_LOG_START: LogStart = { index: 0, term: 0 };

/** The next entry batches to send to a follower, or else the batches that must first be read from disk. */
export interface LogSlice {
  readonly batches: Buffer[];
  readonly bytes: number;
  /** Index of the last entry in `batches`, or the index before the slice if `batches` is empty. */
  readonly last: number;
  /** Entry batches to read from disk, in order. Retry once the first is loaded. Empty unless `batches` is empty. */
  readonly batchesToLoad: readonly EntryBatch[];
}

/** A read-only view of the log. Only the consensus core changes the log, because it tracks what is unsaved. */
export type RaftLogView = Pick<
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
  | 'bytesFrom'
  | 'contains'
  | 'slice'
>;

export class RaftLog {
  #start: LogStart;
  /** The entry batches, contiguous and in term order. Entries up to `#start` in the first are not in the log. */
  readonly #batches: EntryBatch[];
  /** The running total of sizes before each position of `#batches`. `bytesFrom` extends it on demand. */
  readonly #offsets: number[] = [];
  /** Highest index that is durable here, in the log or a checkpoint. Invariant: start <= durable <= last. */
  #durable: number;
  #last = 0;
  readonly #cache_bytes_max: number;
  #appendedBytes = 0;
  /** Eviction has already visited the appended entry batches before this array position. */
  #evictionCursor: number;
  /** The appended entry batches of at least `LARGE_BATCH_BYTES_MIN` that are in memory, oldest first. */
  readonly #large = new Set<EntryBatch>();
  readonly #reloaded_bytes_max: number;
  /** Entry batches that were read back from disk for a follower or the state machine, oldest first. */
  readonly #reloaded = new Set<EntryBatch>();
  #reloadedBytes = 0;

  /**
   * `batches` are durable and not in memory. They must contain the `checkpoint` entry or begin right after it; older
   * batches serve followers that were briefly offline. The two memory limits are approximate.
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
    this.#updateLast();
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

  get start(): LogStart {
    return this.#start;
  }

  /** Index of the first entry, or of the next entry if the log is empty. */
  get first(): number {
    return this.#start.index + 1;
  }

  /** Index of the last entry, or `start.index` if the log is empty. */
  get last(): number {
    return this.#last;
  }

  get lastTerm(): number {
    return this.#batches.at(-1)?.term ?? this.#start.term;
  }

  get durable(): number {
    return this.#durable;
  }

  get batchCount(): number {
    return this.#batches.length;
  }

  /** Cluster time of the last entry batch in ms, or 0 if the log is empty. */
  get lastTime(): number {
    return this.#batches.at(-1)?.time ?? 0;
  }

  get cachedBytes(): number {
    return this.#appendedBytes + this.#reloadedBytes;
  }

  /** Returns the term of an entry or of the log's start (0 at index 0). Undefined for any other index. */
  termAt(index: number): number | undefined {
    return index === this.#start.index ? this.#start.term : this.batchAt(index)?.term;
  }

  /** Returns the entry batch that contains `index`, or undefined if that entry is compacted or not yet appended. */
  batchAt(index: number): EntryBatch | undefined {
    return index <= this.#start.index || index > this.#last ? undefined : this.#batches[this.#positionOf(index)];
  }

  /** Returns the size of the entry batch that contains `index` and of all later ones, or 0 if there is no such batch. */
  bytesFrom(index: number): number {
    if (index < this.first || index > this.last) return 0;
    const offsets = this.#offsets;
    while (offsets.length <= this.#batches.length)
      offsets.push((offsets.at(-1) ?? 0) + (this.#batches[offsets.length - 1]?.size ?? 0));
    return (offsets[this.#batches.length] ?? 0) - (offsets[this.#positionOf(index)] ?? 0);
  }

  /** True if the entry batch is still in the log. It may have been removed while it was being read from disk. */
  contains(batch: EntryBatch): boolean {
    return this.batchAt(lastIndexOf(batch)) === batch;
  }

  /**
   * Returns the highest index up to `index` whose term is at most `term`: the last point at which a log that ends in
   * `term` could match this log. A result before the log's start means that the point is unknown.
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

  append(batch: EntryBatch): void {
    if (batch.first !== this.#last + 1)
      throw new InvariantError(
        `cannot append an entry batch that starts at index ${batch.first}: the log ends at index ${this.last}`,
      );
    if (batch.term < this.lastTerm)
      throw new InvariantError(`cannot append entries of term ${batch.term} after an entry of term ${this.lastTerm}`);
    this.#batches.push(batch);
    this.#last = lastIndexOf(batch);
    if (batch.bytes === null) return;
    this.#appendedBytes += batch.size;
    if (batch.size >= LARGE_BATCH_BYTES_MIN) this.#large.add(batch);
  }

  /** Removes the entries from `index` on. A split entry batch keeps its disk location, as replay splits it too. */
  truncate(index: number): void {
    invariant(index > this.#start.index, `entry ${index} is purged (${this.#start.index}) and cannot be truncated`);
    for (
      let batch = this.#batches.at(-1);
      batch !== undefined && lastIndexOf(batch) >= index;
      batch = this.#batches.at(-1)
    ) {
      // Entries before the log's start do not count, so a batch with only such entries left is removed entirely.
      if (Math.max(batch.first, this.first) < index) this.#truncateBatch(batch, index);
      else {
        this.#batches.pop();
        this.#subtractBytes(batch);
      }
    }
    this.#updateLast();
    this.#durable = Math.min(this.#durable, this.last);
    this.#evictionCursor = Math.min(this.#evictionCursor, this.#batches.length);
    this.#offsets.splice(this.#batches.length);
  }

  /** Returns the entry batches that have entries after `index`, and the subset that must be read from disk. */
  batchesAfter(index: number): { readonly batches: EntryBatch[]; readonly missing: readonly EntryBatch[] } {
    const batches = this.#batches.filter((batch) => lastIndexOf(batch) > index);
    return { batches, missing: batches.filter(({ bytes }) => bytes === null) };
  }

  markDurable(index: number): void {
    this.#durable = Math.max(this.#durable, Math.min(index, this.#last));
  }

  /** Removes the durable entry batches that end at or before `index`. */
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
   * Moves the log's start to a durable checkpoint. Keeps later entries, and returns true, only if the log has the entry
   * `start` with the same term, because a log that differs there differs from there on.
   */
  moveStart(start: LogStart): boolean {
    const hasMatchingEntry = this.termAt(start.index) === start.term;
    const count = hasMatchingEntry ? this.#batches.findIndex((batch) => lastIndexOf(batch) > start.index) : -1;
    this.#removeOldest(count < 0 ? this.#batches.length : count);
    this.#start = start;
    this.#updateLast();
    this.#durable = hasMatchingEntry ? Math.max(this.#durable, start.index) : start.index;
    return hasMatchingEntry;
  }

  /** Trims the entries before the log's start from the first batch, which must not have been passed to storage. */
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
    this.#offsets.length = 0;
    return sliced;
  }

  /** Returns entry batches from index `from` on, within both limits. The first batch can exceed `bytes_max`. */
  slice(from: number, bytes_max: number, batches_max: number): LogSlice {
    const batches: Buffer[] = [];
    let bytes = 0;
    let next = from;
    for (let i = this.#positionOf(from); i < this.#batches.length && batches.length < batches_max; i++) {
      const batch = this.#batches[i];
      if (batch === undefined || next > lastIndexOf(batch)) break;
      if (batch.bytes === null) {
        if (batches.length > 0) break;
        return { batches, bytes, last: next - 1, batchesToLoad: this.#unloadedBatches(i, bytes_max) };
      }
      const sliced = sliceBatch(batch, next, lastIndexOf(batch));
      if (batches.length > 0 && bytes + sliced.size > bytes_max) break;
      if (sliced.bytes !== null) batches.push(sliced.bytes);
      bytes += sliced.size;
      next = lastIndexOf(sliced) + 1;
    }
    return { batches, bytes, last: next - 1, batchesToLoad: [] };
  }

  /** Returns false if the entry batch has left the log. @throws EntryBatchError if `bytes` is another batch */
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
      if (batch.size !== sliced.size) this.#offsets.length = 0;
      batch.bytes = sliced.bytes;
      batch.size = sliced.size;
      this.#reloaded.add(batch);
      this.#reloadedBytes += batch.size;
    }
    return true;
  }

  /**
   * Evicts the oldest durable entry batches while memory exceeds its limits. Batches that end after `evictUpTo` stay,
   * because they will be applied soon. While applying is paused, `evictUpTo` is Infinity.
   */
  evict(evictUpTo: number, cache_bytes_max = this.#cache_bytes_max): void {
    const limit = Math.min(evictUpTo, this.#durable);
    // Reloaded entry batches have their own memory limit, so that they cannot displace appended batches.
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

  get hasLargeBatches(): boolean {
    return this.#large.size > 0;
  }

  /** Evicts the large, durable entry batches that end at or before `evictUpTo`, regardless of the memory limits. */
  evictLarge(evictUpTo: number): void {
    for (const batch of this.#large) {
      if (lastIndexOf(batch) > Math.min(evictUpTo, this.#durable) || batch.location === null) return;
      this.#subtractBytes(batch);
      batch.bytes = null;
    }
  }

  #updateLast(): void {
    const batch = this.#batches.at(-1);
    this.#last = batch === undefined ? this.#start.index : lastIndexOf(batch);
  }

  // Truncates the entry batch in place, so that a pending disk write still sets its location.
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

  // Chooses the log's start. If the first entry batch ends at or before the checkpoint, the term that precedes it is
  // unknown, so the log can only start at the end of that batch.
  #chooseStart(checkpoint: LogStart): LogStart {
    const [batch] = this.#batches;
    if (batch?.first === 1) return INITIAL_LOG_START;
    if (batch === undefined || lastIndexOf(batch) > checkpoint.index) return checkpoint;
    this.#batches.shift();
    return { index: lastIndexOf(batch), term: batch.term };
  }

  #removeOldest(count: number): void {
    for (const batch of this.#batches.splice(0, count)) this.#subtractBytes(batch);
    this.#evictionCursor = Math.max(0, this.#evictionCursor - count);
    this.#offsets.splice(0, count);
  }

  #subtractBytes(batch: EntryBatch): void {
    if (batch.bytes === null) return;
    this.#large.delete(batch);
    if (this.#reloaded.delete(batch)) this.#reloadedBytes -= batch.size;
    else this.#appendedBytes -= batch.size;
  }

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

  // Returns the array position of the entry batch that contains `index`, which must not precede the log.
  #positionOf(index: number): number {
    let high = Math.max(0, this.#batches.length - 1);
    // Search backwards first: the entry is nearly always recent, and a full binary search would touch a dozen batches.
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
