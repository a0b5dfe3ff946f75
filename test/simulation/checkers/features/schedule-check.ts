/** Checks the runs of one schedule, entry by entry: each due run is produced once, and at most a second early. */

import { InvariantViolation } from '../invariant-violation.js';
import { TIMER_EARLY_MS_MAX } from '../wall-time-checker.js';
import type { LogPoint } from './command-replay.js';

/** A scheduled run that is later than this counts as missed, in ms. */
export const MISSED_RUN_THRESHOLD_MS = 60_000;
/**
 * Since `RULES_V4`, every scheduled run that is at most this late is still produced, unless its interval is below a
 * second.
 */
export const CATCH_UP_WINDOW_MS = 5000;

/** When a schedule is due. */
export interface ScheduleTiming {
  /**
   * If true, runs are due at multiples of `period_ms` since 1970. If false, every `period_ms` from the schedule's
   * creation.
   */
  readonly isCron: boolean;
  readonly period_ms: number;
  readonly skipsMissed: boolean;
}

export class ScheduleChecker {
  readonly runCounts = { interval: 0, cron: 0 };
  readonly #name: string;
  readonly #clockLag_ms: number;
  #timing: ScheduleTiming | undefined;
  /** For an interval schedule, when the next run is due, in ms of the Raft group's wall-clock time. */
  #nextRunAt = 0;
  /** The true wall-clock time before which the next run cannot be due, in ms since 1970. */
  #earliestRunAt = 0;

  /** `lag_ms` is how far the leader's wall-clock time can lag behind the true time. */
  constructor(name: string, lag_ms: number) {
    this.#name = name;
    this.#clockLag_ms = lag_ms;
  }

  /** Records that the log entry creates or changes the schedule, or removes it if `timing` is undefined. */
  setTiming(timing: ScheduleTiming | undefined, { wallTime, createdAt = Number.NEGATIVE_INFINITY }: LogPoint): void {
    const previous = this.#timing;
    this.#timing = timing;
    if (timing === undefined || (timing.isCron === previous?.isCron && timing.period_ms === previous.period_ms)) return;
    this.#nextRunAt = wallTime + timing.period_ms;
    this.#earliestRunAt = timing.isCron
      ? nextMultiple(createdAt - this.#clockLag_ms, timing.period_ms)
      : createdAt + timing.period_ms;
  }

  /**
   * Checks that the log entry `at` was right to produce `runs` jobs. Call this before `set` for the same entry.
   * @throws InvariantViolation
   */
  checkEntry(runs: number, at: LogPoint, hasRulesV4 = false, isPostponed = false): void {
    const timing = isPostponed ? undefined : this.#timing;
    const { index, createdAt } = at;
    const violation = (problem: string) =>
      new InvariantViolation(`Schedules: ${this.#name} ${problem} (entry ${index})`);
    const isDue = timing?.isCron === false && at.wallTime >= this.#nextRunAt;
    const isSkipped = timing?.skipsMissed === true && at.wallTime - this.#nextRunAt > MISSED_RUN_THRESHOLD_MS;
    const late_ms = at.wallTime - this.#nextRunAt;
    const catchesUp = hasRulesV4 && isDue && late_ms <= CATCH_UP_WINDOW_MS && timing.period_ms >= 1000;
    const overdue = catchesUp
      ? nextMultiple(late_ms, timing.period_ms) / timing.period_ms
      : Number(isDue && !isSkipped);
    const expected = timing?.isCron ? Math.min(runs, 1) : overdue;
    if (runs !== expected) throw violation(`produced ${runs} jobs, expected ${expected}`);
    if (timing === undefined || (runs === 0 && !isDue)) return;
    const { isCron, period_ms } = timing;
    if (createdAt !== undefined && this.#earliestRunAt - createdAt > TIMER_EARLY_MS_MAX)
      throw violation(`ran ${(this.#earliestRunAt - createdAt).toFixed(0)} ms early, or twice`);
    this.runCounts[isCron ? 'cron' : 'interval'] += runs;
    if (isCron) {
      // Since `RULES_V4`, `CronRunChecker` checks the exact sequence of cron runs, so a loose bound is enough here.
      const lag_ms = this.#clockLag_ms + (hasRulesV4 ? CATCH_UP_WINDOW_MS : 0);
      const planned = Math.max(this.#earliestRunAt, (createdAt ?? Number.NEGATIVE_INFINITY) - lag_ms);
      this.#earliestRunAt = nextMultiple(planned, period_ms);
      return;
    }
    const step = nextMultiple(late_ms, period_ms);
    this.#nextRunAt += step;
    this.#earliestRunAt += step;
  }
}

/** Returns the first multiple of `period` that is greater than `time`. */
function nextMultiple(time: number, period: number): number {
  return (Math.floor(time / period) + 1) * period;
}
