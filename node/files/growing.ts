/** Names of chunks that grow. As long as a node remembers the hash state of a chunk, it only hashes the added bytes to name the next one. */
import { createHash, type Hash } from 'node:crypto';
import { LruCache } from '../../protocol/maps.js';
import type { ChunkHash } from './chunks.js';
import type { ChunkPrefix } from './pack.js';

/** Chunks whose hash state is remembered. */
const CACHED_STATES_MAX = 1000;

/** A hash over all bytes of a chunk. */
interface ChunkHashState {
  readonly hash: Hash;
  readonly length: number;
}

export class IncrementalHashes {
  /** Reads the bytes of a chunk; null when they cannot be had. */
  readonly #readChunk: (chunk: ChunkHash, done: (data: Buffer | null) => void) => void;
  readonly #states = new LruCache<ChunkHashState>(CACHED_STATES_MAX);

  constructor(readChunk: (chunk: ChunkHash, done: (data: Buffer | null) => void) => void) {
    this.#readChunk = readChunk;
  }

  /** The name of the chunk that begins with `kept` bytes of `before` and goes on with `data`; null when `before` cannot be read or is shorter than that. */
  hashAppended({ parent, parentBytes }: ChunkPrefix, data: Buffer, done: (chunk: ChunkHash | null) => void): void {
    const state = this.#states.get(parent);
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
    this.#states.set(chunk, { hash: extended, length: length + data.length });
    return chunk;
  }
}
