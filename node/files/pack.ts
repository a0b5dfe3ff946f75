/**
 * The format of a pack: a file of chunks that arrived together, so that one sync makes them all durable. A format that was released never changes. All numbers
 * are big-endian:
 *
 *   "CPK1" · u32 number of chunks · for each: its SHA-256, u32 its length · u32 crc of all before it · the bytes of the chunks, one after the other
 *
 * For a chunk that has grown out of another one, a pack has only the added bytes:
 *
 *   "CPK2" · as above, and for each chunk also: the SHA-256 of the chunk that it begins with, u32 bytes of that chunk, u32 crc of the bytes in this pack
 *
 * In such a pack, a chunk that is stored whole begins with 0 bytes of a chunk whose name is all zeros.
 */
import { crc32 } from 'node:zlib';
import { HASH_BYTES } from '../../protocol/services/files.js';
import { hashToBuffer, hashToString } from '../services/files/rows.js';
import { type ChunkHash, matchesChunkHash } from './chunks.js';

const MAGIC_V1 = Buffer.from('CPK1');
const MAGIC_V2 = Buffer.from('CPK2');
const COUNT_OFFSET = MAGIC_V1.length;
const ENTRIES_OFFSET = COUNT_OFFSET + 4;
const ENTRY_BYTES_V1 = HASH_BYTES + 4;
const ENTRY_BYTES_V2 = ENTRY_BYTES_V1 + HASH_BYTES + 4 + 4;
const CRC_BYTES = 4;
const NO_PARENT: ChunkHash = hashToString(Buffer.alloc(HASH_BYTES));

/** Bytes at the beginning of a pack that tell how long its head is. */
export const PACK_PREAMBLE_BYTES = ENTRIES_OFFSET;

/** Most bytes of chunks in one pack, unless a single chunk is larger. */
export const PACK_BYTES_MAX = 8 << 20;

/** The chunk begins with the first `kept` bytes of the chunk `before`. */
export interface ChunkPrefix {
  readonly parent: ChunkHash;
  readonly parentBytes: number;
}

/** A chunk as it goes into a pack: all its bytes, or those that it has grown by. */
export interface ChunkData {
  readonly chunk: ChunkHash;
  readonly data: Buffer;
  readonly prefix: ChunkPrefix | null;
}

/** A chunk in a pack, and where its stored bytes begin. */
export interface PackEntry {
  readonly chunk: ChunkHash;
  readonly offset: number;
  readonly length: number;
  readonly prefix: (ChunkPrefix & { readonly crc: number }) | null;
}

/** Length of the head that begins with these bytes; 0 when they are not the beginning of a head. */
export function packHeaderLength(preamble: Buffer): number {
  if (preamble.length < PACK_PREAMBLE_BYTES) return 0;
  const magic = preamble.subarray(0, COUNT_OFFSET);
  const entryBytes = magic.equals(MAGIC_V1) ? ENTRY_BYTES_V1 : magic.equals(MAGIC_V2) ? ENTRY_BYTES_V2 : 0;
  return entryBytes === 0 ? 0 : ENTRIES_OFFSET + preamble.readUInt32BE(COUNT_OFFSET) * entryBytes + CRC_BYTES;
}

/** Writes a head in the oldest format that can hold these chunks, so that older releases can read it. */
export function encodePackHeader(chunks: readonly ChunkData[]): Buffer {
  const isV2 = chunks.some(({ prefix }) => prefix !== null);
  const entryBytes = isV2 ? ENTRY_BYTES_V2 : ENTRY_BYTES_V1;
  const header = Buffer.alloc(ENTRIES_OFFSET + chunks.length * entryBytes + CRC_BYTES);
  (isV2 ? MAGIC_V2 : MAGIC_V1).copy(header);
  let position = header.writeUInt32BE(chunks.length, COUNT_OFFSET);
  for (const { chunk, data, prefix } of chunks) {
    position += hashToBuffer(chunk).copy(header, position);
    position = header.writeUInt32BE(data.length, position);
    if (!isV2) continue;
    position += hashToBuffer(prefix?.parent ?? NO_PARENT).copy(header, position);
    position = header.writeUInt32BE(prefix?.parentBytes ?? 0, position);
    position = header.writeUInt32BE(crc32(data), position);
  }
  header.writeUInt32BE(crc32(header.subarray(0, position)), position);
  return header;
}

/** The chunks in the pack with that head; null when the head is damaged. */
export function decodePackHeader(header: Buffer): PackEntry[] | null {
  const end = header.length - CRC_BYTES;
  if (packHeaderLength(header) !== header.length || header.readUInt32BE(end) !== crc32(header.subarray(0, end)))
    return null;
  const isV2 = header.subarray(0, COUNT_OFFSET).equals(MAGIC_V2);
  const entries: PackEntry[] = [];
  let offset = header.length;
  for (let position = ENTRIES_OFFSET; position < end; position += isV2 ? ENTRY_BYTES_V2 : ENTRY_BYTES_V1) {
    const length = header.readUInt32BE(position + HASH_BYTES);
    const prefix = isV2 ? decodePrefix(header, position + ENTRY_BYTES_V1) : null;
    entries.push({ chunk: hashToString(header.subarray(position, position + HASH_BYTES)), offset, length, prefix });
    offset += length;
  }
  return entries;
}

function decodePrefix(header: Buffer, position: number): PackEntry['prefix'] {
  const parent = hashToString(header.subarray(position, position + HASH_BYTES));
  if (parent === NO_PARENT) return null;
  const parentBytes = header.readUInt32BE(position + HASH_BYTES);
  return { parent, parentBytes, crc: header.readUInt32BE(position + HASH_BYTES + 4) };
}

/** True when `data` is undamaged. */
export function isEntryIntact({ chunk, prefix }: PackEntry, data: Buffer): boolean {
  return prefix === null ? matchesChunkHash(chunk, data) : crc32(data) === prefix.crc;
}
