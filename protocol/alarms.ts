/**
 * Many deadlines in one heap behind a single timer of the scheduler: to set an alarm costs no timer and no closure. Messages that have arrived by
 * the time of an alarm are read before it rings.
 */
import { gracePeriodMs } from './deadline.js';
import type { Scheduler, Timer } from './env.js';

/** Something that rings once. Only `Alarms` changes its fields. */
export interface HeapTimer {
  /** When it rings, in the scheduler's milliseconds. */
  at_ms: number;
  /** Its place in the heap; `UNSET` while it is not set. */
  slot: number;
  /** false: the alarm ends the wait for an answer. When it rings late, the answer gets a little more time first. */
  skipsGrace: boolean;
  fire(): void;
}

/** The slot of an alarm that is not set. */
export const UNSET_SLOT = -1;

/** An alarm that does one thing each time it rings. */
export class CallbackTimer implements HeapTimer {
  at_ms = 0;
  slot = UNSET_SLOT;
  skipsGrace: boolean;
  readonly fire: () => void;

  /** `final`: as in `Alarm`. */
  constructor(fire: () => void, skipsGrace = true) {
    this.fire = fire;
    this.skipsGrace = skipsGrace;
  }
}

/** A binary heap of alarms, the earliest on top. Its users bound its size, as they bound their calls, links and sessions. */
export class TimerHeap {
  readonly #scheduler: Scheduler;
  readonly #heap: HeapTimer[] = [];
  #wakeup: Timer | undefined;
  #wakeup_at_ms = Number.POSITIVE_INFINITY;
  #isStopped = false;

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  /** Monotonic milliseconds. */
  now(): number {
    return this.#scheduler.now();
  }

  /** Sets `alarm` to ring `delay_ms` from now, or a moment later; moves it when it is set already. `now_ms`: the present time, if the caller knows it. */
  set(timer: HeapTimer, delay_ms: number, now_ms = this.#scheduler.now()): void {
    if (this.#isStopped) return;
    this.clear(timer);
    // Never at this very instant: a sweep has to come to its end even when an alarm sets itself again.
    timer.at_ms = now_ms + Math.max(delay_ms, 0.001);
    timer.slot = this.#heap.length;
    this.#heap.push(timer);
    this.#siftUp(timer);
    if (timer.at_ms < this.#wakeup_at_ms) this.#scheduleWakeup(timer.at_ms);
  }

  /** Sets `alarm` to ring after one `interval_ms`, give or take half of it: at the same moment as all others of that interval, so that a process at rest wakes once for them. */
  setAligned(timer: HeapTimer, interval_ms: number): void {
    const now_ms = this.#scheduler.now();
    this.set(timer, (Math.round(now_ms / interval_ms) + 1) * interval_ms - now_ms);
  }

  /** Takes `alarm` back; nothing happens when it is not set. */
  clear(timer: HeapTimer): void {
    const slot = timer.slot;
    if (slot === UNSET_SLOT) return;
    timer.slot = UNSET_SLOT;
    const last = this.#heap.pop();
    if (last === undefined || last === timer) return;
    this.#putAt(last, slot);
    this.#siftDown(last);
    this.#siftUp(last);
    // The timer stays. It may ring once for nothing, which is cheaper than a new timer for every call.
  }

  /** A timer that does not wait until input is read: for what ends at its time, whatever has arrived. */
  setStrict(delay_ms: number, task: () => void): Timer {
    return this.#scheduler.after(delay_ms, task);
  }

  /** Runs `task` at the end of this turn of the event loop. */
  defer(task: () => void): void {
    this.#scheduler.defer(task);
  }

  /** Drops every alarm and takes no more. */
  stop(): void {
    this.#isStopped = true;
    for (const timer of this.#heap) timer.slot = UNSET_SLOT;
    this.#heap.length = 0;
    this.#wakeup?.cancel();
    this.#wakeup = undefined;
  }

  /** The first alarm is due. Until the end of the sweep no other timer is needed. */
  #onWakeup(): void {
    this.#wakeup = undefined;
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
    this.#wakeup?.cancel();
    this.#wakeup_at_ms = at_ms;
    this.#wakeup = this.#scheduler.after(Math.max(0, at_ms - this.#scheduler.now()), () => this.#onWakeup());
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
