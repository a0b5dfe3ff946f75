/** Lets clients that append to the same file take turns: each appends to the version that the one before it has put. */
import { CallbackTimer, type TimerHeap } from '../../protocol/alarms.js';

/** Longest wait for the version of the previous writer, ms: it may have ended, or be cut off. */
const COMMIT_TIMEOUT_MS = 1000;

interface FileWriters {
  readonly waiting: (() => void)[];
  /** The version that the writer is about to replace; null while it still prepares the new one. */
  replaced: number | null;
  readonly commitTimer: CallbackTimer;
}

export class AppendQueue {
  readonly #timers: TimerHeap;
  /** The newest version of a file; 0: there is none. */
  readonly #versionOf: (path: string) => number;
  /** By path. */
  readonly #writersByPath = new Map<string, FileWriters>();

  constructor(timers: TimerHeap, versionOf: (path: string) => number) {
    this.#timers = timers;
    this.#versionOf = versionOf;
  }

  /** Calls `begin` when this writer's turn comes. The turn lasts until `end`. */
  acquire(path: string, begin: () => void): void {
    const writers = this.#writersByPath.get(path);
    if (writers !== undefined) {
      writers.waiting.push(begin);
      return;
    }
    this.#writersByPath.set(path, {
      waiting: [],
      replaced: null,
      commitTimer: new CallbackTimer(() => this.#startNext(path)),
    });
    begin();
  }

  /** Ends a turn. The next one begins once the version `replaced` is replaced, or at once when `replaced` is null. */
  release(path: string, replaced: number | null): void {
    const writers = this.#writersByPath.get(path);
    if (writers === undefined) return;
    writers.replaced = replaced;
    if (replaced === null) this.#startNext(path);
    else this.#timers.set(writers.commitTimer, COMMIT_TIMEOUT_MS);
  }

  /** Called when files may have new versions. */
  checkCommits(): void {
    for (const [path, { replaced }] of this.#writersByPath)
      if (replaced !== null && this.#versionOf(path) !== replaced) this.#startNext(path);
  }

  #startNext(path: string): void {
    const writers = this.#writersByPath.get(path);
    if (writers === undefined) return;
    this.#timers.clear(writers.commitTimer);
    writers.replaced = null;
    const begin = writers.waiting.shift();
    if (begin === undefined) this.#writersByPath.delete(path);
    else begin();
  }
}
