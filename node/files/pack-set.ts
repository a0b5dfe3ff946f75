/**
 * Tracks all packs and selects those to merge. Many small packs of one size class are merged into one of the next. A
 * chunk therefore moves only once per size class, and startup need not open a file per chunk.
 */
import { CHUNK_BYTES, type ChunkHash } from './chunks.js';

const PACKS_PER_MERGE_MIN = 32;
/** The fixed cost of moving one chunk, expressed in bytes and added to its size. */
const CHUNK_MOVE_COST = 4096;
/**
 * For each size class, the exclusive upper bound on a pack's move cost. Costlier packs are not merged, so a full chunk
 * is written only once, even if it arrives alone.
 */
const SIZE_CLASS_LIMITS = [PACKS_PER_MERGE_MIN * CHUNK_MOVE_COST, CHUNK_BYTES];

export interface Pack {
  readonly number: number;
  readonly chunks: readonly ChunkHash[];
  readonly bytes: number;
  liveChunks: number;
  live_bytes: number;
}

export class PackSet {
  readonly #all = new Set<Pack>();
  readonly #bySizeClass: readonly Set<Pack>[] = SIZE_CLASS_LIMITS.map(() => new Set());
  liveBytes = 0;
  /** Includes the removed chunks that still take space in a pack. */
  bytes = 0;

  add(pack: Pack): void {
    this.liveBytes += pack.live_bytes;
    this.bytes += pack.bytes;
    this.#all.add(pack);
    this.#sizeClassOf(pack)?.add(pack);
  }

  /** Records that a chunk of `bytes` is no longer needed. Returns true if that has removed its empty pack. */
  releaseChunk(pack: Pack, bytes: number): boolean {
    this.liveBytes -= bytes;
    pack.live_bytes -= bytes;
    if (--pack.liveChunks > 0) return false;
    this.bytes -= pack.bytes;
    this.#sizeClassOf(pack)?.delete(pack);
    return this.#all.delete(pack);
  }

  /** The packs of each size class that has enough packs for a merge. */
  get mergeable(): Pack[] {
    return this.#bySizeClass.flatMap((packs) => (packs.size >= PACKS_PER_MERGE_MIN ? [...packs] : []));
  }

  get sparse(): Pack[] {
    return [...this.#all].filter(
      ({ bytes, live_bytes, chunks, liveChunks }) =>
        2 * moveCost(liveChunks, live_bytes) < moveCost(chunks.length, bytes),
    );
  }

  get withGarbage(): Pack[] {
    return [...this.#all].filter(({ chunks, liveChunks }) => liveChunks < chunks.length);
  }

  #sizeClassOf({ chunks, bytes }: Pack): Set<Pack> | undefined {
    return this.#bySizeClass[SIZE_CLASS_LIMITS.findIndex((limit) => moveCost(chunks.length, bytes) < limit)];
  }
}

export function moveCost(chunks: number, bytes: number): number {
  return CHUNK_MOVE_COST * chunks + bytes;
}
