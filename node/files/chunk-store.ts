/**
 * The chunks on the disk of this node, in packs. Chunks that arrive while a pack is being written go into the next pack. A write is answered only when the
 * bytes and the name of the pack are durable. The list of chunks is in memory.
 */
import type { Scheduler } from '../../protocol/env.js';
import { fileError, someAtATime } from '../world/done.js';
import type { Done, FileError, Files } from '../world/world.js';
import { CHUNK_BYTES, type ChunkName, isChunk, shown } from './chunks.js';
import { loadPacks } from './load-packs.js';
import { type Bytes, type Growth, isPacked, PACK_BYTES_MAX, type Packed } from './pack.js';
import { PackFiles } from './pack-files.js';
import type { Pack } from './packs.js';
import { type Piece, type Place, Places } from './places.js';
import { readStretch, type Stretch, stretchesOf } from './stretches.js';

/**
 * Packs that are written at a time: while one waits for its sync, the next one is written. After a crash only this many of the last packs can be incomplete.
 */
const WRITING_MAX = 2;
/** Most chunks in one pack. */
const PACK_CHUNKS_MAX = 4096;
/** Delay before reading the folder again when that failed at a start, ms. */
const AGAIN_MS = 1000;
/** Pieces that are read at a time, for a chunk that has grown or for packs that are being merged. */
const READING_MAX = 8;

interface Write extends Bytes {
  /** True when the chunk is only being moved out of a pack that is to be removed. */
  readonly isMoved: boolean;
  readonly done: Done[];
}

export class ChunkStore {
  readonly #files: PackFiles;
  readonly #scheduler: Pick<Scheduler, 'after' | 'defer'>;
  /** Requests that wait until the list of chunks is loaded; null once it is. */
  #unopened: (() => void)[] | null = [];
  readonly #places = new Places((pack) => this.#drop(pack));
  #last = 0;
  /** Chunks that are being written or are about to be. */
  readonly #writes = new Map<ChunkName, Write>();
  #next: Write[] = [];
  /** Chunks that are to grow out of others but are not being written yet, with the callbacks that wait for them. */
  readonly #growing = new Map<ChunkName, Done[]>();
  /** Numbers of the packs that are being written, in the order in which their writing began. */
  readonly #writing = new Set<number>();
  #isDeferred = false;
  #isTidying = false;
  /** Files that are being removed. */
  #removing = 0;
  /** Once closed, nothing more is begun: the folder may soon belong to another store. */
  #isClosed = false;
  #closing: (() => void) | null = null;
  /** Chunks that were read and turned out to be damaged. */
  damaged = 0;

  constructor(files: Files, folder: string, scheduler: Pick<Scheduler, 'after' | 'defer'>) {
    this.#files = new PackFiles(files, folder);
    this.#scheduler = scheduler;
    this.#load();
  }

  #load(): void {
    loadPacks(this.#files, WRITING_MAX, (error, packs, last) => {
      if (error !== null && !this.#isClosed) {
        // If the folder counted as empty, its packs would be overwritten.
        this.#scheduler.after(AGAIN_MS, () => this.#load());
        return;
      }
      this.#last = last;
      // Packs come oldest first, so the newest place of a chunk counts.
      for (const [number, packed] of packs) this.#places.add(number, packed);
      this.#places.deleteBroken();
      const waiting = this.#unopened ?? [];
      this.#unopened = null;
      for (const task of waiting) task();
      this.#closeWhenQuiet();
    });
  }

  /** True once the list of chunks is loaded. */
  get isOpen(): boolean {
    return this.#unopened === null;
  }

  /** Number of chunks here. */
  get size(): number {
    return this.#places.size;
  }

  /** Bytes of all chunks here. */
  get bytes(): number {
    return this.#places.packs.bytes;
  }

  /** Names of the chunks. The iterator stays valid while chunks come and go. */
  names(): IterableIterator<ChunkName> {
    return this.#places.names();
  }

  /** Stores a chunk whose bytes have been checked, replacing a copy that may be there. Calls `done` when the chunk is durable. */
  write(chunk: ChunkName, data: Buffer, done: Done): void {
    this.#write({ chunk, data, growth: null }, false, done);
  }

  /** Stores a chunk that begins with bytes of another chunk and goes on with `data`. Fails with ENOENT when that other chunk is not here. */
  grow(chunk: ChunkName, growth: Growth, data: Buffer, done: Done): void {
    const waiting = this.#growing.get(chunk);
    if (waiting !== undefined) {
      waiting.push(done);
      return;
    }
    this.#growing.set(chunk, [done]);
    const end: Done = (error) => {
      const told = this.#growing.get(chunk) ?? [];
      this.#growing.delete(chunk);
      for (const one of told) one(error);
    };
    this.has(growth.before, (isThere) => {
      const place = this.#places.get(chunk);
      if (place?.isRotten === false) this.#scheduler.defer(() => end(null));
      // When a rotten copy of `chunk` is here, `growth.before` may itself have grown out of it.
      else if (!isThere || place !== undefined) this.#scheduler.defer(() => end(gone(growth.before)));
      else
        this.#pieceFor(growth, data, (piece) => {
          if (piece === null) end(gone(growth.before));
          // The whole chunk may have arrived meanwhile.
          else if (this.#places.get(chunk) !== undefined) end(null);
          else this.#write({ chunk, ...piece }, false, end);
        });
    });
  }

  /**
   * The bytes to write for a chunk that grows by `data`. As in a binary counter, the piece before is merged with the new one unless it is longer: so a chunk
   * that has grown a thousand times is still in few pieces, and few bytes are written again. null: the chunk that it begins with cannot be read.
   */
  #pieceFor({ before, kept }: Growth, data: Buffer, done: (piece: Omit<Bytes, 'chunk'> | null) => void): void {
    const place = this.#places.get(before);
    if (place === undefined) {
      this.#scheduler.defer(() => done(null));
      return;
    }
    const { growth } = place;
    const added = kept - (growth?.kept ?? 0);
    if (growth !== null && added <= 0) this.#pieceFor({ before: growth.before, kept }, data, done);
    else if (kept + data.length === CHUNK_BYTES)
      // A full chunk cannot grow any more, so it is stored whole.
      this.read(before, (_, bytes) =>
        done(bytes && { data: Buffer.concat([bytes.subarray(0, kept), data]), growth: null }),
      );
    else if (added > data.length) done({ data, growth: { before, kept } });
    else
      this.#readPiece(place, (bytes) => {
        const more = bytes && Buffer.concat([bytes.subarray(0, added), data]);
        if (more === null || growth === null) done(more && { data: more, growth: null });
        else this.#pieceFor(growth, more, done);
      });
  }

  #write(bytes: Bytes, isMoved: boolean, done: Done): void {
    this.#whenOpen(() => {
      if (this.#isClosed) {
        this.#scheduler.defer(() => done(closed()));
        return;
      }
      const { chunk, growth } = bytes;
      const same = this.#writes.get(chunk);
      if (same !== undefined) {
        // The chunk that `same` grows out of may have rotted, so the whole chunk is written after it.
        if (same.growth !== null && growth === null) same.done.push(() => this.#write(bytes, isMoved, done));
        else same.done.push(done);
        return;
      }
      const write = { ...bytes, isMoved, done: [done] };
      this.#writes.set(chunk, write);
      this.#next.push(write);
      this.#places.use(growth, 1);
      if (this.#isDeferred) return;
      this.#isDeferred = true;
      // Chunks that arrive in one turn go into one pack.
      this.#scheduler.defer(() => {
        this.#isDeferred = false;
        this.#pump();
      });
    });
  }

  /** The bytes of a chunk, null when it is not here. Fails with the error ROT when the chunk is damaged. */
  read(chunk: ChunkName, done: Done<Buffer | null>): void {
    this.#whenOpen(() => {
      if (this.#isClosed) {
        this.#scheduler.defer(() => done(closed(), null));
        return;
      }
      const pieces = this.#places.piecesOf(chunk);
      const [last] = pieces;
      if (last === undefined) return done(null, null);
      const parts: Buffer[] = [];
      const read = (piece: Piece, next: Done) =>
        this.#files.read(piece.place.pack.number, piece.place.offset, piece.length, (error, data) => {
          parts[pieces.length - 1 - pieces.indexOf(piece)] = data;
          next(error);
        });
      someAtATime(pieces, READING_MAX, read, (error: FileError | null) => {
        const data = error === null && parts.length > 1 ? Buffer.concat(parts) : parts[0];
        if (error === null && data !== undefined && isChunk(chunk, data)) done(null, data);
        // A piece may have been moved to another pack meanwhile.
        else if (pieces.some(({ place }) => this.#places.get(place.chunk) !== place)) this.read(chunk, done);
        else if (error !== null && error.code !== 'ENOENT') done(error, null);
        else {
          this.damaged++;
          last.place.isRotten = true;
          done(fileError('ROT', `chunk ${shown(chunk)} is corrupt`), null);
        }
      });
    });
  }

  /** The bytes of a chunk that are stored under its own name: all of them, or those that it has grown by. null when the chunk is not here or has rotted. */
  piece(chunk: ChunkName, done: (bytes: Bytes | null) => void): void {
    this.#whenOpen(() => {
      const place = this.#places.get(chunk);
      if (place === undefined || place.isRotten) done(null);
      else this.#readPiece(place, (data) => done(data === null ? null : { chunk, data, growth: place.growth }));
    });
  }

  /** Reads the bytes at one place; null when they cannot be read or have rotted. */
  #readPiece(place: Place, done: (data: Buffer | null) => void): void {
    this.#readPack(place.pack.number, place.offset, place.length, (error, data) =>
      done(error === null && isPacked(place, data) ? data : null),
    );
  }

  readonly #readPack = (pack: number, offset: number, length: number, done: Done<Buffer>): void => {
    if (this.#isClosed) this.#scheduler.defer(() => done(closed(), Buffer.alloc(0)));
    else this.#files.read(pack, offset, length, done);
  };

  /** True when a chunk is here or is being written. Always false before the list of chunks is loaded. */
  knows(chunk: ChunkName): boolean {
    return this.#places.get(chunk) !== undefined || this.#writes.has(chunk);
  }

  /** Whether a chunk is here, durably. Its bytes are not read; but a chunk that was found to be rotten counts as missing, so that it is fetched again. */
  has(chunk: ChunkName, done: (has: boolean) => void): void {
    this.#whenOpen(() => {
      const waiting = this.#writes.get(chunk)?.done ?? this.#growing.get(chunk);
      const isHere = this.#places.get(chunk)?.isRotten === false;
      if (waiting === undefined || isHere) done(isHere);
      else waiting.push((error) => done(error === null));
    });
  }

  /**
   * Forgets a chunk; false when it is not here, or has to stay because other chunks have grown out of it. After a restart a forgotten chunk may be there again,
   * until its pack is removed.
   */
  remove(chunk: ChunkName): boolean {
    return !this.#isClosed && !this.#places.isUsed(chunk) && this.#places.delete(chunk);
  }

  /** Forgets a rotten chunk for good: the other chunks are moved out of its pack. */
  spoil(chunk: ChunkName): void {
    const pack = this.#places.get(chunk)?.pack;
    if (pack === undefined || this.#isClosed) return;
    this.#places.delete(chunk);
    this.#places.deleteBroken();
    if (pack.left > 0) this.#empty([pack], () => {});
  }

  /** Where the bytes of a chunk are: the file, by its name in this folder, and the offset and number of the bytes. */
  locate(chunk: ChunkName): { readonly file: string; readonly offset: number; readonly bytes: number } | undefined {
    const place = this.#places.get(chunk);
    return place && { file: `${place.pack.number}`, offset: place.offset, bytes: place.length };
  }

  /** Moves chunks out of packs whose chunks are mostly forgotten, and merges small packs. */
  tidy(): void {
    const { worn, crowd } = this.#places.packs;
    this.#putTogether([...new Set([...worn, ...crowd])]);
  }

  #putTogether(packs: readonly Pack[]): void {
    if (this.#isTidying || packs.length === 0) return;
    this.#isTidying = true;
    this.#empty(packs, () => {
      this.#isTidying = false;
    });
  }

  /** Lets running work end, then closes all files. Later requests fail. */
  close(done: () => void): void {
    this.#isClosed = true;
    this.#closing = done;
    this.#closeWhenQuiet();
  }

  #whenOpen(task: () => void): void {
    if (this.#unopened === null) task();
    else this.#unopened.push(task);
  }

  // ---- writing

  #pump(): void {
    while (this.#next.length > 0 && this.#mayBegin()) {
      let bytes = 0;
      let count = 0;
      for (const { data } of this.#next) {
        bytes += data.length;
        if (count > 0 && (bytes > PACK_BYTES_MAX || count === PACK_CHUNKS_MAX)) break;
        count++;
      }
      const writes = this.#next.splice(0, count);
      const number = ++this.#last;
      this.#writing.add(number);
      // Moving chunks frees space in the end, so it may use the reserve of a disk that is nearly full.
      const useReserve = writes.every(({ isMoved }) => isMoved);
      this.#files.make(number, writes, useReserve, (error, packed) => {
        if (error === null) this.#places.add(number, packed);
        this.#writing.delete(number);
        for (const { chunk, growth } of writes) {
          this.#writes.delete(chunk);
          this.#places.use(growth, -1);
        }
        for (const { done } of writes) for (const one of done) one(error);
        this.#putTogether(this.#places.packs.crowd);
        this.#pump();
        this.#closeWhenQuiet();
      });
    }
  }

  #mayBegin(): boolean {
    const [oldest = this.#last + 1] = this.#writing;
    return this.#last + 1 - oldest < WRITING_MAX;
  }

  #drop({ number }: Pack): void {
    this.#removing++;
    this.#files.remove(number, () => {
      this.#removing--;
      this.#closeWhenQuiet();
    });
  }

  /**
   * Writes the remaining chunks of these packs into new ones, each as full as allowed. A chunk that cannot be read stays where it is, for later checks to find.
   */
  #empty(packs: readonly Pack[], done: () => void): void {
    const places = this.#places.in(packs);
    const go = (from: number) => {
      const some = fitting(places, from);
      const read: Bytes[] = [];
      const move = (stretch: Stretch, next: Done) =>
        readStretch(stretch, this.#readPack, (bytes) => read.push(bytes), next);
      someAtATime(stretchesOf(some), READING_MAX, move, () => {
        const left = read.filter(({ chunk }) => this.#places.get(chunk) !== undefined);
        someAtATime(
          left,
          left.length,
          (bytes, next: Done) => this.#write(bytes, true, next),
          (error) => {
            if (error !== null || from + some.length === places.length) done();
            else go(from + some.length);
          },
        );
      });
    };
    go(0);
  }

  #closeWhenQuiet(): void {
    const done = this.#closing;
    if (done === null || this.#unopened !== null || this.#writes.size > 0 || this.#removing > 0) return;
    this.#closing = null;
    this.#files.close(done);
  }
}

function closed(): FileError {
  return fileError('EBADF', 'the chunk store is closed');
}

function gone(chunk: ChunkName): FileError {
  return fileError('ENOENT', `chunk ${shown(chunk)} is not stored on this node`);
}

/** The next chunks from index `from` on that fit into one pack. */
function fitting<T extends Packed>(chunks: readonly T[], from: number): T[] {
  let bytes = 0;
  let count = 0;
  for (; from + count < chunks.length && count < PACK_CHUNKS_MAX; count++) {
    bytes += chunks[from + count]?.length ?? 0;
    if (count > 0 && bytes > PACK_BYTES_MAX) break;
  }
  return chunks.slice(from, from + count);
}
