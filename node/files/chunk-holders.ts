/** Caches which nodes recently confirmed that they store which chunks, to save queries after an upload. */
import { deleteOldest, getOrInsert } from '../../protocol/util/maps.js';
import type { ChunkHash } from './chunks.js';

/** Maximum number of tracked chunks: enough for several files of any size. */
const TRACKED_CHUNKS_MAX = 20_000;

export class ChunkHolders {
  /** How long a node's confirmation of a chunk is trusted, in cluster time. */
  readonly #validity_ms: number;
  /** For each chunk (oldest first) and node, the cluster time at which the node confirmed the chunk. */
  readonly #confirmedAtByChunk = new Map<ChunkHash, Map<string, number>>();
  readonly #purgedAt: () => number;

  /**
   * `keep_ms` is a chunk's grace period. A file must be committed in half of it, so confirmations expire sooner.
   * `purgedAt` returns the cluster time of the last `file.purge`, which voids all earlier confirmations.
   */
  constructor(keep_ms: number, purgedAt: () => number) {
    this.#purgedAt = purgedAt;
    this.#validity_ms = keep_ms / 6;
  }

  add(chunk: ChunkHash, node: string, time: number): void {
    getOrInsert(this.#confirmedAtByChunk, chunk, () => new Map()).set(node, time);
    if (this.#confirmedAtByChunk.size > TRACKED_CHUNKS_MAX) deleteOldest(this.#confirmedAtByChunk);
  }

  /** Returns the earliest cluster time whose confirmations are still trusted. Older ones must be renewed. */
  validFrom(now: number): number {
    return now - this.#validity_ms;
  }

  /** Returns the cluster time at which the node confirmed the chunk; undefined if unknown or before `from`. */
  confirmedAt(chunk: ChunkHash, node: string, from: number): number | undefined {
    const time = this.#confirmedAtByChunk.get(chunk)?.get(node);
    return time !== undefined && time >= Math.max(from, this.#purgedAt()) ? time : undefined;
  }

  dropChunk(chunk: ChunkHash): void {
    this.#confirmedAtByChunk.delete(chunk);
  }

  /** Drops a node's confirmations, because the node may have restarted without its chunks. */
  dropNode(node: string): void {
    for (const nodes of this.#confirmedAtByChunk.values()) nodes.delete(node);
  }
}
