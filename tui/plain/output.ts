/** A stream that replies are written to, one after another, until its reader goes away or it takes no more. */
import type { Writable } from 'node:stream';

/** What could not be written, and why. */
export interface Unwritten {
  readonly error: Error;
  readonly text: string;
}

/** How a stream says that nobody reads it any more. */
const GONE: ReadonlySet<unknown> = new Set(['EPIPE', 'ECONNRESET']);

/** Writes whole lines and waits until each was taken. */
export class Output {
  readonly #stream: Writable;
  #closed = false;
  #isUsed = false;
  #unwritten: Unwritten | null = null;

  constructor(stream: Writable) {
    this.#stream = stream;
    stream.on('error', (error) => this.#end(error, ''));
  }

  /** True when nothing more is written: nobody reads any more, or the stream has failed. */
  get closed(): boolean {
    return this.#closed;
  }

  /** True once anything has been written. */
  get isUsed(): boolean {
    return this.#isUsed;
  }

  /** What the stream did not take; null while all is well, and when its reader has only seen enough (`| head`). */
  get unwritten(): Unwritten | null {
    return this.#unwritten;
  }

  /** Writes `text` and the end of a line; nothing for ''. Resolves when it was taken, or `closed` is true. */
  line(text: string): Promise<void> {
    return text === '' ? Promise.resolve() : this.raw(`${text}\n`);
  }

  /** Writes a text or bytes as they are. `told` is what is said of bytes that cannot be written. */
  raw(data: string | Uint8Array, told: () => string = () => ''): Promise<void> {
    if (this.#closed) return Promise.resolve();
    this.#isUsed ||= data.length > 0;
    return new Promise((resolve) =>
      this.#stream.write(data, (error) => {
        if (error) this.#end(error, typeof data === 'string' ? data : told());
        resolve();
      }),
    );
  }

  /** The first error tells what has happened; others follow from it. */
  #end(error: Error, text: string): void {
    if (this.#closed) return;
    this.#closed = true;
    if (!('code' in error && GONE.has(error.code))) this.#unwritten = { error, text };
  }
}
