/**
 * The stored formats of a message page: a bodies row, written while its messages are new, and a states row, written
 * once any message state has changed. The first byte of each row is its format number, counted per kind of row.
 */
import { tupleKey } from '../../engine/tables/table-keys.js';
import { DUE_TIME_COLUMN, EXPIRY_COLUMN, HOLDER_COLUMN, type PageIndex, STATE_BITS_COLUMN } from './page-index.js';
import { isValidStateBits, NEW_MESSAGE_BITS, REMOVED_BITS } from './state-bits.js';

/** Synchronously reads a row from the state store. Returns undefined if the row does not exist. */
export type ReadStoredRow = (key: Buffer) => Buffer | undefined;

/** The key of a message page's row: (backlog name, base ID of the page, kind of row). */
export const PAGE_KEY = tupleKey('string', 'number', 'number');

export const ROW_KIND = { bodies: 0, states: 1 } as const;
export type PageRowKind = (typeof ROW_KIND)[keyof typeof ROW_KIND];

const BODIES_FORMAT = 1;
/** Format of a states row with one bit per message, which is set if the message was removed. */
const REMOVED_BITMAP_FORMAT = 1;
const STATE_BITS_FORMAT = 2;
/** Format of a states row with the state bits of all messages, followed by their time columns. */
const STATES_WITH_TIMES_FORMAT = 3;

/** The header of a bodies row: the format number (1 byte) and the message count (2 bytes). */
const BODIES_HEADER_BYTES = 3;
const UINT32_BYTES = 4;
const TIME_COLUMNS = [DUE_TIME_COLUMN, HOLDER_COLUMN, EXPIRY_COLUMN] as const;
const TIME_BYTES = 8;
/** Bytes per message in a bodies row, excluding the body: its ID offset and its body length. */
export const MESSAGE_HEADER_BYTES = 2 * UINT32_BYTES;

export function encodePageKey(queue: string, baseId: number, kind: PageRowKind): Buffer {
  return PAGE_KEY.encode([queue, baseId, kind]);
}

/** Writes a bodies row: header, ID offsets, body lengths, then the bodies. */
export class BodiesRowWriter {
  readonly #rowBytes: Buffer;
  readonly #idToLengthOffset: number;
  #headerPosition = BODIES_HEADER_BYTES;
  #bodyPosition: number;

  /** `count` is the number of messages, and `bytes` is the total size of their bodies. */
  constructor(count: number, bytes: number, allocate: (bytes: number) => Buffer) {
    const bodiesStart = BODIES_HEADER_BYTES + count * MESSAGE_HEADER_BYTES;
    this.#rowBytes = allocate(bodiesStart + bytes);
    this.#idToLengthOffset = count * UINT32_BYTES;
    this.#bodyPosition = bodiesStart;
    this.#rowBytes[0] = BODIES_FORMAT;
    this.#rowBytes.writeUInt16LE(count, 1);
  }

  addHeader(idOffset: number, length: number): void {
    const headerPosition = this.#headerPosition;
    this.#rowBytes.writeUInt32LE(idOffset, headerPosition);
    this.#rowBytes.writeUInt32LE(length, headerPosition + this.#idToLengthOffset);
    this.#headerPosition = headerPosition + UINT32_BYTES;
  }

  appendBodies(bodies: Buffer): void {
    this.#bodyPosition += bodies.copy(this.#rowBytes, this.#bodyPosition);
  }
}

export class BodiesRow {
  readonly count: number;
  /** All message bodies concatenated, as a slice of the row. */
  readonly bodies: Buffer;
  /** A restart reads the header of every message, and a Buffer's methods would validate each offset. */
  readonly #rowView: DataView;

  /** @throws Error if `value` is not a valid bodies row in a supported format */
  constructor(value: Buffer) {
    checkFormat(value, BODIES_FORMAT, 'messages are');
    const count = value.length < BODIES_HEADER_BYTES ? 0 : value.readUInt16LE(1);
    const start = BODIES_HEADER_BYTES + count * MESSAGE_HEADER_BYTES;
    if (count === 0 || start > value.length) throw new Error('a row of messages is truncated');
    this.count = count;
    this.#rowView = new DataView(value.buffer, value.byteOffset, start);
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
    return this.#rowView.getUint32(BODIES_HEADER_BYTES + slot * UINT32_BYTES, true);
  }

  bodyLengthAt(slot: number): number {
    return this.#rowView.getUint32(BODIES_HEADER_BYTES + (this.count + slot) * UINT32_BYTES, true);
  }
}

/** Encodes the states row for `count` slots, in the older one-bit format if all messages are new or removed. */
export function encodeStatesRow(index: PageIndex, count: number): Buffer {
  let format = REMOVED_BITMAP_FORMAT;
  for (let slot = 0; slot < count; slot++) {
    const bits = index.get(slot, STATE_BITS_COLUMN);
    if (bits === REMOVED_BITS || bits === NEW_MESSAGE_BITS) continue;
    format = STATE_BITS_FORMAT;
    if (!index.hasTimes) break;
    if (TIME_COLUMNS.some((column) => index.getTime(slot, column) > 0)) {
      format = STATES_WITH_TIMES_FORMAT;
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
    const bits = index.get(slot, STATE_BITS_COLUMN);
    value.writeUInt32LE(bits, 1 + slot * UINT32_BYTES);
    if (format === STATES_WITH_TIMES_FORMAT && bits !== REMOVED_BITS)
      for (const column of TIME_COLUMNS)
        value.writeDoubleLE(index.getTime(slot, column), timePosition(count, slot, column));
  }
  return value;
}

/** Calls `visit` with the state of each of `count` messages. Throws if the row is malformed or its format unknown. */
export function decodeStatesRow(
  value: Buffer,
  count: number,
  visit: (slot: number, bits: number, due: number, holder: number, expiry: number) => void,
): void {
  const format = value[0];
  if (format !== REMOVED_BITMAP_FORMAT && format !== STATE_BITS_FORMAT && format !== STATES_WITH_TIMES_FORMAT)
    throw new Error(
      `message states are stored in format ${format}; this version reads formats up to ${STATES_WITH_TIMES_FORMAT}`,
    );
  const bitsBytes = count * UINT32_BYTES;
  const timesBytes = format === STATES_WITH_TIMES_FORMAT ? count * TIME_COLUMNS.length * TIME_BYTES : 0;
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
      visit(slot, isRemoved ? REMOVED_BITS : NEW_MESSAGE_BITS, 0, 0, 0);
      continue;
    }
    const bits = value.readUInt32LE(1 + slot * UINT32_BYTES);
    if (!isValidStateBits(bits)) throw new Error(`a row of message states has the invalid state bits ${bits}`);
    visit(slot, bits, readTime(slot, DUE_TIME_COLUMN), readTime(slot, HOLDER_COLUMN), readTime(slot, EXPIRY_COLUMN));
  }
}

function timePosition(count: number, slot: number, column: number): number {
  return 1 + count * UINT32_BYTES + (slot * TIME_COLUMNS.length + column) * TIME_BYTES;
}

function encodeRemovedBitmap(index: PageIndex, count: number): Buffer {
  const value = Buffer.alloc(1 + ((count + 7) >>> 3));
  value[0] = REMOVED_BITMAP_FORMAT;
  for (let slot = 0; slot < count; slot++) {
    if (index.get(slot, STATE_BITS_COLUMN) !== REMOVED_BITS) continue;
    const byteIndex = 1 + (slot >>> 3);
    value[byteIndex] = (value[byteIndex] as number) | (1 << (slot & 7));
  }
  return value;
}

function checkFormat(value: Buffer, expected: number, subject: string): void {
  if (value[0] !== expected)
    throw new Error(`${subject} stored in format ${value[0]}; this version reads format ${expected}`);
}
