/**
 * The rows of messages in the state store. A chunk has one row with the bodies, written when its messages are new and then left alone, and one with the states
 * of the messages, once some of them have changed.
 */
import { tupleKey } from '../keys.js';
import { DUE, END, HOLDER, type RowIndex, STATE } from './row-index.js';
import { GONE, isWord, NEW } from './states.js';

/** Reads the value of a row in the state store, synchronously; undefined when there is no such row. */
export type ReadRow = (key: Buffer) => Buffer | undefined;

/** (queue, base of the chunk, kind of row). */
export const CHUNK_KEY = tupleKey('string', 'number', 'number');

/** The kinds of rows of a chunk, in the order of their keys. */
export const KIND = { bodies: 0, states: 1 } as const;
export type Kind = (typeof KIND)[keyof typeof KIND];

/** The first byte of a value tells its format. Each kind of row has formats of its own. Format of a row of bodies. */
const BODIES_VERSION = 1;
/** Format of a row of states: a bit for each message tells whether it was removed. */
const GONE_BITS = 1;
/** Format of a row of states: the state word of each message. */
const STATE_WORDS = 2;
/** Format of a row of states: the state words of all messages, then their times (row-index.ts). */
const STATE_TIMES = 3;

/** The format and the number of messages. */
const HEAD_BYTES = 3;
/** Bytes of a number in a column. */
const NUMBER_BYTES = 4;
/** The times of a message, 8 bytes each. */
const TIME_COLUMNS = [DUE, HOLDER, END] as const;
const TIME_BYTES = 8;
/** Bytes for each message before the bodies: its id, counted from the base, and the length of its body. */
export const COLUMNS_BYTES = 2 * NUMBER_BYTES;

/** The key of a chunk's row, in a buffer of its own. */
export function chunkKey(queue: string, base: number, kind: Kind): Buffer {
  return CHUNK_KEY.encode([queue, base, kind]);
}

/** Writes a row of bodies: head, ids, lengths, bodies. `count` is the number of messages, `bytes` the length of all bodies. */
export class BodiesWriter {
  readonly #value: Buffer;
  readonly #lengths: number;
  #message = HEAD_BYTES;
  #at: number;

  /** `room` returns memory of the wanted size. */
  constructor(count: number, bytes: number, room: (bytes: number) => Buffer) {
    const bodies = HEAD_BYTES + count * COLUMNS_BYTES;
    this.#value = room(bodies + bytes);
    this.#lengths = count * NUMBER_BYTES;
    this.#at = bodies;
    this.#value[0] = BODIES_VERSION;
    this.#value.writeUInt16LE(count, 1);
  }

  /** Adds the id and the length of the next message. */
  add(offset: number, length: number): void {
    const message = this.#message;
    this.#value.writeUInt32LE(offset, message);
    this.#value.writeUInt32LE(length, message + this.#lengths);
    this.#message = message + NUMBER_BYTES;
  }

  /** Adds the next bodies, of one message or of several. */
  fill(bodies: Buffer): void {
    this.#at += bodies.copy(this.#value, this.#at);
  }
}

/** Reads a row of bodies. */
export class BodiesRow {
  /** Number of messages. */
  readonly count: number;
  /** All bodies, one after the other: a slice of the value. */
  readonly bodies: Buffer;
  readonly #value: Buffer;

  /** @throws Error when the value is no row of bodies, or has another format */
  constructor(value: Buffer) {
    checkVersion(value, BODIES_VERSION, 'messages are');
    const count = value.length < HEAD_BYTES ? 0 : value.readUInt16LE(1);
    const start = HEAD_BYTES + count * COLUMNS_BYTES;
    if (count === 0 || start > value.length) throw new Error('a row of messages is truncated');
    this.count = count;
    this.#value = value;
    this.bodies = value.subarray(start);
    let bytes = 0;
    for (let slot = 0; slot < count; slot++) {
      if (slot > 0 && this.offset(slot) <= this.offset(slot - 1)) throw new Error('a row of messages is out of order');
      bytes += this.length(slot);
    }
    if (bytes !== this.bodies.length)
      throw new Error(`a stored row of queue messages has ${this.bodies.length} bytes of bodies instead of ${bytes}`);
  }

  offset(slot: number): number {
    return this.#value.readUInt32LE(HEAD_BYTES + slot * NUMBER_BYTES);
  }

  length(slot: number): number {
    return this.#value.readUInt32LE(HEAD_BYTES + (this.count + slot) * NUMBER_BYTES);
  }
}

/**
 * The row of states for the first `count` messages of an index. While each message is either new or removed, one bit for each is enough: earlier releases can
 * read that too.
 */
export function statesValue(index: RowIndex, count: number): Buffer {
  let form = GONE_BITS;
  for (let slot = 0; slot < count; slot++) {
    const word = index.get(slot, STATE);
    if (word === GONE || word === NEW) continue;
    form = STATE_WORDS;
    if (!index.timed) break;
    if (TIME_COLUMNS.some((column) => index.time(slot, column) > 0)) {
      form = STATE_TIMES;
      break;
    }
  }
  if (form === GONE_BITS) return goneBits(index, count);
  const words = 1 + count * NUMBER_BYTES;
  const value = Buffer.alloc(form === STATE_WORDS ? words : words + count * TIME_COLUMNS.length * TIME_BYTES);
  value[0] = form;
  for (let slot = 0; slot < count; slot++) {
    const word = index.get(slot, STATE);
    value.writeUInt32LE(word, 1 + slot * NUMBER_BYTES);
    if (form === STATE_TIMES && word !== GONE)
      for (const column of TIME_COLUMNS) value.writeDoubleLE(index.time(slot, column), timeAt(count, slot, column));
  }
  return value;
}

/** Calls `visit` with the state word and the times of each of `count` messages. @throws Error when the value is no row of states, or has another format */
export function eachState(
  value: Buffer,
  count: number,
  visit: (slot: number, word: number, due: number, holder: number, end: number) => void,
): void {
  const form = value[0];
  if (form !== GONE_BITS && form !== STATE_WORDS && form !== STATE_TIMES)
    throw new Error(`message states are stored in format ${form}; this version reads formats up to ${STATE_TIMES}`);
  const words = count * NUMBER_BYTES;
  const times = form === STATE_TIMES ? count * TIME_COLUMNS.length * TIME_BYTES : 0;
  const bytes = form === GONE_BITS ? (count + 7) >>> 3 : words + times;
  if (value.length !== 1 + bytes) throw new Error(`a row of message states has the wrong length for ${count} messages`);
  const time = (slot: number, column: (typeof TIME_COLUMNS)[number]) => {
    const at = times === 0 ? 0 : value.readDoubleLE(timeAt(count, slot, column));
    if (!Number.isSafeInteger(at) || at < 0) throw new Error(`a row of message states has the invalid time ${at}`);
    return at;
  };
  for (let slot = 0; slot < count; slot++) {
    if (form === GONE_BITS) {
      const isGone = ((value[1 + (slot >>> 3)] as number) & (1 << (slot & 7))) !== 0;
      visit(slot, isGone ? GONE : NEW, 0, 0, 0);
      continue;
    }
    const word = value.readUInt32LE(1 + slot * NUMBER_BYTES);
    if (!isWord(word)) throw new Error(`a row of message states has the invalid state bits ${word}`);
    visit(slot, word, time(slot, DUE), time(slot, HOLDER), time(slot, END));
  }
}

/** Where a time of a message is in a row of `count` messages. */
function timeAt(count: number, slot: number, column: number): number {
  return 1 + count * NUMBER_BYTES + (slot * TIME_COLUMNS.length + column) * TIME_BYTES;
}

function goneBits(index: RowIndex, count: number): Buffer {
  const value = Buffer.alloc(1 + ((count + 7) >>> 3));
  value[0] = GONE_BITS;
  for (let slot = 0; slot < count; slot++) {
    if (index.get(slot, STATE) !== GONE) continue;
    const at = 1 + (slot >>> 3);
    value[at] = (value[at] as number) | (1 << (slot & 7));
  }
  return value;
}

/** @throws Error */
function checkVersion(value: Buffer, known: number, what: string): void {
  if (value[0] !== known) throw new Error(`${what} stored in format ${value[0]}; this version reads format ${known}`);
}
