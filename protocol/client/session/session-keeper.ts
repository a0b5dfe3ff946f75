/**
 * Postpones the end of a closed client's session while the application's code relies on it: a function under a lock, or
 * the handler of a job. The client then renews the session in the background, which does not keep the process alive.
 */
import type { Scheduler } from '../../platform/env.js';
import { callError } from './calls/call-errors.js';
import { Latch } from './latch.js';

/** How long `close` waits for requests in flight. This is long enough for a Raft group to elect a new leader. */
export const DRAIN_TIMEOUT_MS = 3000;

/** Call it once the code has ended and its last command is settled. It resolves when the process can safely exit. */
export type EndOfCode = () => Promise<void>;

export class SessionKeeper {
  /** Unlike the client's own timers, those of this scheduler always keep the process alive. */
  readonly #scheduler: Scheduler;
  /** For each piece of code, whether `close` waits for it. */
  readonly #runningCode = new Map<EndOfCode, boolean>();
  #endSession: (() => Promise<void>) | undefined;
  /** True if the latest command has used up the time for which the process waits for the cluster. */
  #hasTimedOut = false;

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  /** True if the session would outlast `close`. A closing service must then release its other holds itself. */
  get isKept(): boolean {
    return this.#runningCode.size > 0;
  }

  get isAwaited(): boolean {
    return [...this.#runningCode.values()].includes(true);
  }

  /** Keeps the session for one piece of running code. If `isAwaited`, `close` waits briefly for that code. */
  keep(isAwaited = true): EndOfCode {
    const onEnded = async () => {
      if (this.#runningCode.delete(onEnded) && !this.isKept) await this.#finish();
    };
    this.#runningCode.set(onEnded, isAwaited);
    return onEnded;
  }

  /** Calls `endSession` as soon as no running code keeps the session, and resolves with it. */
  endAfterRunningCode(endSession: () => Promise<void>): Promise<void> {
    if (!this.isKept) return endSession();
    const ended = new Latch();
    this.#endSession = () => endSession().then(ended.resolve);
    return ended.promise;
  }

  /** The cluster has released everything that the running code relied on. */
  onSessionLost(): void {
    this.#runningCode.clear();
    void this.#finish();
  }

  /** Keeps the process alive until `command` settles, but rejects after `DRAIN_TIMEOUT_MS`. The command continues. */
  awaitCommand<T>(command: Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const timer = this.#scheduler.after(DRAIN_TIMEOUT_MS, () => {
        this.#hasTimedOut = true;
        const problem = `the client was closed, and got no response within ${DRAIN_TIMEOUT_MS} ms`;
        reject(callError('CLOSED', { isDefinite: false }, problem));
      });
      void command.then(resolve, reject).then(() => {
        timer.cancel();
        this.#hasTimedOut = false;
      });
    });
  }

  async #finish(): Promise<void> {
    const ending = this.#endSession?.();
    this.#endSession = undefined;
    if (ending !== undefined && !this.#hasTimedOut) await this.awaitCommand(ending).catch(() => {});
  }
}
