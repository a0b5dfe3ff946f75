/** Names of chunks, and which chunks a file is made of. The name of a chunk is the SHA-256 of its bytes, in the form that rows of files use. */
import { createHash } from 'node:crypto';
import { FILE_SERVICE, HASH_BYTES } from '../../protocol/services/files.js';
import { hashToBuffer } from '../services/files/rows.js';

export type ChunkHash = string;

/** The name in hex, for messages to people. */
export const formatChunkHash = (chunk: ChunkHash): string => hashToBuffer(chunk).toString('hex');

export function hashChunk(data: Buffer): ChunkHash {
  return createHash('sha256').update(data).digest('binary');
}

/** True when `data` are the bytes of that chunk. */
export function matchesChunkHash(chunk: ChunkHash, data: Buffer): boolean {
  return hashChunk(data) === chunk;
}

/** Bytes of every chunk of a file except the last one. */
export const CHUNK_BYTES = FILE_SERVICE.limits.chunk_bytes_max.value;

/** True when the root of a file of that size is an index of its chunks. */
export function hasIndex(size: number): boolean {
  return size > CHUNK_BYTES;
}

/** The chunks that an index names, each once; null when it cannot be the index of a file of that size. */
export function parseChunkIndex(index: Buffer, size: number): ChunkHash[] | null {
  return index.length === Math.ceil(size / CHUNK_BYTES) * HASH_BYTES ? splitChunkHashes(index) : null;
}

/** The names in a list of hashes, each once. */
export function splitChunkHashes(list: Buffer): ChunkHash[] {
  const hashes = new Set<ChunkHash>();
  for (let offset = 0; offset < list.length; offset += HASH_BYTES)
    hashes.add(list.toString('latin1', offset, offset + HASH_BYTES));
  return [...hashes];
}
