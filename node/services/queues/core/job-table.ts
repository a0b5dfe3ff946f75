/** Side tables with a row for some jobs. They share one byte limit, and a queue without rows never reads them. */
import { u53 } from '../../../../protocol/encoding/fields.js';
import { addCount } from '../../../../protocol/util/maps.js';
import { RULES_V11, rowsVersionOf, StateMachineRules } from '../../../engine/rules.js';
import type { PagedIndex, PagedRowCodec } from '../../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { numberRow, type RowCodec, recordRow } from '../../../engine/tables/stored-table.js';
import type { RowObserver, Table } from '../../../engine/tables/table.js';
import { stringKey, type TupleKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import { FirstJobs } from './first-jobs.js';
import { JobRowBlocks } from './job-row-blocks.js';
import { historyShareOf, type QueueLimits } from './limits.js';
import { MigratingJobRows } from './migrating-job-rows.js';

const JOB_KEY = tupleKey('string', 'number');
type JobKey = TupleKey<readonly ['string', 'number']>;

/** What each row counts towards the byte limit, in addition to its queue's name and its own data. */
const ROW_OVERHEAD_BYTES = 40;
/** Running jobs can exceed the byte limit. This multiple of it also stops new jobs that have no row yet. */
export const OVERDRAFT_FACTOR = 1.25;
type Usage = { readonly rows: number; readonly bytes: number };
const NO_USAGE: Usage = { rows: 0, bytes: 0 };
const USAGE_ROW = recordRow({ rows: u53, bytes: u53 });

export interface JobRowCodec<V> extends Pick<RowCodec<JobKey, V>, 'pack' | 'unpack'> {
  /** The size of the row's data. Replicas must agree on it, so it must never change for a released table. */
  sizeOf(row: V): number;
  /** True if rows are small and most jobs of a queue have one, so that they are stored in blocks. */
  readonly isDense?: true;
  /** Like `isDense`, for a table that was released without blocks (see `MigratingJobRows`). */
  readonly becameDense?: true;
}

interface JobTableOptions {
  readonly since: number;
  readonly outlivesJob?: boolean;
}

interface JobRowOwner {
  /** True while rows of deleted jobs wait for a later log entry to delete them. */
  readonly hasDiscarded?: boolean;
  delete(queue: string, id: number): void;
}

export const NUMBER_ROW_BYTES = 8;
export const JOB_NUMBER_ROW: JobRowCodec<number> = { ...numberRow, sizeOf: () => NUMBER_ROW_BYTES };

/** The bytes that a row with `size` bytes of data counts towards the limit. */
export function jobRowBytes(queue: string, size: number): number {
  return ROW_OVERHEAD_BYTES + queue.length + size;
}

/** The job tables of a shard. */
export class JobTables {
  readonly #limits: Pick<QueueLimits, 'job_data_bytes_max'>;
  /** The total size of all rows. */
  bytes = 0;
  readonly #tables: Tables;
  readonly #deletedWithJob: JobRowOwner[] = [];
  readonly #rules: StateMachineRules;
  readonly #bytesByQueue = new Map<string, number>();
  readonly #listeners: ((queue: string) => void)[] = [];

  constructor(tables: Tables, limits: Pick<QueueLimits, 'job_data_bytes_max'>) {
    this.#tables = tables;
    this.#rules = new StateMachineRules(tables);
    this.#limits = limits;
  }

  get bytes_max(): number {
    return this.#limits.job_data_bytes_max;
  }

  /**
   * Opens a table whose row of a job is deleted together with the job. With `outlivesJob`, the caller deletes it.
   * `since` is the first row format version that has the table.
   */
  open<V>(name: string, codec: JobRowCodec<V>, { since, outlivesJob = false }: JobTableOptions): JobTable<V> {
    const usageByQueue = this.#tables.open(`${name}.usage`, stringKey, { ...USAGE_ROW, since, isSummary: true });
    usageByQueue.observe((queue, { bytes: oldBytes } = NO_USAGE, { bytes } = NO_USAGE) => {
      this.bytes += bytes - oldBytes;
      addCount(this.#bytesByQueue, queue, bytes - oldBytes);
      for (const listener of this.#listeners) listener(queue);
    });
    const table = new JobTable(this.#tables, name, codec, usageByQueue, since);
    if (!outlivesJob) this.#deletedWithJob.push(table);
    return table;
  }

  /** The tables that have rows only for the jobs that a queue has or retains. */
  get deletedWithJob(): JobTable<unknown>[] {
    return this.#deletedWithJob.filter((store) => store instanceof JobTable);
  }

  /** Has `store.delete` called whenever the rows of a job are deleted. */
  deleteWithJob(store: JobRowOwner): void {
    this.#deletedWithJob.push(store);
  }

  hasRowsOf(queue: string): boolean {
    return this.#bytesByQueue.size > 0 && this.#bytesByQueue.has(queue);
  }

  bytesOf(queue: string): number {
    return this.#bytesByQueue.get(queue) ?? 0;
  }

  /** Calls `listener` after each change of `bytesOf`. */
  observe(listener: (queue: string) => void): void {
    this.#listeners.push(listener);
  }

  hasCapacity(bytes: number): boolean {
    return this.bytes + bytes <= this.bytes_max;
  }

  get isOverdrawn(): boolean {
    return this.bytes > OVERDRAFT_FACTOR * this.bytes_max;
  }

  /** True if the rows are far above their limit, and the queue has some of them. */
  isOverdrawnBy(queue: string): boolean {
    return this.isOverdrawn && this.hasRowsOf(queue);
  }

  /** Visits each queue that has rows. Replicas can break a tie differently. */
  findLargestQueue(): string | undefined {
    let largest: readonly [queue: string | undefined, bytes: number] = [undefined, 0];
    for (const entry of this.#bytesByQueue) if (entry[1] > largest[1]) largest = entry;
    return largest[0];
  }

  /** False while rows wait for their deletion, because those must not cause further retained jobs to be dropped. */
  isNearLimit(): boolean {
    return (
      this.bytes > historyShareOf(this.#rules.version) * this.bytes_max &&
      !this.#deletedWithJob.some((store) => store.hasDiscarded)
    );
  }

  deleteJob(queue: string, id: number): void {
    for (const table of this.#deletedWithJob) table.delete(queue, id);
  }
}

/** A paged table keyed by queue and job ID. Rows must never change in place. `put` does not check the byte limit. */
export class JobTable<V> {
  /** The total size of this table's rows. */
  bytes = 0;
  readonly #rows: PagedIndex<JobKey, V> | JobRowBlocks<V> | MigratingJobRows<V>;
  readonly name: string;
  readonly usageByQueue: Table<string, Usage>;
  readonly #codec: JobRowCodec<V>;
  #firstJobs: FirstJobs<V> | undefined;

  constructor(tables: Tables, name: string, codec: JobRowCodec<V>, usageByQueue: Table<string, Usage>, since: number) {
    const open = <R>(row: PagedRowCodec<JobKey, R>) => openPagedV5(tables, name, JOB_KEY, { ...row, since });
    const rowCodec: PagedRowCodec<JobKey, V> = {
      pack: codec.pack,
      unpack: codec.unpack,
      bytesOf: (key, row) => jobRowBytes(key[0], codec.sizeOf(row)),
    };
    const openBlocks = <R>(row: PagedRowCodec<JobKey, R>) =>
      openPagedV5(tables, `${name}.blocks`, JOB_KEY, { ...row, since: rowsVersionOf(RULES_V11) });
    if (codec.becameDense) {
      const blocks = new JobRowBlocks(openBlocks, rowCodec);
      this.#rows = new MigratingJobRows(open(rowCodec), blocks, new StateMachineRules(tables));
    } else this.#rows = codec.isDense ? new JobRowBlocks(open, rowCodec) : open(rowCodec);
    this.name = name;
    this.usageByQueue = usageByQueue;
    this.#codec = codec;
    usageByQueue.observe((_, previous = NO_USAGE, usage = NO_USAGE) => {
      this.bytes += usage.bytes - previous.bytes;
    });
  }

  /** Returns the lowest job that has a row. The table must not be dense. */
  firstJob(): JobKey | undefined {
    return (this.#rows as PagedIndex<JobKey, V>).first()?.[0];
  }

  /** Yields the rows in key order. The table must not be dense. */
  scan(from: JobKey): Iterable<readonly [JobKey, V]> {
    return (this.#rows as PagedIndex<JobKey, V>).scan(from);
  }

  /** Returns the lowest ID of the queue's jobs that have a row. The table must not be dense. */
  firstIdOf(queue: string): number | undefined {
    this.#firstJobs ??= new FirstJobs(this.#rows as PagedIndex<JobKey, V>);
    return this.#firstJobs.of(queue);
  }

  bytesOfQueue(queue: string): number {
    return (this.usageByQueue.get(queue) ?? NO_USAGE).bytes;
  }

  /** Calls `listener` after each change of `bytesOfQueue`. */
  observeUsage(listener: (queue: string) => void): void {
    this.usageByQueue.observe((queue) => listener(queue));
  }

  /** Reports each change, for an index in a derived table (see `maintainIndex`). */
  observe(observer: RowObserver<JobKey, V>): void {
    this.#rows.observe(observer);
  }

  hasRowsOf(queue: string): boolean {
    return this.usageByQueue.size > 0 && this.usageByQueue.get(queue) !== undefined;
  }

  get(queue: string, id: number): V | undefined {
    return this.hasRowsOf(queue) ? this.#rows.get([queue, id]) : undefined;
  }

  /** With `isNew`, the caller guarantees that the job has no row, which saves a read of the state store. */
  put(queue: string, id: number, row: V, isNew = false): void {
    const previous = isNew ? undefined : this.get(queue, id);
    this.#rows.put([queue, id], row, previous === undefined);
    if (previous === undefined) this.#addUsage(queue, 1, this.#bytesOf(queue, row));
    else this.#addUsage(queue, 0, this.#bytesOf(queue, row) - this.#bytesOf(queue, previous));
  }

  delete(queue: string, id: number): void {
    const row = this.get(queue, id);
    if (row === undefined) return;
    this.#rows.delete([queue, id]);
    this.#addUsage(queue, -1, -this.#bytesOf(queue, row));
  }

  #bytesOf(queue: string, row: V): number {
    return jobRowBytes(queue, this.#codec.sizeOf(row));
  }

  #addUsage(queue: string, rows: number, bytes: number): void {
    if (rows === 0 && bytes === 0) return;
    const { rows: oldRows, bytes: oldBytes } = this.usageByQueue.get(queue) ?? NO_USAGE;
    if (oldRows + rows === 0) this.usageByQueue.delete(queue);
    else this.usageByQueue.put(queue, { rows: oldRows + rows, bytes: oldBytes + bytes });
  }
}
