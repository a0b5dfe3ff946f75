/** The index of a chunk: its messages as numbers in one typed array, so that no message has an object of its own on the heap. */
import { NEW_BITS, REMOVED_BITS } from './states.js';

/** Columns that every message has, 32 bits each. The id, counted from the base of the chunk. */
export const ID_OFFSET = 0;
/** Bytes of the body. */
export const BODY_LENGTH = 1;
/** Where the body is in the arena, while the bodies are in memory. */
export const BODY_OFFSET = 2;
/** The state word (states.ts). */
export const STATE_BITS = 3;

/** Columns that some messages have in addition, 64 bits each. The cluster time at which the state changes by itself, ms; 0: never. */
export const DUE_TIME = 0;
/** The session of the worker that has the message; for a message that repeats, its interval in ms. */
export const HOLDER = 1;
/** When the message expires unless somebody has it, cluster time in ms; for a message that repeats, how many ms after it appeared. 0: never. */
export const EXPIRY = 2;

/** The greatest offset that a column can hold. */
export const ID_OFFSET_MAX = 0xffffffff;

type IndexColumn = typeof ID_OFFSET | typeof BODY_LENGTH | typeof BODY_OFFSET | typeof STATE_BITS;

type TimeColumn = typeof DUE_TIME | typeof HOLDER | typeof EXPIRY;

const COLUMN_COUNT = 4;
/** Numbers of 64 bits for each message that has times. */
const TIME_COLUMN_COUNT = 3;
/** Room for messages at first; then it doubles. V8 keeps this few numbers in the array object itself. */
const SLOTS_MIN = 4;
/** When removed messages are taken out, the room shrinks if it is at least this many times what the remaining messages need. */
const SHRINK_FACTOR = 4;
const NO_COLUMNS = new Uint32Array(0);
const NO_TIMES = new Float64Array(0);

/** Messages by their slots 0, 1, 2, ..., ascending by offset, including removed ones. */
export class PageIndex {
  /** Number of slots. */
  slotCount = 0;
  readonly #usage: { indexBytes: number };
  #columns = NO_COLUMNS;
  /** Empty until a message has a time. */
  #times = NO_TIMES;

  /** `books` counts the memory. */
  constructor(usage: { indexBytes: number }) {
    this.#usage = usage;
  }

  get(slot: number, column: IndexColumn): number {
    return this.#columns[slot * COLUMN_COUNT + column] as number;
  }

  set(slot: number, column: IndexColumn, value: number): void {
    this.#columns[slot * COLUMN_COUNT + column] = value;
  }

  /** True when some messages may have times. */
  get hasTimes(): boolean {
    return this.#times.length > 0;
  }

  getTime(slot: number, column: TimeColumn): number {
    return this.#times.length === 0 ? 0 : (this.#times[slot * TIME_COLUMN_COUNT + column] as number);
  }

  setTime(slot: number, column: TimeColumn, value: number): void {
    if (this.#times.length === 0) {
      if (value === 0) return;
      this.#times = new Float64Array((this.#columns.length / COLUMN_COUNT) * TIME_COLUMN_COUNT);
      this.#usage.indexBytes += this.#times.byteLength;
    }
    this.#times[slot * TIME_COLUMN_COUNT + column] = value;
  }

  /** Adds a message behind the others. */
  add(idOffset: number, length: number, bodyOffset: number): void {
    const start = this.slotCount * COLUMN_COUNT;
    if (start >= this.#columns.length) this.reserve(Math.max(2 * this.slotCount, SLOTS_MIN));
    const columns = this.#columns;
    columns[start + ID_OFFSET] = idOffset;
    columns[start + BODY_LENGTH] = length;
    columns[start + BODY_OFFSET] = bodyOffset;
    columns[start + STATE_BITS] = NEW_BITS;
    this.slotCount++;
  }

  /** The slot of the message with that offset, or -1. */
  find(idOffset: number): number {
    // Offsets rise by at least one, so the message cannot be behind the slot with that number, and is mostly right there.
    let high = Math.min(this.slotCount - 1, idOffset);
    if (high < 0) return -1;
    let low = this.get(high, ID_OFFSET) === idOffset ? high : 0;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.get(middle, ID_OFFSET) < idOffset) low = middle + 1;
      else high = middle;
    }
    return this.get(low, ID_OFFSET) === idOffset ? low : -1;
  }

  /** Takes out removed messages: the others move up. */
  compact(): void {
    const columns = this.#columns;
    const times = this.#times;
    let liveCount = 0;
    for (let slot = 0; slot < this.slotCount; slot++) {
      if (this.get(slot, STATE_BITS) === REMOVED_BITS) continue;
      if (liveCount < slot) {
        columns.copyWithin(liveCount * COLUMN_COUNT, slot * COLUMN_COUNT, (slot + 1) * COLUMN_COUNT);
        if (times.length > 0)
          times.copyWithin(liveCount * TIME_COLUMN_COUNT, slot * TIME_COLUMN_COUNT, (slot + 1) * TIME_COLUMN_COUNT);
      }
      liveCount++;
    }
    this.slotCount = liveCount;
    times.fill(0, liveCount * TIME_COLUMN_COUNT);
    if (columns.length >= SHRINK_FACTOR * Math.max(liveCount, SLOTS_MIN) * COLUMN_COUNT)
      this.#resize(Math.max(liveCount, SLOTS_MIN));
  }

  /** Makes room for that many messages. */
  reserve(capacity: number): void {
    if (capacity * COLUMN_COUNT > this.#columns.length) this.#resize(capacity);
  }

  /** Gives the memory back. No messages are left. */
  clear(): void {
    this.#usage.indexBytes -= this.#columns.byteLength + this.#times.byteLength;
    this.#columns = NO_COLUMNS;
    this.#times = NO_TIMES;
    this.slotCount = 0;
  }

  #resize(capacity: number): void {
    const columns = new Uint32Array(capacity * COLUMN_COUNT);
    columns.set(this.#columns.subarray(0, columns.length));
    this.#usage.indexBytes += columns.byteLength - this.#columns.byteLength;
    this.#columns = columns;
    if (!this.hasTimes) return;
    const times = new Float64Array(capacity * TIME_COLUMN_COUNT);
    times.set(this.#times.subarray(0, times.length));
    this.#usage.indexBytes += times.byteLength - this.#times.byteLength;
    this.#times = times;
  }
}
