/** Ends a transfer's wait in the client if it is cancelled, if the client closes, or if no transfer makes progress. */
import type { ConcordError } from '../../errors.js';
import { CallbackTimer, type TimerHeap } from '../../platform/timer-heap.js';
import { cancelledError, onAbort } from '../session/abort.js';
import { abandonedQueryError } from '../session/calls/call-errors.js';

export interface TransferWait {
  readonly timeout_ms: number;
  readonly signal: AbortSignal | undefined;
  /** Called once `timeout_ms` has passed. Returns the time until the next call, or 0 if the wait has timed out. */
  extraTime_ms(started_ms: number): number;
}

export class TransferWaits {
  readonly #timers: TimerHeap;
  readonly #createTimeoutError: (timeout_ms: number) => ConcordError;
  readonly #failers = new Set<(error: ConcordError) => void>();
  #isClosed = false;

  constructor(timers: TimerHeap, createTimeoutError: (timeout_ms: number) => ConcordError) {
    this.#timers = timers;
    this.#createTimeoutError = createTimeoutError;
  }

  /**
   * `enqueue` must call `start` later, and return a function that withdraws from the queue.
   * @throws ConcordError CANCELLED, CLOSED, or the timeout error
   */
  wait<T>(wait: TransferWait, enqueue: (start: (turn: T) => void) => () => void): Promise<T> {
    const timers = this.#timers;
    const { timeout_ms, signal } = wait;
    const started_ms = timers.now();
    return new Promise((resolve, reject) => {
      const end = () => {
        this.#failers.delete(fail);
        timers.clear(timer);
        unlisten();
      };
      const fail = (error: ConcordError) => {
        withdraw();
        end();
        reject(error);
      };
      const timer = new CallbackTimer(() => {
        const extra_ms = wait.extraTime_ms(started_ms);
        if (extra_ms > 0) timers.set(timer, extra_ms);
        else fail(this.#createTimeoutError(timeout_ms));
      }, false);
      const cancel = () => fail(cancelledError('the transfer was cancelled while it was queued in the client'));
      const unlisten = onAbort(signal, cancel);
      const withdraw = enqueue((turn) => {
        end();
        resolve(turn);
      });
      this.#failers.add(fail);
      timers.set(timer, timeout_ms);
      if (this.#isClosed) fail(abandonedQueryError('CLOSED', true));
      else if (signal?.aborted === true) cancel();
    });
  }

  close(): void {
    this.#isClosed = true;
    for (const fail of this.#failers) fail(abandonedQueryError('CLOSED', true));
  }
}
