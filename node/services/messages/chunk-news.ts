/**
 * What a cut has to write of a chunk: its rows as they were at the cut, while messages come and go. Bodies never change and stay in the arena until they are
 * written; states are copied when the first one is about to change.
 */
import type { RowSink } from '../part.js';
import type { Arena } from './arena.js';
import { LENGTH, OFFSET, PLACE, type RowIndex } from './row-index.js';
import { BodiesWriter, chunkKey, KIND, statesValue } from './rows.js';

/** What happens to a row of the state store. */
export type RowNews = 'none' | 'put' | 'delete';

/** Where the rows of a chunk are made from. */
export interface ChunkSource {
  readonly queue: string;
  readonly base: number;
  readonly index: RowIndex;
  readonly arena: Arena;
}

/** The rows of a chunk that are still to be written. */
export class ChunkNews {
  readonly #source: ChunkSource;
  readonly #rows: number;
  readonly #bytes: number;
  #bodies: RowNews;
  readonly #states: RowNews;
  #packed: Buffer | undefined;

  /** `rows`: number of slots that the rows cover. When the bodies are written, every slot has a message, and `bytes` is the length of all bodies. */
  constructor(source: ChunkSource, rows: number, bytes: number, bodies: RowNews, states: RowNews) {
    this.#source = source;
    this.#rows = rows;
    this.#bytes = bytes;
    this.#bodies = bodies;
    this.#states = states;
  }

  /** Copies the states if they are still to be written: one of them is about to change. */
  keepStates(): void {
    if (this.#states === 'put') this.#packed ??= this.#packStates();
  }

  /** Writes rows until `out` is full. True when none is left. */
  tell(out: RowSink): boolean {
    const { queue, base } = this.#source;
    if (this.#bodies !== 'none') {
      if (out.full) return false;
      const key = chunkKey(queue, base, KIND.bodies);
      if (this.#bodies === 'put') this.#packBodies((bytes) => out.room(key, bytes));
      else out.delete(key);
      this.#bodies = 'none';
    }
    if (this.#states !== 'none') {
      if (out.full) return false;
      if (this.#states === 'put') out.put(chunkKey(queue, base, KIND.states), this.#packed ?? this.#packStates());
      else out.delete(chunkKey(queue, base, KIND.states));
    }
    return true;
  }

  /** Bodies are in the order of their slots, but bodies of removed messages may be between them. */
  #packBodies(room: (bytes: number) => Buffer): void {
    const { index, arena } = this.#source;
    const writer = new BodiesWriter(this.#rows, this.#bytes, room);
    let start = 0;
    let end = 0;
    for (let slot = 0; slot < this.#rows; slot++) {
      const length = index.get(slot, LENGTH);
      const place = index.get(slot, PLACE);
      writer.add(index.get(slot, OFFSET), length);
      if (place !== end) {
        writer.fill(arena.at(start, end - start));
        start = place;
      }
      end = place + length;
    }
    writer.fill(arena.at(start, end - start));
  }

  #packStates(): Buffer {
    return statesValue(this.#source.index, this.#rows);
  }
}
