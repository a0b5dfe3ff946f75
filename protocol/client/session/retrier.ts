/** Retries one step of a long-running call with backoff, and reports the errors. */
import type { ConcordError } from '../../errors.js';
import { Backoff } from '../../platform/backoff.js';
import type { Random } from '../../platform/env.js';
import { CallbackTimer, type TimerHeap, UNSET_SLOT } from '../../platform/timer-heap.js';
import { onAbort } from './abort.js';
import { isPermanent, type LongRunningCall } from './long-running-calls.js';

const BACKOFF_MS = { first: 100, last: 5000 };

export interface RetrierHost {
  readonly timers: TimerHeap;
  readonly random: Random;
  /** `timeout_ms` is the usual duration of an attempt during an outage. */
  readonly settings: { readonly timeout_ms: number };
}

export class Retrier {
  readonly #host: RetrierHost;
  readonly #call: LongRunningCall;
  readonly #backoff: Backoff;
  readonly #timer = new CallbackTimer(() => this.#attempt());
  #attempt = () => {};

  constructor(host: RetrierHost, call: LongRunningCall, backoff_ms = BACKOFF_MS) {
    this.#host = host;
    this.#call = call;
    this.#backoff = new Backoff(backoff_ms.first, backoff_ms.last, host.random);
  }

  get isWaiting(): boolean {
    return this.#timer.slot !== UNSET_SLOT;
  }

  /** Calls `attempt` after the backoff. `error` is why the last attempt failed, if the application should know. */
  schedule(error: ConcordError | undefined, attempt: () => void, delay_ms_max = Number.POSITIVE_INFINITY): void {
    const delay_ms = Math.min(this.#backoff.nextDelayMs(), delay_ms_max);
    if (error !== undefined) this.#call.onTemporaryError(error, delay_ms + this.#host.settings.timeout_ms);
    this.#attempt = attempt;
    this.#host.timers.set(this.#timer, delay_ms);
  }

  /** Resolves after the backoff, or as soon as `signal` is aborted. @throws `error` if it is permanent */
  async wait(error: unknown, signal: AbortSignal, delay_ms_max?: number): Promise<void> {
    if (isPermanent(error)) throw error;
    await new Promise<void>((resolve) => {
      const wake = () => {
        this.cancel();
        removeAbortListener();
        resolve();
      };
      const removeAbortListener = onAbort(signal, wake);
      this.schedule(error as ConcordError, wake, delay_ms_max);
    });
  }

  onSuccess(): void {
    this.#backoff.reset();
    this.#call.onRecovered();
  }

  cancel(): void {
    this.#host.timers.clear(this.#timer);
  }
}
