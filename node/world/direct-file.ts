/**
 * A file whose writes go past the cache of the system (O_DIRECT), for a log that is written all the time and seldom read. Through the cache each byte of it takes
 * new memory and one more copy, and pushes out what others would read again.
 *
 * Linux does not promise that its cache stays right while a file is also written past it (open(2), mm/filemap.c). So the two ways are never under way together:
 * with the first read, or the first write that cannot go directly, the file goes through the cache for good.
 */
import type { Callback, File } from './world.js';

/** Most bytes of one direct write. Larger ones take the way through the cache. */
const BUFFER_BYTES = 4 << 20;
/** Direct writes under way at once, of all files: one appends to the log, one fills its next segment. */
const BUFFER_COUNT = 2;
const WASM_PAGE_BYTES = 64 << 10;

/** The pieces that no write uses; undefined before the first one is wanted. */
let bufferPool: Buffer[] | undefined;

export class DirectFile implements File {
  readonly #cached: File;
  readonly #direct: File;
  #isDirect = true;
  /** Reads that wait for the end of a direct write; null while none is under way. */
  #blockedReads: (() => void)[] | null = null;

  /** The same file twice: opened as usual, and with O_DIRECT. Both sync what they write. */
  constructor(cached: File, direct: File) {
    this.#cached = cached;
    this.#direct = direct;
  }

  size(done: Callback<number>): void {
    this.#cached.size(done);
  }

  read(offset: number, length: number, done: Callback<Buffer>, target?: Buffer): void {
    this.#isDirect = false;
    const read = () => this.#cached.read(offset, length, done, target);
    if (this.#blockedReads === null) read();
    else this.#blockedReads.push(read);
  }

  write(offset: number, data: Buffer, done: Callback): void {
    const aligned = this.#isDirect && data.length <= BUFFER_BYTES ? getBufferPool().pop() : undefined;
    if (aligned === undefined) {
      this.#isDirect = false;
      this.#cached.write(offset, data, done);
      return;
    }
    const blockedReads: (() => void)[] = [];
    this.#blockedReads = blockedReads;
    this.#direct.write(offset, aligned.subarray(0, data.copy(aligned)), (error) => {
      getBufferPool().push(aligned);
      this.#blockedReads = null;
      for (const read of blockedReads) read();
      if (error?.code !== 'EINVAL') return done(error);
      // This disk has larger sectors, or its file system takes no direct writes after all.
      this.#isDirect = false;
      this.#cached.write(offset, data, done);
    });
  }

  sync(done: Callback): void {
    this.#cached.sync(done);
  }

  close(done: Callback): void {
    this.#direct.close((directError) => this.#cached.close((cachedError) => done(directError ?? cachedError)));
  }
}

// A direct write needs memory that begins at a sector. Node promises that of no Buffer, but the memory of WebAssembly begins at a page. It takes room only
// where it is touched.
function getBufferPool(): Buffer[] {
  if (bufferPool !== undefined) return bufferPool;
  bufferPool = [];
  try {
    const { buffer } = new WebAssembly.Memory({ initial: (BUFFER_COUNT * BUFFER_BYTES) / WASM_PAGE_BYTES });
    for (let i = 0; i < BUFFER_COUNT; i++) bufferPool.push(Buffer.from(buffer, i * BUFFER_BYTES, BUFFER_BYTES));
  } catch {
    // Node runs without WebAssembly, or may not reserve so many addresses.
  }
  return bufferPool;
}

declare const WebAssembly: { readonly Memory: new (pages: { initial: number }) => { readonly buffer: ArrayBuffer } };
