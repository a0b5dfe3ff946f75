/**
 * Deadlines for what others have to do. A process that was busy or stood still meets its timers before it reads what has arrived
 * meanwhile, and before it sends what it had still to send. So input is read first, and a deadline that is met late waits a little more.
 */
import type { Scheduler, Timer } from './env.js';

/** A timer that is later than this was held up by its process, ms. */
const LATENESS_TOLERANCE_MS = 10;
/** What is sent only then has to reach the disks of a majority: that takes this, ms, in a cluster under load. */
const GRACE_MS_MAX = 1000;

/** How much longer to wait for others when a deadline is met `late_ms` after its time: 0 when it is in time, little when it nearly is. */
export function gracePeriodMs(late_ms: number): number {
  return late_ms > LATENESS_TOLERANCE_MS ? Math.min(10 * late_ms, GRACE_MS_MAX) : 0;
}

/** Runs `task` in `delay_ms` unless it is cancelled by what arrives until then, however late that is read. */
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
