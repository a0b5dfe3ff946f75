/** A paged table's access to its rows in the state store. */
import type { ReadBudget } from './read-cache.js';
import { createIndex, type SortedIndex } from './table.js';

/** The encoded rows of one table as of its last flushed checkpoint. Reads are synchronous. */
export interface StoredRows {
  /** Shared by the read caches of all tables of a node. If undefined, the table gets a small budget of its own. */
  readonly budget?: ReadBudget | undefined;
  get(key: Buffer): Buffer | undefined;
  scanAfter(after: Buffer): IterableIterator<readonly [key: Buffer, value: Buffer]>;
  /** Only if no state store backs the table: receives each loaded or flushed row. A null value deletes the row. */
  retain?(key: Buffer, value: Buffer | null): void;
}

/** Keeps the rows in memory, for replicas that have no state store and exist only to be compared. */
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
