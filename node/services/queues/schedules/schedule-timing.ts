/** Computes when a schedule is due. `schedules.ts` explains the two clocks. */

import { isSingleDate } from '../../../../protocol/cron/pattern.js';
import type { ScheduleState } from '../../../../protocol/schema/services/queues/schedules.js';
import { RULES_V4, RULES_V11 } from '../../../engine/rules.js';
import type { Instant, Position } from '../../../engine/service.js';

/** Runs that are at most this overdue are all produced, so a leader change loses none. Older runs merge into one. */
const CATCH_UP_OVERDUE_MS_MAX = 5000;
/** Schedules with a shorter interval never catch up on overdue runs, because that would delay other schedules. */
const CATCH_UP_INTERVAL_MS_MIN = 1000;
export const NEVER_DUE = Number.MAX_SAFE_INTEGER;
/** The due time of a cron schedule whose next run the leader has not computed yet. */
export const DUE_UNPLANNED = 0;

/** The times at which the application wants a schedule to run. */
export interface ScheduleTimes {
  /** A cron expression, or '' for an interval schedule. */
  readonly cron: string;
  readonly timezone: string;
  readonly every_ms: number;
  /** No run is before this wall-clock time, in ms since 1970. 0: no limit. */
  readonly startAt: number;
  /** No run is after this wall-clock time, in ms since 1970. 0: no limit. */
  readonly endAt: number;
}

/** A schedule's next run. */
export interface ScheduleCursor {
  /** Index of the log entry that last changed the schedule's timing. */
  readonly changedAtIndex: number;
  /** Time of the next run on the Raft group's timeline, in ms, or `DUE_UNPLANNED` or `NEVER_DUE`. */
  readonly due: number;
  /** Time of the next run in ms since 1970, for a cron schedule or an interval schedule that waits for its start. */
  readonly nextRunWallTime: number;
  /** Set if the schedule is due by the wall clock at `nextRunWallTime` (0: never). `due` is then `NEVER_DUE`. */
  readonly wallPlan?: { readonly lastRunAt: number; readonly problem: string } | undefined;
}

type TimedSchedule = ScheduleTimes & ScheduleCursor;

/** Returns the next run of a schedule that is being set. If its times are unchanged, its next run stays the same. */
export function cursorAfterSet(
  times: ScheduleTimes,
  previous: TimedSchedule | undefined,
  at: Position,
): ScheduleCursor {
  const { cron, timezone, every_ms, startAt, endAt } = times;
  const { index: changedAtIndex, date, wall = 0 } = at;
  const hasSameRhythm = previous?.cron === cron && previous.timezone === timezone && previous.every_ms === every_ms;
  const hasSameStart = hasSameRhythm && previous.startAt === startAt;
  if (cron !== '') {
    if (hasSameStart && previous.endAt === endAt) return previous;
    // Plan from now on, so that a new start or end time neither repeats the last run nor makes up for earlier ones.
    const last = hasSameRhythm ? Math.min(Math.max(lastRunOf(previous), wall), NEVER_DUE) : 0;
    return { changedAtIndex, due: DUE_UNPLANNED, nextRunWallTime: last };
  }
  if (hasSameStart && !isStopped(previous)) return previous;
  if (startAt === 0) return { changedAtIndex, due: addClamped(date, every_ms), nextRunWallTime: 0 };
  // A start time of "now" has just passed when its command is applied, and must not lose its first run.
  const isFirstRunAhead = startAt > wall || (!hasSameStart && wall - startAt <= CATCH_UP_OVERDUE_MS_MAX);
  const first = isFirstRunAhead ? startAt : addClamped(wall, every_ms - ((wall - startAt) % every_ms));
  return { changedAtIndex, due: NEVER_DUE, nextRunWallTime: first, wallPlan: { lastRunAt: 0, problem: '' } };
}

/** Keeps the rhythm of a schedule that was just set, and skips the runs before the present time, except a single one. */
export function cursorAfterRestore(schedule: TimedSchedule, nextAt: number | null, at: Instant): ScheduleCursor {
  const { changedAtIndex, every_ms, startAt } = schedule;
  const { date, wall = 0 } = at;
  // The leader plans the first run after `nextRunWallTime`, even if that run is overdue.
  if (nextAt !== null && keepsOverdueRun(schedule, at))
    return { changedAtIndex, due: DUE_UNPLANNED, nextRunWallTime: Math.max(1, nextAt - 1) };
  // A cron expression and a start are times of day, which need no conversion.
  if (every_ms === 0 || (nextAt === startAt && startAt > wall)) return schedule;
  if (nextAt === null) return stoppedCursor(schedule);
  const left_ms = nextAt >= wall ? nextAt - wall : every_ms - ((wall - nextAt) % every_ms);
  return { changedAtIndex, due: Math.max(1, addClamped(date, left_ms)), nextRunWallTime: 0 };
}

/** True if a restore must not skip the schedule's run, because no other run follows it. */
export function keepsOverdueRun({ cron }: ScheduleTimes, { rulesVersion }: Instant): boolean {
  return isSingleDate(cron) && rulesVersion >= RULES_V11;
}

/** Returns the run that follows a due run. `isMissed`: the due run is skipped, because it is too late. */
export function cursorAfterRun(
  schedule: TimedSchedule,
  overdue_ms: number,
  isMissed: boolean,
  { date, wall = 0, rulesVersion }: Instant,
): ScheduleCursor {
  const { changedAtIndex, every_ms } = schedule;
  if (every_ms > 0) {
    const catchesUp =
      rulesVersion >= RULES_V4 && overdue_ms <= CATCH_UP_OVERDUE_MS_MAX && every_ms >= CATCH_UP_INTERVAL_MS_MIN;
    const due = addClamped(date, every_ms - (catchesUp ? overdue_ms : overdue_ms % every_ms));
    if (due > DUE_UNPLANNED) return { changedAtIndex, due, nextRunWallTime: 0 };
    // The next run is older than the timeline of a new cluster, so the schedule stays due by the wall clock.
    const wallPlan = { lastRunAt: 0, problem: '' };
    return { changedAtIndex, due: NEVER_DUE, nextRunWallTime: wall - overdue_ms + every_ms, wallPlan };
  }
  // The leader plans the first run after `last`, or after the current time if `last` is 0.
  const isCoalesced = rulesVersion >= RULES_V4 && overdue_ms > CATCH_UP_OVERDUE_MS_MAX;
  const last = !isCoalesced ? schedule.nextRunWallTime : isMissed ? 0 : Math.min(wall, NEVER_DUE);
  return { changedAtIndex, due: DUE_UNPLANNED, nextRunWallTime: last };
}

/** Returns the cursor of an interval schedule that has passed its end. */
export function stoppedCursor({ changedAtIndex }: ScheduleCursor): ScheduleCursor {
  return { changedAtIndex, due: NEVER_DUE, nextRunWallTime: 0 };
}

function isStopped({ due, wallPlan }: ScheduleCursor): boolean {
  return due === NEVER_DUE && wallPlan === undefined;
}

/** True if an interval schedule's next run is after its end. For a cron schedule, the leader plans no such run. */
export function isNextRunAfterEnd(schedule: TimedSchedule, { date, wall = 0 }: Instant): boolean {
  const { every_ms, startAt, endAt, due, nextRunWallTime, wallPlan } = schedule;
  if (endAt === 0 || every_ms === 0) return false;
  if (wallPlan !== undefined) return nextRunWallTime > endAt;
  const runAt = wall + (due - date);
  // The two clocks drift apart by milliseconds, which must not decide about a run exactly at the end time.
  return (startAt === 0 ? runAt : startAt + Math.round((runAt - startAt) / every_ms) * every_ms) > endAt;
}

export function stateOfSchedule(schedule: TimedSchedule, now: Instant): ScheduleState {
  const { startAt, nextRunWallTime, wallPlan } = schedule;
  // A plan with a problem and no next run is a suspension, which the next leader can end.
  const hasNoPlannedRun = nextRunWallTime === 0 && wallPlan?.problem === '';
  if (isStopped(schedule) || hasNoPlannedRun || isNextRunAfterEnd(schedule, now)) return 'ended';
  return startAt > (now.wall ?? 0) ? 'pending' : 'active';
}

/** Returns the ms until a schedule's next run, or null if it has none or the leader has not computed it yet. */
export function timeUntilNextRun(schedule: TimedSchedule, now: Instant): number | null {
  const { date, wall = 0 } = now;
  const [due, time] = schedule.wallPlan === undefined ? [schedule.due, date] : [dueWallTimeOf(schedule), wall];
  if (due === DUE_UNPLANNED || due === NEVER_DUE || isNextRunAfterEnd(schedule, now)) return null;
  return Math.max(0, due - time);
}

/** The wall-clock time up to which a cron schedule's runs have been produced, or 0 if unknown. */
export function lastRunOf({ due, nextRunWallTime, wallPlan }: ScheduleCursor): number {
  return due === DUE_UNPLANNED ? nextRunWallTime : (wallPlan?.lastRunAt ?? 0);
}

export function dueWallTimeOf({ nextRunWallTime, wallPlan }: ScheduleCursor): number {
  return wallPlan === undefined || nextRunWallTime === 0 ? NEVER_DUE : nextRunWallTime;
}

export function addClamped(date: number, ms: number): number {
  return Math.min(date + ms, NEVER_DUE - 1);
}
