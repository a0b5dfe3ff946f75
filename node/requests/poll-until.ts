/** Waits for a condition that no event announces. Only for rare administrative requests. */
import type { Scheduler } from '../../protocol/platform/env.js';

export const POLL_INTERVAL_MS = 25;

/** `done` receives false if `isMet` has not returned true by the monotonic time `deadline`. */
export function pollUntil(
  scheduler: Pick<Scheduler, 'now' | 'after'>,
  deadline: number,
  isMet: () => boolean,
  done: (isMet: boolean) => void,
): void {
  if (isMet()) done(true);
  else if (scheduler.now() >= deadline) done(false);
  else scheduler.after(POLL_INTERVAL_MS, () => pollUntil(scheduler, deadline, isMet, done));
}
