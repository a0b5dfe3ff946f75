/** Remembers which nodes said lately that they have which chunks. So nodes need not be asked again about most chunks that a client has just sent. */
import { deleteOldest, getOrInsert } from '../../protocol/maps.js';
import type { ChunkName } from './chunks.js';

/** Chunks that are remembered: enough for some files, however large. */
const CHUNKS_MAX = 20_000;

export class Copies {
  /** How long a node's answer counts, in cluster time, ms. */
  readonly #fresh_ms: number;
  /** By chunk, oldest first: for each node, the cluster time since which it is sure to have the chunk. */
  readonly #times = new Map<ChunkName, Map<string, number>>();

  /** `keep_ms`: how long a node keeps a chunk that it said it has. A file has to be put within half of that, so nodes are asked again before. */
  constructor(keep_ms: number) {
    this.#fresh_ms = keep_ms / 6;
  }

  add(chunk: ChunkName, node: string, time: number): void {
    getOrInsert(this.#times, chunk, () => new Map()).set(node, time);
    if (this.#times.size > CHUNKS_MAX) deleteOldest(this.#times);
  }

  /** The cluster time from which on answers still count: about older ones the node has to be asked again. */
  freshFrom(now: number): number {
    return now - this.#fresh_ms;
  }

  /** The cluster time since which the node has the chunk; undefined when that is not known or was before `from`. */
  since(chunk: ChunkName, node: string, from: number): number | undefined {
    const time = this.#times.get(chunk)?.get(node);
    return time !== undefined && time >= from ? time : undefined;
  }

  /** Forgets what a node has: it may have been restarted without its chunks. */
  forget(node: string): void {
    for (const nodes of this.#times.values()) nodes.delete(node);
  }
}
