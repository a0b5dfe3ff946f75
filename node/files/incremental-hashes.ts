/** Hashes appended chunks. While the parent chunk's hash state is cached, only the appended bytes are hashed. */
import { createHash, type Hash } from 'node:crypto';
import { LruCache } from '../../protocol/util/maps.js';
import type { ChunkHash } from './chunks.js';
import type { ChunkPrefix } from './pack.js';

const CACHED_STATES_MAX = 1000;

interface ChunkHashState {
  readonly hash: Hash;
  readonly length: number;
}

export class IncrementalHashes {
  /** Reads a chunk's bytes; null if they are unavailable. */
  readonly #readChunk: (chunk: ChunkHash, done: (data: Buffer | null) => void) => void;
  readonly #hashStateByChunk = new LruCache<ChunkHashState>(CACHED_STATES_MAX);

  constructor(readChunk: (chunk: ChunkHash, done: (data: Buffer | null) => void) => void) {
    this.#readChunk = readChunk;
  }

  /** Hashes a parent chunk's prefix followed by `data`. The result is null if the parent is unreadable or too short. */
  hashAppended({ parent, parentBytes }: ChunkPrefix, data: Buffer, done: (chunk: ChunkHash | null) => void): void {
    const state = this.#hashStateByChunk.get(parent);
    if (state?.length === parentBytes) {
      done(this.#extend(state, data));
      return;
    }
    this.#readChunk(parent, (bytes) => {
      if (bytes === null || bytes.length < parentBytes) done(null);
      else
        done(
          this.#extend(
            { hash: createHash('sha256').update(bytes.subarray(0, parentBytes)), length: parentBytes },
            data,
          ),
        );
    });
  }

  #extend({ hash, length }: ChunkHashState, data: Buffer): ChunkHash {
    const extended = hash.copy().update(data);
    const chunk = extended.copy().digest('binary');
    this.#hashStateByChunk.set(chunk, { hash: extended, length: length + data.length });
    return chunk;
  }
}
