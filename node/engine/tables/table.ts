/** The sorted in-memory tables in which services keep their state, and the indexes that they derive from them. */
import { SortedBlocks } from './sorted-blocks.js';
import type { Compare } from './table-keys.js';

/** A synchronous map that is sorted by key. Values are returned by reference, not copied. */
export interface ReadonlyIndex<K, V> {
  readonly size: number;
  get(key: K): V | undefined;
  first(): [K, V] | undefined;
  /** Yields rows from `from` (inclusive) to `to` (exclusive). After a change, it resumes after the last yielded key. */
  scan(from?: K, to?: K): IterableIterator<[K, V]>;
}

export interface SortedIndex<K, V> extends ReadonlyIndex<K, V> {
  put(key: K, value: V): void;
  /** Returns false if the row did not exist. */
  delete(key: K): boolean;
}

/** Called after a row is added or loaded (no `previous`), replaced or deleted (no `row`). Must not change the table. */
export type RowObserver<K, V> = (key: K, previous: V | undefined, row: V | undefined) => void;

/**
 * Persistent state: a sorted map whose rows are checkpointed to the state store. Call `touch` BEFORE changing a value
 * in place; `put` and `delete` do so themselves. After a `put`, the value can change freely in the same generation.
 */
export interface Table<K, V> extends SortedIndex<K, V> {
  /** Starts at 1 and increases when a checkpoint begins. A row needs only one `touch` per generation. */
  readonly generation: number;
  /** Must be called before the row's value is changed in place. Does nothing if the row does not exist. */
  touch(key: K): void;
  /**
   * Reports the existing rows and all later changes, for `indexes.ts`. An observer cannot see a change in place, so
   * `touch` then throws.
   */
  observe(observer: RowObserver<K, V>): void;
}

/** Creates an in-memory index, which is never stored. If each row of one table implies its entry, use `indexBy`. */
export function createIndex<K, V>(compare: Compare<K>): SortedIndex<K, V> {
  return new MemoryIndex(compare);
}

export class MemoryIndex<K, V> extends SortedBlocks<K, V> implements SortedIndex<K, V> {
  put(key: K, value: V): void {
    if (this.find(key) && this.block !== undefined) this.block.values[this.row] = value;
    else this.insert(key, value, 0);
  }

  delete(key: K): boolean {
    if (!this.find(key)) return false;
    this.removeAtCursor();
    return true;
  }

  /** Returns the values at the positions from `start` (inclusive) to `end` (exclusive), without reading earlier rows. */
  slice(start: number, end: number): V[] {
    const found: V[] = [];
    let position = 0;
    for (const { values } of this.list) {
      if (position >= end) break;
      found.push(...values.slice(Math.max(0, start - position), end - position));
      position += values.length;
    }
    return found;
  }
}

/** Returns the first element of the lowest key, such as the earliest deadline, or Infinity if there are no rows. */
export function lowestKeyElement<K extends readonly [number, ...unknown[]]>(index: ReadonlyIndex<K, unknown>): number {
  // Runs a dozen times per log entry, mostly on empty indexes, and avoids the iterators of destructuring.
  return (index.size === 0 ? undefined : index.first()?.[0][0]) ?? Number.POSITIVE_INFINITY;
}
