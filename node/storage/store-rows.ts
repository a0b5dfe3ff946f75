/** The format of rows, heads and the format version in a state store: each space has its own range of keys, and values are stored with a checksum. */
import { crc32 } from 'node:zlib';
import { StorageError } from './errors.js';

/** Version of the format in this file. */
export const STORE_FORMAT = 1;

/** Greatest number of a space. */
const SPACE_MAX = 2 ** 48 - 1;

/** First byte of a key. */
const KIND = { format: 1, head: 2, row: 3 } as const;

const SPACE_BYTES = 6;
const ROW_PREFIX_BYTES = 1 + SPACE_BYTES;
const CRC_BYTES = 4;

/** The key of the format version. */
export const FORMAT_KEY = Buffer.from([KIND.format]);

/** Keys from `start` on and before `end`. */
export interface KeyRange {
  readonly start: Buffer;
  readonly end: Buffer;
}

/** Keys of all heads, and of all rows. */
export const HEAD_RANGE: KeyRange = { start: Buffer.from([KIND.head]), end: Buffer.from([KIND.head + 1]) };
export const ROW_RANGE: KeyRange = { start: Buffer.from([KIND.row]), end: Buffer.from([KIND.row + 1]) };

export function headKey(group: string): Buffer {
  return Buffer.concat([HEAD_RANGE.start, Buffer.from(group)]);
}

/** The group of a head's key. */
export function groupOf(stored: Buffer): string {
  return stored.toString('utf8', 1);
}

/** @throws RangeError for a space that is no integer of 0 to SPACE_MAX */
export function rowKey(space: number, key: Buffer): Buffer {
  const stored = Buffer.allocUnsafe(ROW_PREFIX_BYTES + key.length);
  stored[0] = KIND.row;
  stored.writeUIntBE(space, 1, SPACE_BYTES);
  key.copy(stored, ROW_PREFIX_BYTES);
  return stored;
}

/** The space of a row's key. */
export function spaceOf(stored: Buffer): number {
  return stored.readUIntBE(1, SPACE_BYTES);
}

/** The key of a row without its space; a view. */
export function keyOf(stored: Buffer): Buffer {
  return stored.subarray(ROW_PREFIX_BYTES);
}

/** Keys of all rows of a space behind `after`; null: of all rows. */
export function rangeBehind(space: number, after: Buffer | null): KeyRange {
  // No key can sort between a key and the same key followed by a zero.
  const start = after === null ? rowKey(space, NO_KEY) : Buffer.concat([rowKey(space, after), ZERO]);
  return { start, end: space === SPACE_MAX ? ROW_RANGE.end : rowKey(space + 1, NO_KEY) };
}

const NO_KEY = Buffer.alloc(0);
const ZERO = Buffer.alloc(1);

/** A value with a checksum of its key and itself, so that a row in the wrong place is noticed too. */
export function seal(stored: Buffer, value: Buffer, into = Buffer.allocUnsafe(sealedBytes(value))): Buffer {
  into.writeUInt32BE(crc32(value, crc32(stored)), 0);
  value.copy(into, CRC_BYTES);
  return into;
}

export function sealedBytes(value: Buffer): number {
  return CRC_BYTES + value.length;
}

/** The value in what `seal` returned; a view. @throws StorageError ROT when the value is damaged or belongs to another key */
export function unseal(stored: Buffer, sealed: Buffer, path: string): Buffer {
  const value = sealed.subarray(CRC_BYTES);
  if (sealed.length < CRC_BYTES || sealed.readUInt32BE(0) !== crc32(value, crc32(stored)))
    throw new StorageError('ROT', path, 0, `row ${stored.toString('hex', 0, 32)} fails its checksum`);
  return value;
}
