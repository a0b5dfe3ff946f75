/**
 * Writes log lines in the background. While the destination accepts nothing (a full disk, a blocked or closed pipe),
 * lines wait in a bounded buffer. No failure of the destination reaches the caller.
 */
import fs from 'node:fs';
import { promisify } from 'node:util';

/** Bytes of lines that may wait for the disk; beyond it lines are dropped and counted. */
const WAITING_BYTES_MAX = 1 << 20;
/** Time for which a line waits, so that others are written with it. */
const FLUSH_MS = 250;
const EXIT_RETRIES_MAX = 20;
const EXIT_RETRY_MS = 10;
const NEWLINE = 0x0a;

const { O_WRONLY, O_APPEND, O_CREAT, O_NONBLOCK, O_NOCTTY } = fs.constants;
/** Non-blocking, because the path can be a pipe or a terminal: a blocked write would prevent the process's exit. */
export const LOG_OPEN_FLAGS = O_WRONLY | O_APPEND | O_CREAT | O_NONBLOCK | O_NOCTTY;
export const LOG_MODE = 0o600;

const open = promisify(fs.open);
const fstat = promisify(fs.fstat);
const ftruncate = promisify(fs.ftruncate);

/** Where a log is reopened, and the size at which it is renamed to `<path>.old`. */
export interface Rotation {
  readonly path: string;
  readonly bytes_max: number;
}

export class LogFile {
  #fd: number | null;
  readonly #rotation: Rotation | null;
  #waiting: Buffer[] = [];
  /** Of all that is not written yet. */
  #bytes = 0;
  #writing = false;
  #timer: NodeJS.Timeout | null = null;
  #mustReopen: boolean;
  #onReopenFailure: ((error: Error) => void) | null = null;
  /** The file ends with the first part of a line, and the rest is waiting. */
  #isMidLine = false;
  /** Lines that found no room. */
  dropped = 0;

  /** `fd` is open for appending, and this log's alone. If it is null, the log opens the path as soon as it can. */
  constructor(fd: number | null, rotation: Rotation | null = null) {
    this.#fd = fd;
    this.#rotation = rotation;
    this.#mustReopen = fd === null;
  }

  write(line: string): void {
    const bytes = Buffer.from(line);
    if (this.#bytes + bytes.length > WAITING_BYTES_MAX) {
      this.dropped++;
      return;
    }
    this.#bytes += bytes.length;
    this.#waiting.push(bytes);
    this.#arm();
  }

  /**
   * Opens the path again before the next write. Until that succeeds, lines go to the file that is open. `onFailure` is
   * called for the first failed attempt only.
   */
  reopen(onFailure?: (error: Error) => void): void {
    this.#onReopenFailure = onFailure ?? null;
    this.#mustReopen = true;
    this.#arm();
  }

  /** Writes now what waits, as far as there is room: the process is about to end. */
  flush(): void {
    const bytes = this.#takeWaiting();
    try {
      if (this.#mustReopen && this.#rotation !== null)
        this.#fd = fs.openSync(this.#rotation.path, LOG_OPEN_FLAGS, LOG_MODE);
    } catch {
      // The previous file gets the lines.
    }
    for (let at = 0, retries = 0; this.#fd !== null && at < bytes.length; )
      try {
        at += fs.writeSync(this.#fd, bytes, at);
      } catch (error) {
        // The last lines explain the exit, so the reader of a full pipe gets a moment to catch up.
        if ((error as NodeJS.ErrnoException).code !== 'EAGAIN' || ++retries > EXIT_RETRIES_MAX) return;
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, EXIT_RETRY_MS);
      }
  }

  #arm(): void {
    if (!this.#writing) this.#timer ??= setTimeout(() => void this.#write(), FLUSH_MS).unref();
  }

  async #write(): Promise<void> {
    this.#timer = null;
    this.#writing = true;
    if (this.#rotation !== null) {
      const onFailure = this.#onReopenFailure;
      this.#onReopenFailure = null;
      if (this.#mustReopen) await this.#open(this.#rotation.path).catch((error: Error) => onFailure?.(error));
      await this.#rotateIfFull(this.#rotation).catch(() => {});
    }
    // A pipe takes 64 KiB at a time, so the loop continues for as long as the reader keeps up.
    for (let isPartial = true; isPartial; ) isPartial = await this.#append();
    this.#writing = false;
    if (this.#waiting.length > 0) this.#arm();
  }

  /** Resolves to true if the destination took some of the waiting bytes, but not all. */
  #append(): Promise<boolean> {
    const fd = this.#fd;
    if (fd === null || this.#waiting.length === 0) return Promise.resolve(false);
    const bytes = this.#takeWaiting();
    return new Promise((resolve) =>
      fs.write(fd, bytes, (error, written) => {
        const done = error ? 0 : written;
        this.#bytes -= done;
        if (done > 0) this.#isMidLine = bytes[done - 1] !== NEWLINE;
        // The rest goes first: nothing may come between the two parts of a line.
        if (done < bytes.length) this.#waiting.unshift(bytes.subarray(done));
        resolve(done > 0 && done < bytes.length);
      }),
    );
  }

  #takeWaiting(): Buffer {
    const parts = this.#waiting.splice(0);
    return parts.length === 1 ? (parts[0] as Buffer) : Buffer.concat(parts);
  }

  async #open(path: string): Promise<void> {
    const fd = await open(path, LOG_OPEN_FLAGS, LOG_MODE);
    if (this.#fd !== null) fs.close(this.#fd, () => {});
    this.#fd = fd;
    this.#mustReopen = false;
    // An empty file must not begin with the rest of a line.
    if (!this.#isMidLine) return;
    const stats = await fstat(fd);
    if (stats.isFile() && stats.size === 0) this.#dropRestOfLine();
  }

  #dropRestOfLine(): void {
    const bytes = this.#takeWaiting();
    const end = bytes.indexOf(NEWLINE) + 1;
    if (end < bytes.length) this.#waiting.push(bytes.subarray(end));
    this.#bytes -= end;
    this.#isMidLine = false;
    this.dropped++;
  }

  /** Asks the file for its size each time, because logrotate can truncate it without a signal. */
  async #rotateIfFull({ path, bytes_max }: Rotation): Promise<void> {
    const fd = this.#fd;
    if (fd === null) return;
    const stats = await fstat(fd);
    if (!stats.isFile() || stats.size === 0 || stats.size + this.#bytes <= bytes_max) return;
    try {
      // If the file was moved without a signal, the path is missing or names a newer file.
      const atPath = await fs.promises.stat(path).catch(() => null);
      if (atPath?.ino === stats.ino) {
        const real = await fs.promises.realpath(path);
        await fs.promises.rename(real, `${real}.old`);
      }
    } catch {
      // The directory is not writable. The bound matters more than the old lines.
      await ftruncate(fd, 0);
      if (this.#isMidLine) this.#dropRestOfLine();
      return;
    }
    this.#mustReopen = true;
    await this.#open(path);
  }
}
