/** Computes a cron schedule's next run from its last run and the wall clock, which may have been corrected since. */
import { describeCronError, findScheduleAmbiguity } from '../../../protocol/cron/dialect.js';
import { nextCronTime } from '../../../protocol/cron/search.js';
import type { UnplannedSchedule } from '../../engine/service.js';
import type { PlannedCron } from '../../services/queues/schedules/schedules.js';

/** If the wall clock is at most this far behind the last run, no run is repeated. Clocks can differ this much. */
const SMALL_CLOCK_SET_BACK_MS = 60_000;
/** If the wall clock is further behind the last run than this, that run had a wrong timestamp and is ignored. */
const LARGE_CLOCK_SET_BACK_MS = 3 * 3_600_000;
/** Schedules with the same cron expression and time zone share a search. Each cached search takes about 200 bytes. */
const SEARCH_CACHE_SIZE_MAX = 16_384;

export interface NextRun extends Pick<PlannedCron, 'next' | 'problem'> {
  /** True if this node cannot compute the run times, for example because its time zone data is too old. */
  readonly isBlocked: boolean;
}

/** The last next-run search for a cron expression and time zone. Schedules that are due together usually share it. */
interface CachedSearch {
  readonly warning: string;
  after: number;
  next: number;
}

const searchCache = new Map<string, CachedSearch>();

/** Plans the next run of a schedule that is new or has just run. The result can already be overdue. */
export function planRun({ cron, timezone, lastRunAt, startAt, endAt }: UnplannedSchedule, wall: number): NextRun {
  try {
    const search = getCachedSearch(cron, timezone);
    const timeAfter = (time: number) => {
      const after = Math.max(time, startAt - 1);
      if (after < search.after || after >= search.next) {
        search.next = nextCronTime(cron, timezone, after) ?? 0;
        search.after = after;
      }
      return endAt > 0 && search.next > endAt ? 0 : search.next;
    };
    return { next: chooseRun(timeAfter, lastRunAt, wall), problem: search.warning, isBlocked: false };
  } catch (error) {
    const problem = `the schedule is suspended until a leader can compute its times: ${describeCronError(cron, error)}`;
    return { next: 0, problem, isBlocked: true };
  }
}

/** Returns the run that must replace the planned one after a leader change or clock correction, or undefined. */
export function reviewRun(state: PlannedCron, wall: number): NextRun | undefined {
  const { cron, next, problem, isOnTimeline } = state;
  // An interval schedule that waits for its start needs no plan.
  if (cron === '') return undefined;
  // A plan from a legacy `plan` entry does not record the last run, and a slow clock must not repeat that run.
  const plan = planRun(state, isOnTimeline && next !== 0 ? wall + SMALL_CLOCK_SET_BACK_MS : wall);
  const shouldKeep =
    next !== 0 && (plan.isBlocked || next <= wall || (isOnTimeline && (plan.next === 0 || next <= plan.next)));
  if (shouldKeep)
    return isOnTimeline ? { next, problem: plan.isBlocked ? '' : plan.problem, isBlocked: false } : undefined;
  if (isOnTimeline) return planRun(state, wall);
  return plan.next === next && plan.problem === problem ? undefined : plan;
}

/** Chooses the next run time. `timeAfter` returns the first matching time after its argument, or 0 if none. */
function chooseRun(timeAfter: (after: number) => number, last: number, wall: number): number {
  const setBack_ms = last - wall;
  if (last === 0 || setBack_ms > LARGE_CLOCK_SET_BACK_MS) return timeAfter(wall);
  if (setBack_ms <= SMALL_CLOCK_SET_BACK_MS) return timeAfter(last);
  // A nightly job must not run twice, but a frequent job must not pause for hours, so skip only a single repeat.
  const first = timeAfter(wall);
  if (first === 0 || first > last) return first;
  const second = timeAfter(first);
  return second === 0 || second > last ? second : first;
}

function getCachedSearch(cron: string, timezone: string): CachedSearch {
  const key = `${timezone.length} ${timezone}${cron}`;
  let search = searchCache.get(key);
  if (search === undefined) {
    search = { warning: findScheduleAmbiguity(cron, timezone) ?? '', after: 0, next: 0 };
    if (searchCache.size === SEARCH_CACHE_SIZE_MAX) searchCache.clear();
    searchCache.set(key, search);
  }
  return search;
}
