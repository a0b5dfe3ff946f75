/** Chunk hashes and chunk indexes. A chunk's ID is its SHA-256, as the binary string that file rows use. */
import { createHash } from 'node:crypto';
import { FILE_SERVICE, HASH_BYTES } from '../../protocol/schema/services/files.js';
import type { MessageOf, WireMessage } from '../../protocol/wire/messages.js';
import { hashToBuffer } from '../services/files/rows.js';

export type ChunkHash = string;

export type ChunkRequest = Extract<WireMessage, { kind: `chunk${string}` | `file_${string}` }>;

/** A request as a node serves it. `root` is the hash of the contents, which the guard and the store both need. */
export type HashedChunkRequest = Exclude<ChunkRequest, { kind: 'file_stage' }> | HashedStageRequest;
export type HashedStageRequest = MessageOf<'file_stage'> & { readonly root: ChunkHash };

export const formatChunkHash = (chunk: ChunkHash): string => hashToBuffer(chunk).toString('hex');

export function hashChunk(data: Buffer): ChunkHash {
  return createHash('sha256').update(data).digest('binary');
}

export function matchesChunkHash(chunk: ChunkHash, data: Buffer): boolean {
  return hashChunk(data) === chunk;
}

/** The size of every chunk of a file except the last. */
export const CHUNK_BYTES = FILE_SERVICE.limits.chunk_bytes_max.value;

/** True if a file of this size has several chunks. Its root chunk is then an index that lists their hashes. */
export function hasIndex(size: number): boolean {
  return size > CHUNK_BYTES;
}

/** Returns the distinct chunks that an index lists; null if its length is wrong for a file of `size` bytes. */
export function parseChunkIndex(index: Buffer, size: number): ChunkHash[] | null {
  return index.length === Math.ceil(size / CHUNK_BYTES) * HASH_BYTES ? splitChunkHashes(index) : null;
}

export function splitChunkHashes(list: Buffer): ChunkHash[] {
  const hashes = new Set<ChunkHash>();
  for (let offset = 0; offset < list.length; offset += HASH_BYTES)
    hashes.add(list.toString('latin1', offset, offset + HASH_BYTES));
  return [...hashes];
}
