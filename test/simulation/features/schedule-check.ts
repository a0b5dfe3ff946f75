/** Checks the runs of one schedule, entry by entry: each due run is produced once, and at most a second early. */

import { InvariantViolation } from '../invariant-violation.js';
import { EARLY_MS_MAX } from '../wall-time-checker.js';
import type { LogPoint } from './command-replay.js';

/** A scheduled run that is later than this counts as missed, in ms. */
export const MISSED_MS = 60_000;
/**
 * Under the new rules version, every run up to this late is still produced, in ms. Intervals below a second are exempt.
 */
export const CATCH_UP_MS = 5000;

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
  readonly runs = { interval: 0, cron: 0 };
  readonly #name: string;
  readonly #lag_ms: number;
  #timing: ScheduleTiming | undefined;
  /** For an interval schedule, when the next run is due, in ms of the Raft group's wall-clock time. */
  #due = 0;
  /** The true wall-clock time before which the next run cannot be due, in ms since 1970. */
  #earliest = 0;

  /** `lag_ms` is how far the leader's wall-clock time can lag behind the true time. */
  constructor(name: string, lag_ms: number) {
    this.#name = name;
    this.#lag_ms = lag_ms;
  }

  /** Records that the log entry creates or changes the schedule, or removes it if `timing` is undefined. */
  set(timing: ScheduleTiming | undefined, { wallTime, createdAt = Number.NEGATIVE_INFINITY }: LogPoint): void {
    const previous = this.#timing;
    this.#timing = timing;
    if (timing === undefined || (timing.isCron === previous?.isCron && timing.period_ms === previous.period_ms)) return;
    this.#due = wallTime + timing.period_ms;
    this.#earliest = timing.isCron
      ? nextMultiple(createdAt - this.#lag_ms, timing.period_ms)
      : createdAt + timing.period_ms;
  }

  /**
   * Checks that the log entry `at` was right to produce `runs` jobs. Call this before `set` for the same entry.
   *  @throws BrokenPromise
   */
  checkEntry(runs: number, at: LogPoint, hasNewRules = false): void {
    const timing = this.#timing;
    const { index, createdAt } = at;
    const violation = (problem: string) =>
      new InvariantViolation(`Schedules: ${this.#name} ${problem} (entry ${index})`);
    const isDue = timing?.isCron === false && at.wallTime >= this.#due;
    const isSkipped = timing?.skipsMissed === true && at.wallTime - this.#due > MISSED_MS;
    const late_ms = at.wallTime - this.#due;
    const catchesUp = hasNewRules && isDue && late_ms <= CATCH_UP_MS && timing.period_ms >= 1000;
    const overdue = catchesUp
      ? nextMultiple(late_ms, timing.period_ms) / timing.period_ms
      : Number(isDue && !isSkipped);
    const expected = timing?.isCron ? Math.min(runs, 1) : overdue;
    if (runs !== expected) throw violation(`produced ${runs} jobs, expected ${expected}`);
    if (timing === undefined || (runs === 0 && !isDue)) return;
    const { isCron, period_ms } = timing;
    if (createdAt !== undefined && this.#earliest - createdAt > EARLY_MS_MAX)
      throw violation(`ran ${(this.#earliest - createdAt).toFixed(0)} ms early, or twice`);
    this.runs[isCron ? 'cron' : 'interval'] += runs;
    if (isCron) {
      // Under the new rules version, `CronRunChecker` checks the exact sequence of runs.
      const lag_ms = this.#lag_ms + (hasNewRules ? CATCH_UP_MS : 0);
      const planned = Math.max(this.#earliest, (createdAt ?? Number.NEGATIVE_INFINITY) - lag_ms);
      this.#earliest = nextMultiple(planned, period_ms);
      return;
    }
    const step = nextMultiple(late_ms, period_ms);
    this.#due += step;
    this.#earliest += step;
  }
}

/** Returns the first multiple of `period` that is greater than `time`. */
function nextMultiple(time: number, period: number): number {
  return (Math.floor(time / period) + 1) * period;
}
