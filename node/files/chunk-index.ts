/** Maps each chunk to its location on disk. An appended chunk has several pieces: its own and its ancestors'. */
import { addCount } from '../../protocol/util/maps.js';
import type { ChunkHash } from './chunks.js';
import type { ChunkPrefix, PackEntry } from './pack.js';
import { type Pack, PackSet } from './pack-set.js';

export interface ChunkLocation extends PackEntry {
  readonly pack: Pack;
  isCorrupt: boolean;
}

export interface ChunkPiece {
  readonly location: ChunkLocation;
  readonly length: number;
}

export class ChunkIndex {
  readonly packs = new PackSet();
  readonly #locations = new Map<ChunkHash, ChunkLocation>();
  /** For each chunk, the number of appended chunks that have it as their parent. It must be kept while any exist. */
  readonly #childCounts = new Map<ChunkHash, number>();
  readonly #onPackEmpty: (pack: Pack) => void;

  constructor(onPackEmpty: (pack: Pack) => void) {
    this.#onPackEmpty = onPackEmpty;
  }

  get size(): number {
    return this.#locations.size;
  }

  hashes(): IterableIterator<ChunkHash> {
    return this.#locations.keys();
  }

  get(chunk: ChunkHash): ChunkLocation | undefined {
    return this.#locations.get(chunk);
  }

  add(number: number, entries: readonly PackEntry[]): void {
    let bytes = 0;
    for (const { length } of entries) bytes += length;
    const chunks = entries.map(({ chunk }) => chunk);
    const pack: Pack = { number, chunks, bytes, liveChunks: entries.length, live_bytes: bytes };
    this.packs.add(pack);
    for (const entry of entries) {
      const previous = this.#locations.get(entry.chunk);
      this.#locations.set(entry.chunk, { ...entry, pack, isCorrupt: false });
      this.adjustChildCount(entry.prefix, 1);
      if (previous !== undefined) this.#releaseLocation(previous);
    }
  }

  adjustChildCount(prefix: ChunkPrefix | null, delta: 1 | -1): void {
    if (prefix !== null) addCount(this.#childCounts, prefix.parent, delta);
  }

  hasChildren(chunk: ChunkHash): boolean {
    return this.#childCounts.has(chunk);
  }

  /** Returns false if the chunk is not in the index. */
  delete(chunk: ChunkHash): boolean {
    const location = this.#locations.get(chunk);
    if (location === undefined) return false;
    this.#locations.delete(chunk);
    this.#releaseLocation(location);
    return true;
  }

  /** Removes appended chunks that depend on a missing ancestor. */
  deleteOrphans(): void {
    const appended = [...this.#locations.values()].filter(({ prefix }) => prefix !== null);
    const orphans = appended.filter(({ chunk }) => this.piecesOf(chunk).length === 0);
    for (const { chunk } of orphans) this.delete(chunk);
  }

  /** Returns the pieces of a chunk, last piece first; empty if any piece is missing. */
  piecesOf(chunk: ChunkHash): ChunkPiece[] {
    const pieces: ChunkPiece[] = [];
    let end = Number.POSITIVE_INFINITY;
    for (let next: ChunkHash | undefined = chunk; next !== undefined;) {
      const location: ChunkLocation | undefined = this.#locations.get(next);
      if (location === undefined) return [];
      const from = location.prefix?.parentBytes ?? 0;
      if (end > from) pieces.push({ location, length: Math.min(location.length, end - from) });
      end = Math.min(end, from);
      next = location.prefix?.parent;
    }
    return pieces;
  }

  liveChunksIn(packs: readonly Pack[]): ChunkLocation[] {
    return packs.flatMap((pack) =>
      pack.chunks.flatMap((chunk) => {
        const location = this.#locations.get(chunk);
        return location?.pack === pack ? [location] : [];
      }),
    );
  }

  #releaseLocation({ pack, length, prefix }: ChunkLocation): void {
    this.adjustChildCount(prefix, -1);
    if (this.packs.releaseChunk(pack, length)) this.#onPackEmpty(pack);
  }
}
