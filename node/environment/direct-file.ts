/**
 * A file whose writes bypass the page cache (O_DIRECT), for a log that is written constantly and rarely read. With the
 * page cache, every byte costs new memory and an extra copy, and evicts data that would be read again.
 *
 * Linux does not guarantee that the page cache stays coherent during direct writes (open(2), mm/filemap.c). The two
 * modes therefore never overlap: after the first read, or the first write that cannot be direct, the file uses the page
 * cache permanently.
 */
import type { Callback, File } from './environment.js';

/** Larger writes go through the page cache. */
const DIRECT_WRITE_BYTES_MAX = 4 << 20;
/** One aligned buffer per concurrent direct write: one appends to the log, and one zero-fills its next segment. */
const ALIGNED_BUFFER_COUNT = 2;
const WASM_PAGE_BYTES = 64 << 10;

/** The aligned buffers that are not in use. Allocated on first use. */
let bufferPool: Buffer[] | undefined;

export class DirectFile implements File {
  readonly #bufferedHandle: File;
  readonly #directHandle: File;
  #isDirect = true;
  /** Reads that wait for the current direct write to finish. Null if no direct write is in flight. */
  #blockedReads: (() => void)[] | null = null;

  /** Takes two handles of one file, opened without and with O_DIRECT. Both must sync every write. */
  constructor(cached: File, direct: File) {
    this.#bufferedHandle = cached;
    this.#directHandle = direct;
  }

  size(done: Callback<number>): void {
    this.#bufferedHandle.size(done);
  }

  read(offset: number, length: number, done: Callback<Buffer>, target?: Buffer): void {
    this.#isDirect = false;
    const read = () => this.#bufferedHandle.read(offset, length, done, target);
    if (this.#blockedReads === null) read();
    else this.#blockedReads.push(read);
  }

  write(offset: number, data: Buffer, done: Callback): void {
    const aligned = this.#isDirect && data.length <= DIRECT_WRITE_BYTES_MAX ? getBufferPool().pop() : undefined;
    if (aligned === undefined) {
      this.#isDirect = false;
      this.#bufferedHandle.write(offset, data, done);
      return;
    }
    const blockedReads: (() => void)[] = [];
    this.#blockedReads = blockedReads;
    this.#directHandle.write(offset, aligned.subarray(0, data.copy(aligned)), (error) => {
      getBufferPool().push(aligned);
      this.#blockedReads = null;
      for (const read of blockedReads) read();
      if (error?.code !== 'EINVAL') return done(error);
      // The disk has larger sectors, or its file system does not support direct writes after all.
      this.#isDirect = false;
      this.#bufferedHandle.write(offset, data, done);
    });
  }

  sync(done: Callback): void {
    this.#bufferedHandle.sync(done);
  }

  close(done: Callback): void {
    this.#directHandle.close((directError) =>
      this.#bufferedHandle.close((cachedError) => done(directError ?? cachedError)),
    );
  }
}

// A direct write needs sector-aligned memory. Node.js does not guarantee that for a Buffer, but WebAssembly memory is
// page-aligned, and only its touched pages use RAM.
function getBufferPool(): Buffer[] {
  if (bufferPool !== undefined) return bufferPool;
  bufferPool = [];
  try {
    const { buffer } = new WebAssembly.Memory({
      initial: (ALIGNED_BUFFER_COUNT * DIRECT_WRITE_BYTES_MAX) / WASM_PAGE_BYTES,
    });
    for (let i = 0; i < ALIGNED_BUFFER_COUNT; i++)
      bufferPool.push(Buffer.from(buffer, i * DIRECT_WRITE_BYTES_MAX, DIRECT_WRITE_BYTES_MAX));
  } catch {
    // WebAssembly is unavailable, or the process cannot reserve that much address space.
  }
  return bufferPool;
}

declare const WebAssembly: { readonly Memory: new (pages: { initial: number }) => { readonly buffer: ArrayBuffer } };
