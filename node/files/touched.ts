/** Chunks that were written, asked about or read lately: each has to stay for a while, whether a file has it or not. */
import type { ChunkHash } from './chunks.js';
import { BloomFilter } from './hash-filter.js';

/** The time for which a chunk stays is cut into this many parts. Chunks that were touched in the same part expire together. */
const BUCKET_COUNT = 3;
/** Filter bits for one part: 1 MiB, enough for a million chunks. */
const BUCKET_BITS = 1 << 23;

/** The chunks that were touched in one part of the time. */
export interface SavedGraceBucket {
  readonly number: number;
  /** In the form of `HashFilter.saved`. */
  readonly bits: Buffer;
}

export class GracePeriods {
  readonly #bucket_ms: number;
  /** Newest first. The number of a part is its beginning divided by its length. */
  #buckets: { readonly number: number; readonly chunks: BloomFilter }[] = [];

  /** `keep_ms`: how long a chunk stays at least. */
  constructor(keep_ms: number) {
    this.#bucket_ms = keep_ms / BUCKET_COUNT;
  }

  /** All touches that are known, for a later process. */
  get buckets(): SavedGraceBucket[] {
    return this.#buckets.map(({ number, chunks }) => ({ number, bits: chunks.serialized }));
  }

  /** Adds the touches that an earlier process has saved. */
  restore(buckets: readonly SavedGraceBucket[]): void {
    for (const { number, bits } of buckets) {
      const existing = this.#buckets.find((bucket) => bucket.number === number);
      const chunks = existing?.chunks ?? new BloomFilter(BUCKET_BITS, number % BUCKET_COUNT);
      chunks.merge(bits);
      if (existing === undefined) this.#buckets.push({ number, chunks });
    }
    this.#buckets.sort((a, b) => b.number - a.number);
  }

  /** Records that a chunk was touched at that cluster time, ms. */
  touch(chunk: ChunkHash, time: number): void {
    const number = Math.floor(time / this.#bucket_ms);
    let [newest] = this.#buckets;
    if (newest === undefined || newest.number < number) {
      newest = { number, chunks: new BloomFilter(BUCKET_BITS, number % BUCKET_COUNT) };
      this.#buckets = [newest, ...this.#buckets.filter((bucket) => bucket.number >= number - BUCKET_COUNT)];
    }
    newest.chunks.add(chunk);
  }

  /** True for a chunk that was touched less than `keep_ms` before `time`, and for a few that were touched earlier or never. */
  isInGracePeriod(chunk: ChunkHash, time: number): boolean {
    const oldest = Math.floor(time / this.#bucket_ms) - BUCKET_COUNT;
    return this.#buckets.some(({ number, chunks }) => number >= oldest && chunks.has(chunk));
  }
}
