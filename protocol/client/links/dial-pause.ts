/** A growing pause between connection attempts that are expected to fail. */
import { Backoff } from '../../platform/backoff.js';
import type { TimerHeap } from '../../platform/timer-heap.js';

const PAUSE_MS_MAX = 30_000;
/** The longest pause if the client may need the member. */
const URGENT_PAUSE_MS_MAX = 3000;

export class DialPause {
  readonly #timers: TimerHeap;
  readonly #backoff: Backoff;
  #start_ms = 0;
  #length_ms = 0;

  constructor(timers: TimerHeap, initial_ms: number) {
    this.#timers = timers;
    this.#backoff = new Backoff(initial_ms, PAUSE_MS_MAX);
  }

  isOver(isUrgent: boolean): boolean {
    const limit_ms = isUrgent ? URGENT_PAUSE_MS_MAX : PAUSE_MS_MAX;
    return this.#timers.now() - this.#start_ms >= Math.min(this.#length_ms, limit_ms);
  }

  /** The pause grows only if the previous one has run to its end. */
  begin(): void {
    if (this.isOver(false)) this.#length_ms = this.#backoff.nextDelayMs();
    this.#start_ms = this.#timers.now();
  }

  reset(): void {
    this.#backoff.reset();
    this.#length_ms = 0;
  }
}
