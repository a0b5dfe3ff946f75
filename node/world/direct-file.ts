/**
 * A file whose writes go past the cache of the system (O_DIRECT), for a log that is written all the time and seldom read. Through the cache each byte of it takes
 * new memory and one more copy, and pushes out what others would read again.
 *
 * Linux does not promise that its cache stays right while a file is also written past it (open(2), mm/filemap.c). So the two ways are never under way together:
 * with the first read, or the first write that cannot go directly, the file goes through the cache for good.
 */
import type { Done, File } from './world.js';

/** Most bytes of one direct write. Larger ones take the way through the cache. */
const PIECE_BYTES = 4 << 20;
/** Direct writes under way at once, of all files: one appends to the log, one fills its next segment. */
const PIECES = 2;
const PAGE_BYTES = 64 << 10;

/** The pieces that no write uses; undefined before the first one is wanted. */
let free: Buffer[] | undefined;

export class DirectFile implements File {
  readonly #cached: File;
  readonly #direct: File;
  #isDirect = true;
  /** Reads that wait for the end of a direct write; null while none is under way. */
  #waiting: (() => void)[] | null = null;

  /** The same file twice: opened as usual, and with O_DIRECT. Both sync what they write. */
  constructor(cached: File, direct: File) {
    this.#cached = cached;
    this.#direct = direct;
  }

  size(done: Done<number>): void {
    this.#cached.size(done);
  }

  read(offset: number, length: number, done: Done<Buffer>, room?: Buffer): void {
    this.#isDirect = false;
    const read = () => this.#cached.read(offset, length, done, room);
    if (this.#waiting === null) read();
    else this.#waiting.push(read);
  }

  write(offset: number, data: Buffer, done: Done): void {
    const piece = this.#isDirect && data.length <= PIECE_BYTES ? freePieces().pop() : undefined;
    if (piece === undefined) {
      this.#isDirect = false;
      this.#cached.write(offset, data, done);
      return;
    }
    const waiting: (() => void)[] = [];
    this.#waiting = waiting;
    this.#direct.write(offset, piece.subarray(0, data.copy(piece)), (error) => {
      freePieces().push(piece);
      this.#waiting = null;
      for (const read of waiting) read();
      if (error?.code !== 'EINVAL') return done(error);
      // This disk has larger sectors, or its file system takes no direct writes after all.
      this.#isDirect = false;
      this.#cached.write(offset, data, done);
    });
  }

  sync(done: Done): void {
    this.#cached.sync(done);
  }

  close(done: Done): void {
    this.#direct.close((first) => this.#cached.close((second) => done(first ?? second)));
  }
}

// A direct write needs memory that begins at a sector. Node promises that of no Buffer, but the memory of WebAssembly begins at a page. It takes room only
// where it is touched.
function freePieces(): Buffer[] {
  if (free !== undefined) return free;
  free = [];
  try {
    const { buffer } = new WebAssembly.Memory({ initial: (PIECES * PIECE_BYTES) / PAGE_BYTES });
    for (let i = 0; i < PIECES; i++) free.push(Buffer.from(buffer, i * PIECE_BYTES, PIECE_BYTES));
  } catch {
    // Node runs without WebAssembly, or may not reserve so many addresses.
  }
  return free;
}

declare const WebAssembly: { readonly Memory: new (pages: { initial: number }) => { readonly buffer: ArrayBuffer } };
