/**
 * Erases the contents of purged paths from this node's disk. A node that has restarted or received a snapshot cannot
 * know which chunks those were, so every chunk that is unreferenced after a purge becomes a suspect. The eraser records
 * each use of a suspect exactly, and deletes it after a grace period without one. It voids no promise to an upload.
 * The erasure therefore also waits for chunks of other files, even after `compact --purge` if a running transfer or a
 * client that does not renew its chunks has used them.
 */

import { CallbackTimer, type TimerHeap } from '../../protocol/platform/timer-heap.js';
import type { ErasureDelay } from '../../protocol/schema/node-state.js';
import type { ChunkHash } from './chunks.js';
import type { ErasureFile } from './erasure-file.js';
import type { GarbageCollector } from './garbage-collector.js';
import type { MaintenanceHost } from './maintenance-scheduler.js';
import type { PackRewriter, ProblemCallback } from './pack-rewriter.js';
import { createThrottle } from './throttle.js';

// These durations are fractions of the grace period.
const CHECK_INTERVAL = 1 / 20;
/** The pause between passes while an erasure is pending. A stream of purges rewrites a pack at most this often. */
const PASS_INTERVAL = 1 / 4;
/** A purge waits for the pass that finds its chunks, for their grace period, and for the pass that deletes them. */
export const ERASURE_GRACE_PERIODS_MAX = PASS_INTERVAL + 1 + PASS_INTERVAL;
/** For this long after a purge, a chunk that another node sends can be a late copy of the purged file's upload. */
const LATE_COPY_WINDOW = 1 / 20;

export const NO_LEADER_PROBLEM = 'the node has no contact with the leader of the coordination group';

export interface ChunkEraserHost extends MaintenanceHost {
  /** Waits until this node has applied all committed changes to files. `isCurrent` is false if there is no leader. */
  catchUp(done: (isCurrent: boolean) => void): void;
}

type Pace = 'full speed' | 'throttled';

/** Both times are cluster times. */
interface Suspect {
  readonly purgedAt: number;
  usedAt: number;
}

export class ChunkEraser {
  readonly #host: ChunkEraserHost;
  readonly #timers: TimerHeap;
  readonly #collector: GarbageCollector;
  readonly #rewriter: PackRewriter;
  readonly #file: ErasureFile;
  readonly #keep_ms: number;
  /** Has at most one entry for each chunk that was stored at the last pass, or has arrived since. */
  #suspects = new Map<ChunkHash, Suspect>();
  /** The suspects that are still unreferenced in the running pass; null if none is running. */
  #nextSuspects: Map<ChunkHash, Suspect> | null = null;
  /** The oldest purge that has a suspect which the running pass must keep; Infinity if there is none. */
  #keptSince = Number.POSITIVE_INFINITY;
  /** The chunks of all purges before this cluster time have become suspects. */
  #searchedBefore = 0;
  /** The cluster time of the first removal of a version since the last pass began; Infinity if there was none. */
  #firstRemovalAt = Number.POSITIVE_INFINITY;
  /** The time of the oldest purge that is known not to be erased; Infinity if there is none. */
  #pendingSince = Number.POSITIVE_INFINITY;
  /** Why the last pass failed, or null. */
  #problem: string | null = null;
  /** The purge in `#file`, or 0. */
  #savedPurge = 0;
  /** The pause after the next failed pass, as a fraction of the grace period. */
  #retryInterval = CHECK_INTERVAL;
  /** Most uploaded chunks belong to other files, so they count as pending only once a pass finds them unreferenced. */
  #hasNewArrivals = false;
  readonly #waitingPasses: (() => void)[] = [];
  readonly #timer = new CallbackTimer(() => this.#check());

  constructor(
    host: ChunkEraserHost,
    timers: TimerHeap,
    parts: { readonly collector: GarbageCollector; readonly rewriter: PackRewriter; readonly file: ErasureFile },
    keep_ms: number,
  ) {
    this.#host = host;
    this.#timers = timers;
    this.#collector = parts.collector;
    this.#rewriter = parts.rewriter;
    this.#file = parts.file;
    this.#keep_ms = keep_ms;
    this.#file.load((erasedAt) => {
      this.#savedPurge = erasedAt;
    });
    timers.set(this.#timer, keep_ms * CHECK_INTERVAL);
  }

  /** The age of the oldest purge whose bytes may be on this node's disk, at least 1 s; 0 if there is none. */
  get pending_ms(): number {
    const since = Math.min(this.#pendingSince, this.#hasNewPurge ? this.#lastPurge : Number.POSITIVE_INFINITY);
    return since === Number.POSITIVE_INFINITY ? 0 : Math.max(1000, this.#host.clusterTime() - since);
  }

  get delay(): ErasureDelay | null {
    const since_ms = this.pending_ms;
    const isOverdue = since_ms > (ERASURE_GRACE_PERIODS_MAX + PASS_INTERVAL) * this.#keep_ms;
    return isOverdue || (since_ms > 0 && this.#problem !== null) ? { since_ms, error: this.#problem } : null;
  }

  onChunkUsed(chunk: ChunkHash): void {
    const suspect = this.#suspects.get(chunk);
    if (suspect !== undefined) suspect.usedAt = this.#host.clusterTime();
  }

  /** A further purge can have the same cluster time as the one that a pass has searched for. */
  onVersionRemoved(): void {
    this.#firstRemovalAt = Math.min(this.#firstRemovalAt, this.#host.clusterTime());
    this.#searchedBefore = Math.min(this.#searchedBefore, this.#firstRemovalAt);
  }

  /** A download can make this node fetch a chunk of a purged file for as long as another node has that chunk. */
  onChunkArrived(chunk: ChunkHash, isFetched: boolean): void {
    const purgedAt = this.#lastPurge;
    if (purgedAt === 0 || !this.#isRecent(purgedAt, isFetched ? ERASURE_GRACE_PERIODS_MAX : LATE_COPY_WINDOW)) return;
    const suspect = this.#suspects.get(chunk) ?? { purgedAt, usedAt: this.#host.clusterTime() };
    this.#suspects.set(chunk, suspect);
    this.#nextSuspects?.set(chunk, suspect);
    this.#hasNewArrivals = true;
    if (isFetched) this.#keep(suspect);
  }

  /** Runs a pass if an erasure is pending. */
  erase(done: ProblemCallback, pace: Pace = 'full speed'): void {
    if (this.#nextSuspects !== null) this.#waitingPasses.push(() => this.erase(done, pace));
    else if (!this.#needsPass) done(null);
    else {
      const next = new Map<ChunkHash, Suspect>();
      this.#nextSuspects = next;
      this.#keptSince = Number.POSITIVE_INFINITY;
      this.#runPass(next, pace, (problem) => {
        this.#nextSuspects = null;
        this.#problem = problem;
        if (!this.#needsPass) this.#suspects.clear();
        done(problem);
        for (const pass of this.#waitingPasses.splice(0)) pass();
      });
    }
  }

  get #needsPass(): boolean {
    return this.pending_ms > 0 || this.#hasNewArrivals;
  }

  get #lastPurge(): number {
    return this.#host.metadata()?.erasedAt ?? 0;
  }

  get #hasNewPurge(): boolean {
    const purgedAt = this.#lastPurge;
    return purgedAt > 0 && purgedAt !== this.#savedPurge && purgedAt >= this.#searchedBefore;
  }

  #keep({ purgedAt }: Suspect): void {
    this.#keptSince = Math.min(this.#keptSince, purgedAt);
    this.#pendingSince = Math.min(this.#pendingSince, purgedAt);
  }

  #isRecent(time: number, gracePeriods: number): boolean {
    return this.#host.clusterTime() <= time + gracePeriods * this.#keep_ms;
  }

  #check(): void {
    const wasPending = this.#needsPass;
    this.erase((problem) => {
      if (problem !== null) this.#host.event('garbage collection failed', { error: problem });
      const purgedAt = this.#lastPurge;
      const isFinal = !this.#needsPass && !this.#isRecent(purgedAt, ERASURE_GRACE_PERIODS_MAX);
      if (isFinal && purgedAt > 0 && purgedAt !== this.#savedPurge) {
        this.#savedPurge = purgedAt;
        this.#file.save(purgedAt);
      }
      this.#timers.set(this.#timer, this.#nextInterval(wasPending, problem) * this.#keep_ms);
    }, 'throttled');
  }

  /** The backoff ends at `PASS_INTERVAL`, because a failing pass can still erase the chunks of later purges on time. */
  #nextInterval(wasPending: boolean, problem: string | null): number {
    // Without a leader, a pass fails before it does any work.
    if (problem === NO_LEADER_PROBLEM) return CHECK_INTERVAL;
    const interval = this.#retryInterval;
    this.#retryInterval = problem === null ? CHECK_INTERVAL : Math.min(2 * interval, PASS_INTERVAL);
    if (problem !== null) return interval;
    return wasPending ? PASS_INTERVAL : CHECK_INTERVAL;
  }

  #runPass(next: Map<ChunkHash, Suspect>, pace: Pace, done: ProblemCallback): void {
    if (this.#hasNewPurge) this.#pendingSince = Math.min(this.#pendingSince, this.#lastPurge);
    // Only a current cluster time is later than every use that an earlier process has promised to respect.
    this.#host.catchUp((isCurrent) => {
      if (!isCurrent || this.#host.metadata() === null) return done(NO_LEADER_PROBLEM);
      const [startedAt, purgedAt, hasNewPurge] = [this.#host.clusterTime(), this.#lastPurge, this.#hasNewPurge];
      this.#firstRemovalAt = Number.POSITIVE_INFINITY;
      const oldest = Math.min(this.#pendingSince, purgedAt);
      const mustKeep = (chunk: ChunkHash, time: number) => {
        const suspect = this.#suspects.get(chunk) ?? (hasNewPurge ? { purgedAt, usedAt: time } : undefined);
        if (suspect === undefined) return true;
        this.#suspects.set(chunk, suspect);
        next.set(chunk, suspect);
        if (!this.#isRecent(suspect.usedAt, 1)) return false;
        this.#keep(suspect);
        return true;
      };
      const finish: ProblemCallback = (problem) => {
        this.#pendingSince = problem === null ? this.#keptSince : oldest;
        done(problem);
      };
      if (this.pending_ms > 0) this.#pendingSince = oldest;
      this.#hasNewArrivals = false;
      this.#collector.collectExactly(mustKeep, ({ problem }) => {
        if (problem !== null) return finish(problem);
        this.#suspects = next;
        this.#searchedBefore = Math.min(startedAt + 1, this.#firstRemovalAt);
        // Until the oldest purge is due, a rewrite would only have to be repeated.
        if (this.#keptSince < Number.POSITIVE_INFINITY && this.#isRecent(oldest, 1)) done(null);
        else this.#rewriter.rewrite(finish, pace === 'throttled' ? createThrottle(this.#timers) : undefined);
      });
    });
  }
}
