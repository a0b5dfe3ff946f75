/**
 * What a cut has to write of a chunk: its rows as they were at the cut, while messages come and go. Bodies never change and stay in the arena until they are
 * written; states are copied when the first one is about to change.
 */
import type { RowSink } from '../part.js';
import type { BodyArena } from './arena.js';
import { BODY_LENGTH, BODY_OFFSET, ID_OFFSET, type PageIndex } from './row-index.js';
import { BodiesRowWriter, encodePageKey, encodeStatesRow, ROW_KIND } from './rows.js';

/** What happens to a row of the state store. */
export type RowChange = 'none' | 'put' | 'delete';

/** Where the rows of a chunk are made from. */
export interface PageSource {
  readonly queue: string;
  readonly baseId: number;
  readonly index: PageIndex;
  readonly arena: BodyArena;
}

/** The rows of a chunk that are still to be written. */
export class PageChanges {
  readonly #source: PageSource;
  readonly #slotCount: number;
  readonly #bytes: number;
  #bodiesChange: RowChange;
  readonly #statesChange: RowChange;
  #capturedStates: Buffer | undefined;

  /** `rows`: number of slots that the rows cover. When the bodies are written, every slot has a message, and `bytes` is the length of all bodies. */
  constructor(source: PageSource, slotCount: number, bytes: number, bodiesChange: RowChange, statesChange: RowChange) {
    this.#source = source;
    this.#slotCount = slotCount;
    this.#bytes = bytes;
    this.#bodiesChange = bodiesChange;
    this.#statesChange = statesChange;
  }

  /** Copies the states if they are still to be written: one of them is about to change. */
  captureStates(): void {
    if (this.#statesChange === 'put') this.#capturedStates ??= this.#encodeCurrentStates();
  }

  /** Writes rows until `out` is full. True when none is left. */
  writeRows(out: RowSink): boolean {
    const { queue, baseId } = this.#source;
    if (this.#bodiesChange !== 'none') {
      if (out.isFull) return false;
      const key = encodePageKey(queue, baseId, ROW_KIND.bodies);
      if (this.#bodiesChange === 'put') this.#writeBodies((bytes) => out.reserve(key, bytes));
      else out.delete(key);
      this.#bodiesChange = 'none';
    }
    if (this.#statesChange !== 'none') {
      if (out.isFull) return false;
      if (this.#statesChange === 'put')
        out.put(encodePageKey(queue, baseId, ROW_KIND.states), this.#capturedStates ?? this.#encodeCurrentStates());
      else out.delete(encodePageKey(queue, baseId, ROW_KIND.states));
    }
    return true;
  }

  /** Bodies are in the order of their slots, but bodies of removed messages may be between them. */
  #writeBodies(allocate: (bytes: number) => Buffer): void {
    const { index, arena } = this.#source;
    const writer = new BodiesRowWriter(this.#slotCount, this.#bytes, allocate);
    let start = 0;
    let end = 0;
    for (let slot = 0; slot < this.#slotCount; slot++) {
      const length = index.get(slot, BODY_LENGTH);
      const arenaOffset = index.get(slot, BODY_OFFSET);
      writer.addHeader(index.get(slot, ID_OFFSET), length);
      if (arenaOffset !== end) {
        writer.appendBodies(arena.slice(start, end - start));
        start = arenaOffset;
      }
      end = arenaOffset + length;
    }
    writer.appendBodies(arena.slice(start, end - start));
  }

  #encodeCurrentStates(): Buffer {
    return encodeStatesRow(this.#source.index, this.#slotCount);
  }
}
