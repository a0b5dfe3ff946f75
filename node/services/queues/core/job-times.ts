/** Stores when the jobs that need their times were created, delivered and dead-lettered, until they are deleted. */
import { list, u53 } from '../../../../protocol/encoding/fields.js';
import type { PagedIndex, PagedRowCodec } from '../../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { numberRow, plainRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { stringKey, type TupleKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { QueueLimits } from './limits.js';

/** Times are Unix times in ms. In every field, 0 means that nothing was recorded. */
export interface JobTimeline {
  readonly created: number;
  readonly started: number;
  readonly finished: number;
  /** The number of the job's last `progress` event. */
  readonly progressEvent: number;
}

const EMPTY_TIMELINE: JobTimeline = { created: 0, started: 0, finished: 0, progressEvent: 0 };

const FIELD_OFFSETS = { created: 0, started: 1, finished: 2, progressEvent: 3 } as const;
const FIELDS_PER_JOB = 4;
/** Consecutive job IDs share a row. Jobs start and end roughly in order, so this saves memory and I/O. */
const JOBS_PER_ROW = 16;
const EMPTY_ROW: readonly number[] = new Array(JOBS_PER_ROW * FIELDS_PER_JOB).fill(0);

const ROW_KEY = tupleKey('string', 'number');
type RowKey = TupleKey<readonly ['string', 'number']>;
const TIMES_ROW: PagedRowCodec<RowKey, readonly number[]> = {
  ...plainRow<readonly number[]>(list(u53, EMPTY_ROW.length)),
  since: 5,
  bytesOf: ([queue]) => 50 + queue.length + 8 * EMPTY_ROW.length,
};

export class JobTimes {
  readonly #rows: PagedIndex<RowKey, readonly number[]>;
  readonly #limits: QueueLimits;
  readonly #rowCounts: Table<string, number>;
  readonly #hasRetainedEvents: (queue: string) => boolean;

  /**
   * `hasRetainedEvents` must stay true once it is true. Release 0.3.0 recorded times only for such queues, and did not
   * count their rows, so only the rows of other queues are counted.
   */
  constructor(tables: Tables, limits: QueueLimits, hasRetainedEvents: (queue: string) => boolean) {
    this.#rowCounts = tables.open('queues.times.counts', stringKey, { ...numberRow, since: 6 });
    this.#hasRetainedEvents = hasRetainedEvents;
    this.#rows = openPagedV5(tables, 'queues.times', ROW_KEY, TIMES_ROW);
    this.#limits = limits;
  }

  get size(): number {
    return this.#rows.size;
  }

  get(queue: string, id: number): JobTimeline {
    if (!this.#mayHaveRows(queue)) return EMPTY_TIMELINE;
    return readTimeline(this.#rows.get(keyOf(queue, id)) ?? EMPTY_ROW, offsetOf(id));
  }

  /** Sets one field, unless that needs a new row and the shard has reached its limit. */
  set(queue: string, id: number, field: keyof JobTimeline, value: number): void {
    if (value === 0) return;
    const key = keyOf(queue, id);
    const previous = this.#rows.get(key);
    if (previous === undefined && this.#rows.size >= this.#limits.job_time_rows_max) return;
    const row = (previous ?? EMPTY_ROW).slice();
    row[offsetOf(id) + FIELD_OFFSETS[field]] = value;
    this.#rows.put(key, row, previous === undefined);
    if (previous === undefined && !this.#hasRetainedEvents(queue)) this.#addRowCount(queue, 1);
  }

  delete(queue: string, id: number): void {
    if (!this.#mayHaveRows(queue)) return;
    const key = keyOf(queue, id);
    const previous = this.#rows.get(key);
    if (previous === undefined) return;
    const offset = offsetOf(id);
    const row = previous.slice().fill(0, offset, offset + FIELDS_PER_JOB);
    // Later jobs usually end last, so searching from the end stops early.
    if (row.findLastIndex((value) => value > 0) >= 0) this.#rows.put(key, row);
    else if (this.#rows.delete(key)) this.#addRowCount(queue, -1);
  }

  /** Keeps a queue without times from reading the state store. */
  #mayHaveRows(queue: string): boolean {
    return this.#rows.size > 0 && (this.#hasRetainedEvents(queue) || this.#rowCounts.get(queue) !== undefined);
  }

  #addRowCount(queue: string, delta: number): void {
    const count = (this.#rowCounts.get(queue) ?? 0) + delta;
    if (count > 0) this.#rowCounts.put(queue, count);
    else this.#rowCounts.delete(queue);
  }
}

function keyOf(queue: string, id: number): RowKey {
  return [queue, Math.floor(id / JOBS_PER_ROW)];
}

function offsetOf(id: number): number {
  return (id % JOBS_PER_ROW) * FIELDS_PER_JOB;
}

function readTimeline(row: readonly number[], offset: number): JobTimeline {
  return {
    created: row[offset + FIELD_OFFSETS.created] ?? 0,
    started: row[offset + FIELD_OFFSETS.started] ?? 0,
    finished: row[offset + FIELD_OFFSETS.finished] ?? 0,
    progressEvent: row[offset + FIELD_OFFSETS.progressEvent] ?? 0,
  };
}
