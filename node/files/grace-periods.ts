/** Tracks recently written, queried or read chunks, which must be kept even if no file references them. */

import { BloomFilter } from './bloom-filter.js';
import type { ChunkHash } from './chunks.js';

/** The grace period is divided into this many time buckets. Chunks used in the same bucket expire together. */
const BUCKET_COUNT = 3;
/** Bloom filter bits per time bucket: 1 MiB, enough for a million chunks. */
const BUCKET_BITS = 1 << 23;

export interface SavedGraceBucket {
  readonly number: number;
  /** A Bloom filter, in the format of `BloomFilter.serialized`. */
  readonly bits: Buffer;
}

export class GracePeriods {
  readonly #bucket_ms: number;
  /** The recently used chunks per time bucket, newest first. A bucket's number is its start divided by its duration. */
  #buckets: { readonly number: number; readonly chunks: BloomFilter }[] = [];

  /** `keep_ms` is the minimum time for which a chunk is kept after its last use. */
  constructor(keep_ms: number) {
    this.#bucket_ms = keep_ms / BUCKET_COUNT;
  }

  /** All recorded chunk uses, serialized for the next process. */
  get buckets(): SavedGraceBucket[] {
    return this.#buckets.map(({ number, chunks }) => ({ number, bits: chunks.serialized }));
  }

  restore(buckets: readonly SavedGraceBucket[]): void {
    for (const { number, bits } of buckets) {
      const existing = this.#buckets.find((bucket) => bucket.number === number);
      const chunks = existing?.chunks ?? new BloomFilter(BUCKET_BITS, number % BUCKET_COUNT);
      chunks.merge(bits);
      if (existing === undefined) this.#buckets.push({ number, chunks });
    }
    this.#buckets.sort((a, b) => b.number - a.number);
  }

  touch(chunk: ChunkHash, time: number): void {
    const number = Math.floor(time / this.#bucket_ms);
    let [newest] = this.#buckets;
    if (newest === undefined || newest.number < number) {
      newest = { number, chunks: new BloomFilter(BUCKET_BITS, number % BUCKET_COUNT) };
      this.#buckets = [newest, ...this.#buckets.filter((bucket) => bucket.number >= number - BUCKET_COUNT)];
    }
    newest.chunks.add(chunk);
  }

  /** True if the chunk was used less than `keep_ms` before `time`. False positives are possible. */
  isInGracePeriod(chunk: ChunkHash, time: number): boolean {
    const oldest = Math.floor(time / this.#bucket_ms) - BUCKET_COUNT;
    return this.#buckets.some(({ number, chunks }) => number >= oldest && chunks.has(chunk));
  }
}
