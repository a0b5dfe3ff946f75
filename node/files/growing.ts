/** Names of chunks that grow. As long as a node remembers the hash state of a chunk, it only hashes the added bytes to name the next one. */
import { createHash, type Hash } from 'node:crypto';
import { LruCache } from '../../protocol/maps.js';
import type { ChunkName } from './chunks.js';
import type { Growth } from './pack.js';

/** Chunks whose hash state is remembered. */
const ENDS_MAX = 1000;

/** A hash over all bytes of a chunk. */
interface End {
  readonly hash: Hash;
  readonly length: number;
}

export class Growing {
  /** Reads the bytes of a chunk; null when they cannot be had. */
  readonly #read: (chunk: ChunkName, done: (data: Buffer | null) => void) => void;
  readonly #ends = new LruCache<End>(ENDS_MAX);

  constructor(read: (chunk: ChunkName, done: (data: Buffer | null) => void) => void) {
    this.#read = read;
  }

  /** The name of the chunk that begins with `kept` bytes of `before` and goes on with `data`; null when `before` cannot be read or is shorter than that. */
  nameOf({ before, kept }: Growth, data: Buffer, done: (chunk: ChunkName | null) => void): void {
    const end = this.#ends.get(before);
    if (end?.length === kept) {
      done(this.#add(end, data));
      return;
    }
    this.#read(before, (bytes) => {
      if (bytes === null || bytes.length < kept) done(null);
      else done(this.#add({ hash: createHash('sha256').update(bytes.subarray(0, kept)), length: kept }, data));
    });
  }

  #add({ hash, length }: End, data: Buffer): ChunkName {
    const grown = hash.copy().update(data);
    const name = grown.copy().digest('binary');
    this.#ends.set(name, { hash: grown, length: length + data.length });
    return name;
  }
}
