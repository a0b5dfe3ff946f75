/** The index of a message page. It stores messages as columns of typed arrays, to avoid a heap object per message. */
import { NEW_MESSAGE_BITS, REMOVED_BITS } from './state-bits.js';

/** 32-bit column: the message ID minus the base ID of the page. */
export const ID_OFFSET_COLUMN = 0;
export const BODY_LENGTH_COLUMN = 1;
/** 32-bit column: the offset of the message body in the arena. Valid only while the page's bodies are in memory. */
export const BODY_OFFSET_COLUMN = 2;
export const STATE_BITS_COLUMN = 3;

/** Optional 64-bit column: when the message's timer fires, in ms on the clock of its state. 0: never. */
export const DUE_TIME_COLUMN = 0;
/** Optional 64-bit column: the session of an in-flight message, or the interval of a recurring message in ms. */
export const HOLDER_COLUMN = 1;
/** Optional 64-bit column: when an undelivered message expires (ms, 0: never), or the TTL of recurring copies. */
export const EXPIRY_COLUMN = 2;

export const ID_OFFSET_MAX = 0xffffffff;

type IndexColumn =
  typeof ID_OFFSET_COLUMN | typeof BODY_LENGTH_COLUMN | typeof BODY_OFFSET_COLUMN | typeof STATE_BITS_COLUMN;

type TimeColumn = typeof DUE_TIME_COLUMN | typeof HOLDER_COLUMN | typeof EXPIRY_COLUMN;

const COLUMN_COUNT = 4;
const TIME_COLUMN_COUNT = 3;
/** Initial capacity of a page index, in messages. V8 stores a typed array this small inline in its object. */
const SLOTS_MIN = 4;
/** Compaction shrinks the arrays if their capacity is at least this multiple of the remaining messages. */
const SHRINK_CAPACITY_RATIO = 4;
const NO_COLUMNS = new Uint32Array(0);
const NO_TIMES = new Float64Array(0);

/** A page's message slots, numbered from 0 in ID order. Removed messages keep their slots until `compact` runs. */
export class PageIndex {
  slotCount = 0;
  readonly #usage: { indexBytes: number };
  #columns = NO_COLUMNS;
  /** The optional 64-bit columns. Allocated when the first message needs one. */
  #times = NO_TIMES;

  constructor(usage: { indexBytes: number }) {
    this.#usage = usage;
  }

  get(slot: number, column: IndexColumn): number {
    return this.#columns[slot * COLUMN_COUNT + column] as number;
  }

  set(slot: number, column: IndexColumn, value: number): void {
    this.#columns[slot * COLUMN_COUNT + column] = value;
  }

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

  add(idOffset: number, length: number, bodyOffset: number): void {
    const start = this.slotCount * COLUMN_COUNT;
    if (start >= this.#columns.length) this.reserve(Math.max(2 * this.slotCount, SLOTS_MIN));
    const columns = this.#columns;
    columns[start + ID_OFFSET_COLUMN] = idOffset;
    columns[start + BODY_LENGTH_COLUMN] = length;
    columns[start + BODY_OFFSET_COLUMN] = bodyOffset;
    columns[start + STATE_BITS_COLUMN] = NEW_MESSAGE_BITS;
    this.slotCount++;
  }

  /** Returns the slot of the message with this ID offset, or -1. */
  find(idOffset: number): number {
    // ID offsets strictly increase, so a message's slot is at most its ID offset, and usually equals it.
    let high = Math.min(this.slotCount - 1, idOffset);
    if (high < 0) return -1;
    let low = this.get(high, ID_OFFSET_COLUMN) === idOffset ? high : 0;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.get(middle, ID_OFFSET_COLUMN) < idOffset) low = middle + 1;
      else high = middle;
    }
    return this.get(low, ID_OFFSET_COLUMN) === idOffset ? low : -1;
  }

  /** Drops the slots of removed messages, which renumbers the remaining slots. */
  compact(): void {
    const columns = this.#columns;
    const times = this.#times;
    let liveCount = 0;
    for (let slot = 0; slot < this.slotCount; slot++) {
      if (this.get(slot, STATE_BITS_COLUMN) === REMOVED_BITS) continue;
      if (liveCount < slot) {
        columns.copyWithin(liveCount * COLUMN_COUNT, slot * COLUMN_COUNT, (slot + 1) * COLUMN_COUNT);
        if (times.length > 0)
          times.copyWithin(liveCount * TIME_COLUMN_COUNT, slot * TIME_COLUMN_COUNT, (slot + 1) * TIME_COLUMN_COUNT);
      }
      liveCount++;
    }
    this.slotCount = liveCount;
    times.fill(0, liveCount * TIME_COLUMN_COUNT);
    if (columns.length >= SHRINK_CAPACITY_RATIO * Math.max(liveCount, SLOTS_MIN) * COLUMN_COUNT)
      this.#resize(Math.max(liveCount, SLOTS_MIN));
  }

  reserve(capacity: number): void {
    if (capacity * COLUMN_COUNT > this.#columns.length) this.#resize(capacity);
  }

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
