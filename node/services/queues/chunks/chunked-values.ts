/**
 * Stores the chunks of large bodies and results, and counts the holders of each value. Only a later log entry deletes a
 * value without holders, so a command can pass a value from one holder to the next in any order.
 */
import { bytes, text, u32, u53 } from '../../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../../protocol/limits.js';
import type { ChunkedValue } from '../../../../protocol/schema/chunked-values.js';
import { chunkCountOf, JOB_CHUNK_BYTES } from '../../../../protocol/schema/services/queues/job-chunks.js';
import { hasBudget } from '../../../engine/entry-budget.js';
import type { Instant } from '../../../engine/service.js';
import { maintainIndex } from '../../../engine/tables/indexes.js';
import type { PagedIndex } from '../../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { numberRow, plainRow, recordRow } from '../../../engine/tables/stored-table.js';
import { stringKey, tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';
import type { ChunkUsage } from './chunk-usage.js';

export interface StoredValue {
  /** Only the jobs of this queue can have the value. */
  readonly queue: string;
  /** For the result of a child: the queue of its parent, whose readers can download the value too. */
  readonly parentQueue: string;
  readonly uploader: number;
  readonly size: number;
  /** The chunks that are stored. It is below the full number during the upload, and during the deletion. */
  readonly chunkCount: number;
  readonly holderCount: number;
}

const NAME = text(LIMITS.name_length_max);
const VALUE_ROW = recordRow({
  queue: NAME,
  parentQueue: NAME,
  uploader: u53,
  size: u32,
  chunkCount: u32,
  holderCount: u53,
});
/** A smaller value counts with this size, so that the limit on bytes also bounds the number of rows. */
const STORED_BYTES_MIN = 4096;
/** Deleting a row needs only the size of its value. Passing these bytes saves reading the chunk from disk. */
const BLANK_CHUNK = Buffer.alloc(JOB_CHUNK_BYTES);

export const chunkSizeAt = (size: number, index: number) => Math.min(JOB_CHUNK_BYTES, size - index * JOB_CHUNK_BYTES);

export class ChunkedValues {
  readonly #usage: ChunkUsage;
  readonly #values: PagedIndex<string, StoredValue>;
  readonly #unheld: PagedIndex<string, number>;
  readonly #chunks: PagedIndex<readonly [id: string, index: number], Buffer>;

  constructor(tables: Tables, usage: ChunkUsage) {
    this.#usage = usage;
    this.#values = openPagedV5(tables, 'queues.chunks.values', stringKey, {
      ...VALUE_ROW,
      since: 9,
      bytesOf: (_, { queue, parentQueue }) => 100 + queue.length + parentQueue.length,
    });
    this.#unheld = openPagedV5(tables, 'queues.chunks.unheld', stringKey, { ...numberRow, since: 9 }, true);
    maintainIndex(
      this.#values,
      this.#unheld,
      (id, { holderCount }) => (holderCount === 0 ? id : undefined),
      () => 0,
    );
    this.#chunks = openPagedV5(tables, 'queues.chunks', tupleKey('string', 'number'), {
      ...plainRow(bytes(JOB_CHUNK_BYTES)),
      since: 9,
      bytesOf: (_, { length }) => length,
    });
  }

  get hasUnheld(): boolean {
    return this.#unheld.size > 0;
  }

  get(id: string): StoredValue | undefined {
    return this.#values.get(id);
  }

  /** Returns the value that a reference names, if it belongs to `queue` and has all its chunks. */
  findComplete(queue: string, { id, size }: ChunkedValue): StoredValue | undefined {
    const value = this.get(id);
    return value?.queue === queue && value.size === size && value.chunkCount === chunkCountOf(size) ? value : undefined;
  }

  readChunk(queue: string, id: string, index: number): Buffer | undefined {
    const value = this.get(id);
    if (!value?.holderCount || (value.queue !== queue && value.parentQueue !== queue)) return undefined;
    return this.#chunks.get([id, index]);
  }

  /** The caller must append the first chunk in the same log entry. */
  create(queue: string, { id, size }: ChunkedValue, uploader: number): void {
    this.#values.put(id, { queue, parentQueue: '', uploader, size, chunkCount: 0, holderCount: 0 }, true);
    this.#usage.add(queue, 'stored', Math.max(size, STORED_BYTES_MIN));
  }

  append(id: string, chunk: Buffer): void {
    const value = this.get(id) as StoredValue;
    this.#chunks.put([id, value.chunkCount], chunk, true);
    this.#values.put(id, { ...value, chunkCount: value.chunkCount + 1 });
  }

  countHolder(id: string, delta: 1 | -1, parentQueue?: string): StoredValue {
    const value = this.get(id) as StoredValue;
    const changed = { ...value, holderCount: value.holderCount + delta, parentQueue: parentQueue ?? value.parentQueue };
    this.#values.put(id, changed);
    return changed;
  }

  deleteUnheld(at: Instant): void {
    for (let steps = 0; this.hasUnheld && hasBudget(at, steps); steps++) {
      const [id] = this.#unheld.first() as [string, number];
      const value = this.get(id) as StoredValue;
      const index = value.chunkCount - 1;
      this.#chunks.delete([id, index], BLANK_CHUNK.subarray(0, chunkSizeAt(value.size, index)));
      if (index > 0) this.#values.put(id, { ...value, chunkCount: index });
      else {
        this.#values.delete(id);
        this.#usage.add(value.queue, 'stored', -Math.max(value.size, STORED_BYTES_MIN));
      }
    }
  }
}
