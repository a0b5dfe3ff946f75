/**
 * Throttles message groups: enforces `group_rate` and timed pauses. Only the first job of a message group can be
 * delivered, so a throttled group delays that one job. Deliveries then find other groups' jobs without a scan.
 */

import { text, u53 } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import type { QueueSettingsChange } from '../../../../protocol/schema/services/queues/queue-settings.js';
import { hasBudget } from '../../../engine/entry-budget.js';
import { type Instant, type Rejection, rejection } from '../../../engine/service.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { type RowCodec, recordRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { stringKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { MessageLocation } from '../../messages/backlog.js';
import type { JobFeature } from '../core/job-feature.js';
import type { QueueLimits } from '../core/limits.js';
import { stateNameAt } from '../core/state-names.js';
import type { MessageGroups } from '../delivery/message-groups.js';
import {
  NO_THROTTLE,
  type RateLimit,
  type RemainingThrottle,
  type Throttle,
  type ThrottleKey,
  ThrottleTable,
  withPause,
} from './throttle-table.js';

/** Maximum number of message groups that one log entry updates for timers, and separately for a sweep. */
const GROUPS_PER_ENTRY_MAX = 1000;

/** An unfinished pass that applies a change of a queue's settings to each of its throttled message groups. */
interface Sweep {
  readonly nextGroup: string;
  /** The sweep ends the pauses that were requested before this wall-clock time. */
  readonly resumesBefore: number;
}

const SWEEP_ROW: RowCodec<unknown, Sweep> = {
  ...recordRow({ nextGroup: text(LIMITS.name_length_max), resumesBefore: u53 }),
  since: 5,
};

/** The part of `MessageLifecycle` that throttled message groups use. */
interface JobStores {
  readonly groups: MessageGroups;
  locate(queue: string, id: number): MessageLocation | undefined;
  reschedule(queue: string, location: MessageLocation, due: number): void;
}

export class GroupThrottles implements JobFeature {
  readonly #limits: QueueLimits;
  readonly #table: ThrottleTable;
  /** Has a row only for a queue with more throttled groups than one log entry updates, so it stays small. */
  readonly #sweepByQueue: Table<string, Sweep>;
  readonly #jobs: JobStores;

  constructor(tables: Tables, limits: QueueLimits, jobs: JobStores, limitOf: (queue: string) => RateLimit) {
    this.#limits = limits;
    this.#table = new ThrottleTable(
      (name, key, row) => openPagedV5(tables, name, key, row),
      'queues.groups.throttles',
      limitOf,
    );
    this.#sweepByQueue = tables.open('queues.groups.throttles.sweeps', stringKey, SWEEP_ROW);
    this.#jobs = jobs;
  }

  get size(): number {
    return this.#table.size;
  }

  remaining(queue: string, group: string, date: number): RemainingThrottle {
    return this.#table.remaining([queue, group], date);
  }

  /** Yields the queue's message groups that are paused or have recent deliveries. */
  *groupsOf(queue: string): Iterable<string> {
    for (const [rowQueue, group] of this.#table.keys([queue, ''])) {
      if (rowQueue !== queue) return;
      yield group;
    }
  }

  /** Returns when a job that is delayed until `due` would be due if its message group were not throttled. */
  ownDueOf(queue: string, id: number, due: number): number {
    const { closedUntil, jobDue } = this.#table.get([queue, this.#jobs.groups.groupOf(queue, id)]);
    return due === closedUntil ? jobDue : due;
  }

  /** Counts a delivery against `group_rate`. Call this while the job is still a member of its message group. */
  recordDelivery(queue: string, id: number, date: number): void {
    const group = this.#jobs.groups.groupOf(queue, id);
    if (group === '') return;
    const throttle = this.#table.get([queue, group]);
    if (this.#canStore(throttle)) this.#table.recordDelivery([queue, group], throttle, date);
  }

  /** Delays a job if its message group is throttled. Call this whenever a job has become ready or delayed. */
  holdBack(queue: string, id: number, date = 0): void {
    const group = this.#table.size === 0 ? '' : this.#jobs.groups.groupOf(queue, id);
    if (group === '') return;
    const throttle = this.#table.get([queue, group]);
    if (throttle.closedUntil > date) this.#rescheduleJob([queue, group], id, NO_THROTTLE, throttle, date);
  }

  /** Stops a group's deliveries for at least `pause_ms`, or returns an error response and changes nothing. */
  pause(queue: string, group: string, pause_ms: number, date: number): Rejection | undefined {
    if (!this.#canStore(this.#table.get([queue, group])))
      return rejection(
        'QUEUE_LIMIT',
        `cannot pause message group ${group}: ${this.#limits.throttled_groups_max} message groups of this shard are already paused or rate-limited; pause queue ${queue} instead`,
      );
    // A sweep that is under way must not end this pause, even if the queue was resumed in the same millisecond.
    const pausedAt = Math.max(date, this.#sweepByQueue.get(queue)?.resumesBefore ?? 0);
    this.#update([queue, group], date, (throttle) => ({ ...withPause(throttle, pause_ms, date), pausedAt }));
    return undefined;
  }

  resume(queue: string, group: string, date: number): void {
    this.#update([queue, group], date, withoutPause);
  }

  /** Applies a new rate limit to the groups that are already throttled. Resuming a queue ends its groups' pauses. */
  onSettingsChanged(queue: string, change: QueueSettingsChange, at: Instant): void {
    const isResumed = change.paused === false;
    if (!isResumed && change.group_rate === undefined && change.group_rate_period_ms === undefined) return;
    const earlier = this.#sweepByQueue.get(queue)?.resumesBefore ?? 0;
    const resumesBefore = isResumed ? Math.max(at.date, earlier) + 1 : earlier;
    if (this.#table.size > 0) this.#continueSweep(queue, { nextGroup: '', resumesBefore }, at);
  }

  /** Fires due timers and continues a sweep. The jobs that this releases become ready through their own timers. */
  advance(at: Instant): void {
    const { date } = at;
    for (let fired = 0; fired < GROUPS_PER_ENTRY_MAX && hasBudget(at, fired); fired++) {
      const key = this.#table.firstDue(date);
      if (key === undefined) break;
      this.#update(key, date);
    }
    const [queue, sweep] = this.#sweepByQueue.first() ?? [];
    if (queue !== undefined && sweep !== undefined) this.#continueSweep(queue, sweep, at);
  }

  dateDeadline(): number {
    return this.#sweepByQueue.size > 0 ? 0 : this.#table.deadline();
  }

  #canStore(throttle: Throttle): boolean {
    return throttle !== NO_THROTTLE || this.#table.size < this.#limits.throttled_groups_max;
  }

  #continueSweep(queue: string, { nextGroup, resumesBefore }: Sweep, at: Instant): void {
    const groups: string[] = [];
    for (const [rowQueue, group] of this.#table.keys([queue, nextGroup]))
      if (rowQueue !== queue || groups.push(group) > GROUPS_PER_ENTRY_MAX) break;
    const change = (row: Throttle) => (row.pausedAt < resumesBefore ? withoutPause(row) : row);
    let swept = 0;
    while (swept < Math.min(groups.length, GROUPS_PER_ENTRY_MAX) && hasBudget(at, swept))
      this.#update([queue, groups[swept++] as string], at.date, change);
    if (swept === groups.length) this.#sweepByQueue.delete(queue);
    else this.#sweepByQueue.put(queue, { nextGroup: groups[swept] as string, resumesBefore });
  }

  #update(key: ThrottleKey, date: number, change = (throttle: Throttle) => throttle): void {
    const previous = this.#table.get(key);
    const throttle = this.#table.update(key, change(previous), date);
    const hasEndedOnTime = throttle.closedUntil === 0 && previous.closedUntil <= date;
    if (hasEndedOnTime || throttle.closedUntil === previous.closedUntil) return;
    const id = this.#jobs.groups.activeIdOf(...key);
    if (id !== undefined) this.#rescheduleJob(key, id, previous, throttle, date);
  }

  /** Makes a waiting job due when both its own delay and `throttle` have ended. `previous` may have delayed it. */
  #rescheduleJob(key: ThrottleKey, id: number, previous: Throttle, throttle: Throttle, date: number): void {
    const [queue] = key;
    const location = this.#jobs.locate(queue, id);
    if (location === undefined) return;
    const state = stateNameAt(location);
    const isClosed = throttle.closedUntil > 0;
    if (state !== 'delayed' && !(state === 'ready' && isClosed)) return;
    const due = location.page.dueAt(location.slot);
    const jobDue = state === 'ready' ? 0 : due === previous.closedUntil ? previous.jobDue : due;
    if (isClosed) this.#table.setJobDue(key, throttle, jobDue);
    // A due time of 0 would never fire.
    this.#jobs.reschedule(queue, location, Math.max(jobDue, throttle.closedUntil, date, 1));
  }
}

function withoutPause(throttle: Throttle): Throttle {
  return { ...throttle, pausedUntil: 0 };
}
