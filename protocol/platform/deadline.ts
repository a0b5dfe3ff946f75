/**
 * Timeouts for responses from other processes. After an event loop stall, timers fire before pending input is read and
 * before pending output is sent. So these timeouts read input first, and add a grace period if they fire late.
 */
import type { Scheduler, Timer } from './env.js';

/** A timer that is later than this was delayed by a stall of its own process. */
const TIMER_LATENESS_TOLERANCE_MS = 10;
/** Long enough for a request that the stall delayed to reach the disks of a majority in a loaded cluster. */
const STALL_GRACE_MS_MAX = 1000;

/** The extra time to wait for a response if its timeout fires `late_ms` late: 0 if on time, then proportional. */
export function gracePeriodMs(late_ms: number): number {
  return late_ms > TIMER_LATENESS_TOLERANCE_MS ? Math.min(10 * late_ms, STALL_GRACE_MS_MAX) : 0;
}

/** Runs `task` after `delay_ms`. Input that arrived by then is read first, and can still cancel the timer. */
export function startDeadline(scheduler: Scheduler, delay_ms: number, task: () => void): Timer {
  const due_ms = scheduler.now() + delay_ms;
  let isCancelled = false;
  const expire = () => {
    if (!isCancelled) task();
  };
  let timer = scheduler.after(delay_ms, () => {
    const grace_ms = gracePeriodMs(scheduler.now() - due_ms);
    if (grace_ms === 0) scheduler.defer(expire);
    else timer = scheduler.after(grace_ms, () => scheduler.defer(expire));
  });
  return {
    cancel() {
      isCancelled = true;
      timer.cancel();
    },
  };
}
