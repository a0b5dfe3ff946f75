/**
 * The rows of a message page that a checkpoint must write, as they were when the checkpoint began. Bodies are immutable
 * and stay in the arena until they are written. Message states are copied just before the first change.
 */
import type { RowSink } from '../../engine/tables/row-store.js';
import type { BodyArena } from './arena.js';
import { BODY_LENGTH_COLUMN, BODY_OFFSET_COLUMN, ID_OFFSET_COLUMN, type PageIndex } from './page-index.js';
import { BodiesRowWriter, encodePageKey, encodeStatesRow, ROW_KIND } from './row-formats.js';

export type PageRowChange = 'none' | 'put' | 'delete';

export interface PageSource {
  readonly backlogName: string;
  readonly baseId: number;
  readonly index: PageIndex;
  readonly arena: BodyArena;
}

export class PageChanges {
  readonly #source: PageSource;
  readonly #slotCount: number;
  readonly #bytes: number;
  #bodiesChange: PageRowChange;
  readonly #statesChange: PageRowChange;
  #capturedStates: Buffer | undefined;

  /** If the bodies row is written, all `slotCount` slots must hold a message, and `bytes` is their total body size. */
  constructor(source: PageSource, slotCount: number, bytes: number, bodies: PageRowChange, states: PageRowChange) {
    this.#source = source;
    this.#slotCount = slotCount;
    this.#bytes = bytes;
    this.#bodiesChange = bodies;
    this.#statesChange = states;
  }

  /** Must be called before a message state changes, so that the checkpoint writes the earlier states. */
  captureStates(): void {
    if (this.#statesChange === 'put') this.#capturedStates ??= this.#encodeCurrentStates();
  }

  /** Writes the pending rows until `out` is full. Returns true if all rows have been written. */
  writeRows(out: RowSink): boolean {
    const { backlogName, baseId } = this.#source;
    if (this.#bodiesChange !== 'none') {
      if (out.isFull) return false;
      const key = encodePageKey(backlogName, baseId, ROW_KIND.bodies);
      if (this.#bodiesChange === 'put') this.#writeBodies((bytes) => out.reserve(key, bytes));
      else out.delete(key);
      this.#bodiesChange = 'none';
    }
    if (this.#statesChange !== 'none') {
      if (out.isFull) return false;
      const key = encodePageKey(backlogName, baseId, ROW_KIND.states);
      if (this.#statesChange === 'put') out.put(key, this.#capturedStates ?? this.#encodeCurrentStates());
      else out.delete(key);
    }
    return true;
  }

  /** Copies bodies in contiguous ranges: they are in slot order, but removed messages can leave gaps between them. */
  #writeBodies(allocate: (bytes: number) => Buffer): void {
    const { index, arena } = this.#source;
    const writer = new BodiesRowWriter(this.#slotCount, this.#bytes, allocate);
    let start = 0;
    let end = 0;
    for (let slot = 0; slot < this.#slotCount; slot++) {
      const length = index.get(slot, BODY_LENGTH_COLUMN);
      const arenaOffset = index.get(slot, BODY_OFFSET_COLUMN);
      writer.addHeader(index.get(slot, ID_OFFSET_COLUMN), length);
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
