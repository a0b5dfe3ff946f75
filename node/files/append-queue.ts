/** Serializes appends to each file, so that each writer appends to the version that the previous writer committed. */
import { CallbackTimer, type TimerHeap } from '../../protocol/platform/timer-heap.js';

/** Limits the wait for the previous writer's commit, because that writer may have exited or been disconnected. */
const COMMIT_TIMEOUT_MS = { min: 1000, max: 60_000 };
/** A commit needs the same disks and links as storing the writer's bytes did, and can wait for an earlier sync too. */
const COMMIT_TO_STORE_TIME_RATIO = 3;

interface FileWriters {
  readonly waiting: (() => void)[];
  /** The version that the current writer is about to replace; null while the writer is still preparing the new one. */
  versionBeingReplaced: number | null;
  /** When the current writer began to prepare the new version, in monotonic ms. */
  startedAt: number;
  readonly commitTimer: CallbackTimer;
}

export class AppendQueue {
  readonly #timers: TimerHeap;
  /** Returns the number of a file's newest version, or 0 if the file does not exist. */
  readonly #versionOf: (path: string) => number;
  readonly #writersByPath = new Map<string, FileWriters>();

  constructor(timers: TimerHeap, versionOf: (path: string) => number) {
    this.#timers = timers;
    this.#versionOf = versionOf;
  }

  /** Calls `begin` when this writer reaches the front of the file's queue. The writer must then call `release`. */
  acquire(path: string, begin: () => void): void {
    const writers = this.#writersByPath.get(path);
    if (writers !== undefined) {
      writers.waiting.push(begin);
      return;
    }
    this.#writersByPath.set(path, {
      waiting: [],
      versionBeingReplaced: null,
      startedAt: this.#timers.now(),
      commitTimer: new CallbackTimer(() => this.#startNext(path)),
    });
    begin();
  }

  /** Starts the next writer once the version `replaced` is superseded, or immediately if `replaced` is null. */
  release(path: string, replaced: number | null): void {
    const writers = this.#writersByPath.get(path);
    if (writers === undefined) return;
    writers.versionBeingReplaced = replaced;
    const expected_ms = COMMIT_TO_STORE_TIME_RATIO * (this.#timers.now() - writers.startedAt);
    if (replaced === null) this.#startNext(path);
    else this.#timers.set(writers.commitTimer, Math.min(COMMIT_TIMEOUT_MS.min + expected_ms, COMMIT_TIMEOUT_MS.max));
  }

  /** Starts the next writer of each file whose awaited commit has been applied. */
  checkCommits(): void {
    for (const [path, { versionBeingReplaced }] of this.#writersByPath)
      if (versionBeingReplaced !== null && this.#versionOf(path) !== versionBeingReplaced) this.#startNext(path);
  }

  #startNext(path: string): void {
    const writers = this.#writersByPath.get(path);
    if (writers === undefined) return;
    this.#timers.clear(writers.commitTimer);
    writers.versionBeingReplaced = null;
    writers.startedAt = this.#timers.now();
    const begin = writers.waiting.shift();
    if (begin === undefined) this.#writersByPath.delete(path);
    else begin();
  }
}
