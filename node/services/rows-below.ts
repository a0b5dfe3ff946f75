/** The rows that a state store has of one table, for a table that keeps only newer ones in memory. */
import type { ReadBudget } from './read-cache.js';
import { createIndex, type SortedIndex } from './table.js';

/** The rows of one table as of its last flushed cut, as bytes. Reads are synchronous. */
export interface StoredRows {
  /** Shared by the read caches of all tables of a node. Default: the table has a small budget of its own. */
  readonly budget?: ReadBudget | undefined;
  get(key: Buffer): Buffer | undefined;
  /** The rows behind that key, ascending. */
  scanAfter(after: Buffer): IterableIterator<readonly [key: Buffer, value: Buffer]>;
  /** Called when a row was loaded, or a cut with it was flushed; null: the row is deleted. Undefined when a state store has the row by then. */
  retain?(key: Buffer, value: Buffer | null): void;
}

/** Keeps the rows in memory, for replicas without a state store that are built to be compared. */
export class InMemoryRows implements StoredRows {
  readonly #rows: SortedIndex<Buffer, Buffer> = createIndex((a, b) => Buffer.compare(a, b));

  get(key: Buffer): Buffer | undefined {
    return this.#rows.get(key);
  }

  *scanAfter(after: Buffer): IterableIterator<readonly [Buffer, Buffer]> {
    for (const [key, value] of this.#rows.scan(after)) if (!key.equals(after)) yield [key, value];
  }

  retain(key: Buffer, value: Buffer | null): void {
    if (value === null) this.#rows.delete(key);
    else this.#rows.put(Buffer.from(key), Buffer.from(value));
  }
}
