/** Remembers which nodes said lately that they have which chunks. So nodes need not be asked again about most chunks that a client has just sent. */
import { deleteOldest, getOrInsert } from '../../protocol/maps.js';
import type { ChunkHash } from './chunks.js';

/** Chunks that are remembered: enough for some files, however large. */
const TRACKED_CHUNKS_MAX = 20_000;

export class ChunkHolders {
  /** How long a node's answer counts, in cluster time, ms. */
  readonly #validity_ms: number;
  /** By chunk, oldest first: for each node, the cluster time since which it is sure to have the chunk. */
  readonly #confirmations = new Map<ChunkHash, Map<string, number>>();

  /** `keep_ms`: how long a node keeps a chunk that it said it has. A file has to be put within half of that, so nodes are asked again before. */
  constructor(keep_ms: number) {
    this.#validity_ms = keep_ms / 6;
  }

  add(chunk: ChunkHash, node: string, time: number): void {
    getOrInsert(this.#confirmations, chunk, () => new Map()).set(node, time);
    if (this.#confirmations.size > TRACKED_CHUNKS_MAX) deleteOldest(this.#confirmations);
  }

  /** The cluster time from which on answers still count: about older ones the node has to be asked again. */
  validFrom(now: number): number {
    return now - this.#validity_ms;
  }

  /** The cluster time since which the node has the chunk; undefined when that is not known or was before `from`. */
  confirmedAt(chunk: ChunkHash, node: string, from: number): number | undefined {
    const time = this.#confirmations.get(chunk)?.get(node);
    return time !== undefined && time >= from ? time : undefined;
  }

  /** Forgets what a node has: it may have been restarted without its chunks. */
  dropNode(node: string): void {
    for (const nodes of this.#confirmations.values()) nodes.delete(node);
  }
}
