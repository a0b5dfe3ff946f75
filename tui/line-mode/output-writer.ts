/** Writes replies to a stream in order, until its reader closes it or a write fails. */
import type { Writable } from 'node:stream';

export interface FailedWrite {
  readonly error: Error;
  readonly text: string;
}

const READER_CLOSED_CODES: ReadonlySet<unknown> = new Set(['EPIPE', 'ECONNRESET']);

export class OutputWriter {
  readonly #stream: Writable;
  #closed = false;
  #hasWritten = false;
  #failedWrite: FailedWrite | null = null;

  constructor(stream: Writable) {
    this.#stream = stream;
    stream.on('error', (error) => this.#onError(error, ''));
  }

  /** True once the reader has closed the stream or a write has failed. Further writes are ignored. */
  get closed(): boolean {
    return this.#closed;
  }

  get hasWritten(): boolean {
    return this.#hasWritten;
  }

  /** The first failed write, or null. A reader that closes the stream, as `| head` does, is not a failure. */
  get failedWrite(): FailedWrite | null {
    return this.#failedWrite;
  }

  /** Writes `text` and a newline, or nothing for ''. Resolves when the write completes or fails. */
  writeLine(text: string): Promise<void> {
    return text === '' ? Promise.resolve() : this.write(`${text}\n`);
  }

  /** Writes `data` unchanged. If writing bytes fails, `describeBytes` supplies the text to report instead. */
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

  /** Records only the first error, because later errors are its consequences. */
  #onError(error: Error, text: string): void {
    if (this.#closed) return;
    this.#closed = true;
    if (!('code' in error && READER_CLOSED_CODES.has(error.code))) this.#failedWrite = { error, text };
  }
}
