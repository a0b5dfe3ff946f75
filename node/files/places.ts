/** Where each chunk is on the disk of this node. A chunk that has grown is stored in pieces: its own, and the beginnings of other chunks. */
import { addCount } from '../../protocol/maps.js';
import type { ChunkName } from './chunks.js';
import type { Growth, Packed } from './pack.js';
import { type Pack, Packs } from './packs.js';

export interface Place extends Packed {
  readonly pack: Pack;
  /** True when the bytes were read and found to be damaged. */
  isRotten: boolean;
}

/** Bytes of a chunk that are stored in one place. */
export interface Piece {
  readonly place: Place;
  readonly length: number;
}

export class Places {
  readonly packs = new Packs();
  readonly #all = new Map<ChunkName, Place>();
  /** For each chunk, how many others have grown out of it: it has to stay as long as they do. */
  readonly #users = new Map<ChunkName, number>();
  /** Called with a pack when none of its chunks is needed any more. */
  readonly #empty: (pack: Pack) => void;

  constructor(empty: (pack: Pack) => void) {
    this.#empty = empty;
  }

  get size(): number {
    return this.#all.size;
  }

  names(): IterableIterator<ChunkName> {
    return this.#all.keys();
  }

  get(chunk: ChunkName): Place | undefined {
    return this.#all.get(chunk);
  }

  /** Records that these chunks are now in that pack. */
  add(number: number, packed: readonly Packed[]): void {
    let bytes = 0;
    for (const { length } of packed) bytes += length;
    const chunks = packed.map(({ chunk }) => chunk);
    const pack: Pack = { number, chunks, bytes, left: packed.length, left_bytes: bytes };
    this.packs.add(pack);
    for (const one of packed) {
      const before = this.#all.get(one.chunk);
      this.#all.set(one.chunk, { ...one, pack, isRotten: false });
      this.use(one.growth, 1);
      if (before !== undefined) this.#leave(before);
    }
  }

  /** Counts one more chunk, or one less, that has grown out of `growth.before`. */
  use(growth: Growth | null, by: 1 | -1): void {
    if (growth !== null) addCount(this.#users, growth.before, by);
  }

  isUsed(chunk: ChunkName): boolean {
    return this.#users.has(chunk);
  }

  /** False when the chunk is not there. */
  delete(chunk: ChunkName): boolean {
    const place = this.#all.get(chunk);
    if (place === undefined) return false;
    this.#all.delete(chunk);
    this.#leave(place);
    return true;
  }

  /** Removes chunks that have grown out of a chunk that is missing. */
  deleteBroken(): void {
    const grown = [...this.#all.values()].filter(({ growth }) => growth !== null);
    const broken = grown.filter(({ chunk }) => this.piecesOf(chunk).length === 0);
    for (const { chunk } of broken) this.delete(chunk);
  }

  /** Where the bytes of a chunk are, the last ones first; empty when some of them are missing. */
  piecesOf(chunk: ChunkName): Piece[] {
    const pieces: Piece[] = [];
    let end = Number.POSITIVE_INFINITY;
    for (let next: ChunkName | undefined = chunk; next !== undefined; ) {
      const place: Place | undefined = this.#all.get(next);
      if (place === undefined) return [];
      const from = place.growth?.kept ?? 0;
      if (end > from) pieces.push({ place, length: Math.min(place.length, end - from) });
      end = Math.min(end, from);
      next = place.growth?.before;
    }
    return pieces;
  }

  /** The chunks of these packs that are still needed. */
  in(packs: readonly Pack[]): Place[] {
    return packs.flatMap((pack) =>
      pack.chunks.flatMap((chunk) => {
        const place = this.#all.get(chunk);
        return place?.pack === pack ? [place] : [];
      }),
    );
  }

  #leave({ pack, length, growth }: Place): void {
    this.use(growth, -1);
    pack.left--;
    pack.left_bytes -= length;
    if (pack.left === 0 && this.packs.delete(pack)) this.#empty(pack);
  }
}
