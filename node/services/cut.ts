/** A cut: the rows of a group's tables that have changed up to one moment, written in slices as bytes for a state store. */
import { RowPacker } from '../world/packed-rows.js';
import type { Part } from './part.js';

/** The beginning of all keys of a part: its name and a zero. */
export function prefixOf(name: string): Buffer {
  return Buffer.from(`${name}\0`);
}

/** A running cut. Its rows are ordered by the names of their parts and by their keys, and are as they were when it began. */
export class Cut {
  readonly #parts: readonly (readonly [name: string, part: Part])[];
  readonly #done: () => void;
  /** Number of parts that are completely written. */
  #told = 0;

  constructor(parts: readonly (readonly [name: string, part: Part])[], done: () => void) {
    this.#parts = parts;
    this.#done = done;
  }

  /**
   * The next rows, packed (packed-rows.ts), in memory of their own: about `bytes_max` bytes, exceeded by at most one row, which may be large; fewer or none
   * when there was much to look at. Null when all rows are written. `memory`: as for RowPacker.
   */
  next(bytes_max: number, memory?: Buffer): Buffer | null {
    const slice = new RowPacker(bytes_max, memory);
    for (; this.#told < this.#parts.length; this.#told++) {
      const [name, part] = this.#parts[this.#told] as readonly [string, Part];
      slice.prefix = prefixOf(name);
      if (!part.write(slice)) return slice.take();
    }
    const bytes = slice.take();
    return bytes.length === 0 ? null : bytes;
  }

  /** All rows are durable in the state store. To be called once, after `next` has returned null. */
  flushed(): void {
    if (this.#told < this.#parts.length) throw new Error('a checkpoint view was flushed before all its rows were read');
    for (const [, part] of this.#parts) part.flushed();
    this.#done();
  }
}
