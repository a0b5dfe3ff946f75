/**
 * Checks the cron schedules of one queue against the logged wall clock, entry by entry: no run is lost, repeated or
 * early, also if the clocks jump. Each expression must be a step of seconds that divides a minute.
 */
import type { GroupMachine } from '../../../node/services/group-machine.js';
import { QueueService } from '../../../node/services/queues/queues.js';
import { BrokenPromise } from '../promise.js';
import { CATCH_UP_MS, MISSED_MS } from './schedule-check.js';

/** If the clocks are set back by at most this much, no run is repeated, ms. */
const SMALL_CORRECTION_MS = 60_000;

interface Watched {
  readonly made: number;
  readonly period_ms: number;
  skips: boolean;
  /** The planned run, ms since 1970; 0 if there is none. */
  next: number;
  /** The wall time up to which all runs are accounted for; 0 if that is unknown. */
  covered: number;
}

export class CronRuns {
  /** The runs that produced a job. */
  runs = 0;
  readonly #queue: string;
  #watched = new Map<string, Watched>();
  /** False while a schedule is not due by the wall clock, so that the number of jobs cannot be predicted. */
  #isCounted = true;

  constructor(queue: string) {
    this.#queue = queue;
  }

  /** `machine` has applied an entry that added `jobs` jobs to the queue. @throws BrokenPromise */
  applied(jobs: number, index: number, machine: GroupMachine): void {
    const wall = machine.timeline.wallAt(machine.time);
    const broken = (what: string) => new BrokenPromise(`Schedules: ${this.#queue} ${what} (entry ${index})`);
    let expected = 0;
    for (const [name, one] of this.#watched) {
      if (one.covered - wall > SMALL_CORRECTION_MS) one.covered = 0;
      if (one.next === 0 || one.next > wall) continue;
      const successor = (Math.floor(one.covered / one.period_ms) + 1) * one.period_ms;
      if (one.covered !== 0 && one.next !== successor)
        throw broken(`${one.next < successor ? 'repeats' : 'loses'} a run of ${name}: ${one.next} for ${successor}`);
      const late = wall - one.next;
      const isSkipped = one.skips && late > MISSED_MS;
      if (!isSkipped) expected++;
      one.covered = isSkipped ? 0 : late > CATCH_UP_MS ? wall : one.next;
    }
    if (this.#isCounted && jobs !== expected) throw broken(`produced ${jobs} jobs, expected ${expected}`);
    this.runs += expected;
    this.#read(machine);
  }

  #read(machine: GroupMachine): void {
    const before = this.#watched;
    this.#watched = new Map();
    this.#isCounted = true;
    const now = { time: 0, date: 0, hasTimestamp: true, rules: machine.rules.version };
    for (const [name, schedule] of machine.service(QueueService)?.schedules.listForQueue(this.#queue, '', now) ?? []) {
      const { cron, changedAtIndex, skipsMissed, due, wallTime, wallPlan } = schedule;
      if (wallPlan === undefined && due !== 0) {
        this.#isCounted = false;
        continue;
      }
      const known = before.get(name);
      const period_ms = 1000 * Number.parseInt(cron.slice('*/'.length), 10);
      const covered = known?.made === changedAtIndex ? known.covered : 0;
      this.#watched.set(name, {
        made: changedAtIndex,
        period_ms,
        skips: skipsMissed,
        next: wallPlan === undefined ? 0 : wallTime,
        covered,
      });
    }
  }
}
