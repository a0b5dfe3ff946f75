/** A file whose writes stay in memory until they are synced. Reads see them, but killing the process loses them. */
import fs from 'node:fs';
import { join } from 'node:path';
import { fileError, forEachLimited } from '../environment/callbacks.js';
import type { Callback, File, FileError } from '../environment/environment.js';
import { fileFromDescriptor } from '../environment/real-file-system.js';

/** Maximum unsynced bytes per file. Further writes fail, but the log never writes this much without a sync. */
export const UNSYNCED_BYTES_MAX = 256 << 20;

export interface DiskLocation {
  readonly directory: { readonly realPath: string };
  readonly name: string;
}

interface BufferedWrite {
  readonly offset: number;
  readonly data: Buffer;
}

/** The state of one file, which can have several names and several open handles. */
export class VolatileFile {
  location: DiskLocation;
  #length: number;
  #handleCount = 0;
  #diskFile: File | null = null;
  #unsyncedWrites: BufferedWrite[] = [];
  #unsynced_bytes = 0;
  /** The writes that the current sync is flushing. Reads need them until they are on disk. */
  #flushingWrites: BufferedWrite[] = [];
  #isSyncing = false;
  #syncWaiters: Callback[] = [];

  constructor(location: DiskLocation, length: number) {
    this.location = location;
    this.#length = length;
  }

  get realPath(): string {
    return join(this.location.directory.realPath, this.location.name);
  }

  get length(): number {
    return this.#length;
  }

  /** Returns a new handle of the file. @throws the operating system's error */
  open(durable: boolean): File {
    this.#diskFile ??= fileFromDescriptor(fs.openSync(this.realPath, 'r+'));
    this.#handleCount++;
    return new VolatileFileHandle(this, durable);
  }

  /** Buffers a write in memory. @throws FileError ENOBUFS if too many bytes are unsynced */
  write(offset: number, data: Buffer): void {
    if (this.#unsynced_bytes + data.length > UNSYNCED_BYTES_MAX)
      throw fileError('ENOBUFS', `more than ${UNSYNCED_BYTES_MAX} bytes of held writes are waiting for a sync`);
    this.#unsyncedWrites.push({ offset, data: Buffer.from(data) });
    this.#unsynced_bytes += data.length;
    this.#length = Math.max(this.#length, offset + data.length);
  }

  read(offset: number, length: number, done: Callback<Buffer>): void {
    const bytes = Buffer.alloc(Math.max(0, Math.min(length, this.#length - offset)));
    const writes = [...this.#flushingWrites, ...this.#unsyncedWrites];
    this.#requireDiskFile().read(offset, bytes.length, (error, diskBytes) => {
      if (error) return done(error, diskBytes);
      diskBytes.copy(bytes);
      for (const write of writes) overlayWrite(write, bytes, offset);
      done(null, bytes);
    });
  }

  /** Flushes the buffered writes to disk in order, then syncs. Calls that arrive during a sync share the next one. */
  sync(done: Callback): void {
    this.#syncWaiters.push(done);
    if (!this.#isSyncing) this.#flush();
  }

  close(done: Callback): void {
    const diskFile = this.#requireDiskFile();
    this.#handleCount--;
    if (this.#handleCount > 0) {
      setImmediate(() => done(null));
      return;
    }
    this.#diskFile = null;
    diskFile.close(done);
  }

  #flush(): void {
    const waiters = this.#syncWaiters;
    const diskFile = this.#requireDiskFile();
    this.#syncWaiters = [];
    this.#flushingWrites = this.#unsyncedWrites;
    this.#unsyncedWrites = [];
    this.#unsynced_bytes = 0;
    this.#isSyncing = true;
    const finish: Callback = (error) => {
      this.#flushingWrites = [];
      this.#isSyncing = false;
      for (const done of waiters) done(error);
      if (this.#syncWaiters.length > 0 && !this.#isSyncing) this.#flush();
    };
    const write = ({ offset, data }: BufferedWrite, next: Callback) => diskFile.write(offset, data, next);
    forEachLimited(this.#flushingWrites, 1, write, (error: FileError | null) =>
      error ? finish(error) : diskFile.sync(finish),
    );
  }

  // Must be called only while the file has an open handle.
  #requireDiskFile(): File {
    if (this.#diskFile === null) throw new Error(`${this.realPath} is not open`);
    return this.#diskFile;
  }
}

class VolatileFileHandle implements File {
  #file: VolatileFile | null;
  readonly #isDurable: boolean;

  constructor(file: VolatileFile, durable: boolean) {
    this.#file = file;
    this.#isDurable = durable;
  }

  size(done: Callback<number>): void {
    const file = this.#fileOrFail(done);
    if (file === null) return;
    setImmediate(() => done(null, file.length));
  }

  read(offset: number, length: number, done: Callback<Buffer>): void {
    this.#fileOrFail(done)?.read(offset, length, done);
  }

  write(offset: number, data: Buffer, done: Callback): void {
    const file = this.#fileOrFail(done);
    if (file === null) return;
    const onWritten: Callback = (error) => (error ? done(error) : file.sync(done));
    runWithAsyncCallback(this.#isDurable ? onWritten : done, () => file.write(offset, data));
  }

  sync(done: Callback): void {
    this.#fileOrFail(done)?.sync(done);
  }

  close(done: Callback): void {
    const file = this.#fileOrFail(done);
    this.#file = null;
    file?.close(done);
  }

  #fileOrFail<T>(done: Callback<T>): VolatileFile | null {
    if (this.#file === null)
      runWithAsyncCallback(done, () => {
        throw fileError('EBADF', 'the file is closed');
      });
    return this.#file;
  }
}

/** Runs `work` synchronously but calls `done` asynchronously, as every method of `FileSystem` does. */
export function runWithAsyncCallback<T>(done: Callback<T>, work: () => T): void {
  let callDone: () => void;
  try {
    const value = work();
    callDone = () => done(null, value);
  } catch (error) {
    callDone = () => done(error as FileError, undefined as T);
  }
  setImmediate(callDone);
}

/** Copies the overlapping part of a buffered write into `bytes`, which starts at `offset` in the file. */
function overlayWrite(write: BufferedWrite, bytes: Buffer, offset: number): void {
  const sourceStart = Math.max(0, offset - write.offset);
  const targetStart = Math.max(0, write.offset - offset);
  if (sourceStart < write.data.length && targetStart < bytes.length) write.data.copy(bytes, targetStart, sourceStart);
}
