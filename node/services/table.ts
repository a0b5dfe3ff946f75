/** Sorted tables in memory: services keep their state in them, and build indexes from it. */
import { SortedBlocks } from './blocks.js';
import type { Compare } from './keys.js';

/** A map that is sorted by key. Every call is synchronous. Values are returned as they are, not as copies. */
export interface SortedIndex<K, V> {
  /** Number of rows. */
  readonly size: number;
  get(key: K): V | undefined;
  /** Adds a row, or replaces its value. */
  put(key: K, value: V): void;
  /** Deletes a row; false when there was none. */
  delete(key: K): boolean;
  /** The row with the least key. */
  first(): [K, V] | undefined;
  /**
   * Rows in ascending order, from `from` (included) up to `to` (excluded). The table may change meanwhile: the scan goes on behind the last key that it
   * returned.
   */
  scan(from?: K, to?: K): IterableIterator<[K, V]>;
}

/**
 * State that outlives an entry: an index whose rows are written to a state store now and then, as they were at one moment. Call `touch` BEFORE a value is
 * changed in place; `put` and `delete` do it themselves. A value that was put may be changed freely within the same generation.
 */
export interface Table<K, V> extends SortedIndex<K, V> {
  /** Rises whenever a cut begins, from 1: within a generation, a row need be touched only once. */
  readonly generation: number;
  /** The value of that row is about to change in place. Has no effect when there is no such row. */
  touch(key: K): void;
}

/** An empty index. It is never stored: use it only for what can be rebuilt from the rows of tables. */
export function createIndex<K, V>(compare: Compare<K>): SortedIndex<K, V> {
  return new MemoryIndex(compare);
}

class MemoryIndex<K, V> implements SortedIndex<K, V> {
  readonly #rows: SortedBlocks<K, V>;

  constructor(compare: Compare<K>) {
    this.#rows = new SortedBlocks(compare);
  }

  get size(): number {
    return this.#rows.size;
  }

  get(key: K): V | undefined {
    return this.#rows.find(key) ? this.#rows.block?.values[this.#rows.row] : undefined;
  }

  put(key: K, value: V): void {
    if (this.#rows.find(key) && this.#rows.block !== undefined) this.#rows.block.values[this.#rows.row] = value;
    else this.#rows.insert(key, value, 0);
  }

  delete(key: K): boolean {
    if (!this.#rows.find(key)) return false;
    this.#rows.remove();
    return true;
  }

  first(): [K, V] | undefined {
    return this.#rows.first();
  }

  scan(from?: K, to?: K): IterableIterator<[K, V]> {
    return this.#rows.scan(from, to);
  }
}

/** The first key element of the first row, such as the earliest deadline. Infinity if the index is empty. */
export function earliest<K extends readonly [number, ...unknown[]]>(index: SortedIndex<K, unknown>): number {
  // Runs several times per log entry, so it avoids the iterators that destructuring would create.
  return index.first()?.[0][0] ?? Number.POSITIVE_INFINITY;
}
