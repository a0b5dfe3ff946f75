/**
 * Notices within a second that a node has stopped responding, so that queries can leave it long before its connection
 * is dropped. A node answers pings ahead of its queued work, so a node that is merely busy is not silent.
 */
import { CallbackTimer, type TimerHeap, UNSET_SLOT } from '../../platform/timer-heap.js';

/** A connection that receives nothing for this long while a query is in flight gets a ping. */
const PING_AFTER_MS = 400;

export interface SilenceHost {
  receivedBytes(): number;
  /** Sends a ping, and returns how long its response can take, in ms. */
  ping(): number;
  onSilent(): void;
}

/** Each connection has its own detector. */
export class SilenceDetector {
  readonly #timers: TimerHeap;
  readonly #host: SilenceHost;
  readonly #timer = new CallbackTimer(() => this.#check(), false);
  #state: 'waiting' | 'pinged' | 'silent' = 'waiting';
  /** The received bytes when the current state began. */
  #receivedBytes = 0;
  #queriesInFlight = 0;
  /** One answered ping is enough for the queries before it. Otherwise a long poll would cause a stream of pings. */
  #hasQuerySincePing = false;

  constructor(timers: TimerHeap, host: SilenceHost) {
    this.#timers = timers;
    this.#host = host;
  }

  get isSilent(): boolean {
    return this.#state === 'silent' && this.#isQuiet;
  }

  get #isQuiet(): boolean {
    return this.#receivedBytes === this.#host.receivedBytes();
  }

  /** Counts a query that begins (1) or ends (-1). */
  countInFlight(change: 1 | -1): void {
    this.#queriesInFlight += change;
    if (change < 0) return;
    this.#hasQuerySincePing = true;
    if (this.#timer.slot === UNSET_SLOT && !this.isSilent) this.#wait();
  }

  /** Pings the node now, unless a ping is unanswered. */
  ping(): void {
    if (this.#state !== 'waiting' && this.#isQuiet) return;
    this.#state = 'pinged';
    this.#receivedBytes = this.#host.receivedBytes();
    this.#hasQuerySincePing = false;
    // A stall of this process delays the ping, and the timer has used up its grace if that has happened before.
    this.#timer.skipsGrace = false;
    this.#timers.set(this.#timer, this.#host.ping());
  }

  stop(): void {
    this.#timers.clear(this.#timer);
  }

  #wait(): void {
    this.#state = 'waiting';
    this.#receivedBytes = this.#host.receivedBytes();
    this.#timers.set(this.#timer, PING_AFTER_MS);
  }

  #check(): void {
    if (this.#state === 'pinged' && this.#isQuiet) {
      this.#state = 'silent';
      this.#host.onSilent();
    } else if (this.#queriesInFlight > 0 && this.#hasQuerySincePing) {
      if (this.#isQuiet) this.ping();
      else this.#wait();
    }
  }
}
