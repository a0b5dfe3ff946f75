/** Wraps the file system of a node, so that tests and drills can fill its disk or slow its syncs. */
import type { Scheduler } from '../../protocol/platform/env.js';
import { fileError, runInParallel } from '../environment/callbacks.js';
import type { Callback, File, FileSystem, OpenOptions } from '../environment/environment.js';

export class FaultyFiles implements FileSystem {
  readonly #files: FileSystem;
  readonly #scheduler: Scheduler;
  /** If true, simulates a full disk: no file can grow, but space that is already allocated can still be written. */
  isFull = false;
  sync_ms = 0;

  constructor(files: FileSystem, scheduler: Scheduler) {
    this.#files = files;
    this.#scheduler = scheduler;
  }

  makeDirectory(path: string, done: Callback): void {
    this.#files.makeDirectory(path, done);
  }

  list(path: string, done: Callback<string[]>): void {
    this.#files.list(path, done);
  }

  open(path: string, options: OpenOptions, done: Callback<File>): void {
    const durable = options.durable === true;
    this.#files.open(path, options, (error, file) => done(error, error ? file : this.#wrap(file, durable)));
  }

  rename(from: string, to: string, done: Callback): void {
    this.#files.rename(from, to, done);
  }

  remove(path: string, done: Callback): void {
    this.#files.remove(path, done);
  }

  freeBytes(directory: string, done: Callback<number>): void {
    this.#files.freeBytes(directory, (error, bytes) => done(error, this.isFull ? 0 : bytes));
  }

  totalBytes(directory: string, done: Callback<number>): void {
    this.#files.totalBytes(directory, done);
  }

  syncDirectory(path: string, done: Callback): void {
    this.#delaySync((onSynced) => this.#files.syncDirectory(path, onSynced), done);
  }

  #wrap(file: File, durable: boolean): File {
    const write: File['write'] = (offset, data, done) => this.#write(file, offset, data, done);
    return {
      size: (done) => file.size(done),
      read: (offset, length, done, target) => file.read(offset, length, done, target),
      write: durable
        ? (offset, data, done) => this.#delaySync((onSynced) => write(offset, data, onSynced), done)
        : write,
      sync: (done) => this.#delaySync((onSynced) => file.sync(onSynced), done),
      close: (done) => file.close(done),
    };
  }

  #write(file: File, offset: number, data: Buffer, done: Callback): void {
    if (!this.isFull) {
      file.write(offset, data, done);
      return;
    }
    file.size((error, size) => {
      if (error) done(error);
      else if (offset + data.length > size) this.#failWithNoSpace(done);
      else file.write(offset, data, done);
    });
  }

  /** Runs the sync, and calls `done` no sooner than `sync_ms` after the call. */
  #delaySync(sync: (onSynced: Callback) => void, done: Callback): void {
    const delay = (onSynced: Callback) => this.#scheduler.after(this.sync_ms, () => onSynced(null));
    if (this.sync_ms === 0) sync(done);
    else runInParallel([delay, sync], done);
  }

  #failWithNoSpace(done: Callback): void {
    const error = fileError('ENOSPC', 'ENOSPC: no space left on device (injected fault)');
    this.#scheduler.defer(() => done(error));
  }
}

export interface FlippedByte {
  readonly before: number;
  readonly after: number;
}

/** Simulates bit rot by durably flipping `bit` (0, the lowest, to 7) of the byte at `offset`, which must exist. */
export function flipBit(fs: FileSystem, path: string, offset: number, bit: number, done: Callback<FlippedByte>): void {
  fs.open(path, {}, (openError, file) => {
    if (openError) return done(openError, NOT_FLIPPED);
    flipBitInFile(file, offset, bit, (error, flipped) =>
      file.close((closeError) => done(error ?? closeError, flipped)),
    );
  });
}

const NOT_FLIPPED: FlippedByte = { before: 0, after: 0 };

function flipBitInFile(file: File, offset: number, bit: number, done: Callback<FlippedByte>): void {
  file.read(offset, 1, (readError, bytes) => {
    const [before] = readError ? [] : bytes;
    if (before === undefined)
      return done(readError ?? new Error('the offset is past the end of the file'), NOT_FLIPPED);
    const after = before ^ (1 << bit);
    file.write(offset, Buffer.from([after]), (writeError) => {
      if (writeError) return done(writeError, NOT_FLIPPED);
      file.sync((error) => done(error, { before, after }));
    });
  });
}
