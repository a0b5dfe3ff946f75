/** Checks the runs of one schedule, entry by entry: each due run is produced once, and at most a second early. */
import { EARLY_MS_MAX } from '../date-watch.js';
import { InvariantViolation } from '../promise.js';
import type { LogPoint } from './answers.js';

/** A run that is later than this counts as missed, ms. */
export const MISSED_MS = 60_000;
/** After the rules switch, runs that are at most this late are each produced, ms. Intervals below a second are exempt. */
export const CATCH_UP_MS = 5000;

/** When a schedule is due. */
export interface ScheduleTiming {
  /** True: at the multiples of `period_ms` since 1970. False: every `period_ms` from its creation. */
  readonly isCron: boolean;
  readonly period_ms: number;
  readonly skipsMissed: boolean;
}

export class ScheduleChecker {
  readonly runs = { interval: 0, cron: 0 };
  readonly #name: string;
  readonly #lag_ms: number;
  #timing: ScheduleTiming | undefined;
  /** Of an interval: when the next run is due, in the Raft group's dates, ms. */
  #due = 0;
  /** The true date before which the next run cannot be due, ms since 1970. */
  #earliest = 0;

  /** `lag_ms`: how far the leader's idea of the date can be behind the true date. */
  constructor(name: string, lag_ms: number) {
    this.#name = name;
    this.#lag_ms = lag_ms;
  }

  /** The entry at `at` creates or changes the schedule, or removes it if `timing` is undefined. */
  set(timing: ScheduleTiming | undefined, { wallTime, createdAt = Number.NEGATIVE_INFINITY }: LogPoint): void {
    const previous = this.#timing;
    this.#timing = timing;
    if (timing === undefined || (timing.isCron === previous?.isCron && timing.period_ms === previous.period_ms)) return;
    this.#due = wallTime + timing.period_ms;
    this.#earliest = timing.isCron
      ? nextMultiple(createdAt - this.#lag_ms, timing.period_ms)
      : createdAt + timing.period_ms;
  }

  /** The entry at `at` has produced `runs` jobs. Call this before `set` for the same entry. @throws BrokenPromise */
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
      // CronRuns checks the exact sequence of runs after the switch.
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

/** The first multiple of `period` that is greater than `time`. */
function nextMultiple(time: number, period: number): number {
  return (Math.floor(time / period) + 1) * period;
}
