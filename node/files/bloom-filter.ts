/** A Bloom filter of chunk hashes. It has no false negatives, so a chunk that it lacks is always safe to delete. */
import type { ChunkHash } from './chunks.js';

/** Bits set per chunk. Each bit position comes from 4 bytes of the chunk's hash, which are effectively random. */
const PROBE_COUNT = 4;
const PROBE_BYTES = 4;
const PROBES_PER_HASH = 8;
const WORD_BYTES = 4;

export class BloomFilter {
  readonly #bits: Uint32Array;
  readonly #mask: number;
  /** Selects which bytes of a hash are used. Each seed has different false positives. */
  readonly #seed: number;

  /** `bits` is the filter's size, a power of 2. With 8 bits per chunk, the false positive rate is 1 in 40. */
  constructor(bits: number, seed = 0) {
    this.#bits = new Uint32Array(bits / 32);
    this.#mask = bits - 1;
    this.#seed = seed;
  }

  /** The filter's non-zero 32-bit words, each preceded by its index. */
  get serialized(): Buffer {
    const serialized = Buffer.alloc(
      2 * WORD_BYTES * this.#bits.reduce((count, word) => (word === 0 ? count : count + 1), 0),
    );
    let offset = 0;
    for (const [i, word] of this.#bits.entries())
      if (word !== 0) offset = serialized.writeUInt32BE(word, serialized.writeUInt32BE(i, offset));
    return serialized;
  }

  /** Adds the chunks of a serialized filter that has the same size and seed. */
  merge(serialized: Buffer): void {
    for (let offset = 0; offset + 2 * WORD_BYTES <= serialized.length; offset += 2 * WORD_BYTES) {
      const i = serialized.readUInt32BE(offset);
      this.#bits[i] = (this.#bits[i] ?? 0) | serialized.readUInt32BE(offset + WORD_BYTES);
    }
  }

  add(chunk: ChunkHash): void {
    for (let i = 0; i < PROBE_COUNT; i++) {
      const position = this.#bitPosition(chunk, i);
      this.#bits[position >>> 5] = (this.#bits[position >>> 5] ?? 0) | (1 << (position & 31));
    }
  }

  has(chunk: ChunkHash): boolean {
    for (let i = 0; i < PROBE_COUNT; i++) {
      const position = this.#bitPosition(chunk, i);
      if (((this.#bits[position >>> 5] ?? 0) & (1 << (position & 31))) === 0) return false;
    }
    return true;
  }

  #bitPosition(chunk: ChunkHash, probe: number): number {
    const offset = ((this.#seed + probe) % PROBES_PER_HASH) * PROBE_BYTES;
    let position = 0;
    for (let i = offset; i < offset + PROBE_BYTES; i++) position = (position << 8) | chunk.charCodeAt(i);
    return position & this.#mask;
  }
}
