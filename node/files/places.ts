/** Where each chunk is on the disk of this node. A chunk that has grown is stored in pieces: its own, and the beginnings of other chunks. */
import { addCount } from '../../protocol/maps.js';
import type { ChunkHash } from './chunks.js';
import type { ChunkPrefix, PackEntry } from './pack.js';
import { type Pack, PackSet } from './packs.js';

export interface ChunkLocation extends PackEntry {
  readonly pack: Pack;
  /** True when the bytes were read and found to be damaged. */
  isCorrupt: boolean;
}

/** Bytes of a chunk that are stored in one place. */
export interface ChunkPiece {
  readonly location: ChunkLocation;
  readonly length: number;
}

export class ChunkIndex {
  readonly packs = new PackSet();
  readonly #locations = new Map<ChunkHash, ChunkLocation>();
  /** For each chunk, how many others have grown out of it: it has to stay as long as they do. */
  readonly #childCounts = new Map<ChunkHash, number>();
  /** Called with a pack when none of its chunks is needed any more. */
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

  /** Records that these chunks are now in that pack. */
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

  /** Counts one more chunk, or one less, that has grown out of `growth.before`. */
  adjustChildCount(prefix: ChunkPrefix | null, delta: 1 | -1): void {
    if (prefix !== null) addCount(this.#childCounts, prefix.parent, delta);
  }

  hasChildren(chunk: ChunkHash): boolean {
    return this.#childCounts.has(chunk);
  }

  /** False when the chunk is not there. */
  delete(chunk: ChunkHash): boolean {
    const location = this.#locations.get(chunk);
    if (location === undefined) return false;
    this.#locations.delete(chunk);
    this.#releaseLocation(location);
    return true;
  }

  /** Removes chunks that have grown out of a chunk that is missing. */
  deleteOrphans(): void {
    const appended = [...this.#locations.values()].filter(({ prefix }) => prefix !== null);
    const orphans = appended.filter(({ chunk }) => this.piecesOf(chunk).length === 0);
    for (const { chunk } of orphans) this.delete(chunk);
  }

  /** Where the bytes of a chunk are, the last ones first; empty when some of them are missing. */
  piecesOf(chunk: ChunkHash): ChunkPiece[] {
    const pieces: ChunkPiece[] = [];
    let end = Number.POSITIVE_INFINITY;
    for (let next: ChunkHash | undefined = chunk; next !== undefined; ) {
      const location: ChunkLocation | undefined = this.#locations.get(next);
      if (location === undefined) return [];
      const from = location.prefix?.parentBytes ?? 0;
      if (end > from) pieces.push({ location, length: Math.min(location.length, end - from) });
      end = Math.min(end, from);
      next = location.prefix?.parent;
    }
    return pieces;
  }

  /** The chunks of these packs that are still needed. */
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
    pack.liveChunks--;
    pack.live_bytes -= length;
    if (pack.liveChunks === 0 && this.packs.delete(pack)) this.#onPackEmpty(pack);
  }
}
