/**
 * Estimates when a response arrived. A blocked event loop or a paused process reads its input late, and a hold time
 * that counted from then would end long after the cluster has released the lock.
 */
import { CallbackTimer, type TimerHeap } from '../../platform/timer-heap.js';

/** The estimate is late by at most this fraction of the duration that it starts, or by `INTERVAL_MS_MIN`. */
const INTERVAL_FRACTION = 1 / 20;
const INTERVAL_MS_MIN = 10;

export class InputClock {
  readonly #timers: TimerHeap;
  readonly #interval_ms: number;
  readonly #timer = new CallbackTimer(() => this.#onTick());
  /** All input that had arrived by this time has been read. */
  #read_ms: number;
  #isStopped = false;

  /** Runs until `stop`. `duration_ms` is the duration that counts from the response's arrival. */
  constructor(timers: TimerHeap, duration_ms: number) {
    this.#timers = timers;
    this.#interval_ms = Math.max(duration_ms * INTERVAL_FRACTION, INTERVAL_MS_MIN);
    this.#read_ms = timers.now();
    timers.set(this.#timer, this.#interval_ms);
    // The request is written at the end of this loop iteration, so no response can arrive during an earlier stall.
    timers.defer(() => {
      if (this.#isStopped) return;
      this.#read_ms = timers.now();
      timers.set(this.#timer, this.#interval_ms);
    });
  }

  /** The arrival time of the input that is being read now. After a stall, it is the start of that stall. */
  get arrival_ms(): number {
    return Math.min(this.#timers.now(), this.#read_ms + this.#interval_ms);
  }

  stop(): void {
    this.#isStopped = true;
    this.#timers.clear(this.#timer);
  }

  #onTick(): void {
    const due_ms = this.#timer.at_ms;
    const isLate = this.#timers.now() > due_ms + this.#interval_ms;
    this.#read_ms = due_ms;
    // Input can have arrived during the stall, and the timer's next turn comes after that input has been read.
    this.#timers.set(this.#timer, isLate ? 0 : this.#interval_ms);
  }
}
