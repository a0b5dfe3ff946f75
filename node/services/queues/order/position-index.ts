/**
 * A sorted set of positions for each queue. The positions are in paged blocks, whose bounds and sizes are in memory. The
 * first position, a reverse scan and a count therefore need no range scan of the state store.
 */
import { list, tuple, u53 } from '../../../../protocol/encoding/fields.js';
import { lowerBound } from '../../../../protocol/util/binary-search.js';
import { totalsBy } from '../../../engine/tables/indexes.js';
import type { PagedIndex } from '../../../engine/tables/paged-table.js';
import { openPagedV5 } from '../../../engine/tables/paged-v5.js';
import { numberRow, plainRow } from '../../../engine/tables/stored-table.js';
import type { Table } from '../../../engine/tables/table.js';
import { tupleKey } from '../../../engine/tables/table-keys.js';
import type { Tables } from '../../../engine/tables/tables.js';

/** Sorts by its elements. The last one is the job's ID. */
export type JobPosition = readonly [level: number, anchor: number, counter: number, id: number];
/** A queue, and a bound that no position of the block exceeds. */
type BlockKey = readonly [queue: string, ...JobPosition];

const MAX = Number.MAX_SAFE_INTEGER;
/** Delayed jobs have this level, and their due time as their anchor. */
export const DELAYED_LEVEL = 2 ** 40;
export const FIRST_POSITION: JobPosition = [0, 0, 0, 0];
export const LAST_POSITION: JobPosition = [MAX, MAX, MAX, MAX];
export const POSITION_FIELD = tuple(u53, u53, u53, u53);
export const BLOCK_POSITIONS_MAX = 64;
const BLOCK_KEY = tupleKey('string', 'number', 'number', 'number', 'number');

export function comparePositions(a: JobPosition, b: JobPosition): number {
  return a[0] - b[0] || a[1] - b[1] || a[2] - b[2] || a[3] - b[3];
}

function countBefore(block: readonly JobPosition[], position: JobPosition): number {
  return lowerBound(block.length, (i) => comparePositions(block[i] as JobPosition, position) < 0);
}

export class PositionIndex {
  readonly #sizes: Table<BlockKey, number>;
  readonly #blocks: PagedIndex<BlockKey, readonly JobPosition[]>;
  /** For each queue, the total size of the blocks that can contain delayed jobs. */
  readonly #delayedSizes: ReadonlyMap<string | undefined, number>;

  constructor(tables: Tables) {
    this.#sizes = tables.open('queues.positions.sizes', BLOCK_KEY, { ...numberRow, since: 7, isSummary: true });
    this.#delayedSizes = totalsBy(
      this.#sizes,
      (key) => (key[1] >= DELAYED_LEVEL ? key[0] : undefined),
      (size) => size,
    );
    this.#blocks = openPagedV5<BlockKey, readonly JobPosition[]>(tables, 'queues.positions.blocks', BLOCK_KEY, {
      ...plainRow<readonly JobPosition[]>(list(POSITION_FIELD, BLOCK_POSITIONS_MAX)),
      since: 7,
      bytesOf: ([queue], { length }) => queue.length + 80 * length,
    });
  }

  first(queue: string): JobPosition | undefined {
    return this.#blockAt(queue, FIRST_POSITION)[1][0];
  }

  /** Unlike `count`, visits only one block. */
  countDelayed(queue: string): number {
    const start: JobPosition = [DELAYED_LEVEL, 0, 0, 0];
    return (this.#delayedSizes.get(queue) ?? 0) - countBefore(this.#blockAt(queue, start)[1], start);
  }

  add(queue: string, position: JobPosition): void {
    const [key, block] = this.#blockAt(queue, position);
    const grown = block.toSpliced(countBefore(block, position), 0, position);
    if (grown.length > BLOCK_POSITIONS_MAX) {
      const lower = grown.splice(0, BLOCK_POSITIONS_MAX / 2);
      this.#store([queue, ...(lower.at(-1) as JobPosition)], lower, true);
    }
    this.#store(key, grown);
  }

  delete(queue: string, position: JobPosition): void {
    const [key, block] = this.#blockAt(queue, position);
    const index = countBefore(block, position);
    if (block[index]?.[3] === position[3]) this.#store(key, block.toSpliced(index, 1));
  }

  /** Yields the positions after `start`, or with `isReverse` those before it. The index must not change meanwhile. */
  *scan(queue: string, start: JobPosition, isReverse: boolean): Generator<JobPosition> {
    const keys = isReverse
      ? [...this.#sizes.scan([queue, ...FIRST_POSITION], [queue, ...start]), this.#blockAt(queue, start)].reverse()
      : this.#sizes.scan([queue, ...start]);
    for (const [key] of keys) {
      if (key[0] !== queue) return;
      const block = this.#blocks.get(key) ?? [];
      for (const position of isReverse ? block.toReversed() : block)
        if (comparePositions(position, start) * (isReverse ? -1 : 1) > 0) yield position;
    }
  }

  /** Counts the positions from `from`, and below `to`. */
  count(queue: string, from: JobPosition, to: JobPosition): number {
    const countBelow = (bound: JobPosition) =>
      this.#blockAt(queue, bound)[1].filter((other) => comparePositions(other, bound) < 0).length;
    let count = countBelow(to) - countBelow(from);
    for (const [, size] of this.#sizes.scan([queue, ...from], [queue, ...to])) count += size;
    return count;
  }

  /** Returns the bound and the size of each block whose bound is from `from`, and below `to`. Reads no block. */
  blockSizes(queue: string, from: JobPosition, to: JobPosition): [bound: JobPosition, size: number][] {
    return Array.from(this.#sizes.scan([queue, ...from], [queue, ...to]), ([key, size]) => [
      [key[1], key[2], key[3], key[4]],
      size,
    ]);
  }

  #blockAt(queue: string, position: JobPosition): readonly [BlockKey, readonly JobPosition[]] {
    // Each transition of a job runs this, so it avoids the iterators of spreads and destructuring.
    const next = this.#sizes.scan([queue, position[0], position[1], position[2], position[3]]).next();
    const key = next.done ? undefined : next.value[0];
    return key?.[0] === queue ? [key, this.#blocks.get(key) ?? []] : [[queue, ...LAST_POSITION], []];
  }

  #store(key: BlockKey, block: readonly JobPosition[], isNew = false): void {
    if (block.length === 0) {
      this.#sizes.delete(key);
      this.#blocks.delete(key);
    } else {
      this.#sizes.put(key, block.length);
      this.#blocks.put(key, block, isNew);
    }
  }
}
