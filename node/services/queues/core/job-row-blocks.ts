/**
 * Stores the small rows of jobs with consecutive IDs in one row of a paged table. Jobs are added and deleted roughly in
 * order, and a checkpoint's cost depends far more on the number of rows than on their size.
 */
import { any, list } from '../../../../protocol/encoding/fields.js';
import type { PagedIndex, PagedRowCodec } from '../../../engine/tables/paged-table.js';
import type { RowObserver } from '../../../engine/tables/table.js';

type JobKey = readonly [queue: string, id: number];
/** `bytes` estimates the memory of `rows`. */
type Block<V> = { readonly rows: readonly (V | undefined)[]; readonly bytes: number };

export const JOBS_PER_BLOCK = 16;
const EMPTY_BLOCK: Block<never> = { rows: Array.from({ length: JOBS_PER_BLOCK }), bytes: 0 };
const PACKED_BLOCK = list(any, JOBS_PER_BLOCK);

export class JobRowBlocks<V> {
  readonly #blocks: PagedIndex<JobKey, Block<V>>;
  readonly #bytesOf: (key: JobKey, row: V | undefined) => number;

  constructor(open: <B>(codec: PagedRowCodec<JobKey, B>) => PagedIndex<JobKey, B>, codec: PagedRowCodec<JobKey, V>) {
    this.#bytesOf = (key, row) => (row === undefined ? 0 : (codec.bytesOf?.(key, row) ?? 0));
    this.#blocks = open<Block<V>>({
      pack: ({ rows }) => rows.map((row) => (row === undefined ? null : codec.pack(row))),
      unpack: (packed, key) => {
        const rows = PACKED_BLOCK.check(packed).map((row, i) =>
          row === null ? undefined : codec.unpack(row, jobKeyOf(key, i)),
        );
        return { rows, bytes: rows.reduce((sum, row) => sum + this.#bytesOf(key, row), 0) };
      },
      bytesOf: (_, { bytes }) => 8 * JOBS_PER_BLOCK + bytes,
    });
  }

  get(key: JobKey): V | undefined {
    return this.#blocks.get(blockKeyOf(key))?.rows[key[1] % JOBS_PER_BLOCK];
  }

  put(key: JobKey, row: V | undefined): void {
    const blockKey = blockKeyOf(key);
    const slot = key[1] % JOBS_PER_BLOCK;
    const block = this.#blocks.get(blockKey) ?? EMPTY_BLOCK;
    const rows: (V | undefined)[] = block.rows.slice();
    const bytes = block.bytes + this.#bytesOf(key, row) - this.#bytesOf(key, rows[slot]);
    rows[slot] = row;
    if (row === undefined && rows.every((other) => other === undefined)) this.#blocks.delete(blockKey);
    else this.#blocks.put(blockKey, { rows, bytes }, block === EMPTY_BLOCK);
  }

  delete(key: JobKey): void {
    this.put(key, undefined);
  }

  /** If a block was read from the state store twice, the observer sees its unchanged rows replaced by equal ones. */
  observe(observer: RowObserver<JobKey, V>): void {
    this.#blocks.observe((key, previous = EMPTY_BLOCK, block = EMPTY_BLOCK) => {
      for (let i = 0; i < JOBS_PER_BLOCK; i++)
        if (previous.rows[i] !== block.rows[i]) observer(jobKeyOf(key, i), previous.rows[i], block.rows[i]);
    });
  }
}

function blockKeyOf(key: JobKey): JobKey {
  return [key[0], Math.floor(key[1] / JOBS_PER_BLOCK)];
}

function jobKeyOf(blockKey: JobKey, slot: number): JobKey {
  return [blockKey[0], blockKey[1] * JOBS_PER_BLOCK + slot];
}
