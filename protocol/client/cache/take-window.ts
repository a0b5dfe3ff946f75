/**
 * Limits a cache's `line.take` commands and forwarded writes in flight to one shard, and keeps their order. Such a
 * command stays pending while another cache has the key, and a shard rejects a session's commands with WAIT_LIMIT once
 * more than `window_max` are pending.
 */

import { LIMITS } from '../../limits.js';
import { CallbackTimer, type TimerHeap, UNSET_SLOT } from '../../platform/timer-heap.js';

/** Half of a shard's limit on pending commands, because completed ones also count until the client confirms them. */
const TAKES_IN_FLIGHT_MAX = LIMITS.window_max / 2;
/** The backoff after WAIT_LIMIT: long enough for the client to confirm the responses that have arrived. */
const WAIT_LIMIT_BACKOFF_MS = 25;

export class TakeWindow {
  readonly #timers: TimerHeap;
  readonly #backoffTimer = new CallbackTimer(() => this.#sendQueued());
  /** Two stacks form a FIFO queue with amortized constant time. `#outgoing` has the oldest request last. */
  #enqueueStack: (() => void)[] = [];
  #dequeueStack: (() => void)[] = [];
  #inFlight = 0;

  constructor(timers: TimerHeap) {
    this.#timers = timers;
  }

  /** Calls `send` once a slot is free. The caller must then call either `onResponse` or `releaseSlot`, once. */
  add(send: () => void): void {
    this.#enqueueStack.push(send);
    this.#sendQueued();
  }

  /** Frees a request's slot and sends the next. `isShardFull` is true if the shard responded with WAIT_LIMIT. */
  onResponse(isShardFull: boolean): void {
    this.#inFlight--;
    if (isShardFull && this.#backoffTimer.slot === UNSET_SLOT)
      this.#timers.set(this.#backoffTimer, WAIT_LIMIT_BACKOFF_MS);
    this.#sendQueued();
  }

  /** Frees the slot of a request that ended with its session, without sending a queued request. */
  releaseSlot(): void {
    this.#inFlight--;
  }

  discardQueued(): void {
    this.#enqueueStack = [];
    this.#dequeueStack = [];
    this.#timers.clear(this.#backoffTimer);
  }

  #sendQueued(): void {
    while (this.#inFlight < TAKES_IN_FLIGHT_MAX && this.#backoffTimer.slot === UNSET_SLOT) {
      if (this.#dequeueStack.length === 0) this.#dequeueStack = this.#enqueueStack.splice(0).reverse();
      const send = this.#dequeueStack.pop();
      if (send === undefined) return;
      this.#inFlight++;
      send();
    }
  }
}
