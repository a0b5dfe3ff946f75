/** Implements `FileSystem` with the file system of this machine. */
import fs from 'node:fs';
import { toDiskSpace } from '../../protocol/platform/disk-space.js';
import { explainSyncError } from '../../protocol/platform/durable-directory.js';
import { fileError } from './callbacks.js';
import { DirectFile } from './direct-file.js';
import type { Callback, File, FileError, FileSystem, OpenOptions } from './environment.js';

/** Only the node's operating system user can read or write its files. */
const FILE_MODE = 0o600;

/** On Linux, O_DSYNC syncs each write like fdatasync, including the disk's cache. Other systems guarantee less. */
const SYNC_WRITE_FLAG = process.platform === 'linux' ? fs.constants.O_DSYNC : 0;

const DESCRIPTOR_RETRY_MS = 100;

/** The machine's file system. Every call goes through the thread pool, so none blocks the event loop. */
export const realFileSystem: FileSystem = {
  makeDirectory(path, done) {
    fs.mkdir(path, { recursive: true }, (error) => finish(done, error));
  },

  list(path, done) {
    retryOnFdLimit(
      (onResult: Callback<string[]>) => fs.readdir(path, onResult),
      (error, names) => (error ? fail(done, error) : done(null, names.sort())),
    );
  },

  open(path, options, done) {
    const onOpened = (error: FileError | null, fd: number) => {
      if (error) return fail(done, error);
      const file = new RealFile(fd, options.durable === true && SYNC_WRITE_FLAG === 0);
      if (options.direct && process.platform === 'linux') openDirect(path, file, done);
      else done(null, file);
    };
    // Do not wait for a free descriptor, because the caller can postpone creating a new file.
    if (options.exclusive) fs.open(path, toOpenFlags(options), FILE_MODE, onOpened);
    else
      retryOnFdLimit(
        (onResult: Callback<number>) => fs.open(path, toOpenFlags(options), FILE_MODE, onResult),
        onOpened,
      );
  },

  rename(from, to, done) {
    fs.rename(from, to, (error) => finish(done, error));
  },

  remove(path, done) {
    fs.unlink(path, (error) => finish(done, error));
  },

  freeBytes(directory, done) {
    fs.statfs(directory, (error, stats) => (error ? fail(done, error) : done(null, toDiskSpace(stats).free)));
  },

  totalBytes(directory, done) {
    fs.statfs(directory, (error, stats) => (error ? fail(done, error) : done(null, toDiskSpace(stats).size)));
  },

  syncDirectory(path, done) {
    retryOnFdLimit(
      (onResult: Callback<number>) => fs.open(path, fs.constants.O_RDONLY, onResult),
      (openError, fd) => {
        if (openError) return fail(done, openError);
        fs.fsync(fd, (syncError) =>
          fs.close(fd, (closeError) => finish(done, syncError ? explainSyncError(path, syncError) : closeError)),
        );
      },
    );
  },
};

/** For temporary data, which need not survive a power failure, and can be where directories cannot be synced. */
export const scratchFileSystem: FileSystem = {
  ...realFileSystem,
  syncDirectory: (_path, done) => void setImmediate(() => finish(done, null)),
};

export function fileFromDescriptor(fd: number): File {
  return new RealFile(fd, false);
}

/** Opens a file a second time for direct writes. Falls back to `cached` if the file system does not support them. */
function openDirect(path: string, cached: File, done: Callback<File>): void {
  const { O_WRONLY, O_DIRECT } = fs.constants;
  fs.open(path, O_WRONLY | O_DIRECT | SYNC_WRITE_FLAG, (error, fd) =>
    done(null, error ? cached : new DirectFile(cached, new RealFile(fd, false))),
  );
}

/** Retries while the process or machine has no free file descriptor, because one will eventually be closed. */
function retryOnFdLimit<T>(attempt: (onResult: Callback<T>) => void, done: Callback<T>): void {
  attempt((error, value) => {
    if (error?.code === 'EMFILE' || error?.code === 'ENFILE')
      setTimeout(() => retryOnFdLimit(attempt, done), DESCRIPTOR_RETRY_MS);
    else done(error, value);
  });
}

function toOpenFlags({ create, exclusive, durable }: OpenOptions): number {
  const { O_RDWR, O_CREAT, O_EXCL } = fs.constants;
  return O_RDWR | (create || exclusive ? O_CREAT : 0) | (exclusive ? O_EXCL : 0) | (durable ? SYNC_WRITE_FLAG : 0);
}

class RealFile implements File {
  /** Null once closed, because the descriptor number can then be reused for another file. */
  #fd: number | null;
  readonly #syncsAfterWrite: boolean;

  constructor(fd: number, syncsAfterWrite: boolean) {
    this.#fd = fd;
    this.#syncsAfterWrite = syncsAfterWrite;
  }

  size(done: Callback<number>): void {
    const fd = this.#fdOrFail(done);
    if (fd === null) return;
    fs.fstat(fd, (error, stats) => (error ? fail(done, error) : done(null, stats.size)));
  }

  read(offset: number, length: number, done: Callback<Buffer>, target = Buffer.allocUnsafe(length)): void {
    const fd = this.#fdOrFail(done);
    if (fd !== null) readAll(fd, target.subarray(0, length), 0, offset, done);
  }

  write(offset: number, data: Buffer, done: Callback): void {
    const fd = this.#fdOrFail(done);
    if (fd === null) return;
    const syncThenDone: Callback = (error) => (error ? done(error) : this.sync(done));
    writeAll(fd, data, 0, offset, this.#syncsAfterWrite ? syncThenDone : done);
  }

  sync(done: Callback): void {
    const fd = this.#fdOrFail(done);
    if (fd !== null) fs.fdatasync(fd, (error) => finish(done, error));
  }

  close(done: Callback): void {
    const fd = this.#fdOrFail(done);
    if (fd === null) return;
    this.#fd = null;
    fs.close(fd, (error) => finish(done, error));
  }

  #fdOrFail<T>(done: Callback<T>): number | null {
    if (this.#fd === null) setImmediate(() => fail(done, fileError('EBADF', 'the file is closed')));
    return this.#fd;
  }
}

/** Reads until the buffer is full, because one call can return fewer bytes. Only 0 bytes indicates the end of file. */
function readAll(fd: number, buffer: Buffer, filled: number, offset: number, done: Callback<Buffer>): void {
  fs.read(fd, buffer, filled, buffer.length - filled, offset + filled, (error, count) => {
    if (error && error.code !== 'EINTR') return fail(done, error);
    const total = filled + (error ? 0 : count);
    if (total === buffer.length || (!error && count === 0)) return done(null, buffer.subarray(0, total));
    readAll(fd, buffer, total, offset, done);
  });
}

/** Writes all bytes, because one call can write only some of them if the disk is nearly full or a signal arrives. */
function writeAll(fd: number, data: Buffer, written: number, offset: number, done: Callback): void {
  fs.write(fd, data, written, data.length - written, offset + written, (error, count) => {
    if (error && error.code !== 'EINTR') return fail(done, error);
    const total = written + (error ? 0 : count);
    if (total === data.length) return done(null);
    writeAll(fd, data, total, offset, done);
  });
}

function finish(done: Callback, error: FileError | null | undefined): void {
  done(error ?? null);
}

/** Passes no value with the error, so a callback must check the error first. */
function fail<T>(done: Callback<T>, error: FileError): void {
  done(error, undefined as T);
}
