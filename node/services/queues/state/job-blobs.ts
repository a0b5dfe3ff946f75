/**
 * Stores one binary value per job. Deleting a stored row reads it, and one log entry can delete 10,000 jobs. Only a
 * small value is therefore deleted together with its job, and a large one by the following log entries.
 */
import { bytes, either, u32 } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import { EntryBudget } from '../../../engine/entry-budget.js';
import type { Instant } from '../../../engine/service.js';
import type { PagedIndex } from '../../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { numberRow, plainRow } from '../../../engine/tables/stored-table.js';
import { tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { JobKey } from '../core/job-feature.js';
import { type JobRowCodec, type JobTable, type JobTables, jobRowBytes, NUMBER_ROW_BYTES } from '../core/job-table.js';

/** Also the size of the state that is delivered with a job, so it must fit next to the other delivery properties. */
export const SMALL_BLOB_BYTES_MAX = 4096;
const DELETED_BYTES_PER_ENTRY_MAX = 4 << 20;

const BLOB = bytes(LIMITS.body_bytes_max);
const HEAD_ROW: JobRowCodec<Buffer | number> = {
  ...plainRow(either(BLOB, u32)),
  sizeOf: (head) => (typeof head === 'number' ? NUMBER_ROW_BYTES : head.length),
};
const LARGE_ROW: JobRowCodec<Buffer> = { ...plainRow(BLOB), sizeOf: ({ length }) => length };

export class JobBlobs {
  /** A small value, or the size of a large one. */
  readonly #heads: JobTable<Buffer | number>;
  readonly #large: JobTable<Buffer>;
  /** The sizes of the large values whose jobs are gone. These values count towards the byte limit until deleted. */
  readonly #discarded: PagedIndex<JobKey, number>;
  readonly #deletionBudget = new EntryBudget(DELETED_BYTES_PER_ENTRY_MAX);

  constructor(tables: Tables, jobTables: JobTables, name: string, since = 6) {
    const options = { outlivesJob: true, since };
    this.#heads = jobTables.open(name, HEAD_ROW, options);
    this.#large = jobTables.open(`${name}.large`, LARGE_ROW, options);
    this.#discarded = openPagedV5(tables, `${name}.discarded`, tupleKey('string', 'number'), {
      ...numberRow,
      since,
      bytesOf: ([queue]) => queue.length,
    });
    jobTables.deleteWithJob(this);
  }

  get hasDiscarded(): boolean {
    return this.#discarded.size > 0;
  }

  isDiscarding(queue: string, id: number): boolean {
    return this.hasDiscarded && this.#discarded.get([queue, id]) !== undefined;
  }

  get bytes(): number {
    return this.#heads.bytes + this.#large.bytes;
  }

  firstJob(): JobKey | undefined {
    return this.#heads.firstJob();
  }

  firstIdOf(queue: string): number | undefined {
    return this.#heads.firstIdOf(queue);
  }

  bytesOf(queue: string): number {
    return this.#heads.bytesOfQueue(queue) + this.#large.bytesOfQueue(queue);
  }

  /** Calls `listener` after each change of `bytesOf`. */
  observeUsage(listener: (queue: string) => void): void {
    this.#heads.observeUsage(listener);
    this.#large.observeUsage(listener);
  }

  has(queue: string, id: number): boolean {
    return this.#heads.get(queue, id) !== undefined;
  }

  get(queue: string, id: number): Buffer | undefined {
    const small = this.getIfSmall(queue, id);
    return small === null ? this.#large.get(queue, id) : small;
  }

  /** Returns null for a large value, without reading it. */
  getIfSmall(queue: string, id: number): Buffer | null | undefined {
    const head = this.#heads.get(queue, id);
    return typeof head === 'number' ? null : head;
  }

  /** The bytes that `set` would add to the job tables. Negative if it would free bytes. */
  growthOf(queue: string, id: number, blob: Buffer | null): number {
    const head = this.#heads.get(queue, id);
    return rowBytesOf(queue, blob?.length) - rowBytesOf(queue, typeof head === 'number' ? head : head?.length);
  }

  /** Replaces the value, or deletes it if `blob` is null. `blob` must not share memory with a log entry. */
  set(queue: string, id: number, blob: Buffer | null): void {
    const wasLarge = this.getIfSmall(queue, id) === null;
    const isLarge = blob !== null && blob.length > SMALL_BLOB_BYTES_MAX;
    if (isLarge) this.#large.put(queue, id, blob, !wasLarge);
    else if (wasLarge) this.#large.delete(queue, id);
    if (blob === null) this.#heads.delete(queue, id);
    else this.#heads.put(queue, id, isLarge ? blob.length : blob);
  }

  deleteDiscarded(at: Instant): void {
    while (this.hasDiscarded && this.#deletionBudget.isAvailable(at)) {
      const [job, size] = this.#discarded.first() as [JobKey, number];
      this.#large.delete(...job);
      this.#discarded.delete(job);
      this.#deletionBudget.spend(size);
    }
  }

  /** Deletes the value of a job that is gone. A large value stays until `deleteDiscarded`. */
  delete(queue: string, id: number): void {
    const head = this.#heads.get(queue, id);
    if (head === undefined) return;
    if (typeof head === 'number') this.#discarded.put([queue, id], head, true);
    this.#heads.delete(queue, id);
  }
}

function rowBytesOf(queue: string, size: number | undefined): number {
  if (size === undefined) return 0;
  return jobRowBytes(queue, size) + (size > SMALL_BLOB_BYTES_MAX ? jobRowBytes(queue, NUMBER_ROW_BYTES) : 0);
}
