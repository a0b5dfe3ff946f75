/**
 * Limits a cache's `line.take` commands in flight to one shard. A take is pending while another cache has the line,
 * and a shard rejects a session's pending commands with WAIT_LIMIT above `window_max`.
 */
import { CallbackTimer, type TimerHeap, UNSET_SLOT } from '../../alarms.js';
import { LIMITS } from '../../limits.js';

/** The other half is for outcomes that have arrived: the shard counts them as pending until they are confirmed. */
const IN_FLIGHT_MAX = LIMITS.window_max / 2;
/** The pause after WAIT_LIMIT. It is long enough for the lane to confirm the outcomes that have arrived. */
const BACKOFF_MS = 25;

export class TakeWindow {
  readonly #alarms: TimerHeap;
  readonly #backoffTimer = new CallbackTimer(() => this.#sendQueued());
  /** Two stacks make a FIFO queue with constant time per take. `#next` has the oldest take last. */
  #incoming: (() => void)[] = [];
  #outgoing: (() => void)[] = [];
  #inFlight = 0;

  constructor(alarms: TimerHeap) {
    this.#alarms = alarms;
  }

  /** Calls `send` once there is room. The caller must then call `answered` or `forget` once. */
  add(send: () => void): void {
    this.#incoming.push(send);
    this.#sendQueued();
  }

  /** `isShardFull`: the shard rejected the take with WAIT_LIMIT. */
  onResponse(isShardFull: boolean): void {
    this.#inFlight--;
    if (isShardFull && this.#backoffTimer.slot === UNSET_SLOT) this.#alarms.set(this.#backoffTimer, BACKOFF_MS);
    this.#sendQueued();
  }

  /** Frees the place of a take that ended with its session, and sends no other take. */
  releaseSlot(): void {
    this.#inFlight--;
  }

  /** Drops the takes that have not been sent. */
  stop(): void {
    this.#incoming = [];
    this.#outgoing = [];
    this.#alarms.clear(this.#backoffTimer);
  }

  #sendQueued(): void {
    while (this.#inFlight < IN_FLIGHT_MAX && this.#backoffTimer.slot === UNSET_SLOT) {
      if (this.#outgoing.length === 0) this.#outgoing = this.#incoming.splice(0).reverse();
      const send = this.#outgoing.pop();
      if (send === undefined) return;
      this.#inFlight++;
      send();
    }
  }
}
