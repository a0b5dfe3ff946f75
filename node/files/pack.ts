/**
 * The format of a pack: a file of chunks that arrived together, so that one sync makes them all durable. A released
 * format never changes. All numbers are big-endian.
 *
 *   "CPK1" · u32 chunk count · per chunk: SHA-256, u32 length · u32 CRC of all preceding bytes · the chunks' bytes
 *
 * For a chunk that extends a parent chunk, a pack stores only the appended bytes:
 *
 *   "CPK2" · as CPK1, plus per chunk: the parent's SHA-256, u32 parent bytes used, u32 CRC of the bytes in this pack
 *
 * In a CPK2 pack, a chunk that is stored whole has an all-zero parent hash and uses 0 parent bytes.
 */
import { crc32 } from 'node:zlib';
import { HASH_BYTES } from '../../protocol/schema/services/files.js';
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

/** The number of bytes at the start of a pack that determine the length of its header. */
export const PACK_PREAMBLE_BYTES = ENTRIES_OFFSET;

/** Maximum total size of the chunks in one pack, unless a single chunk is larger. */
export const PACK_BYTES_MAX = 8 << 20;

/** The start of an appended chunk: the first `parentBytes` bytes of the chunk `parent`. */
export interface ChunkPrefix {
  readonly parent: ChunkHash;
  readonly parentBytes: number;
}

/** A chunk to store: all its bytes or, if `prefix` is set, only the bytes that follow the prefix. */
export interface ChunkData {
  readonly chunk: ChunkHash;
  readonly data: Buffer;
  readonly prefix: ChunkPrefix | null;
}

/** A chunk's entry in a pack header, with the position of its stored bytes. */
export interface PackEntry {
  readonly chunk: ChunkHash;
  readonly offset: number;
  readonly length: number;
  readonly prefix: (ChunkPrefix & { readonly crc: number }) | null;
}

/** Returns the length of the pack header that starts with `preamble`; 0 if the preamble is invalid. */
export function packHeaderLength(preamble: Buffer): number {
  if (preamble.length < PACK_PREAMBLE_BYTES) return 0;
  const magic = preamble.subarray(0, COUNT_OFFSET);
  const entryBytes = magic.equals(MAGIC_V1) ? ENTRY_BYTES_V1 : magic.equals(MAGIC_V2) ? ENTRY_BYTES_V2 : 0;
  return entryBytes === 0 ? 0 : ENTRIES_OFFSET + preamble.readUInt32BE(COUNT_OFFSET) * entryBytes + CRC_BYTES;
}

/** Encodes a pack header in the oldest format that can hold these chunks, so that older releases can read it. */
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

/** Returns the entries of a pack header; null if the header is corrupt. */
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

export function isEntryIntact({ chunk, prefix }: PackEntry, data: Buffer): boolean {
  return prefix === null ? matchesChunkHash(chunk, data) : crc32(data) === prefix.crc;
}
