/** Caches of rows that paged tables have read from the state store. Their contents never affect a result. */

import { createIndex, type SortedIndex } from './table.js';
import type { Compare } from './table-keys.js';

/** Limits the total size of several read caches. When the limit is reached, all of them are cleared. */
export class ReadBudget {
  readonly #bytes_max: number;
  readonly #caches = new Set<{ clear(): void }>();
  #bytes = 0;

  constructor(bytes_max: number) {
    this.#bytes_max = bytes_max;
  }

  /** Accounts for a row that the cache is about to add. A single row can exceed the limit. */
  reserve(cache: { clear(): void }, bytes: number): void {
    if (this.#bytes + bytes > this.#bytes_max) for (const other of this.#caches) other.clear();
    this.#caches.add(cache);
    this.#bytes += bytes;
  }

  release(cache: { clear(): void }, bytes: number): void {
    this.#caches.delete(cache);
    this.#bytes -= bytes;
  }
}

export class ReadCache<K, V> {
  readonly #compare: Compare<K>;
  readonly #budget: ReadBudget;
  #rows: SortedIndex<K, V>;
  #bytes = 0;

  constructor(compare: Compare<K>, budget: ReadBudget) {
    this.#compare = compare;
    this.#budget = budget;
    this.#rows = createIndex(compare);
  }

  get(key: K): V | undefined {
    return this.#rows.get(key);
  }

  /** Caches a row. The key must not be cached yet. */
  add(key: K, value: V, bytes: number): void {
    this.#budget.reserve(this, bytes);
    this.#rows.put(key, value);
    this.#bytes += bytes;
  }

  /** Forgets a row. Its bytes count until the cache is cleared. */
  delete(key: K): void {
    this.#rows.delete(key);
  }

  clear(): void {
    this.#budget.release(this, this.#bytes);
    this.#rows = createIndex(this.#compare);
    this.#bytes = 0;
  }
}
