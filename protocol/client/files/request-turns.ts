/**
 * Limits the requests without file data that transfers have in flight. No window restrains them, so thousands at once
 * would exceed the client's limits, or spend their timeouts in its queues.
 */
import { isUnavailable } from '../../errors.js';
import type { TimerHeap } from '../../platform/timer-heap.js';
import type { ChunkOptions } from './data-channel.js';
import type { TransferWaits } from './transfer-waits.js';
import { TurnQueue } from './turn-queue.js';

export const REQUESTS_IN_FLIGHT_MAX = 512;

export class RequestTurns {
  readonly #clock: Pick<TimerHeap, 'now'>;
  readonly #waits: TransferWaits;
  readonly #queue = new TurnQueue();
  #inFlight = 0;
  /** When the cluster last responded to a request, even with a rejection. */
  lastResponse_ms = Number.NEGATIVE_INFINITY;

  constructor(clock: Pick<TimerHeap, 'now'>, waits: TransferWaits) {
    this.#clock = clock;
    this.#waits = waits;
  }

  /** Calls `send` with `options` in the request's turn. Only the part of the wait without responses uses up its timeout. */
  async run<O extends object, T>(
    { timeout_ms, signal }: ChunkOptions,
    options: O,
    send: (options: O) => Promise<T>,
  ): Promise<T> {
    let remaining = options;
    if (this.#inFlight < REQUESTS_IN_FLIGHT_MAX) this.#inFlight++;
    else {
      const started_ms = this.#clock.now();
      const extraTime_ms = () => Math.max(started_ms, this.lastResponse_ms) + timeout_ms - this.#clock.now();
      await this.#waits.wait<void>({ timeout_ms, signal, extraTime_ms }, (start) => this.#queue.add({}, 1, start));
      remaining = { ...options, timeout_ms: Math.max(1, Math.ceil(extraTime_ms())) };
    }
    try {
      const result = await send(remaining);
      this.lastResponse_ms = this.#clock.now();
      return result;
    } catch (error) {
      if (!isUnavailable(error)) this.lastResponse_ms = this.#clock.now();
      throw error;
    } finally {
      if (!this.#queue.startNext()) this.#inFlight--;
    }
  }
}
