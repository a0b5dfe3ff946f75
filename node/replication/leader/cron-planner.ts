/**
 * Plans the cron schedules of a shard. If a schedule is new or has just run, the leader proposes an entry with its next
 * run time. A new leader, or one whose wall clock was set back, also reviews all existing plans.
 */
import { clipText } from '../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import { encodeCronPlanEntry, type PlannedCronRun, WALL_PLANS_MAX } from '../../engine/log-entries.js';
import { RULES_V4 } from '../../engine/rules.js';
import type { UnplannedSchedule } from '../../engine/service.js';
import { compareStrings } from '../../engine/tables/table-keys.js';
import { ShardQueueService } from '../../services/queues/queues.js';
import type { ScheduleDueKey, Schedules } from '../../services/queues/schedules/schedules.js';
import { type Replica, toProposal } from '../replicas/replica.js';
import { type NextRun, planRun, reviewRun } from './next-run.js';

/** Delay before a plan entry is proposed again, because a leadership transfer can drop the first proposal. */
const PLAN_REPROPOSE_DELAY_MS = 2000;
/** Retry delay if the wall-clock time is unknown, or if no waiting schedule can be planned. */
const PLANNING_RETRY_MS = 100;
/** The planner yields after computing for this long, and continues in a later loop iteration. */
const PLANNING_SLICE_MS = 5;
/** Limits the total length of the queue names, schedule names and problem texts in one plan entry. */
const ENTRY_CHARACTERS_MAX = 100_000;
/** The planner reviews all plans if the logged wall-clock time moves back by more than this. */
const CLOCK_SET_BACK_MS = 1000;
/** Maximum number of schedule problems that a leader logs per term. `schedule.list` lists all of them. */
const LOGGED_PROBLEMS_MAX = 100;
/** A schedule counts as frequent, and is planned before the others, if its runs are at most this far apart. */
const FREQUENT_SCHEDULE_PERIOD_MS = 2000;
/** Limits the frequent schedules that are planned first, so that most of a plan entry is left for the others. */
const FREQUENT_SCHEDULES_MAX = 50;
const LOWEST_DUE_KEY: ScheduleDueKey = [0, '', ''];

/** Logs that a schedule cannot run, or may run at unintended times. */
export type ProblemReporter = (fields: { group: string; queue: string; schedule: string; problem: string }) => void;

class PlanBatch {
  readonly plans: PlannedCronRun[] = [];
  #characters = 0;
  readonly #shard: Replica;
  readonly #deadline: number;

  constructor(shard: Replica) {
    this.#shard = shard;
    this.#deadline = shard.time + PLANNING_SLICE_MS;
  }

  get isClosed(): boolean {
    const isFull = this.plans.length >= WALL_PLANS_MAX || this.#characters >= ENTRY_CHARACTERS_MAX;
    return isFull || this.#shard.time >= this.#deadline;
  }

  add({ queue, name, timingIndex, lastRunAt }: UnplannedSchedule, { next, problem }: NextRun): void {
    this.plans.push([queue, name, timingIndex, lastRunAt, next, clipText(problem, LIMITS.message_length_max)]);
    this.#characters += queue.length + name.length + problem.length;
  }
}

export class CronPlanner {
  readonly #shard: Replica;
  readonly #logProblem: ProblemReporter;
  #term: number | undefined;
  #lastCheckedIndex = -1;
  #nextCheckAt = Number.POSITIVE_INFINITY;
  /** The shard's plan counters when the in-flight entry was proposed, and the key at which its review started. */
  #planInFlight:
    | { readonly applied: number; readonly cut: number; readonly review: ScheduleDueKey | undefined }
    | undefined;
  #lastVisited: UnplannedSchedule | undefined;
  /** Schedules that run at short intervals, by the log index that defined them. They are planned before the others. */
  readonly #frequentSchedules = new Map<
    number,
    { readonly queue: string; readonly name: string; readonly next: number }
  >();
  /** The schedule key at which the review of existing plans continues. Undefined if all plans are reviewed. */
  #reviewCursor: ScheduleDueKey | undefined;
  /** The planner alternates between reviewing and planning, so that neither starves the other. */
  #lastPassWasReview = false;
  /** The highest difference between logged wall-clock time and cluster time since the review started, in ms. */
  #highestWallOffset = Number.NEGATIVE_INFINITY;
  /** The schedules whose problem has been logged, each identified by the log index that defined it. */
  readonly #loggedProblems = new Set<number>();

  constructor(shard: Replica, report: ProblemReporter = () => {}) {
    this.#shard = shard;
    this.#logProblem = report;
  }

  onIterationEnd(now: number): void {
    const schedules = now >= this.deadline() ? this.#currentSchedules() : undefined;
    if (schedules !== undefined) this.#proposePlans(schedules, now);
  }

  /** Returns the time of the next check. Also detects schedules that entries applied since have left without a plan. */
  deadline(): number {
    const { raft, applied, suspended, machine } = this.#shard;
    // A shard begins with rules that have no wall-clock plans. Its leader's first proposal switches them.
    if (!raft.isEstablishedLeader || suspended || machine.rules.version < RULES_V4) return Number.POSITIVE_INFINITY;
    if (raft.term !== this.#term) this.#startTerm(raft.term);
    const schedules = applied === this.#lastCheckedIndex ? undefined : this.#currentSchedules();
    if (schedules === undefined) return this.#nextCheckAt;
    this.#lastCheckedIndex = applied;
    const inFlight = this.#planInFlight;
    if (inFlight?.applied === schedules.appliedPlanCount) return this.#nextCheckAt;
    if (inFlight !== undefined) this.#clearInFlight(inFlight.cut === schedules.truncatedPlanCount);
    this.#detectClockSetBack();
    if (this.#nextCheckAt === Number.POSITIVE_INFINITY && (schedules.hasUnplannedCrons || this.#isReviewing))
      this.#nextCheckAt = 0;
    return this.#nextCheckAt;
  }

  /** The shard's schedules. Not cached, because a snapshot replaces the state machine. */
  #currentSchedules(): Schedules | undefined {
    return this.#shard.machine.service(ShardQueueService)?.schedules;
  }

  get #isReviewing(): boolean {
    return this.#reviewCursor !== undefined;
  }

  #startTerm(term: number): void {
    this.#term = term;
    this.#lastCheckedIndex = -1;
    this.#nextCheckAt = Number.POSITIVE_INFINITY;
    this.#planInFlight = undefined;
    this.#reviewCursor = LOWEST_DUE_KEY;
    this.#highestWallOffset = Number.NEGATIVE_INFINITY;
    this.#loggedProblems.clear();
  }

  /** If the plan entry was lost or only partly applied (`isComplete` is false), its part of the review is repeated. */
  #clearInFlight(isComplete: boolean): void {
    if (!isComplete) this.#reviewCursor = this.#planInFlight?.review;
    this.#planInFlight = undefined;
    this.#nextCheckAt = Number.POSITIVE_INFINITY;
  }

  /** Restarts the review if the wall clock was set back. After a forward jump, planned runs simply become due. */
  #detectClockSetBack(): void {
    const { timeline, time } = this.#shard.machine;
    const wall = timeline.wallAt(time);
    if (wall === 0) return;
    const isSetBack = wall - time < this.#highestWallOffset - CLOCK_SET_BACK_MS;
    if (isSetBack) this.#reviewCursor = LOWEST_DUE_KEY;
    if (isSetBack || wall - time > this.#highestWallOffset) this.#highestWallOffset = wall - time;
  }

  #proposePlans(schedules: Schedules, now: number): void {
    if (this.#planInFlight !== undefined) this.#clearInFlight(false);
    if (this.#isReviewing && !schedules.hasPlannedCrons) this.#reviewCursor = undefined;
    this.#nextCheckAt =
      schedules.hasUnplannedCrons || this.#isReviewing ? now + PLANNING_RETRY_MS : Number.POSITIVE_INFINITY;
    const shard = this.#shard;
    const { wall } = shard;
    if (wall === 0 || this.#nextCheckAt === Number.POSITIVE_INFINITY) return;
    // Overdue runs have priority. The entry that produces the last of them wakes the planner again.
    if (schedules.wallDeadline() <= shard.machine.timeline.wallAt(shard.machine.time)) {
      this.#nextCheckAt = Number.POSITIVE_INFINITY;
      return;
    }
    const review = this.#reviewCursor;
    const batch = new PlanBatch(shard);
    this.#lastPassWasReview = this.#isReviewing && !this.#lastPassWasReview;
    if (this.#lastPassWasReview) this.#reviewPlans(schedules, wall, batch);
    else this.#planUnplanned(schedules, wall, batch);
    if (batch.plans.length === 0) {
      this.#nextCheckAt = this.#isReviewing || schedules.hasUnplannedCrons ? now + 1 : Number.POSITIVE_INFINITY;
      return;
    }
    this.#planInFlight = { applied: schedules.appliedPlanCount, cut: schedules.truncatedPlanCount, review };
    this.#nextCheckAt = now + PLAN_REPROPOSE_DELAY_MS;
    shard.propose(toProposal(encodeCronPlanEntry(batch.plans), RULES_V4), null);
  }

  #planUnplanned(schedules: Schedules, wall: number, batch: PlanBatch): void {
    const planned = new Set<number>();
    for (const [made, { queue, name, next }] of [...this.#frequentSchedules]) {
      const schedule = schedules.findUnplanned(queue, name);
      if (schedule?.timingIndex === made) {
        planned.add(made);
        this.#planSchedule(schedule, wall, batch);
      } else if (Math.abs(wall - next) > 2 * FREQUENT_SCHEDULE_PERIOD_MS) this.#frequentSchedules.delete(made);
    }
    for (const schedule of roundRobin(schedules, this.#lastVisited)) {
      this.#lastVisited = schedule;
      if (planned.has(schedule.timingIndex)) continue;
      this.#planSchedule(schedule, wall, batch);
      if (batch.isClosed) return;
    }
  }

  #planSchedule(schedule: UnplannedSchedule, wall: number, batch: PlanBatch): void {
    const { queue, name, timingIndex, lastRunAt } = schedule;
    const run = planRun(schedule, wall);
    batch.add(schedule, run);
    this.#reportProblem(schedule, run.problem);
    this.#frequentSchedules.delete(timingIndex);
    const { next } = run;
    if (
      next !== 0 &&
      next - (lastRunAt || wall) <= FREQUENT_SCHEDULE_PERIOD_MS &&
      this.#frequentSchedules.size < FREQUENT_SCHEDULES_MAX
    )
      this.#frequentSchedules.set(timingIndex, { queue, name, next });
  }

  #reviewPlans(schedules: Schedules, wall: number, batch: PlanBatch): void {
    let isFirst = true;
    for (const [key, state] of schedules.plannedCrons(this.#reviewCursor)) {
      this.#reviewCursor = key;
      if (!isFirst && batch.isClosed) return;
      isFirst = false;
      const run = reviewRun(state, wall);
      if (run !== undefined) batch.add(state, run);
      this.#reportProblem(state, (run ?? state).problem);
    }
    this.#reviewCursor = undefined;
  }

  #reportProblem({ queue, name, timingIndex }: UnplannedSchedule, problem: string): void {
    if (problem === '' || this.#loggedProblems.has(timingIndex) || this.#loggedProblems.size >= LOGGED_PROBLEMS_MAX)
      return;
    this.#loggedProblems.add(timingIndex);
    this.#logProblem({ group: this.#shard.raft.id, queue, schedule: name, problem });
  }
}

/** Yields unplanned schedules from after `last`, wrapping around, so that frequent ones cannot starve others. */
function* roundRobin(schedules: Schedules, last: UnplannedSchedule | undefined): IterableIterator<UnplannedSchedule> {
  if (last !== undefined)
    for (const schedule of schedules.unplannedCrons([last.queue, last.name]))
      if (compareNames(schedule, last) > 0) yield schedule;
  for (const schedule of schedules.unplannedCrons()) {
    if (last !== undefined && compareNames(schedule, last) > 0) return;
    yield schedule;
  }
}

/** Compares schedules by queue and then by name, which is the order of `Schedules.unplanned`. */
function compareNames(a: UnplannedSchedule, b: UnplannedSchedule): number {
  return compareStrings(a.queue, b.queue) || compareStrings(a.name, b.name);
}
