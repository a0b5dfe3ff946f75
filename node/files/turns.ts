/** Lets clients that append to the same file take turns: each appends to the version that the one before it has put. */
import { CallbackTimer, type TimerHeap } from '../../protocol/alarms.js';

/** Longest wait for the version of the previous writer, ms: it may have ended, or be cut off. */
const PUT_MS = 1000;

interface Line {
  readonly waiting: (() => void)[];
  /** The version that the writer is about to replace; null while it still prepares the new one. */
  replaced: number | null;
  readonly late: CallbackTimer;
}

export class Turns {
  readonly #alarms: TimerHeap;
  /** The newest version of a file; 0: there is none. */
  readonly #versionOf: (path: string) => number;
  /** By path. */
  readonly #lines = new Map<string, Line>();

  constructor(alarms: TimerHeap, versionOf: (path: string) => number) {
    this.#alarms = alarms;
    this.#versionOf = versionOf;
  }

  /** Calls `begin` when this writer's turn comes. The turn lasts until `end`. */
  take(path: string, begin: () => void): void {
    const line = this.#lines.get(path);
    if (line !== undefined) {
      line.waiting.push(begin);
      return;
    }
    this.#lines.set(path, { waiting: [], replaced: null, late: new CallbackTimer(() => this.#next(path)) });
    begin();
  }

  /** Ends a turn. The next one begins once the version `replaced` is replaced, or at once when `replaced` is null. */
  end(path: string, replaced: number | null): void {
    const line = this.#lines.get(path);
    if (line === undefined) return;
    line.replaced = replaced;
    if (replaced === null) this.#next(path);
    else this.#alarms.set(line.late, PUT_MS);
  }

  /** Called when files may have new versions. */
  look(): void {
    for (const [path, { replaced }] of this.#lines)
      if (replaced !== null && this.#versionOf(path) !== replaced) this.#next(path);
  }

  #next(path: string): void {
    const line = this.#lines.get(path);
    if (line === undefined) return;
    this.#alarms.clear(line.late);
    line.replaced = null;
    const begin = line.waiting.shift();
    if (begin === undefined) this.#lines.delete(path);
    else begin();
  }
}
