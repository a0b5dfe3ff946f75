/** Checks the overlap policy and the start and end times of schedules, after each log entry. */
import type { GroupMachine } from '../../../../node/state-machine/group-machine.js';
import { decode, encode } from '../../../../protocol/encoding/codec.js';
import { OPERATIONS } from '../../../../protocol/schema/operations.js';
import { InvariantViolation } from '../invariant-violation.js';
import { CATCH_UP_WINDOW_MS } from './schedule-check.js';

const NO_ARGUMENT = encode([]);

function countUnfinishedJobs(queue: string, machine: GroupMachine): number {
  const outcome = machine.read(OPERATIONS['queue.find'].number, NO_ARGUMENT, queue);
  if (outcome.form !== 'result') throw new Error(`cannot count the jobs of ${queue}`);
  const [ready, delayed, taken] = decode(outcome.bytes) as [number, number, number];
  return ready + delayed + taken;
}

/** `queue` must get its jobs from one schedule that skips overlapping runs. @throws InvariantViolation */
export function checkNoOverlap(queue: string, index: number, machine: GroupMachine): void {
  const count = countUnfinishedJobs(queue, machine);
  if (count > 1) throw new InvariantViolation(`Schedules: ${queue} has ${count} unfinished jobs (entry ${index})`);
}

/** Checks a queue that has one schedule and no consumer. */
export class ScheduleWindowChecker {
  runCount = 0;
  readonly #queue: string;
  readonly #window: { readonly start_at: number; readonly end_at: number };
  readonly #period_ms: number;
  #lateRunCount = 0;

  constructor(queue: string, window: { readonly start_at: number; readonly end_at: number }, period_ms: number) {
    this.#queue = queue;
    this.#window = window;
    this.#period_ms = period_ms;
  }

  /** @throws InvariantViolation */
  checkEntry(index: number, machine: GroupMachine): void {
    const runs = countUnfinishedJobs(this.#queue, machine) - this.runCount;
    if (runs === 0) return;
    const wall = machine.timeline.wallAt(machine.time);
    const violation = (problem: string) =>
      new InvariantViolation(`Schedules: ${this.#queue} ${problem} (entry ${index})`);
    if (this.runCount === 0 && wall < this.#window.start_at) throw violation('ran before its start');
    this.runCount += runs;
    // Runs that were due before the end can still catch up after it.
    if (wall > this.#window.end_at) this.#lateRunCount += runs;
    if (this.#lateRunCount > Math.ceil(CATCH_UP_WINDOW_MS / this.#period_ms)) throw violation('ran after its end');
  }
}
