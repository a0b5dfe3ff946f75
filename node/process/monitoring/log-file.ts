/**
 * Writes log lines in the background. While the destination accepts nothing (a full disk, a blocked or closed pipe),
 * lines wait in a bounded buffer. The caller never sees an error from the destination.
 */

import fs from 'node:fs';
import { isatty } from 'node:tty';
import { promisify } from 'node:util';
import { toOwned } from '../../../protocol/encoding/owned-bytes.js';

/** If more log output than this is buffered, further lines are dropped and counted. */
const BUFFER_BYTES_MAX = 1 << 20;
/** Log lines are buffered for this long, so that they are written in batches. */
const FLUSH_DELAY_MS = 250;
const EXIT_FLUSH_RETRIES_MAX = 20;
const EXIT_RETRY_MS = 10;
const NEWLINE = 0x0a;

const { O_WRONLY, O_APPEND, O_CREAT, O_NONBLOCK, O_NOCTTY } = fs.constants;
/** The log is opened non-blocking, because a blocked write to a pipe or terminal would prevent process exit. */
export const LOG_OPEN_FLAGS = O_WRONLY | O_APPEND | O_CREAT | O_NONBLOCK | O_NOCTTY;
export const LOG_FILE_MODE = 0o600;

const open = promisify(fs.open);
const fstat = promisify(fs.fstat);
const ftruncate = promisify(fs.ftruncate);

/** The path at which a log file is reopened, and the size at which it is renamed to `<path>.old`. */
export interface LogRotation {
  readonly path: string;
  readonly bytes_max: number;
}

export class LogFile {
  #fd: number | null;
  readonly #rotation: LogRotation | null;
  #buffered: Buffer[] = [];
  #unwrittenBytes = 0;
  #isWriting = false;
  #lastWrite: Promise<void> = Promise.resolve();
  #timer: NodeJS.Timeout | null = null;
  #mustReopen: boolean;
  #onReopenFailure: ((error: Error) => void) | null = null;
  /** True if the file ends with a partly written line, whose remainder is still buffered. */
  #isMidLine = false;
  droppedLines = 0;

  /** The log takes ownership of `fd`, which must be open for appending. If null, the log opens the path when it can. */
  constructor(fd: number | null, rotation: LogRotation | null = null) {
    this.#fd = fd;
    this.#rotation = rotation;
    this.#mustReopen = fd === null;
  }

  /** The path of the file, or null for a descriptor without a path and for a terminal. */
  get path(): string | null {
    return this.#fd !== null && isatty(this.#fd) ? null : (this.#rotation?.path ?? null);
  }

  write(line: string): void {
    const bytes = Buffer.from(line);
    if (this.#unwrittenBytes + bytes.length > BUFFER_BYTES_MAX) {
      this.droppedLines++;
      return;
    }
    this.#unwrittenBytes += bytes.length;
    this.#buffered.push(toOwned(bytes));
    this.#scheduleWrite();
  }

  /** Reopens the path before the next write, using the old file until that succeeds. Reports only the first failure. */
  reopen(onFailure?: (error: Error) => void): void {
    this.#onReopenFailure = onFailure ?? null;
    this.#mustReopen = true;
    this.#scheduleWrite();
  }

  /** Resolves when no background write is in flight. Until then, `flush` could overtake earlier lines. */
  whenIdle(): Promise<void> {
    return this.#lastWrite;
  }

  /** Writes the buffered lines synchronously, as far as the destination accepts them. Called before process exit. */
  flush(): void {
    const bytes = this.#takeBuffered();
    try {
      if (this.#mustReopen && this.#rotation !== null)
        this.#fd = fs.openSync(this.#rotation.path, LOG_OPEN_FLAGS, LOG_FILE_MODE);
    } catch {
      // If the path cannot be reopened, write to the log file that is already open.
    }
    for (let offset = 0, retries = 0; this.#fd !== null && offset < bytes.length;)
      try {
        offset += fs.writeSync(this.#fd, bytes, offset);
      } catch (error) {
        // The last log lines explain why the process exits, so wait briefly for the reader of a full pipe.
        if ((error as NodeJS.ErrnoException).code !== 'EAGAIN' || ++retries > EXIT_FLUSH_RETRIES_MAX) return;
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, EXIT_RETRY_MS);
      }
  }

  #scheduleWrite(): void {
    if (this.#isWriting) return;
    this.#timer ??= setTimeout(() => {
      this.#lastWrite = this.#writeBuffered();
    }, FLUSH_DELAY_MS).unref();
  }

  async #writeBuffered(): Promise<void> {
    this.#timer = null;
    this.#isWriting = true;
    if (this.#rotation !== null) {
      const onFailure = this.#onReopenFailure;
      this.#onReopenFailure = null;
      if (this.#mustReopen) await this.#open(this.#rotation.path).catch((error: Error) => onFailure?.(error));
      await this.#rotateIfFull(this.#rotation).catch(() => {});
    }
    // A pipe accepts 64 KiB at a time, so keep writing for as long as the reader keeps up.
    for (let isPartial = true; isPartial;) isPartial = await this.#append();
    this.#isWriting = false;
    if (this.#buffered.length > 0) this.#scheduleWrite();
  }

  /** Resolves to true if the destination accepted only a part of the buffered bytes. */
  #append(): Promise<boolean> {
    const fd = this.#fd;
    if (fd === null || this.#buffered.length === 0) return Promise.resolve(false);
    const bytes = this.#takeBuffered();
    return new Promise((resolve) =>
      fs.write(fd, bytes, (error, written) => {
        const accepted = error ? 0 : written;
        this.#unwrittenBytes -= accepted;
        if (accepted > 0) this.#isMidLine = bytes[accepted - 1] !== NEWLINE;
        // Requeue the remainder first, so that nothing is written into the middle of a line.
        if (accepted < bytes.length) this.#buffered.unshift(bytes.subarray(accepted));
        resolve(accepted > 0 && accepted < bytes.length);
      }),
    );
  }

  #takeBuffered(): Buffer {
    const parts = this.#buffered.splice(0);
    return parts.length === 1 ? (parts[0] as Buffer) : Buffer.concat(parts);
  }

  async #open(path: string): Promise<void> {
    const fd = await open(path, LOG_OPEN_FLAGS, LOG_FILE_MODE);
    if (this.#fd !== null) fs.close(this.#fd, () => {});
    this.#fd = fd;
    this.#mustReopen = false;
    // A new, empty file must not start with the remainder of a line.
    if (!this.#isMidLine) return;
    const stats = await fstat(fd);
    if (stats.isFile() && stats.size === 0) this.#dropRestOfLine();
  }

  #dropRestOfLine(): void {
    const bytes = this.#takeBuffered();
    const end = bytes.indexOf(NEWLINE) + 1;
    if (end < bytes.length) this.#buffered.push(bytes.subarray(end));
    this.#unwrittenBytes -= end;
    this.#isMidLine = false;
    this.droppedLines++;
  }

  /** Reads the file's size each time, because logrotate can truncate the file without sending a signal. */
  async #rotateIfFull({ path, bytes_max }: LogRotation): Promise<void> {
    const fd = this.#fd;
    if (fd === null) return;
    const stats = await fstat(fd);
    if (!stats.isFile() || stats.size === 0 || stats.size + this.#unwrittenBytes <= bytes_max) return;
    try {
      // If another tool moved the log file without sending SIGHUP, the path is missing or refers to a newer file.
      const atPath = await fs.promises.stat(path).catch(() => null);
      if (atPath?.ino === stats.ino) {
        const realPath = await fs.promises.realpath(path);
        await fs.promises.rename(realPath, `${realPath}.old`);
      }
    } catch {
      // The directory is not writable. Truncate, because the size limit matters more than the old lines.
      await ftruncate(fd, 0);
      if (this.#isMidLine) this.#dropRestOfLine();
      return;
    }
    this.#mustReopen = true;
    await this.#open(path);
  }
}
