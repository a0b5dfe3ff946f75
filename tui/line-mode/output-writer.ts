/** Writes replies to a stream in order, until its reader closes it or a write fails. */
import type { Writable } from 'node:stream';
import { STALL_TIMEOUT_MS, waitUnlessInterrupted } from '../platform/interrupts.js';

export interface FailedWrite {
  readonly error: Error;
  readonly text: string;
}

const READER_CLOSED_CODES: ReadonlySet<unknown> = new Set(['EPIPE', 'ECONNRESET']);

export class OutputWriter {
  #stream: Writable;
  #closed = false;
  #hasWritten = false;
  #failedWrite: FailedWrite | null = null;
  readonly #backlog_max: number;
  #backlog = 0;
  #droppedCount = 0;
  #lastWrite = Promise.resolve();
  /** True from a write that timed out after an interrupt until the reader reads again. */
  #isStalled = false;
  #filter = (text: string) => text;

  /** While more than `backlog_max` characters wait for the reader, further writes are dropped and counted. */
  constructor(stream: Writable, backlog_max = Number.POSITIVE_INFINITY) {
    this.#stream = stream;
    this.#backlog_max = backlog_max;
    stream.on('error', (error) => this.#onError(error, ''));
  }

  /** True once the reader has closed the stream or a write has failed. Further writes are ignored. */
  get closed(): boolean {
    return this.#closed;
  }

  /** True if the reader may never get the last write: the stream is closed, or was not read after an interrupt. */
  get isLastWriteLost(): boolean {
    return this.#closed || this.#isStalled;
  }

  get hasWritten(): boolean {
    return this.#hasWritten;
  }

  /** The first failed write, or null. A reader that closes the stream, as `| head` does, is not a failure. */
  get failedWrite(): FailedWrite | null {
    return this.#failedWrite;
  }

  /** Keeps the text of the failed write out of its report. */
  discardFailedText(): void {
    if (this.#failedWrite !== null) this.#failedWrite = { ...this.#failedWrite, text: '' };
  }

  /** Sends later writes to `stream`. */
  redirect(stream: Writable): void {
    this.#stream = stream.on('error', (error) => this.#onError(error, ''));
  }

  /** Passes the text of later `writeLine` calls through `filter`. */
  filterLines(filter: (text: string) => string): void {
    this.#filter = filter;
  }

  /** Writes `text` and a newline, or nothing for ''. Resolves like `flush`. */
  writeLine(text: string): Promise<void> {
    return text === '' ? Promise.resolve() : this.write(`${this.#filter(text)}\n`);
  }

  /** Writes `data` unchanged. If writing bytes fails, `describeBytes` supplies the text to report instead. */
  write(data: string | Uint8Array, describeBytes: () => string = () => ''): Promise<void> {
    if (this.#closed) return Promise.resolve();
    this.#hasWritten ||= data.length > 0;
    if (this.#backlog > this.#backlog_max) {
      this.#droppedCount++;
      return Promise.resolve();
    }
    this.#send(data, describeBytes);
    return this.flush();
  }

  /** Resolves when all writes so far have completed or failed, or if they are stalled after an interrupt. */
  flush(): Promise<void> {
    return waitUnlessInterrupted(this.#lastWrite, this.#isStalled ? 0 : STALL_TIMEOUT_MS).then((isWritten) => {
      this.#isStalled = !isWritten;
    });
  }

  #send(data: string | Uint8Array, describeBytes: () => string): void {
    this.#backlog += data.length;
    this.#lastWrite = new Promise((resolve) =>
      this.#stream.write(data, (error) => {
        if (error) this.#onError(error, typeof data === 'string' ? data : describeBytes());
        this.#backlog -= data.length;
        this.#isStalled = false;
        if (this.#backlog === 0) this.#reportDropped();
        resolve();
      }),
    );
  }

  #reportDropped(): void {
    const count = this.#droppedCount;
    this.#droppedCount = 0;
    if (count > 0) void this.writeLine(`\nwarning: messages dropped while the output was not being read: ${count}`);
  }

  /** Records only the first error, because later errors are its consequences. */
  #onError(error: Error, text: string): void {
    if (this.#closed) return;
    this.#closed = true;
    if (!('code' in error && READER_CLOSED_CODES.has(error.code))) this.#failedWrite = { error, text };
  }
}
