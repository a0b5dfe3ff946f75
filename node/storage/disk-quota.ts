/**
 * Finds a limit on the node's disk space that the file system does not report, such as a user quota. If a write does
 * not fit although the disk has free space, the node measures its real free space by writing a probe file. From then
 * on, it treats the limit as the size of its disk. It probes again while it lacks space, because the limit can rise.
 */
import { createHash } from 'node:crypto';
import { isOutOfDescriptors } from '../environment/callbacks.js';
import { type Callback, type File, type FileSystem, isOutOfSpace } from '../environment/environment.js';
import { segmentPath } from './segment.js';

const PROBE_WRITE_BYTES = 1 << 20;
/** The pause after a probe, unless a write fails: a minimum, and a multiple of the probe's duration. */
const PAUSE_MS_MIN = 10_000;
const PAUSE_FACTOR = 50;

export interface DiskSize {
  readonly totalBytes: number;
  readonly freeBytes: number;
}

export interface DiskQuotaHost {
  now(): number;
  /** Returns the size of the log, the state store and the chunks. */
  storedBytes(): number;
  /** Called after each probe. `limitBytes` is Infinity if the probe found no limit. */
  onProbed(limitBytes: number, previousLimitBytes: number): void;
}

/**
 * A checkpoint that began before the node knew its quota does not fit. It cannot be cancelled, and it blocks all later
 * ones, so deleting data would free nothing. The node boots again, and then begins only checkpoints that fit.
 */
export class CheckpointOverQuota extends Error {
  override readonly name = 'CheckpointOverQuota';
  readonly quotaBytes: number;

  constructor(quotaBytes: number) {
    super(`a checkpoint does not fit in the disk quota of ${quotaBytes} bytes`);
    this.quotaBytes = quotaBytes;
  }
}

export class DiskQuota {
  readonly #files: FileSystem;
  readonly #path: string;
  readonly #host: DiskQuotaHost;
  #limitBytes: number;
  #nextProbeAt = Number.NEGATIVE_INFINITY;
  #isProbing = false;

  constructor(files: FileSystem, logDirectory: string, limitBytes: number, host: DiskQuotaHost) {
    this.#limitBytes = limitBytes;
    this.#files = files;
    // No segment has the number 0, and recovery deletes this file after a crash.
    this.#path = segmentPath(logDirectory, 0, 'tmp');
    this.#host = host;
  }

  /** Infinity if no limit is known. */
  get limitBytes(): number {
    return this.#limitBytes;
  }

  get isKnown(): boolean {
    return Number.isFinite(this.#limitBytes);
  }

  /** True while the probe file can take all free space. */
  get isProbing(): boolean {
    return this.#isProbing;
  }

  get isProbeDue(): boolean {
    return this.#host.now() >= this.#nextProbeAt;
  }

  /** Reduces the size that the file system reports to what the node can use. */
  apply({ totalBytes, freeBytes }: DiskSize): DiskSize {
    if (!this.isKnown) return { totalBytes, freeBytes };
    return { totalBytes: Math.min(totalBytes, this.#limitBytes), freeBytes: Math.min(freeBytes, this.#freeBytes) };
  }

  /**
   * Measures the limit. If `extraBytes` fit beyond the known limit, the node assumes that it has none. On NFS and ZFS,
   * only `durable` writes reliably fail at the limit.
   */
  probe(extraBytes: number): void {
    if (this.#isProbing) return;
    this.#isProbing = true;
    const startedAt = this.#host.now();
    const storedBefore = this.#host.storedBytes();
    const finish = (freeBytes: number | null) => {
      const now = this.#host.now();
      const previous = this.#limitBytes;
      if (freeBytes !== null) this.#limitBytes = Math.min(storedBefore, this.#host.storedBytes()) + freeBytes;
      this.#nextProbeAt = now + Math.max(PAUSE_MS_MIN, PAUSE_FACTOR * (now - startedAt));
      this.#isProbing = false;
      this.#host.onProbed(this.#limitBytes, previous);
    };
    const bytes = (this.isKnown ? this.#freeBytes : 0) + extraBytes;
    this.#files.open(this.#path, { create: true, durable: true }, (error, file) => {
      if (error) finish(isOutOfSpace(error) && !isOutOfDescriptors(error) ? 0 : null);
      else fill(file, bytes, (freeBytes) => file.close(() => this.#files.remove(this.#path, () => finish(freeBytes))));
    });
  }

  get #freeBytes(): number {
    return Math.max(0, this.#limitBytes - this.#host.storedBytes());
  }
}

/** `done` receives the number of bytes that fit: Infinity if all do, and null if the disk fails in another way. */
function fill(file: File, bytes: number, done: (freeBytes: number | null) => void): void {
  // A file system that compresses data would store zeros in no space.
  const data = createHash('shake128', { outputLength: PROBE_WRITE_BYTES }).digest();
  const writeAt = (offset: number) => {
    const onWritten: Callback = (error) => {
      if (error === null) writeAt(offset + data.length);
      else if (isOutOfSpace(error)) file.size((sizeError, size) => done(sizeError ? offset : size));
      else done(null);
    };
    if (offset >= bytes) done(Number.POSITIVE_INFINITY);
    else file.write(offset, data.subarray(0, bytes - offset), onWritten);
  };
  writeAt(0);
}
