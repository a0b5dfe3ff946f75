/** A stream that replies are written to, one after another, until its reader goes away or it takes no more. */
import type { Writable } from 'node:stream';

/** What could not be written, and why. */
export interface FailedWrite {
  readonly error: Error;
  readonly text: string;
}

/** How a stream says that nobody reads it any more. */
const READER_CLOSED_CODES: ReadonlySet<unknown> = new Set(['EPIPE', 'ECONNRESET']);

/** Writes whole lines and waits until each was taken. */
export class OutputWriter {
  readonly #stream: Writable;
  #closed = false;
  #hasWritten = false;
  #failedWrite: FailedWrite | null = null;

  constructor(stream: Writable) {
    this.#stream = stream;
    stream.on('error', (error) => this.#onError(error, ''));
  }

  /** True when nothing more is written: nobody reads any more, or the stream has failed. */
  get closed(): boolean {
    return this.#closed;
  }

  /** True once anything has been written. */
  get hasWritten(): boolean {
    return this.#hasWritten;
  }

  /** What the stream did not take; null while all is well, and when its reader has only seen enough (`| head`). */
  get failedWrite(): FailedWrite | null {
    return this.#failedWrite;
  }

  /** Writes `text` and the end of a line; nothing for ''. Resolves when it was taken, or `closed` is true. */
  writeLine(text: string): Promise<void> {
    return text === '' ? Promise.resolve() : this.write(`${text}\n`);
  }

  /** Writes a text or bytes as they are. `told` is what is said of bytes that cannot be written. */
  write(data: string | Uint8Array, describeBytes: () => string = () => ''): Promise<void> {
    if (this.#closed) return Promise.resolve();
    this.#hasWritten ||= data.length > 0;
    return new Promise((resolve) =>
      this.#stream.write(data, (error) => {
        if (error) this.#onError(error, typeof data === 'string' ? data : describeBytes());
        resolve();
      }),
    );
  }

  /** The first error tells what has happened; others follow from it. */
  #onError(error: Error, text: string): void {
    if (this.#closed) return;
    this.#closed = true;
    if (!('code' in error && READER_CLOSED_CODES.has(error.code))) this.#failedWrite = { error, text };
  }
}
