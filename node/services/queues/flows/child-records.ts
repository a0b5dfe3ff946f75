/** Stores the children of each parent job with their results, which outlive the children themselves. */

import { bytes, oneOf, orNull, text, tuple, u53 } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import type { ChildStanding } from '../../../../protocol/schema/services/queues/flows.js';
import { CHILD_STANDINGS } from '../../../../protocol/schema/services/queues/flows.js';
import { JOB_KEY_BYTES_MAX } from '../../../../protocol/schema/services/queues/queue-model.js';
import { QUEUE_SERVICE } from '../../../../protocol/schema/services/queues/queues.js';
import { EntryBudget } from '../../../engine/entry-budget.js';
import type { Instant } from '../../../engine/service.js';
import type { PagedIndex, PagedRowCodec } from '../../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { numberRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { numberKey, type TupleKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { JobChunks } from '../chunks/job-chunks.js';
import type { JobKey } from '../core/job-feature.js';
import { QueueTotals } from '../core/queue-totals.js';

export interface ChildRecord {
  readonly queue: string;
  readonly id: number;
  /** `live`: the child is in its queue, and is not a dead letter. */
  readonly status: 'live' | 'completed' | 'dead' | 'removed';
  readonly result: Buffer | null;
  /** The reason of a dead child, or why the result of a completed child was not stored. */
  readonly error: string;
  /** Only in an open flow: the child's job id, and how it counts. The `result` of a dead child is then its whole reason. */
  readonly key?: string;
  readonly standing?: ChildStanding;
}

type ChildKey = TupleKey<readonly ['string', 'number', 'number']>;

const { reason_length_max } = QUEUE_SERVICE.limits;
const CHILD_FIELDS = tuple(
  text(LIMITS.name_length_max),
  u53,
  oneOf('live', 'completed', 'dead', 'removed'),
  orNull(bytes(LIMITS.body_bytes_max)),
  text(reason_length_max.value),
);
const OPEN_FIELDS = tuple(CHILD_FIELDS, text(JOB_KEY_BYTES_MAX), oneOf(...CHILD_STANDINGS));
const CHILD_KEY = tupleKey('string', 'number', 'number');
const CHILD_ROW: PagedRowCodec<ChildKey, ChildRecord> = {
  since: 5,
  bytesOf: ([parentQueue], { queue, result, error, key = '' }) =>
    100 +
    key.length +
    parentQueue.length +
    queue.length +
    2 * error.length +
    (result === null ? 0 : 100 + result.length),
  pack({ queue, id, status, result, error, key, standing }) {
    const fields = [queue, id, status, result, error];
    return standing === undefined ? fields : [fields, key, standing];
  },
  unpack(packed) {
    const open = Array.isArray(packed) && packed.length === 3 ? OPEN_FIELDS.check(packed) : undefined;
    const [queue, id, status, result, error] = open?.[0] ?? CHILD_FIELDS.check(packed);
    return {
      queue,
      id,
      status,
      result,
      error,
      ...(open && { key: open[1], standing: open[2] }),
    };
  },
};
const RESULT_BYTES_KEY = 0;

/** The total size of the records that one log entry deletes, because deleting a stored row reads it. */
const DELETED_BYTES_PER_ENTRY_MAX = 4 << 20;
/** What a record costs without its result, so that one log entry deletes at most 2,048 records. */
const RECORD_COST_BYTES = 2048;

export class ChildRecords {
  /** By the parent's queue. The amount is the size of the results. */
  readonly totals: QueueTotals<ChildKey, ChildRecord>;
  /** The key is [parent's queue, parent's ID, position among the parent's children]. */
  readonly #records: PagedIndex<ChildKey, ChildRecord>;
  /** For each parent that is gone, the number of its records that are not deleted yet. */
  readonly #discarded: PagedIndex<JobKey, number>;
  readonly #resultTotal: Table<number, number>;
  readonly #deletionBudget = new EntryBudget(DELETED_BYTES_PER_ENTRY_MAX);
  readonly #chunks: JobChunks;

  constructor(tables: Tables, chunks: JobChunks) {
    this.#chunks = chunks;
    this.#records = openPagedV5(tables, 'queues.flows.children', CHILD_KEY, CHILD_ROW);
    this.totals = new QueueTotals(tables, 'queues.flows.children', {
      rows: this.#records,
      key: CHILD_KEY,
      amountOf: ({ result }) => result?.length ?? 0,
    });
    this.#discarded = openPagedV5(tables, 'queues.flows.discarded', tupleKey('string', 'number'), {
      ...numberRow,
      since: 5,
      bytesOf: ([queue]) => queue.length,
    });
    this.#resultTotal = tables.open('queues.flows.totals', numberKey, { ...numberRow, since: 5 });
  }

  get size(): number {
    return this.#records.size;
  }

  /** The size of all results, including the chunked ones. */
  get resultBytes(): number {
    return this.#inlineBytes + this.#chunks.usage.total.children;
  }

  get #inlineBytes(): number {
    return this.#resultTotal.get(RESULT_BYTES_KEY) ?? 0;
  }

  get hasDiscarded(): boolean {
    return this.#discarded.size > 0;
  }

  get(parent: JobKey, position: number): ChildRecord | undefined {
    return this.#records.get([...parent, position]);
  }

  /** Returns undefined if the link is outdated: its parent was deleted and merged, and has other children now. */
  findLinked(
    [queue, id]: JobKey,
    link: { readonly parent: JobKey; readonly position: number },
  ): ChildRecord | undefined {
    const record = this.get(link.parent, link.position);
    return record?.queue === queue && record.id === id ? record : undefined;
  }

  hasRecordsOf(parentQueue: string): boolean {
    const [row] = this.#records.scan([parentQueue, 0, 0], [parentQueue, Number.MAX_SAFE_INTEGER, 0]);
    return row !== undefined;
  }

  /** The record that this call replaces must have no result. */
  put(parent: JobKey, position: number, record: ChildRecord, isNew = false): void {
    this.totals.count([...parent, position], isNew ? undefined : this.get(parent, position), record);
    this.#records.put([...parent, position], record, isNew);
    this.#holdResult(parent, position, record);
    this.#addResultBytes(record.result?.length ?? 0);
  }

  /** Like `put`, for any record. Returns the record that it replaces. */
  replace(parent: JobKey, position: number, record: ChildRecord): ChildRecord | undefined {
    const previous = this.get(parent, position);
    this.#records.put([...parent, position], record, previous === undefined);
    this.#holdResult(parent, position, record);
    this.totals.count([...parent, position], previous, record);
    this.#addResultBytes((record.result?.length ?? 0) - (previous?.result?.length ?? 0));
    return previous;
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
        const record = this.get(parent, --remaining);
        const length = record?.result?.length ?? 0;
        this.totals.count([...parent, remaining], record, undefined);
        this.#records.delete([...parent, remaining]);
        this.#addResultBytes(-length);
        this.#chunks.release(...parent, `child ${remaining}`);
        this.#deletionBudget.spend(RECORD_COST_BYTES + length);
      }
      if (remaining === 0) this.#discarded.delete(parent);
      else this.#discarded.put(parent, remaining);
    }
  }

  #holdResult(parent: JobKey, position: number, { queue, result }: ChildRecord): void {
    this.#chunks.replace(...parent, `child ${position}`, result, 'children', queue);
  }

  #addResultBytes(delta: number): void {
    if (delta === 0) return;
    const total = this.#inlineBytes + delta;
    if (total === 0) this.#resultTotal.delete(RESULT_BYTES_KEY);
    else this.#resultTotal.put(RESULT_BYTES_KEY, total);
  }
}
