/**
 * All packs, and which of them should be merged. Chunks that arrive one by one make small packs; when there are many packs of one size, they are merged into
 * one of the next size. So a chunk is moved once for each size, however many chunks arrive, and a start need not open a file for each chunk.
 */
import type { ChunkHash } from './chunks.js';

/** Packs of one size that are merged together. */
const MERGE_THRESHOLD = 32;
/** The cost of moving a chunk besides its bytes, as a number of bytes. */
const CHUNK_MOVE_COST = 4096;
/** For each size, the cost of moving a pack is below this. Packs that cost more are not merged. */
const SIZE_CLASS_LIMITS = [MERGE_THRESHOLD * CHUNK_MOVE_COST, 1 << 20];

export interface Pack {
  readonly number: number;
  readonly chunks: readonly ChunkHash[];
  readonly bytes: number;
  /** Chunks of this pack that are still needed, and their bytes. */
  liveChunks: number;
  live_bytes: number;
}

export class PackSet {
  readonly #all = new Set<Pack>();
  readonly #bySizeClass: readonly Set<Pack>[] = SIZE_CLASS_LIMITS.map(() => new Set());

  /** Bytes of the needed chunks in all packs. */
  get liveBytes(): number {
    let bytes = 0;
    for (const { live_bytes } of this.#all) bytes += live_bytes;
    return bytes;
  }

  add(pack: Pack): void {
    this.#all.add(pack);
    this.#sizeClassOf(pack)?.add(pack);
  }

  /** False when the pack was not there. */
  delete(pack: Pack): boolean {
    this.#sizeClassOf(pack)?.delete(pack);
    return this.#all.delete(pack);
  }

  /** Small packs of a size that has enough of them to be merged. */
  get mergeable(): Pack[] {
    return this.#bySizeClass.flatMap((packs) => (packs.size >= MERGE_THRESHOLD ? [...packs] : []));
  }

  /** Packs whose chunks are mostly forgotten. */
  get sparse(): Pack[] {
    return [...this.#all].filter(
      ({ bytes, live_bytes, chunks, liveChunks }) =>
        2 * moveCost(liveChunks, live_bytes) < moveCost(chunks.length, bytes),
    );
  }

  #sizeClassOf({ chunks, bytes }: Pack): Set<Pack> | undefined {
    return this.#bySizeClass[SIZE_CLASS_LIMITS.findIndex((limit) => moveCost(chunks.length, bytes) < limit)];
  }
}

function moveCost(chunks: number, bytes: number): number {
  return CHUNK_MOVE_COST * chunks + bytes;
}
