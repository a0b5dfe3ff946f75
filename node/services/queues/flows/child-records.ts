/** Stores the children of each parent job with their results, which outlive the children themselves. */

import { bytes, oneOf, orNull, text, tuple, u53 } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues.js';
import { EntryBudget } from '../../../engine/entry-budget.js';
import type { Instant } from '../../../engine/service.js';
import type { PagedIndex, PagedRowCodec } from '../../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { numberRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { numberKey, type TupleKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { JobKey } from '../core/job-feature.js';

export interface ChildRecord {
  readonly queue: string;
  readonly id: number;
  /** `live`: the child is in its queue, and is not a dead letter. */
  readonly status: 'live' | 'completed' | 'dead' | 'removed';
  readonly result: Buffer | null;
  /** The reason of a dead child, or why the result of a completed child was not stored. */
  readonly error: string;
}

type ChildKey = TupleKey<readonly ['string', 'number', 'number']>;

const { job_value_bytes_max, reason_length_max } = QUEUE_SERVICE.limits;
const CHILD_FIELDS = tuple(
  text(LIMITS.name_length_max),
  u53,
  oneOf('live', 'completed', 'dead', 'removed'),
  orNull(bytes(job_value_bytes_max.value)),
  text(reason_length_max.value),
);
const CHILD_ROW: PagedRowCodec<ChildKey, ChildRecord> = {
  since: 5,
  bytesOf: ([parentQueue], { queue, result, error }) =>
    100 + parentQueue.length + queue.length + 2 * error.length + (result === null ? 0 : 100 + result.length),
  pack: ({ queue, id, status, result, error }) => [queue, id, status, result, error],
  unpack(packed) {
    const [queue, id, status, result, error] = CHILD_FIELDS.check(packed);
    return { queue, id, status, result: result && Buffer.from(result), error };
  },
};
const RESULT_BYTES_KEY = 0;

/** The total size of the records that one log entry deletes, because deleting a stored row reads it. */
const DELETED_BYTES_PER_ENTRY_MAX = 4 << 20;
/** What a record costs without its result, so that one log entry deletes at most 2,048 records. */
const RECORD_COST_BYTES = 2048;

export class ChildRecords {
  /** The key is [parent's queue, parent's ID, position among the parent's children]. */
  readonly #records: PagedIndex<ChildKey, ChildRecord>;
  /** For each parent that is gone, the number of its records that are not deleted yet. */
  readonly #discarded: PagedIndex<JobKey, number>;
  readonly #totals: Table<number, number>;
  readonly #deletionBudget = new EntryBudget(DELETED_BYTES_PER_ENTRY_MAX);

  constructor(tables: Tables) {
    this.#records = openPagedV5(tables, 'queues.flows.children', tupleKey('string', 'number', 'number'), CHILD_ROW);
    this.#discarded = openPagedV5(tables, 'queues.flows.discarded', tupleKey('string', 'number'), {
      ...numberRow,
      since: 5,
      bytesOf: ([queue]) => queue.length,
    });
    this.#totals = tables.open('queues.flows.totals', numberKey, { ...numberRow, since: 5 });
  }

  get size(): number {
    return this.#records.size;
  }

  get resultBytes(): number {
    return this.#totals.get(RESULT_BYTES_KEY) ?? 0;
  }

  get hasDiscarded(): boolean {
    return this.#discarded.size > 0;
  }

  get(parent: JobKey, position: number): ChildRecord | undefined {
    return this.#records.get([...parent, position]);
  }

  /** The record that this call replaces must have no result. */
  put(parent: JobKey, position: number, record: ChildRecord, isNew = false): void {
    this.#records.put([...parent, position], record, isNew);
    this.#addResultBytes(record.result?.length ?? 0);
  }

  /** Deletes a parent's records, if necessary in later log entries: one purge can remove the parents of all records. */
  discard(parent: JobKey, count: number, at: Instant): void {
    this.#discarded.put(parent, count, true);
    this.deleteDiscarded(at);
  }

  deleteDiscarded(at: Instant): void {
    while (this.hasDiscarded && this.#deletionBudget.isAvailable(at)) {
      const [parent, count] = this.#discarded.first() as [JobKey, number];
      let remaining = count;
      while (remaining > 0 && this.#deletionBudget.isAvailable(at)) {
        const length = this.get(parent, --remaining)?.result?.length ?? 0;
        this.#records.delete([...parent, remaining]);
        this.#addResultBytes(-length);
        this.#deletionBudget.spend(RECORD_COST_BYTES + length);
      }
      if (remaining === 0) this.#discarded.delete(parent);
      else this.#discarded.put(parent, remaining);
    }
  }

  #addResultBytes(delta: number): void {
    if (delta === 0) return;
    const total = this.resultBytes + delta;
    if (total === 0) this.#totals.delete(RESULT_BYTES_KEY);
    else this.#totals.put(RESULT_BYTES_KEY, total);
  }
}
