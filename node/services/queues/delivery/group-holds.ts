/**
 * The delivery of a removed job whose handler may still be running. It blocks the job's message group or unique key
 * until the worker settles the delivery, the visibility timeout expires or the session ends, so that jobs never overlap.
 */

import { u53 } from '../../../../protocol/encoding/fields.js';
import { hasBudget, TIMERS_PER_ENTRY_MAX } from '../../../engine/entry-budget.js';
import type { Effects, Instant } from '../../../engine/service.js';
import { countBySession, firstHoldsOf } from '../../../engine/session-holds.js';
import { indexBy } from '../../../engine/tables/indexes.js';
import { type RowCodec, recordRow } from '../../../engine/tables/stored-table.js';
import { lowestKeyElement, type ReadonlyIndex, type Table } from '../../../engine/tables/table.js';
import { type TupleKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { JobFeature, ServeWaiters } from '../core/job-feature.js';
import { QUEUE_LIMITS, type QueueLimits } from '../core/limits.js';

export interface GroupHold {
  /** 0 for a sessionless delivery. */
  readonly session: number;
  readonly delivery: number;
  /** Cluster time at which the delivery times out, in ms. */
  readonly expiresAt: number;
}

export const ENDED_HOLDS_PER_ENTRY_MAX = QUEUE_LIMITS.group_holds_max;

const JOB_KEY = tupleKey('string', 'number');
type JobKey = TupleKey<readonly ['string', 'number']>;
const HOLD_INDEX_KEY = tupleKey('number', 'string', 'number');
type HoldIndexKey = TupleKey<readonly ['number', 'string', 'number']>;

const HOLD_ROW: RowCodec<unknown, GroupHold> = {
  ...recordRow({ session: u53, delivery: u53, expiresAt: u53 }),
  since: 5,
};

export class GroupHolds implements JobFeature {
  readonly countBySession: ReadonlyMap<number, number>;
  readonly #table: Table<JobKey, GroupHold>;
  readonly #limits: QueueLimits;
  readonly #endHold: (queue: string, id: number) => void;
  readonly #byDeadline: ReadonlyIndex<HoldIndexKey, GroupHold>;
  readonly #bySession: ReadonlyIndex<HoldIndexKey, GroupHold>;

  /** `endHold` must `delete` the hold, and unblock the job that waits for it. */
  constructor(tables: Tables, limits: QueueLimits, endHold: (queue: string, id: number) => void) {
    this.#endHold = endHold;
    this.#table = tables.open('queues.groups.holds', JOB_KEY, HOLD_ROW);
    this.#byDeadline = indexBy(this.#table, HOLD_INDEX_KEY, (job, { expiresAt }) => [expiresAt, ...job]);
    this.#bySession = indexBy(this.#table, HOLD_INDEX_KEY, (job, { session }) => [session, ...job]);
    this.countBySession = countBySession(this.#table, (_, { session }) => session || undefined);
    this.#limits = limits;
  }

  get size(): number {
    return this.#table.size;
  }

  /** Returns false if the shard already has the maximum number of message group holds. */
  add(queue: string, id: number, hold: GroupHold): boolean {
    if (this.#table.size >= this.#limits.group_holds_max) return false;
    this.#table.put([queue, id], hold);
    return true;
  }

  /** True if this delivery of a removed job still blocks its message group. */
  has(queue: string, id: number, delivery: number): boolean {
    return this.#table.size > 0 && this.#table.get([queue, id])?.delivery === delivery;
  }

  hasJob(queue: string, id: number): boolean {
    return this.#table.size > 0 && this.#table.get([queue, id]) !== undefined;
  }

  /** Makes a message group hold expire at `expiresAt`, unless it already expires earlier. */
  shorten(queue: string, id: number, expiresAt: number): void {
    const hold = this.#table.get([queue, id]);
    if (hold !== undefined && hold.expiresAt > expiresAt) this.#table.put([queue, id], { ...hold, expiresAt });
  }

  delete(queue: string, id: number): void {
    this.#table.delete([queue, id]);
  }

  *jobsOfSession(session: number, from: JobKey = ['', 0]): Iterable<JobKey> {
    for (const [[, ...job]] of this.#bySession.scan([session, ...from], [session + 1, '', 0])) yield job;
  }

  /** Returns the jobs whose holds one log entry ends. */
  firstJobsOf(endedSessions: readonly number[]): Iterable<JobKey> {
    return firstHoldsOf(endedSessions, ENDED_HOLDS_PER_ENTRY_MAX, (session) => this.jobsOfSession(session));
  }

  advance(at: Instant, _effects: Effects, serveWaiters: ServeWaiters): void {
    for (let ended = 0; ended < TIMERS_PER_ENTRY_MAX && this.deadline() <= at.time && hasBudget(at, ended); ended++) {
      const [[, queue, id]] = this.#byDeadline.first() as [HoldIndexKey, GroupHold];
      this.#endHold(queue, id);
      serveWaiters(queue);
    }
  }

  deadline(): number {
    return lowestKeyElement(this.#byDeadline);
  }
}
