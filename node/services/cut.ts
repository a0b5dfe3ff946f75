/** A cut: the rows of a group's tables that have changed up to one moment, written in slices as bytes for a state store. */
import { RowPacker } from '../world/packed-rows.js';
import type { RowStore } from './part.js';

/** The beginning of all keys of a part: its name and a zero. */
export function keyPrefixOf(name: string): Buffer {
  return Buffer.from(`${name}\0`);
}

/** A running cut. Its rows are ordered by the names of their parts and by their keys, and are as they were when it began. */
export class CheckpointView {
  readonly #stores: readonly (readonly [name: string, store: RowStore])[];
  readonly #onDone: () => void;
  /** Number of parts that are completely written. */
  #storesWritten = 0;

  constructor(stores: readonly (readonly [name: string, store: RowStore])[], onDone: () => void) {
    this.#stores = stores;
    this.#onDone = onDone;
  }

  /**
   * The next rows, packed (packed-rows.ts), in memory of their own: about `bytes_max` bytes, exceeded by at most one row, which may be large; fewer or none
   * when there was much to look at. Null when all rows are written. `memory`: as for RowPacker.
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

  /** All rows are durable in the state store. To be called once, after `next` has returned null. */
  onFlushed(): void {
    if (this.#storesWritten < this.#stores.length)
      throw new Error('a checkpoint view was flushed before all its rows were read');
    for (const [, store] of this.#stores) store.onFlushed();
    this.#onDone();
  }
}
