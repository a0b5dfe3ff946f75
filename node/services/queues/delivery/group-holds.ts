/**
 * The delivery of a removed job whose handler may still be running. It blocks the job's message group or unique key
 * until the worker settles the delivery, the visibility timeout expires or the session ends, so that jobs never overlap.
 */

import { tuple, u53 } from '../../../../protocol/encoding/fields.js';
import type { Effects, Instant } from '../../../engine/service.js';
import type { RowCodec } from '../../../engine/tables/stored-table.js';
import { createIndex, lowestKeyElement, type SortedIndex, type Table } from '../../../engine/tables/table.js';
import { type TupleKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import { TIMERS_PER_ENTRY_MAX } from '../core/entry-budget.js';
import type { JobFeature, ServeWaiters } from '../core/job-feature.js';

export interface GroupHold {
  readonly session: number;
  readonly delivery: number;
  /** Cluster time at which the delivery times out, in ms. */
  readonly expiresAt: number;
}

const JOB_KEY = tupleKey('string', 'number');
type JobKey = TupleKey<readonly ['string', 'number']>;
const compareIndexKeys = tupleKey('number', 'string', 'number').compare;
type HoldIndexKey = TupleKey<readonly ['number', 'string', 'number']>;

const HOLD_FIELDS = tuple(u53, u53, u53);
const HOLD_ROW: RowCodec<unknown, GroupHold> = {
  since: 5,
  pack: ({ session, delivery, expiresAt }) => [session, delivery, expiresAt],
  unpack(packed) {
    const [session, delivery, expiresAt] = HOLD_FIELDS.check(packed);
    return { session, delivery, expiresAt };
  },
};

export class GroupHolds implements JobFeature {
  readonly #table: Table<JobKey, GroupHold>;
  readonly #holds_max: number;
  readonly #endHold: (queue: string, id: number) => void;
  readonly #byDeadline: SortedIndex<HoldIndexKey, JobKey> = createIndex(compareIndexKeys);
  readonly #bySession: SortedIndex<HoldIndexKey, JobKey> = createIndex(compareIndexKeys);

  /** `endHold` must `delete` the hold, and unblock the job that waits for it. */
  constructor(tables: Tables, holds_max: number, endHold: (queue: string, id: number) => void) {
    this.#endHold = endHold;
    this.#table = tables.open('queues.groups.holds', JOB_KEY, HOLD_ROW);
    this.#holds_max = holds_max;
  }

  onRestored(): void {
    for (const [job, hold] of this.#table.scan()) this.#indexHold(job, hold);
  }

  /** Returns false if the shard already has the maximum number of message group holds. */
  add(queue: string, id: number, hold: GroupHold): boolean {
    if (this.#table.size >= this.#holds_max) return false;
    this.#table.put([queue, id], hold);
    this.#indexHold([queue, id], hold);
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
    if (hold === undefined || hold.expiresAt <= expiresAt) return;
    this.delete(queue, id);
    this.add(queue, id, { ...hold, expiresAt });
  }

  delete(queue: string, id: number): void {
    const hold = this.#table.get([queue, id]);
    if (hold === undefined) return;
    this.#table.delete([queue, id]);
    this.#byDeadline.delete([hold.expiresAt, queue, id]);
    this.#bySession.delete([hold.session, queue, id]);
  }

  jobsOfSession(session: number): JobKey[] {
    return Array.from(this.#bySession.scan([session, '', 0], [session + 1, '', 0]), ([, job]) => job);
  }

  advance({ time }: Instant, _effects: Effects, serveWaiters: ServeWaiters): void {
    for (let ended = 0; ended < TIMERS_PER_ENTRY_MAX && this.deadline() <= time; ended++) {
      const [, [queue, id]] = this.#byDeadline.first() as [HoldIndexKey, JobKey];
      this.#endHold(queue, id);
      serveWaiters(queue);
    }
  }

  deadline(): number {
    return lowestKeyElement(this.#byDeadline);
  }

  #indexHold(job: JobKey, { session, expiresAt }: GroupHold): void {
    this.#byDeadline.put([expiresAt, ...job], job);
    this.#bySession.put([session, ...job], job);
  }
}
