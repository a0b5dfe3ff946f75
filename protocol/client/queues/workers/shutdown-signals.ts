/**
 * Handles SIGTERM and SIGINT for workers. While workers are running, the first signal starts their graceful shutdown
 * instead of ending the process. A second signal has the effect that it would have without workers.
 */
import { constants } from 'node:os';
import timers from 'node:timers';
import { afterDuplicateSignals } from '../../../platform/signal-debounce.js';

const SHUTDOWN_SIGNALS = ['SIGTERM', 'SIGINT'] as const;
type Signal = (typeof SHUTDOWN_SIGNALS)[number];

/** How long the application has to exit on its own after all workers have finished. */
const EXIT_GRACE_MS = 5000;

export interface SignalProcess {
  on(signal: Signal, listener: (signal: Signal) => void): unknown;
  off(signal: Signal, listener: (signal: Signal) => void): unknown;
  listenerCount(signal: Signal): number;
  readonly pid: number;
  kill(pid: number, signal: Signal): unknown;
  exit(code: number): unknown;
}

interface ShutdownRequest {
  readonly signal: Signal;
  /** True shortly after the first signal, while another signal is treated as a duplicate of the first. */
  ignoresDuplicates: boolean;
}

export class ShutdownSignals {
  readonly #process: SignalProcess;
  readonly #exitGrace_ms: number;
  readonly #listeners = new Set<() => void>();
  #shutdownRequest: ShutdownRequest | undefined;

  constructor(process: SignalProcess, exitGrace_ms = EXIT_GRACE_MS) {
    this.#process = process;
    this.#exitGrace_ms = exitGrace_ms;
  }

  /** Calls `onShutdown` at the first signal, or soon if it is past. Call the returned function when work has ended. */
  listen(onShutdown: () => void): () => void {
    if (this.#shutdownRequest !== undefined) {
      // A late listener has nothing to finish, so the exit does not wait for it. Notify it from the event loop, because
      // an application may start a new worker whenever one ends.
      const immediate = timers.setImmediate(onShutdown);
      return () => timers.clearImmediate(immediate);
    }
    const wrapper = () => onShutdown();
    if (this.#listeners.size === 0) for (const signal of SHUTDOWN_SIGNALS) this.#process.on(signal, this.#onSignal);
    this.#listeners.add(wrapper);
    return () => {
      if (!this.#listeners.delete(wrapper) || this.#listeners.size > 0) return;
      if (this.#shutdownRequest === undefined) this.#removeHandlers();
      else this.#scheduleExit(this.#shutdownRequest);
    };
  }

  readonly #onSignal = (signal: Signal): void => {
    if (this.#shutdownRequest !== undefined) {
      if (!this.#shutdownRequest.ignoresDuplicates) this.#terminate(signal);
      return;
    }
    const request = { signal, ignoresDuplicates: true };
    this.#shutdownRequest = request;
    afterDuplicateSignals(() => {
      request.ignoresDuplicates = false;
      // Let the OS handle the next signal, except as PID 1 of a container, for which signals have no default action.
      if (this.#shutdownRequest === request && this.#process.pid !== 1) this.#removeHandlers();
    });
    for (const listener of [...this.#listeners]) listener();
  };

  #removeHandlers(): void {
    for (const signal of SHUTDOWN_SIGNALS) this.#process.off(signal, this.#onSignal);
  }

  /** Ends the process after a delay if it has not exited on its own, for example because of open connections. */
  #scheduleExit(request: ShutdownRequest): void {
    const onTimeout = () => {
      if (this.#shutdownRequest === request) this.#terminate(request.signal);
    };
    timers.setTimeout(onTimeout, this.#exitGrace_ms).unref();
  }

  #terminate(signal: Signal): void {
    this.#shutdownRequest = undefined;
    this.#removeHandlers();
    // If the application has its own signal listeners, let the process continue. New workers can then start again.
    if (this.#process.listenerCount(signal) > 0) return;
    const { pid } = this.#process;
    if (pid === 1) this.#process.exit(128 + constants.signals[signal]);
    else this.#process.kill(pid, signal);
  }
}

export const shutdownSignals = new ShutdownSignals(process);
