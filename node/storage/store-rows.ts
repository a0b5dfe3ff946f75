/** The format of rows, heads and the format version in a state store: each space has its own range of keys, and values are stored with a checksum. */
import { crc32 } from 'node:zlib';
import { StorageError } from './errors.js';

/** Version of the format in this file. */
export const STORE_FORMAT_VERSION = 1;

/** Greatest number of a space. */
const KEY_SPACE_MAX = 2 ** 48 - 1;

/** First byte of a key. */
const KEY_KIND = { format: 1, metadata: 2, row: 3 } as const;

const SPACE_BYTES = 6;
const ROW_PREFIX_BYTES = 1 + SPACE_BYTES;
const CRC_BYTES = 4;

/** The key of the format version. */
export const FORMAT_KEY = Buffer.from([KEY_KIND.format]);

/** Keys from `start` on and before `end`. */
export interface KeyRange {
  readonly start: Buffer;
  readonly end: Buffer;
}

/** Keys of all heads, and of all rows. */
export const METADATA_RANGE: KeyRange = {
  start: Buffer.from([KEY_KIND.metadata]),
  end: Buffer.from([KEY_KIND.metadata + 1]),
};
export const ROW_RANGE: KeyRange = { start: Buffer.from([KEY_KIND.row]), end: Buffer.from([KEY_KIND.row + 1]) };

export function metadataKey(group: string): Buffer {
  return Buffer.concat([METADATA_RANGE.start, Buffer.from(group)]);
}

/** The group of a head's key. */
export function groupOfMetadataKey(storedKey: Buffer): string {
  return storedKey.toString('utf8', 1);
}

/** @throws RangeError for a space that is no integer of 0 to SPACE_MAX */
export function rowKey(space: number, key: Buffer): Buffer {
  const storedKey = Buffer.allocUnsafe(ROW_PREFIX_BYTES + key.length);
  storedKey[0] = KEY_KIND.row;
  storedKey.writeUIntBE(space, 1, SPACE_BYTES);
  key.copy(storedKey, ROW_PREFIX_BYTES);
  return storedKey;
}

/** The space of a row's key. */
export function spaceOfRowKey(storedKey: Buffer): number {
  return storedKey.readUIntBE(1, SPACE_BYTES);
}

/** The key of a row without its space; a view. */
export function stripRowPrefix(storedKey: Buffer): Buffer {
  return storedKey.subarray(ROW_PREFIX_BYTES);
}

/** Keys of all rows of a space behind `after`; null: of all rows. */
export function rowRangeAfter(space: number, after: Buffer | null): KeyRange {
  // No key can sort between a key and the same key followed by a zero.
  const start = after === null ? rowKey(space, EMPTY_KEY) : Buffer.concat([rowKey(space, after), ZERO_BYTE]);
  return { start, end: space === KEY_SPACE_MAX ? ROW_RANGE.end : rowKey(space + 1, EMPTY_KEY) };
}

const EMPTY_KEY = Buffer.alloc(0);
const ZERO_BYTE = Buffer.alloc(1);

/** A value with a checksum of its key and itself, so that a row in the wrong place is noticed too. */
export function addChecksum(
  storedKey: Buffer,
  value: Buffer,
  target = Buffer.allocUnsafe(checksummedLength(value)),
): Buffer {
  target.writeUInt32BE(crc32(value, crc32(storedKey)), 0);
  value.copy(target, CRC_BYTES);
  return target;
}

export function checksummedLength(value: Buffer): number {
  return CRC_BYTES + value.length;
}

/** The value in what `seal` returned; a view. @throws StorageError ROT when the value is damaged or belongs to another key */
export function verifyChecksum(storedKey: Buffer, checksummed: Buffer, path: string): Buffer {
  const value = checksummed.subarray(CRC_BYTES);
  if (checksummed.length < CRC_BYTES || checksummed.readUInt32BE(0) !== crc32(value, crc32(storedKey)))
    throw new StorageError('ROT', path, 0, `row ${storedKey.toString('hex', 0, 32)} fails its checksum`);
  return value;
}
