/** Slows down background work on the disk, so that client requests go first. */
import { CallbackTimer, type TimerHeap } from '../../protocol/platform/timer-heap.js';

/** After each step, the work pauses for this multiple of the step's duration. */
const THROTTLE_PAUSE_FACTOR = 10;
const PAUSE_MS_MIN = 2;

export type Throttle = (next: () => void) => void;

/** The first step begins with this call, and each further one at the end of a pause. */
export function createThrottle(timers: TimerHeap): Throttle {
  let resumedAt = timers.now();
  return (next) => {
    const ms = Math.max(PAUSE_MS_MIN, THROTTLE_PAUSE_FACTOR * (timers.now() - resumedAt));
    const resumeTimer = new CallbackTimer(() => {
      resumedAt = timers.now();
      next();
    });
    timers.set(resumeTimer, ms);
  };
}
