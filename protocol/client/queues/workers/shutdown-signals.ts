/**
 * Handles SIGTERM and SIGINT for workers. While workers are running, the first signal starts their graceful shutdown
 * instead of ending the process. A second signal has the effect that it would have without workers.
 */
import { constants } from 'node:os';
import timers from 'node:timers';
import { isMainThread } from 'node:worker_threads';
import { afterDuplicateSignals } from '../../../platform/signal-debounce.js';

const SHUTDOWN_SIGNALS = ['SIGTERM', 'SIGINT'] as const;
type Signal = (typeof SHUTDOWN_SIGNALS)[number];

/** How long the application has to exit on its own after all workers have finished. */
const EXIT_GRACE_MS = 5000;
/** The additional time for the cleanup of a `process.once()` listener, whose end is unknown. */
const FOREIGN_WORK_MS = 25_000;
const THREAD_WARNING =
  'a worker in a worker thread cannot shut down gracefully, because only the main thread receives SIGTERM and ' +
  "SIGINT: pass `signals: false`, and call the worker's close() when the main thread reports a signal";

export interface SignalProcess {
  prependListener(signal: Signal, listener: (signal: Signal) => void): unknown;
  off(signal: Signal, listener: (signal: Signal) => void): unknown;
  emit(event: Signal, signal: Signal): unknown;
  listeners(signal: Signal): readonly unknown[];
  readonly pid: number;
  kill(pid: number, signal: Signal): unknown;
  exit(code: number): unknown;
}

interface ShutdownRequest {
  readonly signal: Signal;
  /** True shortly after the first signal, while another signal is treated as a duplicate of the first. */
  ignoresDuplicates: boolean;
  /** True if the application has received the signal. Its listener can be gone later, as after `process.once()`. */
  isHandledByApplication: boolean;
}

export class ShutdownSignals {
  readonly #process: SignalProcess;
  readonly #exitGrace_ms: number;
  readonly #foreignWork_ms: number;
  readonly #listeners = new Set<() => void>();
  #shutdownRequest: ShutdownRequest | undefined;
  #needsThreadWarning = !isMainThread;

  constructor(process: SignalProcess, exitGrace_ms = EXIT_GRACE_MS, foreignWork_ms = FOREIGN_WORK_MS) {
    this.#process = process;
    this.#exitGrace_ms = exitGrace_ms;
    this.#foreignWork_ms = foreignWork_ms;
  }

  /** Calls `onShutdown` at the first signal, or soon if it is past. Call the returned function when work has ended. */
  listen(onShutdown: () => void): () => void {
    if (this.#needsThreadWarning) process.emitWarning(THREAD_WARNING, { type: 'ConcordWarning' });
    this.#needsThreadWarning = false;
    if (this.#shutdownRequest !== undefined) {
      // A late listener has nothing to finish, so the exit does not wait for it. Notify it from the event loop, because
      // an application may start a new worker whenever one ends.
      const immediate = timers.setImmediate(onShutdown);
      return () => timers.clearImmediate(immediate);
    }
    const wrapper = () => onShutdown();
    if (this.#listeners.size === 0)
      for (const signal of SHUTDOWN_SIGNALS) this.#process.prependListener(signal, this.#onSignal);
    this.#listeners.add(wrapper);
    return () => {
      if (!this.#listeners.delete(wrapper) || this.#listeners.size > 0) return;
      if (this.#shutdownRequest === undefined) this.#removeHandlers();
      else this.#scheduleExit(this.#shutdownRequest);
    };
  }

  readonly #onSignal = (signal: Signal): void => {
    const isHandledByApplication = this.#hasApplicationListener(signal);
    if (this.#shutdownRequest !== undefined) {
      // npm's duplicate looks like a signal that the application has raised again, and must not shorten its cleanup.
      this.#shutdownRequest.isHandledByApplication ||= isHandledByApplication;
      if (!this.#shutdownRequest.ignoresDuplicates) this.#terminate(signal);
      return;
    }
    const request = { signal, ignoresDuplicates: true, isHandledByApplication };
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
    const { isHandledByApplication, signal } = request;
    const hasLostListener = isHandledByApplication && !this.#hasApplicationListener(signal);
    timers.setTimeout(onTimeout, this.#exitGrace_ms + (hasLostListener ? this.#foreignWork_ms : 0)).unref();
  }

  #hasApplicationListener(signal: Signal): boolean {
    const others = this.#process.listeners(signal).filter((other) => other !== this.#onSignal);
    return others.length > countSignalExitListeners(this.#process, others);
  }

  #terminate(signal: Signal): void {
    this.#shutdownRequest = undefined;
    this.#removeHandlers();
    // If the application has its own signal listeners, let the process continue. New workers can then start again.
    const listeners = this.#process.listeners(signal);
    if (listeners.length > countSignalExitListeners(this.#process, listeners)) return;
    const { pid } = this.#process;
    if (pid === 1) this.#process.exit(128 + constants.signals[signal]);
    // A real signal would reach signal-exit only later, when a new worker can have added a listener again.
    else if (listeners.length > 0) this.#process.emit(signal, signal);
    else this.#process.kill(pid, signal);
  }
}

/**
 * The package signal-exit ignores a signal that has other listeners. Otherwise, it runs its handlers and ends the
 * process. Its versions 3 and 4 each publish how many of their copies listen. That number is outdated after
 * `removeAllListeners()`, so only listeners that look up the other listeners can count.
 */
function countSignalExitListeners(process: SignalProcess, listeners: readonly unknown[]): number {
  const emitters = [
    Reflect.get(process, '__signal_exit_emitter__'),
    Reflect.get(globalThis, Symbol.for('signal-exit emitter')),
  ];
  const published = emitters.reduce((sum, emitter) => sum + (emitter?.count ?? 0), 0);
  return Math.min(published, listeners.filter((listener) => String(listener).includes('.listeners(')).length);
}

const SHARED = Symbol.for('concord.shutdownSignals');
/** The reference is weak, so that an idle copy of the library can be unloaded, as after each test file of Jest. */
const holder: typeof process & { [SHARED]?: WeakRef<Pick<ShutdownSignals, 'listen'>> } = process;
const ownSignals = new ShutdownSignals(process as NodeJS.EventEmitter & typeof process);

/** Shared by all copies of the library, so that the exit waits for all workers. `listen` must stay compatible. */
export const shutdownSignals: Pick<ShutdownSignals, 'listen'> = {
  listen(onShutdown) {
    const shared = holder[SHARED]?.deref() ?? ownSignals;
    holder[SHARED] = new WeakRef(shared);
    return shared.listen(onShutdown);
  },
};
