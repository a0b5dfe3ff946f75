/**
 * Checks the cron schedules of one queue against the logged wall-clock time, entry by entry: no run is lost, repeated
 * or early, even if the clocks jump. Each cron expression must be a step in seconds that divides a minute.
 */

import { ShardQueueService } from '../../../../node/services/queues/queues.js';
import type { GroupMachine } from '../../../../node/state-machine/group-machine.js';
import { InvariantViolation } from '../invariant-violation.js';
import { CATCH_UP_WINDOW_MS, MISSED_RUN_THRESHOLD_MS } from './schedule-check.js';

/** The largest backward clock correction that must not repeat a run, in ms. */
const SMALL_CLOCK_CORRECTION_MS = 60_000;

interface TrackedSchedule {
  readonly createdAt: number;
  readonly period_ms: number;
  skipsMissed: boolean;
  /** The time of the next planned run, in ms since 1970. 0 if no run is planned. */
  nextRunAt: number;
  /**
   * The wall-clock time up to which every run of the schedule was produced or replaced by a later run. 0 if unknown.
   */
  runsAccountedUntil: number;
}

export class CronRunChecker {
  /** The number of runs that produced a job. */
  runCount = 0;
  /** True if the shard lacks disk space, so that the next log entry must run no schedule. */
  isPostponed = false;
  readonly #queue: string;
  #schedules = new Map<string, TrackedSchedule>();
  /** False while any schedule is not timed by the wall clock, because the number of jobs is then unpredictable. */
  #isJobCountPredictable = true;

  constructor(queue: string) {
    this.#queue = queue;
  }

  /**
   * Checks a log entry that `machine` has just applied and that added `jobs` jobs to the queue.
   * @throws InvariantViolation
   */
  checkEntry(jobs: number, index: number, machine: GroupMachine): void {
    const wall = machine.timeline.wallAt(machine.time);
    const violation = (problem: string) =>
      new InvariantViolation(`Schedules: ${this.#queue} ${problem} (entry ${index})`);
    let expected = 0;
    for (const [name, tracked] of this.#schedules) {
      if (tracked.runsAccountedUntil - wall > SMALL_CLOCK_CORRECTION_MS) tracked.runsAccountedUntil = 0;
      if (this.isPostponed || tracked.nextRunAt === 0 || tracked.nextRunAt > wall) continue;
      const successor = (Math.floor(tracked.runsAccountedUntil / tracked.period_ms) + 1) * tracked.period_ms;
      if (tracked.runsAccountedUntil !== 0 && tracked.nextRunAt !== successor)
        throw violation(
          `${tracked.nextRunAt < successor ? 'repeats' : 'loses'} a run of ${name}: ${tracked.nextRunAt} for ${successor}`,
        );
      const late_ms = wall - tracked.nextRunAt;
      const isSkipped = tracked.skipsMissed && late_ms > MISSED_RUN_THRESHOLD_MS;
      if (!isSkipped) expected++;
      tracked.runsAccountedUntil = isSkipped ? 0 : late_ms > CATCH_UP_WINDOW_MS ? wall : tracked.nextRunAt;
    }
    if (this.#isJobCountPredictable && jobs !== expected)
      throw violation(`produced ${jobs} jobs, expected ${expected}`);
    this.runCount += expected;
    this.#refreshSchedules(machine);
    this.isPostponed = machine.service(ShardQueueService)?.lifecycle.pressure.isRefusing === true;
  }

  #refreshSchedules(machine: GroupMachine): void {
    const previous = this.#schedules;
    this.#schedules = new Map();
    this.#isJobCountPredictable = true;
    const now = { time: 0, date: 0, hasTimestamp: true, rulesVersion: machine.rules.version };
    for (const [name, schedule] of machine.service(ShardQueueService)?.schedules.listForQueue(this.#queue, '', now) ??
      []) {
      const { cron, changedAtIndex, skipsMissed, due, nextRunWallTime, wallPlan } = schedule;
      if (wallPlan === undefined && due !== 0) {
        this.#isJobCountPredictable = false;
        continue;
      }
      const known = previous.get(name);
      const period_ms = 1000 * Number.parseInt(cron.slice('*/'.length), 10);
      const runsAccountedUntil = known?.createdAt === changedAtIndex ? known.runsAccountedUntil : 0;
      this.#schedules.set(name, {
        createdAt: changedAtIndex,
        period_ms,
        skipsMissed,
        nextRunAt: wallPlan === undefined ? 0 : nextRunWallTime,
        runsAccountedUntil,
      });
    }
  }
}
