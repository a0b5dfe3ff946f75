/**
 * How this process ends on SIGTERM and SIGINT. While workers listen, the first signal does not end the process at once: the workers finish first. The second
 * signal acts as it would without workers.
 */
import { constants } from 'node:os';
import timers from 'node:timers';
import { afterDuplicateSignals } from '../../signal-echoes.js';

const SIGNALS = ['SIGTERM', 'SIGINT'] as const;
type Signal = (typeof SIGNALS)[number];

/** Time that the program has to end by itself after all workers have finished, ms. */
const LINGER_MS = 5000;

/** The part of `process` that is used here. */
export interface Ending {
  on(signal: Signal, listener: (signal: Signal) => void): unknown;
  off(signal: Signal, listener: (signal: Signal) => void): unknown;
  listenerCount(signal: Signal): number;
  readonly pid: number;
  kill(pid: number, signal: Signal): unknown;
  exit(code: number): unknown;
}

/** Whether the process is to end, and who wants to know. */
interface Wish {
  readonly signal: Signal;
  /** A signal that comes now only repeats the first. */
  isEchoing: boolean;
}

export class Termination {
  readonly #process: Ending;
  readonly #linger_ms: number;
  readonly #listeners = new Set<() => void>();
  /** Set from the first signal on. */
  #wish: Wish | undefined;

  constructor(process: Ending, linger_ms = LINGER_MS) {
    this.#process = process;
    this.#linger_ms = linger_ms;
  }

  /** Calls `told` when the process is to end; soon, if a signal has come already. Returns a function to be called when all work is finished. */
  listen(told: () => void): () => void {
    if (this.#wish !== undefined) {
      // This listener has nothing to finish, so the end does not wait for it. It is told by a timer: a program may start a worker whenever one has ended.
      const soon = timers.setImmediate(told);
      return () => timers.clearImmediate(soon);
    }
    const own = () => told();
    if (this.#listeners.size === 0) for (const signal of SIGNALS) this.#process.on(signal, this.#hear);
    this.#listeners.add(own);
    return () => {
      if (!this.#listeners.delete(own) || this.#listeners.size > 0) return;
      if (this.#wish === undefined) this.#stop();
      else this.#endAtLast(this.#wish);
    };
  }

  readonly #hear = (signal: Signal): void => {
    if (this.#wish !== undefined) {
      if (!this.#wish.isEchoing) this.#end(signal);
      return;
    }
    const wish = { signal, isEchoing: true };
    this.#wish = wish;
    afterDuplicateSignals(() => {
      wish.isEchoing = false;
      // The system deals with the next signal. But it does nothing to process 1 of a container, which has to listen itself.
      if (this.#wish === wish && this.#process.pid !== 1) this.#stop();
    });
    for (const listener of [...this.#listeners]) listener();
  };

  #stop(): void {
    for (const signal of SIGNALS) this.#process.off(signal, this.#hear);
  }

  /** Ends a program that would not end by itself, because it has open connections for instance. */
  #endAtLast(wish: Wish): void {
    const end = () => {
      if (this.#wish === wish) this.#end(wish.signal);
    };
    timers.setTimeout(end, this.#linger_ms).unref();
  }

  #end(signal: Signal): void {
    this.#wish = undefined;
    this.#stop();
    // The program has listeners of its own, and lets the process go on. Then workers may also begin from now on.
    if (this.#process.listenerCount(signal) > 0) return;
    const { pid } = this.#process;
    if (pid === 1) this.#process.exit(128 + constants.signals[signal]);
    else this.#process.kill(pid, signal);
  }
}

/** The end of this process. */
export const termination = new Termination(process);
