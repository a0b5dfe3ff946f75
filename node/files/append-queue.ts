/** Serializes appends to each file, so that each writer appends to the version that the previous writer committed. */
import { CallbackTimer, type TimerHeap } from '../../protocol/platform/timer-heap.js';

/** Maximum wait for the previous writer's commit, because that writer may have exited or been disconnected. */
const COMMIT_TIMEOUT_MS = 1000;

interface FileWriters {
  readonly waiting: (() => void)[];
  /** The version that the current writer is about to replace; null while the writer is still preparing the new one. */
  versionBeingReplaced: number | null;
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
      commitTimer: new CallbackTimer(() => this.#startNext(path)),
    });
    begin();
  }

  /** Starts the next writer once the version `replaced` is superseded, or immediately if `replaced` is null. */
  release(path: string, replaced: number | null): void {
    const writers = this.#writersByPath.get(path);
    if (writers === undefined) return;
    writers.versionBeingReplaced = replaced;
    if (replaced === null) this.#startNext(path);
    else this.#timers.set(writers.commitTimer, COMMIT_TIMEOUT_MS);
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
    const begin = writers.waiting.shift();
    if (begin === undefined) this.#writersByPath.delete(path);
    else begin();
  }
}
