/**
 * The rows of messages in the state store. A chunk has one row with the bodies, written when its messages are new and then left alone, and one with the states
 * of the messages, once some of them have changed.
 */
import { tupleKey } from '../keys.js';
import { DUE_TIME, EXPIRY, HOLDER, type PageIndex, STATE_BITS } from './row-index.js';
import { isValidStateBits, NEW_BITS, REMOVED_BITS } from './states.js';

/** Reads the value of a row in the state store, synchronously; undefined when there is no such row. */
export type ReadStoredRow = (key: Buffer) => Buffer | undefined;

/** (queue, base of the chunk, kind of row). */
export const PAGE_KEY = tupleKey('string', 'number', 'number');

/** The kinds of rows of a chunk, in the order of their keys. */
export const ROW_KIND = { bodies: 0, states: 1 } as const;
export type PageRowKind = (typeof ROW_KIND)[keyof typeof ROW_KIND];

/** The first byte of a value tells its format. Each kind of row has formats of its own. Format of a row of bodies. */
const BODIES_FORMAT = 1;
/** Format of a row of states: a bit for each message tells whether it was removed. */
const REMOVED_BITMAP_FORMAT = 1;
/** Format of a row of states: the state word of each message. */
const STATE_BITS_FORMAT = 2;
/** Format of a row of states: the state words of all messages, then their times (row-index.ts). */
const STATE_TIMES_FORMAT = 3;

/** The format and the number of messages. */
const HEADER_BYTES = 3;
/** Bytes of a number in a column. */
const UINT32_BYTES = 4;
/** The times of a message, 8 bytes each. */
const TIME_COLUMNS = [DUE_TIME, HOLDER, EXPIRY] as const;
const TIME_BYTES = 8;
/** Bytes for each message before the bodies: its id, counted from the base, and the length of its body. */
export const MESSAGE_HEADER_BYTES = 2 * UINT32_BYTES;

/** The key of a chunk's row, in a buffer of its own. */
export function encodePageKey(queue: string, baseId: number, kind: PageRowKind): Buffer {
  return PAGE_KEY.encode([queue, baseId, kind]);
}

/** Writes a row of bodies: head, ids, lengths, bodies. `count` is the number of messages, `bytes` the length of all bodies. */
export class BodiesRowWriter {
  readonly #value: Buffer;
  readonly #lengthsDistance: number;
  #headerPosition = HEADER_BYTES;
  #bodyPosition: number;

  /** `room` returns memory of the wanted size. */
  constructor(count: number, bytes: number, allocate: (bytes: number) => Buffer) {
    const bodiesStart = HEADER_BYTES + count * MESSAGE_HEADER_BYTES;
    this.#value = allocate(bodiesStart + bytes);
    this.#lengthsDistance = count * UINT32_BYTES;
    this.#bodyPosition = bodiesStart;
    this.#value[0] = BODIES_FORMAT;
    this.#value.writeUInt16LE(count, 1);
  }

  /** Adds the id and the length of the next message. */
  addHeader(idOffset: number, length: number): void {
    const headerPosition = this.#headerPosition;
    this.#value.writeUInt32LE(idOffset, headerPosition);
    this.#value.writeUInt32LE(length, headerPosition + this.#lengthsDistance);
    this.#headerPosition = headerPosition + UINT32_BYTES;
  }

  /** Adds the next bodies, of one message or of several. */
  appendBodies(bodies: Buffer): void {
    this.#bodyPosition += bodies.copy(this.#value, this.#bodyPosition);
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
    checkFormat(value, BODIES_FORMAT, 'messages are');
    const count = value.length < HEADER_BYTES ? 0 : value.readUInt16LE(1);
    const start = HEADER_BYTES + count * MESSAGE_HEADER_BYTES;
    if (count === 0 || start > value.length) throw new Error('a row of messages is truncated');
    this.count = count;
    this.#value = value;
    this.bodies = value.subarray(start);
    let bytes = 0;
    for (let slot = 0; slot < count; slot++) {
      if (slot > 0 && this.idOffsetAt(slot) <= this.idOffsetAt(slot - 1))
        throw new Error('a row of messages is out of order');
      bytes += this.bodyLengthAt(slot);
    }
    if (bytes !== this.bodies.length)
      throw new Error(`a stored row of queue messages has ${this.bodies.length} bytes of bodies instead of ${bytes}`);
  }

  idOffsetAt(slot: number): number {
    return this.#value.readUInt32LE(HEADER_BYTES + slot * UINT32_BYTES);
  }

  bodyLengthAt(slot: number): number {
    return this.#value.readUInt32LE(HEADER_BYTES + (this.count + slot) * UINT32_BYTES);
  }
}

/**
 * The row of states for the first `count` messages of an index. While each message is either new or removed, one bit for each is enough: earlier releases can
 * read that too.
 */
export function encodeStatesRow(index: PageIndex, count: number): Buffer {
  let format = REMOVED_BITMAP_FORMAT;
  for (let slot = 0; slot < count; slot++) {
    const bits = index.get(slot, STATE_BITS);
    if (bits === REMOVED_BITS || bits === NEW_BITS) continue;
    format = STATE_BITS_FORMAT;
    if (!index.hasTimes) break;
    if (TIME_COLUMNS.some((column) => index.getTime(slot, column) > 0)) {
      format = STATE_TIMES_FORMAT;
      break;
    }
  }
  if (format === REMOVED_BITMAP_FORMAT) return encodeRemovedBitmap(index, count);
  const timesStart = 1 + count * UINT32_BYTES;
  const value = Buffer.alloc(
    format === STATE_BITS_FORMAT ? timesStart : timesStart + count * TIME_COLUMNS.length * TIME_BYTES,
  );
  value[0] = format;
  for (let slot = 0; slot < count; slot++) {
    const bits = index.get(slot, STATE_BITS);
    value.writeUInt32LE(bits, 1 + slot * UINT32_BYTES);
    if (format === STATE_TIMES_FORMAT && bits !== REMOVED_BITS)
      for (const column of TIME_COLUMNS)
        value.writeDoubleLE(index.getTime(slot, column), timePosition(count, slot, column));
  }
  return value;
}

/** Calls `visit` with the state word and the times of each of `count` messages. @throws Error when the value is no row of states, or has another format */
export function decodeStatesRow(
  value: Buffer,
  count: number,
  visit: (slot: number, bits: number, due: number, holder: number, expiry: number) => void,
): void {
  const format = value[0];
  if (format !== REMOVED_BITMAP_FORMAT && format !== STATE_BITS_FORMAT && format !== STATE_TIMES_FORMAT)
    throw new Error(
      `message states are stored in format ${format}; this version reads formats up to ${STATE_TIMES_FORMAT}`,
    );
  const bitsBytes = count * UINT32_BYTES;
  const timesBytes = format === STATE_TIMES_FORMAT ? count * TIME_COLUMNS.length * TIME_BYTES : 0;
  const bytes = format === REMOVED_BITMAP_FORMAT ? (count + 7) >>> 3 : bitsBytes + timesBytes;
  if (value.length !== 1 + bytes) throw new Error(`a row of message states has the wrong length for ${count} messages`);
  const readTime = (slot: number, column: (typeof TIME_COLUMNS)[number]) => {
    const milliseconds = timesBytes === 0 ? 0 : value.readDoubleLE(timePosition(count, slot, column));
    if (!Number.isSafeInteger(milliseconds) || milliseconds < 0)
      throw new Error(`a row of message states has the invalid time ${milliseconds}`);
    return milliseconds;
  };
  for (let slot = 0; slot < count; slot++) {
    if (format === REMOVED_BITMAP_FORMAT) {
      const isRemoved = ((value[1 + (slot >>> 3)] as number) & (1 << (slot & 7))) !== 0;
      visit(slot, isRemoved ? REMOVED_BITS : NEW_BITS, 0, 0, 0);
      continue;
    }
    const bits = value.readUInt32LE(1 + slot * UINT32_BYTES);
    if (!isValidStateBits(bits)) throw new Error(`a row of message states has the invalid state bits ${bits}`);
    visit(slot, bits, readTime(slot, DUE_TIME), readTime(slot, HOLDER), readTime(slot, EXPIRY));
  }
}

/** Where a time of a message is in a row of `count` messages. */
function timePosition(count: number, slot: number, column: number): number {
  return 1 + count * UINT32_BYTES + (slot * TIME_COLUMNS.length + column) * TIME_BYTES;
}

function encodeRemovedBitmap(index: PageIndex, count: number): Buffer {
  const value = Buffer.alloc(1 + ((count + 7) >>> 3));
  value[0] = REMOVED_BITMAP_FORMAT;
  for (let slot = 0; slot < count; slot++) {
    if (index.get(slot, STATE_BITS) !== REMOVED_BITS) continue;
    const byteIndex = 1 + (slot >>> 3);
    value[byteIndex] = (value[byteIndex] as number) | (1 << (slot & 7));
  }
  return value;
}

/** @throws Error */
function checkFormat(value: Buffer, expected: number, subject: string): void {
  if (value[0] !== expected)
    throw new Error(`${subject} stored in format ${value[0]}; this version reads format ${expected}`);
}
