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
const EXIT_GRACE_MS = 5000;

/** The part of `process` that is used here. */
export interface SignalProcess {
  on(signal: Signal, listener: (signal: Signal) => void): unknown;
  off(signal: Signal, listener: (signal: Signal) => void): unknown;
  listenerCount(signal: Signal): number;
  readonly pid: number;
  kill(pid: number, signal: Signal): unknown;
  exit(code: number): unknown;
}

/** Whether the process is to end, and who wants to know. */
interface ShutdownRequest {
  readonly signal: Signal;
  /** A signal that comes now only repeats the first. */
  ignoresDuplicates: boolean;
}

export class ShutdownSignals {
  readonly #process: SignalProcess;
  readonly #exitGrace_ms: number;
  readonly #listeners = new Set<() => void>();
  /** Set from the first signal on. */
  #request: ShutdownRequest | undefined;

  constructor(process: SignalProcess, exitGrace_ms = EXIT_GRACE_MS) {
    this.#process = process;
    this.#exitGrace_ms = exitGrace_ms;
  }

  /** Calls `told` when the process is to end; soon, if a signal has come already. Returns a function to be called when all work is finished. */
  listen(onShutdown: () => void): () => void {
    if (this.#request !== undefined) {
      // This listener has nothing to finish, so the end does not wait for it. It is told by a timer: a program may start a worker whenever one has ended.
      const immediate = timers.setImmediate(onShutdown);
      return () => timers.clearImmediate(immediate);
    }
    const wrapper = () => onShutdown();
    if (this.#listeners.size === 0) for (const signal of SIGNALS) this.#process.on(signal, this.#onSignal);
    this.#listeners.add(wrapper);
    return () => {
      if (!this.#listeners.delete(wrapper) || this.#listeners.size > 0) return;
      if (this.#request === undefined) this.#removeHandlers();
      else this.#scheduleExit(this.#request);
    };
  }

  readonly #onSignal = (signal: Signal): void => {
    if (this.#request !== undefined) {
      if (!this.#request.ignoresDuplicates) this.#terminate(signal);
      return;
    }
    const request = { signal, ignoresDuplicates: true };
    this.#request = request;
    afterDuplicateSignals(() => {
      request.ignoresDuplicates = false;
      // The system deals with the next signal. But it does nothing to process 1 of a container, which has to listen itself.
      if (this.#request === request && this.#process.pid !== 1) this.#removeHandlers();
    });
    for (const listener of [...this.#listeners]) listener();
  };

  #removeHandlers(): void {
    for (const signal of SIGNALS) this.#process.off(signal, this.#onSignal);
  }

  /** Ends a program that would not end by itself, because it has open connections for instance. */
  #scheduleExit(request: ShutdownRequest): void {
    const onTimeout = () => {
      if (this.#request === request) this.#terminate(request.signal);
    };
    timers.setTimeout(onTimeout, this.#exitGrace_ms).unref();
  }

  #terminate(signal: Signal): void {
    this.#request = undefined;
    this.#removeHandlers();
    // The program has listeners of its own, and lets the process go on. Then workers may also begin from now on.
    if (this.#process.listenerCount(signal) > 0) return;
    const { pid } = this.#process;
    if (pid === 1) this.#process.exit(128 + constants.signals[signal]);
    else this.#process.kill(pid, signal);
  }
}

/** The end of this process. */
export const shutdownSignals = new ShutdownSignals(process);
