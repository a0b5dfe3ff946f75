/** A checkpoint view: the rows of a Raft group that changed since the last checkpoint, encoded in slices. */
import { RowPacker } from '../../environment/packed-rows.js';
import type { RowStore } from './row-store.js';

/** Returns the prefix of all of a table's keys in the state store: the table's name and a zero byte. */
export function keyPrefixOf(name: string): Buffer {
  return Buffer.from(`${name}\0`);
}

/** Yields the changed rows as they were when the checkpoint began, ordered by table name and then by key. */
export class CheckpointView {
  readonly #stores: readonly (readonly [name: string, store: RowStore])[];
  readonly #onDone: () => void;
  #storesWritten = 0;

  constructor(stores: readonly (readonly [name: string, store: RowStore])[], onDone: () => void) {
    this.#stores = stores;
    this.#onDone = onDone;
  }

  /**
   * Returns the next slice of packed rows in its own memory, or null at the end. A slice exceeds `bytes_max` by at most
   * one row, and can be short or empty after a long scan. `memory` is passed to `RowPacker`.
   */
  next(bytes_max: number, memory?: Buffer): Buffer | null {
    const slice = new RowPacker(bytes_max, memory);
    for (; this.#storesWritten < this.#stores.length; this.#storesWritten++) {
      const [name, store] = this.#stores[this.#storesWritten] as readonly [string, RowStore];
      slice.prefix = keyPrefixOf(name);
      if (!store.write(slice)) return slice.take();
    }
    const bytes = slice.take();
    return bytes.length === 0 ? null : bytes;
  }

  /** Must be called once, after `next` has returned null and all rows are durable in the state store. */
  onFlushed(): void {
    if (this.#storesWritten < this.#stores.length)
      throw new Error('a checkpoint view was flushed before all its rows were read');
    for (const [, store] of this.#stores) store.onFlushed();
    this.#onDone();
  }
}
