/**
 * Runs many timers from one heap and a single scheduler timer, so that setting a timer allocates nothing. Messages that
 * have arrived by a timer's deadline are read before the timer fires.
 */
import { gracePeriodMs } from './deadline.js';
import type { Scheduler, Timer } from './env.js';

/** A one-shot timer in a `TimerHeap`, which alone changes its fields. */
export interface HeapTimer {
  /** The deadline, in ms on the scheduler's clock. */
  at_ms: number;
  /** The timer's position in the heap, or `UNSET_SLOT` while the timer is not set. */
  slot: number;
  /** False for a response timeout: if such a timer is late, it first gives the response a grace period. */
  skipsGrace: boolean;
  fire(): void;
}

export const UNSET_SLOT = -1;

export class CallbackTimer implements HeapTimer {
  at_ms = 0;
  slot = UNSET_SLOT;
  skipsGrace: boolean;
  readonly fire: () => void;

  constructor(fire: () => void, skipsGrace = true) {
    this.fire = fire;
    this.skipsGrace = skipsGrace;
  }
}

/** A binary min-heap of timers. Its size is bounded because callers limit their calls, links and sessions. */
export class TimerHeap {
  readonly #scheduler: Scheduler;
  readonly #heap: HeapTimer[] = [];
  #wakeupTimer: Timer | undefined;
  #wakeup_at_ms = Number.POSITIVE_INFINITY;
  #isStopped = false;

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  /** Monotonic time in ms. */
  now(): number {
    return this.#scheduler.now();
  }

  /** Sets or moves `timer` to fire in `delay_ms` or slightly later. `now_ms` saves a clock reading. */
  set(timer: HeapTimer, delay_ms: number, now_ms = this.#scheduler.now()): void {
    if (this.#isStopped) return;
    this.clear(timer);
    // The delay is never 0, so that the loop over due timers ends even if a timer sets itself again.
    timer.at_ms = now_ms + Math.max(delay_ms, 0.001);
    timer.slot = this.#heap.length;
    this.#heap.push(timer);
    this.#siftUp(timer);
    if (timer.at_ms < this.#wakeup_at_ms) this.#scheduleWakeup(timer.at_ms);
  }

  /** Sets `timer` to a multiple of `interval_ms`, 0.5 to 1.5 intervals away, so that timers share wakeups. */
  setAligned(timer: HeapTimer, interval_ms: number): void {
    const now_ms = this.#scheduler.now();
    this.set(timer, (Math.round(now_ms / interval_ms) + 1) * interval_ms - now_ms);
  }

  clear(timer: HeapTimer): void {
    const slot = timer.slot;
    if (slot === UNSET_SLOT) return;
    timer.slot = UNSET_SLOT;
    const last = this.#heap.pop();
    if (last === undefined || last === timer) return;
    this.#putAt(last, slot);
    this.#siftDown(last);
    this.#siftUp(last);
    // The scheduler timer stays set: one spurious wakeup is cheaper than a new timer for every call.
  }

  /** Starts a timer that does not wait for pending input, for deadlines that no response can extend. */
  setStrict(delay_ms: number, task: () => void): Timer {
    return this.#scheduler.after(delay_ms, task);
  }

  /** Runs `task` at the end of this event loop iteration. */
  defer(task: () => void): void {
    this.#scheduler.defer(task);
  }

  /** Cancels all timers, and ignores any that are set later. */
  stop(): void {
    this.#isStopped = true;
    for (const timer of this.#heap) timer.slot = UNSET_SLOT;
    this.#heap.length = 0;
    this.#wakeupTimer?.cancel();
    this.#wakeupTimer = undefined;
  }

  /** Defers firing the due timers. No new scheduler timer is set until they have all fired. */
  #onWakeup(): void {
    this.#wakeupTimer = undefined;
    this.#wakeup_at_ms = Number.NEGATIVE_INFINITY;
    this.#scheduler.defer(() => this.#fireDue());
  }

  #fireDue(): void {
    const now = this.#scheduler.now();
    try {
      for (let earliest = this.#heap[0]; earliest !== undefined && earliest.at_ms <= now; earliest = this.#heap[0]) {
        this.clear(earliest);
        const grace_ms = earliest.skipsGrace ? 0 : gracePeriodMs(now - earliest.at_ms);
        if (grace_ms === 0) {
          earliest.fire();
        } else {
          earliest.skipsGrace = true;
          this.set(earliest, grace_ms);
        }
      }
    } finally {
      this.#wakeup_at_ms = Number.POSITIVE_INFINITY;
      const earliest = this.#heap[0];
      if (earliest !== undefined) this.#scheduleWakeup(earliest.at_ms);
    }
  }

  #scheduleWakeup(at_ms: number): void {
    this.#wakeupTimer?.cancel();
    this.#wakeup_at_ms = at_ms;
    this.#wakeupTimer = this.#scheduler.after(Math.max(0, at_ms - this.#scheduler.now()), () => this.#onWakeup());
  }

  #putAt(timer: HeapTimer, slot: number): void {
    this.#heap[slot] = timer;
    timer.slot = slot;
  }

  #siftUp(timer: HeapTimer): void {
    let slot = timer.slot;
    while (slot > 0) {
      const parentSlot = (slot - 1) >> 1;
      const parent = this.#heap[parentSlot];
      if (parent === undefined || parent.at_ms <= timer.at_ms) break;
      this.#putAt(parent, slot);
      slot = parentSlot;
    }
    this.#putAt(timer, slot);
  }

  #siftDown(timer: HeapTimer): void {
    let slot = timer.slot;
    for (;;) {
      const left = this.#heap[2 * slot + 1];
      const right = this.#heap[2 * slot + 2];
      const child = right !== undefined && left !== undefined && right.at_ms < left.at_ms ? right : left;
      if (child === undefined || child.at_ms >= timer.at_ms) break;
      const childSlot = child.slot;
      this.#putAt(child, slot);
      slot = childSlot;
    }
    this.#putAt(timer, slot);
  }
}
