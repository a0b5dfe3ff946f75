/**
 * Schedules produce messages at fixed intervals, or at the times of a cron expression, which the leader computes
 * ("plans"). A schedule's name is unique within its queue.
 *
 * An interval schedule is due on the Raft group's timeline, which ignores clock jumps. A cron expression names a time
 * of day, so it is due by the wall clock. A `plan` entry of release 0.2.0 converts that time to the timeline, and the
 * schedule then stays on the timeline until it runs or a `wallPlan` entry replaces the plan. A start time is also a
 * time of day, so an interval schedule that has one is due by the wall clock until its first run.
 */

import { flag, text, u53 } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import type { FieldsOf } from '../../../../protocol/schema/operations.js';
import { SCHEDULE } from '../../../../protocol/schema/services/queues/queue-fields.js';
import { hasBudget } from '../../../engine/entry-budget.js';
import type { InternalEntry, PlannedCronRun, PlannedRun } from '../../../engine/log-entries.js';
import { RULES_V4 } from '../../../engine/rules.js';
import {
  type Instant,
  type Position,
  type Rejection,
  rejection,
  type UnplannedSchedule,
} from '../../../engine/service.js';
import { maintainCounts, maintainIndex } from '../../../engine/tables/indexes.js';
import type { PagedIndex, PagedRowCodec } from '../../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { numberRow, recordRow } from '../../../engine/tables/stored-table.js';
import { lowestKeyElement, type SortedIndex } from '../../../engine/tables/table.js';
import { stringKey, type TupleKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { MessageStore } from '../../messages/message-store.js';
import { STATES } from '../../messages/state-bits.js';
import type { QueueLimits } from '../core/limits.js';
import { SCHEDULE_ROW, type ScheduleKey, type StoredSchedule } from './schedule-row.js';
import {
  addClamped,
  cursorAfterRestore,
  cursorAfterRun,
  cursorAfterSet,
  DUE_UNPLANNED,
  dueWallTimeOf,
  isNextRunAfterEnd,
  keepsOverdueRun,
  lastRunOf,
  NEVER_DUE,
  stoppedCursor,
  timeUntilNextRun,
} from './schedule-timing.js';

/** A run that is more overdue than this counts as missed: the cluster was down, or the shard had no leader. */
const RUN_MISSED_AFTER_MS = 60_000;
/** How long a single run is postponed each time, while its queue is being restored. */
const RESTORE_WAIT_MS = 1000;
/** Limits on the schedules that one log entry runs, by count and body bytes. The next entry continues. */
const RUNS_PER_ENTRY_MAX = 1000;
const RUN_BYTES_PER_ENTRY_MAX = 4 << 20;
/** Maximum message body bytes that one log entry rewrites to store next run times. The leader replans the rest. */
const PLAN_BYTES_PER_ENTRY_MAX = 16 << 20;

/** A cron schedule whose next run has been computed, without its message body. */
export interface PlannedCron extends UnplannedSchedule {
  /** Time of the next run in ms since 1970, or 0 if there is none. */
  readonly next: number;
  /** Why the leader could not compute the next run, or why the times may not be the intended ones; otherwise ''. */
  readonly problem: string;
  /** True if the next run comes from a `plan` entry of release 0.2.0, which does not preserve `last`. */
  readonly isOnTimeline: boolean;
}

const NAME_FIELD = text(LIMITS.name_length_max);
const CRON_PROBLEM_FIELD = text(LIMITS.message_length_max);

const SCHEDULE_KEY = tupleKey('string', 'string');
const DUE_KEY = tupleKey('number', 'string', 'string');
export type ScheduleDueKey = TupleKey<readonly ['number', 'string', 'string']>;
const DUE_INDEX_ROW: PagedRowCodec<ScheduleDueKey, number> = {
  ...numberRow,
  bytesOf: ([, queue, name]) => queue.length + name.length,
};
/** The fields that the leader needs to compute a schedule's next run without reading its message body. */
const UNPLANNED_ROW: PagedRowCodec<ScheduleKey, UnplannedSchedule> = {
  ...recordRow(
    { timingIndex: u53, cron: NAME_FIELD, timezone: NAME_FIELD, lastRunAt: u53, startAt: u53, endAt: u53 },
    ([queue, name]: ScheduleKey) => ({ queue, name }),
  ),
  bytesOf: ([queue, name], { cron }) => 120 + queue.length + name.length + cron.length,
};

const CRON_ROW: PagedRowCodec<ScheduleDueKey, PlannedCron> = {
  ...recordRow(
    {
      timingIndex: u53,
      cron: NAME_FIELD,
      timezone: NAME_FIELD,
      lastRunAt: u53,
      next: u53,
      problem: CRON_PROBLEM_FIELD,
      isOnTimeline: flag,
      startAt: u53,
      endAt: u53,
    },
    ([, queue, name]: ScheduleDueKey) => ({ queue, name }),
  ),
  bytesOf: ([, queue, name], { cron, problem }) => 150 + queue.length + name.length + cron.length + problem.length,
};

/** Adds a schedule's job to its queue. Returns the job's ID, or undefined if the queue is full. */
type JobProducer = (queue: string, name: string, schedule: StoredSchedule) => number | undefined;

interface DueSchedule {
  readonly queue: string;
  readonly name: string;
  readonly overdue_ms: number;
}

export class Schedules {
  /** Number of plan entries that this process has applied. Not replicated: the planner waits for it to change. */
  appliedPlanCount = 0;
  /** Number of applied `wallPlan` entries that stopped early at `PLAN_BYTES_PER_ENTRY_MAX`. */
  truncatedPlanCount = 0;
  readonly #table: PagedIndex<ScheduleKey, StoredSchedule>;
  /** Derived index of the schedules that are due on the timeline, by (due time, queue, name). */
  readonly #byDueTime: PagedIndex<ScheduleDueKey, number>;
  readonly #unplanned: PagedIndex<ScheduleKey, UnplannedSchedule>;
  /**
   * Derived index of the planned cron schedules and of the interval schedules that wait for their start, by the
   * wall-clock time of their next run, or `NEVER_DUE`.
   */
  readonly #byWallTime: PagedIndex<ScheduleDueKey, PlannedCron>;
  /** Derived count of schedules per queue, so that listing queues reads no message bodies. */
  readonly #countsByQueue: PagedIndex<string, number>;
  readonly #messages: MessageStore;
  readonly #limits: QueueLimits;

  constructor(tables: Tables, messages: MessageStore, limits: QueueLimits) {
    this.#table = openPagedV5(tables, 'queues.schedules', SCHEDULE_KEY, SCHEDULE_ROW);
    this.#byDueTime = openPagedV5(tables, 'queues.schedules.due', DUE_KEY, DUE_INDEX_ROW, true);
    this.#unplanned = openPagedV5(tables, 'queues.schedules.unplanned', SCHEDULE_KEY, UNPLANNED_ROW, true);
    this.#byWallTime = openPagedV5(tables, 'queues.schedules.wall', DUE_KEY, CRON_ROW, true);
    this.#countsByQueue = openPagedV5(tables, 'queues.schedules.counts', stringKey, numberRow, true);
    maintainIndex(this.#table, this.#byDueTime, timelineKeyOf, () => 0);
    maintainIndex(this.#table, this.#unplanned, (key, { due }) => (due === DUE_UNPLANNED ? key : undefined), timingOf);
    maintainIndex(this.#table, this.#byWallTime, wallTimeKeyOf, plannedCronOf);
    maintainCounts(this.#table, this.#countsByQueue, ([queue]) => queue);
    this.#messages = messages;
    this.#limits = limits;
  }

  get size(): number {
    return this.#table.size;
  }

  /** Creates or updates a schedule. It keeps its previous job, and its next run if its times are unchanged. */
  set(queue: string, argument: FieldsOf<'schedule.set'>, at: Position): Rejection | undefined {
    const { schedule, skips_overlap: skipsOverlap, start_at: startAt, end_at: endAt } = argument;
    const { name, body, priority, cron, timezone, every_ms, skips_missed: skipsMissed } = SCHEDULE.toFields(schedule);
    if ((cron === '') === (every_ms === 0))
      return rejection('INVALID', 'a schedule needs either a cron expression or an interval, but not both');
    if (endAt > 0 && endAt < startAt) return rejection('INVALID', "a schedule's end must not be before its start");
    const previous = this.#table.get([queue, name]);
    if (previous === undefined && this.#table.size >= this.#limits.schedules_max)
      return rejection(
        'QUEUE_LIMIT',
        `schedule limit reached (${this.#limits.schedules_max} per shard): remove one with \`unschedule\``,
      );
    const times = { cron, timezone, every_ms, startAt, endAt };
    const { changedAtIndex, due, nextRunWallTime, wallPlan } = cursorAfterSet(times, previous, at);
    const { lastJobId = 0, skippedCount = 0 } = (skipsOverlap && previous) || {};
    this.#table.put([queue, name], {
      ...times,
      ...{ changedAtIndex, due, nextRunWallTime, wallPlan },
      ...{ body, priority, skipsMissed, skipsOverlap, lastJobId, skippedCount },
    });
    return undefined;
  }

  /** Continues a schedule from a backup, which `set` has created. `nextAt` is the Unix time of its next run, if any. */
  resume(
    queue: string,
    name: string,
    nextAt: number | null,
    overlap: Pick<StoredSchedule, 'lastJobId' | 'skippedCount'>,
    at: Instant,
  ): void {
    const schedule = this.#table.get([queue, name]) as StoredSchedule;
    const { changedAtIndex, due, nextRunWallTime, wallPlan } = cursorAfterRestore(schedule, nextAt, at);
    this.#table.put([queue, name], { ...schedule, ...overlap, changedAtIndex, due, nextRunWallTime, wallPlan });
  }

  remove(queue: string, name: string): boolean {
    return this.#table.delete([queue, name]);
  }

  countOf(queue: string): number {
    return this.#countsByQueue.get(queue) ?? 0;
  }

  get hasUnplannedCrons(): boolean {
    return this.#unplanned.size > 0;
  }

  get hasPlannedCrons(): boolean {
    return this.#byWallTime.size > 0;
  }

  findUnplanned(queue: string, name: string): UnplannedSchedule | undefined {
    return this.#unplanned.get([queue, name]);
  }

  get(queue: string, name: string): StoredSchedule | undefined {
    return this.#table.get([queue, name]);
  }

  *queueNames(): IterableIterator<string> {
    for (const [queue] of this.#countsByQueue.scan()) yield queue;
  }

  /** Yields a queue's schedules after the name `after`, with the ms until each runs (null: unknown or never). */
  *listForQueue(
    queue: string,
    after: string,
    now: Instant,
  ): IterableIterator<readonly [name: string, StoredSchedule, left_ms: number | null]> {
    for (const [[scheduleQueue, name], schedule] of this.#table.scan([queue, after])) {
      if (scheduleQueue !== queue) return;
      if (name !== after || after === '') yield [name, schedule, timeUntilNextRun(schedule, now)];
    }
  }

  /** Yields the schedules whose next run the leader must compute. Valid only in the current loop iteration. */
  *unplannedCrons(from?: ScheduleKey): IterableIterator<UnplannedSchedule> {
    if (!this.hasUnplannedCrons) return;
    for (const [, schedule] of this.#unplanned.scan(from)) yield schedule;
  }

  /** Yields the planned cron schedules, starting at the key `from`. Valid only in the current loop iteration. */
  *plannedCrons(from?: ScheduleDueKey): IterableIterator<[ScheduleDueKey, PlannedCron]> {
    if (this.hasPlannedCrons) yield* this.#byWallTime.scan(from);
  }

  /** Applies a log entry with the next runs that the leader has computed. Returns false for any other entry. */
  applyPlanEntry(entry: InternalEntry, at: Instant): boolean {
    if (entry.kind === 'plan') this.#applyLegacyPlans(entry.wall, entry.plans, at);
    else if (entry.kind === 'wallPlan' && at.rulesVersion >= RULES_V4) this.#applyWallPlans(entry.plans);
    else return false;
    this.appliedPlanCount++;
    return true;
  }

  /** Applies a `plan` entry. `leaderWallTime` is the leader's wall-clock time when it computed the next runs. */
  #applyLegacyPlans(leaderWallTime: number, plans: readonly PlannedRun[], { date, rulesVersion }: Instant): void {
    let bytes = 0;
    for (const [queue, name, made, next] of plans) {
      if (bytes >= PLAN_BYTES_PER_ENTRY_MAX && rulesVersion >= RULES_V4) return;
      const schedule = this.#table.get([queue, name]);
      bytes += schedule?.body.length ?? 0;
      // Skip the plan if the schedule changed after it was computed, or if it was proposed twice.
      if (schedule === undefined || schedule.changedAtIndex !== made || schedule.due !== DUE_UNPLANNED) continue;
      const due = next === 0 ? NEVER_DUE : addClamped(date, Math.max(1, next - leaderWallTime));
      this.#table.put([queue, name], { ...schedule, due, nextRunWallTime: next });
    }
  }

  #applyWallPlans(plans: readonly PlannedCronRun[]): void {
    let bytes = 0;
    for (const [queue, name, made, last, next, problem] of plans) {
      if (bytes >= PLAN_BYTES_PER_ENTRY_MAX) {
        this.truncatedPlanCount++;
        return;
      }
      const schedule = this.#table.get([queue, name]);
      bytes += schedule?.body.length ?? 0;
      // Skip the plan if the schedule has changed or run since the leader computed it.
      if (
        schedule === undefined ||
        schedule.cron === '' ||
        schedule.changedAtIndex !== made ||
        lastRunOf(schedule) !== last
      )
        continue;
      // A next run at or before the last run means that the clocks were wrong then, so the last run is disregarded.
      const wallPlan = { lastRunAt: next !== 0 && next <= last ? 0 : last, problem };
      this.#table.put([queue, name], { ...schedule, due: NEVER_DUE, nextRunWallTime: next, wallPlan });
    }
  }

  /** Advances the due schedules, and calls `produce` for each run that is not skipped. */
  runDue(at: Instant, produce: JobProducer): void {
    if (this.#table.size === 0) return;
    let [runCount, bytes] = [0, 0];
    // Loop, because an interval schedule that is catching up becomes due again immediately.
    for (
      let due = this.#findDue(at, RUNS_PER_ENTRY_MAX);
      due.length > 0;
      due = this.#findDue(at, RUNS_PER_ENTRY_MAX - runCount)
    )
      for (const { queue, name, overdue_ms } of due) {
        const schedule = this.#table.get([queue, name]);
        if (schedule === undefined) throw new Error(`schedule ${name} of queue ${queue} is due, but does not exist`);
        const changes = this.#run(queue, schedule, overdue_ms, at, () => produce(queue, name, schedule));
        this.#table.put([queue, name], { ...schedule, wallPlan: undefined, ...changes });
        bytes += schedule.body.length;
        if (
          ++runCount === RUNS_PER_ENTRY_MAX ||
          !hasBudget(at, runCount) ||
          (bytes >= RUN_BYTES_PER_ENTRY_MAX && at.rulesVersion >= RULES_V4)
        )
          return;
      }
  }

  /** Produces or skips one due run, and returns the changes to its schedule. */
  #run(
    queue: string,
    schedule: StoredSchedule,
    overdue_ms: number,
    at: Instant,
    produce: () => number | undefined,
  ): Partial<StoredSchedule> {
    if (isNextRunAfterEnd(schedule, at)) return stoppedCursor(schedule);
    const { skipsMissed, skipsOverlap, lastJobId, skippedCount } = schedule;
    const isMissed = skipsMissed && overdue_ms > RUN_MISSED_AFTER_MS;
    const cursor = cursorAfterRun(schedule, overdue_ms, isMissed, at);
    if (isMissed) return cursor;
    if (this.#messages.suspendedQueues.has(queue) && keepsOverdueRun(schedule, at))
      return { wallPlan: schedule.wallPlan, nextRunWallTime: addClamped(at.wall ?? 0, RESTORE_WAIT_MS) };
    if (skipsOverlap && this.#isUnfinished(queue, lastJobId)) return { ...cursor, skippedCount: skippedCount + 1 };
    const id = produce();
    return skipsOverlap ? { ...cursor, lastJobId: id ?? lastJobId } : cursor;
  }

  #isUnfinished(queue: string, id: number): boolean {
    const location = this.#messages.find(queue)?.find(id);
    return location !== undefined && location.page.stateAt(location.slot) !== STATES.dead;
  }

  /** Returns the due schedules, most overdue first. One scan is far cheaper than a state store search for each. */
  #findDue({ date, wall = 0 }: Instant, limit: number): DueSchedule[] {
    const due = [...scanDue(this.#byDueTime, date, limit), ...scanDue(this.#byWallTime, wall, limit)];
    return due.sort((a, b) => b.overdue_ms - a.overdue_ms);
  }

  /** The earliest time on the Raft group's timeline at which a schedule is due, or Infinity. */
  deadline(): number {
    return earliestDueIn(this.#byDueTime);
  }

  wallDeadline(): number {
    return earliestDueIn(this.#byWallTime);
  }
}

function timelineKeyOf(key: ScheduleKey, { due, wallPlan }: StoredSchedule): ScheduleDueKey | undefined {
  return due !== DUE_UNPLANNED && wallPlan === undefined ? [due, ...key] : undefined;
}

function wallTimeKeyOf(key: ScheduleKey, schedule: StoredSchedule): ScheduleDueKey | undefined {
  const { due, cron, wallPlan } = schedule;
  if (due === DUE_UNPLANNED || (cron === '' && wallPlan === undefined)) return undefined;
  return [dueWallTimeOf(schedule), ...key];
}

function timingOf([queue, name]: ScheduleKey, schedule: StoredSchedule): UnplannedSchedule {
  const { changedAtIndex: timingIndex, cron, timezone, startAt, endAt } = schedule;
  return { queue, name, timingIndex, cron, timezone, lastRunAt: lastRunOf(schedule), startAt, endAt };
}

function plannedCronOf(key: ScheduleKey, schedule: StoredSchedule): PlannedCron {
  const { nextRunWallTime: next, wallPlan } = schedule;
  return { ...timingOf(key, schedule), next, problem: wallPlan?.problem ?? '', isOnTimeline: wallPlan === undefined };
}

function scanDue(index: SortedIndex<ScheduleDueKey, unknown>, now: number, limit: number): DueSchedule[] {
  const due: DueSchedule[] = [];
  if (earliestDueIn(index) > now) return due;
  for (const [[time, queue, name]] of index.scan()) {
    if (time > now || time === NEVER_DUE || due.length === limit) break;
    due.push({ queue, name, overdue_ms: now - time });
  }
  return due;
}

function earliestDueIn(index: SortedIndex<ScheduleDueKey, unknown>): number {
  const due = lowestKeyElement(index);
  return due === NEVER_DUE ? Number.POSITIVE_INFINITY : due;
}
