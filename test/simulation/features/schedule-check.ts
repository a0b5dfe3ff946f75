/** Checks the runs of one schedule, entry by entry: each due run is produced once, and at most a second early. */
import { EARLY_MS_MAX } from '../date-watch.js';
import { BrokenPromise } from '../promise.js';
import type { LogPoint } from './answers.js';

/** A run that is later than this counts as missed, ms. */
export const MISSED_MS = 60_000;
/** After the rules switch, runs that are at most this late are each produced, ms. Intervals below a second are exempt. */
export const CATCH_UP_MS = 5000;

/** When a schedule is due. */
export interface Timing {
  /** True: at the multiples of `period_ms` since 1970. False: every `period_ms` from its creation. */
  readonly isCron: boolean;
  readonly period_ms: number;
  readonly skipsMissed: boolean;
}

export class ScheduleCheck {
  readonly runs = { interval: 0, cron: 0 };
  readonly #name: string;
  readonly #lag_ms: number;
  #timing: Timing | undefined;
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
  set(timing: Timing | undefined, { date, made = Number.NEGATIVE_INFINITY }: LogPoint): void {
    const before = this.#timing;
    this.#timing = timing;
    if (timing === undefined || (timing.isCron === before?.isCron && timing.period_ms === before.period_ms)) return;
    this.#due = date + timing.period_ms;
    this.#earliest = timing.isCron ? after(made - this.#lag_ms, timing.period_ms) : made + timing.period_ms;
  }

  /** The entry at `at` has produced `runs` jobs. Call this before `set` for the same entry. @throws BrokenPromise */
  applied(runs: number, at: LogPoint, isSwitched = false): void {
    const timing = this.#timing;
    const { index, made } = at;
    const broken = (what: string) => new BrokenPromise(`Schedules: ${this.#name} ${what} (entry ${index})`);
    const isDue = timing?.isCron === false && at.date >= this.#due;
    const isSkipped = timing?.skipsMissed === true && at.date - this.#due > MISSED_MS;
    const late = at.date - this.#due;
    const catchesUp = isSwitched && isDue && late <= CATCH_UP_MS && timing.period_ms >= 1000;
    const overdue = catchesUp ? after(late, timing.period_ms) / timing.period_ms : Number(isDue && !isSkipped);
    const expected = timing?.isCron ? Math.min(runs, 1) : overdue;
    if (runs !== expected) throw broken(`produced ${runs} jobs, expected ${expected}`);
    if (timing === undefined || (runs === 0 && !isDue)) return;
    const { isCron, period_ms } = timing;
    if (made !== undefined && this.#earliest - made > EARLY_MS_MAX)
      throw broken(`ran ${(this.#earliest - made).toFixed(0)} ms early, or twice`);
    this.runs[isCron ? 'cron' : 'interval'] += runs;
    if (isCron) {
      // CronRuns checks the exact sequence of runs after the switch.
      const lag_ms = this.#lag_ms + (isSwitched ? CATCH_UP_MS : 0);
      const planned = Math.max(this.#earliest, (made ?? Number.NEGATIVE_INFINITY) - lag_ms);
      this.#earliest = after(planned, period_ms);
      return;
    }
    const step = after(late, period_ms);
    this.#due += step;
    this.#earliest += step;
  }
}

/** The first multiple of `period` that is greater than `time`. */
function after(time: number, period: number): number {
  return (Math.floor(time / period) + 1) * period;
}
