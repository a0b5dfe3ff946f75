/** Runs a limited number of tasks concurrently, and queues the others in FIFO order. */
import { cancelledError, onAbort } from './abort.js';

export class ConcurrencyLimiter {
  readonly #limit: number;
  #running = 0;
  readonly #waiters = new Set<() => void>();
  /** Is always at the first waiter. A new iterator would have to skip all deleted entries. */
  readonly #cursor = this.#waiters.values();

  constructor(limit: number) {
    this.#limit = limit;
  }

  get isIdle(): boolean {
    return this.#running === 0;
  }

  /** Runs `task` once a slot is free. @throws ConcordError CANCELLED if aborted while queued, or the task's error */
  async run<T>(task: () => Promise<T>, signal: AbortSignal | undefined): Promise<T> {
    if (this.#running < this.#limit) this.#running++;
    else await this.#waitForSlot(signal);
    try {
      return await task();
    } finally {
      if (this.#waiters.size === 0) this.#running--;
      else this.#cursor.next().value?.();
    }
  }

  #waitForSlot(signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve, reject) => {
      const start = () => {
        this.#waiters.delete(start);
        unlisten();
        resolve();
      };
      const cancel = () => {
        if (this.#waiters.delete(start))
          reject(cancelledError('the transfer was cancelled while it was queued in the client'));
      };
      const unlisten = onAbort(signal, cancel);
      this.#waiters.add(start);
      if (signal?.aborted === true) cancel();
    });
  }
}
