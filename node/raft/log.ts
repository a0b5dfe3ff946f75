/** A group's log as the core sees it: where it begins, its runs in order, which of them are durable here, and which are in memory. */
import { decodeRun, keptRun, lastOf, type Run, RunError, sliceRun } from './run.js';
import { invariant } from './types.js';

/** Runs that are read from disk at once for one follower. */
const READ_AHEAD_RUNS_MAX = 64;

/** Where a log begins: entries up to `index`, which has the term `term`, are in a checkpoint and no longer in the log. */
export interface LogStart {
  readonly index: number;
  readonly term: number;
}

/** The start of a log from which nothing has been removed. */
export const LOG_BEGIN: LogStart = { index: 0, term: 0 };

/** What to send next: runs that are in memory, or else runs that have to be read from disk first. */
export interface Slice {
  readonly runs: Buffer[];
  readonly bytes: number;
  /** Index of the last entry in `runs`; the index before the slice when there are none. */
  readonly last: number;
  /** The next runs when they are not in memory, in order: ask again once the first has been loaded. Empty when `runs` is not. */
  readonly missing: readonly Run[];
}

/** A log that can only be read. Only the core changes it, because it knows what still has to be saved. */
export type LogView = Pick<
  RaftLog,
  | 'start'
  | 'first'
  | 'last'
  | 'lastTerm'
  | 'durable'
  | 'runs'
  | 'lastTime'
  | 'cached'
  | 'termAt'
  | 'runAt'
  | 'holds'
  | 'slice'
>;

export class RaftLog {
  #start: LogStart;
  /** Without gaps, ascending, terms never falling. The first run may begin before the start: its entries up to there are no part of the log. */
  readonly #runs: Run[];
  /** Entries up to here are durable on this node, in its log or in a checkpoint. Invariant: start <= durable <= last. */
  #durable: number;
  readonly #cacheMax: number;
  /** Bytes in memory of runs that were appended. */
  #cached = 0;
  /** All runs before this position have been dropped from memory, as far as they were appended. */
  #dropped: number;
  readonly #reloadedMax: number;
  /** Runs that were read back for a follower or to be applied, oldest first. */
  readonly #reloaded = new Set<Run>();
  #reloadedBytes = 0;

  /**
   * `runs` are what recovery found: durable, and not in memory. Memory holds about `cache_bytes_max` of appended runs, and about `reloaded_bytes_max` of runs
   * that were read back. With a `checkpoint`, `runs` begin right behind it or hold its entry; runs from before it serve followers that were away for a short
   * time.
   */
  constructor(
    runs: readonly Run[],
    cache_bytes_max: number,
    reloaded_bytes_max: number,
    checkpoint: LogStart = LOG_BEGIN,
  ) {
    this.#runs = [...runs];
    this.#start = this.#startBehind(checkpoint);
    this.#cacheMax = cache_bytes_max;
    this.#reloadedMax = reloaded_bytes_max;
    this.#durable = this.last;
    this.#dropped = this.#runs.length;
    invariant(
      (runs[0]?.first ?? 0) <= checkpoint.index + 1,
      `there is a gap between the checkpoint and the log, which begins at ${runs[0]?.first}`,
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
    const run = this.#runs.at(-1);
    return run === undefined ? this.#start.index : lastOf(run);
  }

  get lastTerm(): number {
    return this.#runs.at(-1)?.term ?? this.#start.term;
  }

  get durable(): number {
    return this.#durable;
  }

  /** Number of runs in the log. */
  get runs(): number {
    return this.#runs.length;
  }

  /** Cluster time of the last run, ms; 0 when there is none. */
  get lastTime(): number {
    return this.#runs.at(-1)?.time ?? 0;
  }

  /** Bytes of all runs in memory. */
  get cached(): number {
    return this.#cached + this.#reloadedBytes;
  }

  /** Term of the entry at `index`, or of the start (0 before the very first entry); undefined before the start and beyond the end. */
  termAt(index: number): number | undefined {
    return index === this.#start.index ? this.#start.term : this.runAt(index)?.term;
  }

  /** The run that holds the entry at `index`; undefined when the entry is purged or not there yet. */
  runAt(index: number): Run | undefined {
    return index <= this.#start.index || index > this.last ? undefined : this.#runs[this.#position(index)];
  }

  /** True while a run is part of the log: it may have been removed while it was read from disk. */
  holds(run: Run): boolean {
    return this.runAt(lastOf(run)) === run;
  }

  /**
   * The greatest index <= `index` whose term is <= `term`: up to there, a log that ends with `term` could agree with this one. An index before the start only
   * says that this log cannot tell.
   */
  lastAtOrBelow(index: number, term: number): number {
    const { index: start, term: startTerm } = this.#start;
    let at = Math.min(index, this.last);
    if (at < start) return at;
    while (at > start) {
      const run = this.runAt(at);
      if (run === undefined || run.term <= term) return at;
      at = run.first - 1;
    }
    return startTerm <= term ? start : start - 1;
  }

  /** Appends a run that continues the log. */
  append(run: Run): void {
    invariant(
      run.first === this.last + 1,
      `cannot append an entry batch that starts at index ${run.first}: the log ends at index ${this.last}`,
    );
    invariant(
      run.term >= this.lastTerm,
      `cannot append entries of term ${run.term} after an entry of term ${this.lastTerm}`,
    );
    this.#runs.push(run);
    if (run.bytes !== null) this.#cached += run.size;
  }

  /** Removes the entries from `index` on. A run that is cut in the middle keeps its place on disk: replay cuts it in the same way. */
  truncate(index: number): void {
    invariant(index > this.#start.index, `entry ${index} is purged (${this.#start.index}) and cannot be truncated`);
    for (let run = this.#runs.at(-1); run !== undefined && lastOf(run) >= index; run = this.#runs.at(-1)) {
      // Entries before the start are no part of the log, so nothing is left of such a run.
      if (Math.max(run.first, this.first) < index) this.#cut(run, index);
      else {
        this.#runs.pop();
        this.#forget(run);
      }
    }
    this.#durable = Math.min(this.#durable, this.last);
    this.#dropped = Math.min(this.#dropped, this.#runs.length);
  }

  /** All runs with entries behind `index`, and those of them that have to be read from disk. */
  behind(index: number): { readonly runs: Run[]; readonly missing: readonly Run[] } {
    const runs = this.#runs.filter((run) => lastOf(run) > index);
    return { runs, missing: runs.filter(({ bytes }) => bytes === null) };
  }

  /** Entries up to `index` are durable. */
  saved(index: number): void {
    this.#durable = Math.max(this.#durable, Math.min(index, this.last));
  }

  /** Removes runs that end at or below `index`, as far as they are durable. */
  compact(index: number): void {
    const until = Math.min(index, this.#durable);
    let count = 0;
    for (const run of this.#runs) {
      if (lastOf(run) > until) break;
      count++;
    }
    const last = this.#runs[count - 1];
    if (last === undefined) return;
    this.#start = { index: lastOf(last), term: last.term };
    this.#release(count);
  }

  /**
   * Moves the start of the log to `start`, because a durable checkpoint has everything up to there. Entries behind it stay only if the log has that very entry:
   * a log that differs there differs from there on, and one that ends before it has no later entries. Returns whether they stayed.
   */
  begin(start: LogStart): boolean {
    const agrees = this.termAt(start.index) === start.term;
    const count = agrees ? this.#runs.findIndex((run) => lastOf(run) > start.index) : -1;
    this.#release(count < 0 ? this.#runs.length : count);
    this.#start = start;
    this.#durable = agrees ? Math.max(this.#durable, start.index) : start.index;
    return agrees;
  }

  /** Replaces the first run by one without entries before the start. The run must not have been handed to storage yet. */
  behead(): Run {
    const run = this.#runs[0];
    invariant(run !== undefined && run.place === null, 'only an unwritten entry batch can be trimmed at its start');
    const part = sliceRun(run, this.first, lastOf(run));
    if (part === run) return run;
    this.#forget(run);
    this.#cached += part.size;
    this.#runs[0] = part;
    return part;
  }

  /** The runs from index `from` on: at least one, otherwise at most `runs_max` runs and `bytes_max` bytes. */
  slice(from: number, bytes_max: number, runs_max: number): Slice {
    const runs: Buffer[] = [];
    let bytes = 0;
    let next = from;
    for (let i = this.#position(from); i < this.#runs.length && runs.length < runs_max; i++) {
      const run = this.#runs[i];
      if (run === undefined || next > lastOf(run)) break;
      if (run.bytes === null) {
        if (runs.length > 0) break;
        return { runs, bytes, last: next - 1, missing: this.#missing(i, bytes_max) };
      }
      const part = sliceRun(run, next, lastOf(run));
      if (runs.length > 0 && bytes + part.size > bytes_max) break;
      if (part.bytes !== null) runs.push(part.bytes);
      bytes += part.size;
      next = lastOf(part) + 1;
    }
    return { runs, bytes, last: next - 1, missing: [] };
  }

  /**
   * Puts the bytes of `run`, read from disk, into memory. False when the run is no longer part of the log. @throws RunError when the bytes are not those of the
   * run
   */
  load(run: Run, bytes: Buffer): boolean {
    if (!this.holds(run)) return false;
    const read = decodeRun(bytes);
    if (read.group !== run.group || read.term !== run.term || read.first > run.first || lastOf(read) < lastOf(run))
      throw new RunError('the record on disk is not the expected entry batch');
    if (run.bytes === null) {
      const rest = sliceRun(read, run.first, lastOf(run));
      const part = rest === read ? keptRun(read) : rest;
      run.bytes = part.bytes;
      run.size = part.size;
      this.#reloaded.add(run);
      this.#reloadedBytes += run.size;
    }
    return true;
  }

  /**
   * Drops the oldest bytes above the limits, from runs that are durable and end at or below `needed`: later ones will be applied soon. While nothing is
   * applied, `needed` is Infinity, and entries are read back later. `cache_bytes_max`: a lower limit for this call.
   */
  shrink(needed: number, cache_bytes_max = this.#cacheMax): void {
    const until = Math.min(needed, this.#durable);
    // Runs that were read back are worth no more than appended ones, and must not displace them.
    for (const run of this.#reloaded) {
      if (this.#reloadedBytes <= this.#reloadedMax) break;
      if (lastOf(run) > until) continue;
      this.#forget(run);
      run.bytes = null;
    }
    while (this.#cached > cache_bytes_max && this.#dropped < this.#runs.length) {
      const run = this.#runs[this.#dropped];
      if (run === undefined || lastOf(run) > until) return;
      if (run.bytes !== null && run.place !== null && !this.#reloaded.has(run)) {
        this.#forget(run);
        run.bytes = null;
      }
      this.#dropped++;
    }
  }

  // Keeps the entries of `run` before `index`, in the same object: if the run is being saved, it still gets its place.
  #cut(run: Run, index: number): void {
    if (run.bytes === null) {
      run.count = index - run.first;
      return;
    }
    const part = sliceRun(run, run.first, index - 1);
    if (this.#reloaded.has(run)) this.#reloadedBytes += part.size - run.size;
    else this.#cached += part.size - run.size;
    run.count = part.count;
    run.size = part.size;
    run.bytes = part.bytes;
  }

  // Where a log begins when there is a checkpoint. The term before a first run that reaches back behind the checkpoint is not known: only the end of that run
  // can serve as the start.
  #startBehind(checkpoint: LogStart): LogStart {
    const [run] = this.#runs;
    if (run?.first === 1) return LOG_BEGIN;
    if (run === undefined || lastOf(run) > checkpoint.index) return checkpoint;
    this.#runs.shift();
    return { index: lastOf(run), term: run.term };
  }

  // Removes the oldest runs from the log.
  #release(count: number): void {
    for (const run of this.#runs.splice(0, count)) this.#forget(run);
    this.#dropped = Math.max(0, this.#dropped - count);
  }

  // Subtracts a run that leaves memory from the counts.
  #forget(run: Run): void {
    if (run.bytes === null) return;
    if (this.#reloaded.delete(run)) this.#reloadedBytes -= run.size;
    else this.#cached -= run.size;
  }

  // The runs from a position on that are not in memory, up to the first that is.
  #missing(from: number, bytes_max: number): Run[] {
    const missing: Run[] = [];
    let bytes = 0;
    for (let i = from; i < this.#runs.length && missing.length < READ_AHEAD_RUNS_MAX; i++) {
      const run = this.#runs[i];
      if (run === undefined || run.bytes !== null || (missing.length > 0 && bytes + run.size > bytes_max)) break;
      missing.push(run);
      bytes += run.size;
    }
    return missing;
  }

  // Position of the run that holds `index`, which must not be before the log.
  #position(index: number): number {
    let high = Math.max(0, this.#runs.length - 1);
    // Nearly always it is one of the last, and a search of all would fetch a dozen others from memory.
    let low = high;
    for (let step = 1; low > 0 && (this.#runs[low] as Run).first > index; step *= 2) {
      high = low - 1;
      low = Math.max(0, low - step);
    }
    while (low < high) {
      const middle = (low + high + 1) >> 1;
      const run = this.#runs[middle];
      if (run !== undefined && run.first <= index) low = middle;
      else high = middle - 1;
    }
    return low;
  }
}
