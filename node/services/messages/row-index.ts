/** The index of a chunk: its messages as numbers in one typed array, so that no message has an object of its own on the heap. */
import { GONE, NEW } from './states.js';

/** Columns that every message has, 32 bits each. The id, counted from the base of the chunk. */
export const OFFSET = 0;
/** Bytes of the body. */
export const LENGTH = 1;
/** Where the body is in the arena, while the bodies are in memory. */
export const PLACE = 2;
/** The state word (states.ts). */
export const STATE = 3;

/** Columns that some messages have in addition, 64 bits each. The cluster time at which the state changes by itself, ms; 0: never. */
export const DUE = 0;
/** The session of the worker that has the message; for a message that repeats, its interval in ms. */
export const HOLDER = 1;
/** When the message expires unless somebody has it, cluster time in ms; for a message that repeats, how many ms after it appeared. 0: never. */
export const END = 2;

/** The greatest offset that a column can hold. */
export const OFFSET_MAX = 0xffffffff;

type Column = typeof OFFSET | typeof LENGTH | typeof PLACE | typeof STATE;

type Time = typeof DUE | typeof HOLDER | typeof END;

const WIDTH = 4;
/** Numbers of 64 bits for each message that has times. */
const TIMES = 3;
/** Room for messages at first; then it doubles. V8 keeps this few numbers in the array object itself. */
const ROWS_MIN = 4;
/** When removed messages are taken out, the room shrinks if it is at least this many times what the remaining messages need. */
const SPARE_MAX = 4;
const NOTHING = new Uint32Array(0);
const NO_TIMES = new Float64Array(0);

/** Messages by their slots 0, 1, 2, ..., ascending by offset, including removed ones. */
export class RowIndex {
  /** Number of slots. */
  rows = 0;
  readonly #books: { indexed: number };
  #numbers = NOTHING;
  /** Empty until a message has a time. */
  #times = NO_TIMES;

  /** `books` counts the memory. */
  constructor(books: { indexed: number }) {
    this.#books = books;
  }

  get(slot: number, column: Column): number {
    return this.#numbers[slot * WIDTH + column] as number;
  }

  set(slot: number, column: Column, value: number): void {
    this.#numbers[slot * WIDTH + column] = value;
  }

  /** True when some messages may have times. */
  get timed(): boolean {
    return this.#times.length > 0;
  }

  time(slot: number, column: Time): number {
    return this.#times.length === 0 ? 0 : (this.#times[slot * TIMES + column] as number);
  }

  setTime(slot: number, column: Time, value: number): void {
    if (this.#times.length === 0) {
      if (value === 0) return;
      this.#times = new Float64Array((this.#numbers.length / WIDTH) * TIMES);
      this.#books.indexed += this.#times.byteLength;
    }
    this.#times[slot * TIMES + column] = value;
  }

  /** Adds a message behind the others. */
  add(offset: number, length: number, place: number): void {
    const at = this.rows * WIDTH;
    if (at >= this.#numbers.length) this.reserve(Math.max(2 * this.rows, ROWS_MIN));
    const numbers = this.#numbers;
    numbers[at + OFFSET] = offset;
    numbers[at + LENGTH] = length;
    numbers[at + PLACE] = place;
    numbers[at + STATE] = NEW;
    this.rows++;
  }

  /** The slot of the message with that offset, or -1. */
  find(offset: number): number {
    // Offsets rise by at least one, so the message cannot be behind the slot with that number, and is mostly right there.
    let high = Math.min(this.rows - 1, offset);
    if (high < 0) return -1;
    let low = this.get(high, OFFSET) === offset ? high : 0;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.get(middle, OFFSET) < offset) low = middle + 1;
      else high = middle;
    }
    return this.get(low, OFFSET) === offset ? low : -1;
  }

  /** Takes out removed messages: the others move up. */
  compact(): void {
    const numbers = this.#numbers;
    const times = this.#times;
    let kept = 0;
    for (let slot = 0; slot < this.rows; slot++) {
      if (this.get(slot, STATE) === GONE) continue;
      if (kept < slot) {
        numbers.copyWithin(kept * WIDTH, slot * WIDTH, (slot + 1) * WIDTH);
        if (times.length > 0) times.copyWithin(kept * TIMES, slot * TIMES, (slot + 1) * TIMES);
      }
      kept++;
    }
    this.rows = kept;
    times.fill(0, kept * TIMES);
    if (numbers.length >= SPARE_MAX * Math.max(kept, ROWS_MIN) * WIDTH) this.#resize(Math.max(kept, ROWS_MIN));
  }

  /** Makes room for that many messages. */
  reserve(rows: number): void {
    if (rows * WIDTH > this.#numbers.length) this.#resize(rows);
  }

  /** Gives the memory back. No messages are left. */
  clear(): void {
    this.#books.indexed -= this.#numbers.byteLength + this.#times.byteLength;
    this.#numbers = NOTHING;
    this.#times = NO_TIMES;
    this.rows = 0;
  }

  #resize(rows: number): void {
    const numbers = new Uint32Array(rows * WIDTH);
    numbers.set(this.#numbers.subarray(0, numbers.length));
    this.#books.indexed += numbers.byteLength - this.#numbers.byteLength;
    this.#numbers = numbers;
    if (!this.timed) return;
    const times = new Float64Array(rows * TIMES);
    times.set(this.#times.subarray(0, times.length));
    this.#books.indexed += times.byteLength - this.#times.byteLength;
    this.#times = times;
  }
}
