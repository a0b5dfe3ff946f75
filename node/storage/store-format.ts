/** The state store's key and value format. Each key space has its own key range, and every value has a checksum. */
import { crc32 } from 'node:zlib';
import { StorageError } from './errors.js';

export const STORE_FORMAT_VERSION = 1;

const KEY_SPACE_MAX = 2 ** 48 - 1;

/** The first byte of a stored key. */
const KEY_KIND = { format: 1, metadata: 2, row: 3 } as const;

const KEY_SPACE_ID_BYTES = 6;
const ROW_PREFIX_BYTES = 1 + KEY_SPACE_ID_BYTES;
const CRC_BYTES = 4;

export const FORMAT_KEY = Buffer.from([KEY_KIND.format]);

/** A range of stored keys. `start` is inclusive and `end` is exclusive. */
export interface KeyRange {
  readonly start: Buffer;
  readonly end: Buffer;
}

export const METADATA_RANGE: KeyRange = {
  start: Buffer.from([KEY_KIND.metadata]),
  end: Buffer.from([KEY_KIND.metadata + 1]),
};
export const ROW_RANGE: KeyRange = { start: Buffer.from([KEY_KIND.row]), end: Buffer.from([KEY_KIND.row + 1]) };

export function metadataKey(group: string): Buffer {
  return Buffer.concat([METADATA_RANGE.start, Buffer.from(group)]);
}

export function groupOfMetadataKey(storedKey: Buffer): string {
  return storedKey.toString('utf8', 1);
}

/** Builds a row's stored key. @throws RangeError if `space` is not an integer from 0 to `KEY_SPACE_MAX` */
export function rowKey(space: number, key: Buffer): Buffer {
  const storedKey = Buffer.allocUnsafe(ROW_PREFIX_BYTES + key.length);
  storedKey[0] = KEY_KIND.row;
  storedKey.writeUIntBE(space, 1, KEY_SPACE_ID_BYTES);
  key.copy(storedKey, ROW_PREFIX_BYTES);
  return storedKey;
}

export function spaceOfRowKey(storedKey: Buffer): number {
  return storedKey.readUIntBE(1, KEY_SPACE_ID_BYTES);
}

export function stripRowPrefix(storedKey: Buffer): Buffer {
  return storedKey.subarray(ROW_PREFIX_BYTES);
}

/** Returns the key range of a space's rows after the key `after`, or of all its rows if `after` is null. */
export function rowRangeAfter(space: number, after: Buffer | null): KeyRange {
  const start = after === null ? rowKey(space, EMPTY_KEY) : keyAfter(rowKey(space, after));
  return { start, end: space === KEY_SPACE_MAX ? ROW_RANGE.end : rowKey(space + 1, EMPTY_KEY) };
}

/** Returns the immediate successor of a key, which is that key followed by a zero byte. */
export function keyAfter(storedKey: Buffer): Buffer {
  return Buffer.concat([storedKey, ZERO_BYTE]);
}

const EMPTY_KEY = Buffer.alloc(0);
const ZERO_BYTE = Buffer.alloc(1);

/** Prefixes a value with a checksum of its key and itself, so that a misplaced row is detected too. */
export function addChecksum(key: Buffer, value: Buffer, target = Buffer.allocUnsafe(checksummedLength(value))): Buffer {
  target.writeUInt32BE(crc32(value, crc32(key)), 0);
  value.copy(target, CRC_BYTES);
  return target;
}

export function checksummedLength(value: Buffer): number {
  return CRC_BYTES + value.length;
}

/** Returns a stored value without its checksum. @throws StorageError ROT if it is corrupt or has another key */
export function verifyChecksum(storedKey: Buffer, checksummed: Buffer, path: string): Buffer {
  const value = checksummed.subarray(CRC_BYTES);
  if (checksummed.length < CRC_BYTES || checksummed.readUInt32BE(0) !== crc32(value, crc32(storedKey)))
    throw new StorageError('ROT', path, 0, `row ${storedKey.toString('hex', 0, 32)} fails its checksum`);
  return value;
}
