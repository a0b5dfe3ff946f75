/**
 * Deletes unreferenced chunks without waiting for the grace period. An upload in flight may rely on such a chunk, which
 * this node promised to keep. `file.purge` voids those promises: an upload that was staged before it must be staged
 * again. So only the chunks that were used since the purge was proposed must stay. The client of a running upload
 * notices the purge and uses its chunks again, which distinguishes them from those of a failed upload.
 */
import { CallbackTimer, type TimerHeap } from '../../protocol/platform/timer-heap.js';
import { type ChunkEraser, type ChunkEraserHost, NO_LEADER_PROBLEM } from './chunk-eraser.js';
import type { ChunkHash } from './chunks.js';
import type { GarbageCollector } from './garbage-collector.js';
import { GracePeriods } from './grace-periods.js';
import type { PackRewriter, ProblemCallback } from './pack-rewriter.js';

/** If more chunks are used during a purge, the purge deletes no further chunk, and fails. */
const USED_CHUNKS_MAX = 500_000;
/** The time after a purge in which running uploads must use their chunks again. Clients check once per second. */
const RENEWAL_WAIT_MS = 4000;
/** The time after a refusal in which the upload's other chunks in flight arrive. */
const REFUSAL_DELAY_MS = 1000;
/** The pause between the collections that refused uploads cause: a minimum, and a multiple of the time of marking. */
const PAUSE_MS_MIN = 10_000;
const PAUSE_FACTOR = 10;
/** As the argument of `file.purge`, this version selects no file. */
const NO_FILES = 0;

export interface ChunkReclaimerHost extends ChunkEraserHost {
  /** Runs `file.purge`. `done` receives the number of purged files, or null if the command failed. */
  purgeFiles(upTo: number, done: (count: number | null) => void): void;
}

export class ChunkReclaimer {
  readonly #host: ChunkReclaimerHost;
  readonly #timers: TimerHeap;
  readonly #collector: GarbageCollector;
  readonly #rewriter: PackRewriter;
  readonly #eraser: ChunkEraser;
  /** The chunks of recently removed versions, which clients may be reading. */
  readonly #removed: GracePeriods;
  /** The chunks that were recently used by clients that do not notice a purge, as in releases up to 0.8.0. */
  #unrenewed: GracePeriods;
  readonly #keep_ms: number;
  /** The chunks that were used since the running purge began; null if none is running. */
  #used: Set<ChunkHash> | null = null;
  readonly #waitingPurges: (() => void)[] = [];
  #hasRefusedUpload = false;
  /** True from a refusal until the end of the pause after its collection. */
  #isHandlingRefusal = false;

  constructor(
    host: ChunkReclaimerHost,
    timers: TimerHeap,
    parts: { readonly collector: GarbageCollector; readonly rewriter: PackRewriter; readonly eraser: ChunkEraser },
    keep_ms: number,
  ) {
    this.#host = host;
    this.#timers = timers;
    this.#collector = parts.collector;
    this.#rewriter = parts.rewriter;
    this.#eraser = parts.eraser;
    this.#keep_ms = keep_ms;
    this.#removed = new GracePeriods(keep_ms);
    this.#unrenewed = new GracePeriods(keep_ms);
  }

  /** Keeps the chunks of an upload whose client would not renew them, until an upload is refused. */
  keepThroughPurges(chunks: readonly ChunkHash[]): void {
    for (const chunk of chunks) this.#unrenewed.touch(chunk, this.#host.clusterTime());
  }

  onChunkUsed(chunk: ChunkHash): void {
    if (this.#used !== null && this.#used.size < USED_CHUNKS_MAX) this.#used.add(chunk);
  }

  onVersionRemoved(chunks: readonly ChunkHash[]): void {
    this.#eraser.onVersionRemoved();
    for (const chunk of chunks) this.keepForReaders(chunk);
  }

  /** Keeps a chunk of a removed version for a grace period, unless an operator purges the removed files. */
  keepForReaders(chunk: ChunkHash): void {
    this.#removed.touch(chunk, this.#host.clusterTime());
  }

  /** Purges the files that were removed before this call, and deletes their chunks and those of failed uploads. */
  reclaim(done: ProblemCallback): void {
    this.#purge('removed files', (problem) => {
      if (problem !== null) done(problem);
      // The eraser then finds its work done, and reports that without delay.
      else this.#rewriter.rewrite((failure) => (failure === null ? this.#eraser.erase(done) : done(failure)));
    });
  }

  /** Deletes the chunks of failed uploads soon, because an upload was refused for lack of space. */
  onUploadRefused(): void {
    this.#hasRefusedUpload = true;
    if (this.#isHandlingRefusal) return;
    this.#isHandlingRefusal = true;
    this.#after(REFUSAL_DELAY_MS, () => {
      this.#hasRefusedUpload = false;
      this.#unrenewed = new GracePeriods(this.#keep_ms);
      const startedAt = this.#timers.now();
      this.#purge('no files', (problem) => {
        if (problem !== null) this.#host.event('garbage collection failed', { error: problem });
        const work_ms = this.#timers.now() - startedAt - RENEWAL_WAIT_MS;
        this.#after(Math.max(PAUSE_MS_MIN, PAUSE_FACTOR * work_ms), () => {
          this.#isHandlingRefusal = false;
          if (this.#hasRefusedUpload) this.onUploadRefused();
        });
      });
    });
  }

  #purge(scope: 'removed files' | 'no files', done: ProblemCallback): void {
    if (this.#used !== null) {
      this.#waitingPurges.push(() => this.#purge(scope, done));
      return;
    }
    const used = new Set<ChunkHash>();
    const startedAt = this.#host.clusterTime();
    this.#used = used;
    const finish: ProblemCallback = (problem) => {
      this.#used = null;
      this.#waitingPurges.shift()?.();
      done(problem);
    };
    const mustKeep = (chunk: ChunkHash, time: number) =>
      used.has(chunk) ||
      used.size === USED_CHUNKS_MAX ||
      (this.#removed.isInGracePeriod(chunk, time)
        ? scope === 'no files'
        : this.#unrenewed.isInGracePeriod(chunk, time));
    const onCollected: ProblemCallback = (problem) =>
      finish(used.size === USED_CHUNKS_MAX ? 'too many chunks were in use: retry under less load' : problem);
    const collect = () => this.#collector.collectExactly(mustKeep, ({ problem }) => onCollected(problem));
    // The wait protects only the chunks that would be deleted.
    const collectAfterRenewals = (renewedAt: number) =>
      this.#collector.findGarbage(mustKeep, (mayHaveGarbage) => {
        if (mayHaveGarbage) this.#after(Math.max(0, renewedAt - this.#timers.now()), collect);
        else onCollected(null);
      });
    const purge = (upTo: number) =>
      this.#host.purgeFiles(upTo, (count) => {
        if (count === null) return finish('the cluster rejected the purge: check that all nodes are upgraded');
        this.#whenCurrent(finish, ({ purgedAt }) => {
          // A purge in the same millisecond as `startedAt` does not void the promises of that millisecond.
          if (count > 0 || purgedAt <= startedAt) purge(upTo);
          else collectAfterRenewals(this.#timers.now() + RENEWAL_WAIT_MS);
        });
      });
    this.#whenCurrent(finish, ({ lastChangeNumber }) => purge(scope === 'no files' ? NO_FILES : lastChangeNumber));
  }

  #after(delay_ms: number, task: () => void): void {
    this.#timers.set(new CallbackTimer(task), delay_ms);
  }

  #whenCurrent(fail: ProblemCallback, task: (files: { purgedAt: number; lastChangeNumber: number }) => void): void {
    this.#host.catchUp((isCurrent) => {
      const files = isCurrent ? this.#host.metadata() : null;
      if (files === null) fail(NO_LEADER_PROBLEM);
      else task(files);
    });
  }
}
