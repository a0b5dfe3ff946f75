/**
 * Many deadlines in one heap behind a single timer of the scheduler: to set an alarm costs no timer and no closure. Messages that have arrived by
 * the time of an alarm are read before it rings.
 */
import { graceFor } from './deadline.js';
import type { Scheduler, Timer } from './env.js';

/** Something that rings once. Only `Alarms` changes its fields. */
export interface Alarm {
  /** When it rings, in the scheduler's milliseconds. */
  at_ms: number;
  /** Its place in the heap; `UNSET` while it is not set. */
  slot: number;
  /** false: the alarm ends the wait for an answer. When it rings late, the answer gets a little more time first. */
  final: boolean;
  ring(): void;
}

/** The slot of an alarm that is not set. */
export const UNSET = -1;

/** An alarm that does one thing each time it rings. */
export class Reminder implements Alarm {
  at_ms = 0;
  slot = UNSET;
  final: boolean;
  readonly ring: () => void;

  /** `final`: as in `Alarm`. */
  constructor(ring: () => void, final = true) {
    this.ring = ring;
    this.final = final;
  }
}

/** A binary heap of alarms, the earliest on top. Its users bound its size, as they bound their calls, links and sessions. */
export class Alarms {
  readonly #scheduler: Scheduler;
  readonly #heap: Alarm[] = [];
  #timer: Timer | undefined;
  #timer_at_ms = Number.POSITIVE_INFINITY;
  #stopped = false;

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  /** Monotonic milliseconds. */
  now(): number {
    return this.#scheduler.now();
  }

  /** Sets `alarm` to ring `delay_ms` from now, or a moment later; moves it when it is set already. `now_ms`: the present time, if the caller knows it. */
  set(alarm: Alarm, delay_ms: number, now_ms = this.#scheduler.now()): void {
    if (this.#stopped) return;
    this.clear(alarm);
    // Never at this very instant: a sweep has to come to its end even when an alarm sets itself again.
    alarm.at_ms = now_ms + Math.max(delay_ms, 0.001);
    alarm.slot = this.#heap.length;
    this.#heap.push(alarm);
    this.#rise(alarm);
    if (alarm.at_ms < this.#timer_at_ms) this.#arm(alarm.at_ms);
  }

  /** Sets `alarm` to ring after one `interval_ms`, give or take half of it: at the same moment as all others of that interval, so that a process at rest wakes once for them. */
  setWithOthers(alarm: Alarm, interval_ms: number): void {
    const now_ms = this.#scheduler.now();
    this.set(alarm, (Math.round(now_ms / interval_ms) + 1) * interval_ms - now_ms);
  }

  /** Takes `alarm` back; nothing happens when it is not set. */
  clear(alarm: Alarm): void {
    const slot = alarm.slot;
    if (slot === UNSET) return;
    alarm.slot = UNSET;
    const last = this.#heap.pop();
    if (last === undefined || last === alarm) return;
    this.#place(last, slot);
    this.#sink(last);
    this.#rise(last);
    // The timer stays. It may ring once for nothing, which is cheaper than a new timer for every call.
  }

  /** A timer that does not wait until input is read: for what ends at its time, whatever has arrived. */
  strict(delay_ms: number, task: () => void): Timer {
    return this.#scheduler.after(delay_ms, task);
  }

  /** Runs `task` at the end of this turn of the event loop. */
  defer(task: () => void): void {
    this.#scheduler.defer(task);
  }

  /** Drops every alarm and takes no more. */
  stop(): void {
    this.#stopped = true;
    for (const alarm of this.#heap) alarm.slot = UNSET;
    this.#heap.length = 0;
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** The first alarm is due. Until the end of the sweep no other timer is needed. */
  #due(): void {
    this.#timer = undefined;
    this.#timer_at_ms = Number.NEGATIVE_INFINITY;
    this.#scheduler.defer(() => this.#sweep());
  }

  #sweep(): void {
    const now = this.#scheduler.now();
    try {
      for (let top = this.#heap[0]; top !== undefined && top.at_ms <= now; top = this.#heap[0]) {
        this.clear(top);
        const grace_ms = top.final ? 0 : graceFor(now - top.at_ms);
        if (grace_ms === 0) {
          top.ring();
        } else {
          top.final = true;
          this.set(top, grace_ms);
        }
      }
    } finally {
      this.#timer_at_ms = Number.POSITIVE_INFINITY;
      const top = this.#heap[0];
      if (top !== undefined) this.#arm(top.at_ms);
    }
  }

  #arm(at_ms: number): void {
    this.#timer?.cancel();
    this.#timer_at_ms = at_ms;
    this.#timer = this.#scheduler.after(Math.max(0, at_ms - this.#scheduler.now()), () => this.#due());
  }

  #place(alarm: Alarm, slot: number): void {
    this.#heap[slot] = alarm;
    alarm.slot = slot;
  }

  #rise(alarm: Alarm): void {
    let slot = alarm.slot;
    while (slot > 0) {
      const above = (slot - 1) >> 1;
      const other = this.#heap[above];
      if (other === undefined || other.at_ms <= alarm.at_ms) break;
      this.#place(other, slot);
      slot = above;
    }
    this.#place(alarm, slot);
  }

  #sink(alarm: Alarm): void {
    let slot = alarm.slot;
    for (;;) {
      const left = this.#heap[2 * slot + 1];
      const right = this.#heap[2 * slot + 2];
      const least = right !== undefined && left !== undefined && right.at_ms < left.at_ms ? right : left;
      if (least === undefined || least.at_ms >= alarm.at_ms) break;
      const below = least.slot;
      this.#place(least, slot);
      slot = below;
    }
    this.#place(alarm, slot);
  }
}
