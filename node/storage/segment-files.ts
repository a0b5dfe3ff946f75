/** Open files by number, such as the segments of the log: the one that is being written to, and a few that were read lately. */
import type { Callback, File, FileError, FileSystem } from '../world/world.js';
import { segmentPath } from './segment.js';

/** Files that are kept open without being used. */
const IDLE_FILES_MAX = 8;

interface OpenFile {
  /** null while the file is being opened. */
  file: File | null;
  /** Number of uses under way. A file in use is never closed. */
  refCount: number;
  waiters: ((error: FileError | null, file: File | null) => void)[];
  /** Called once the file is closed, which happens as soon as nobody uses it. */
  onRetired: (() => void) | null;
}

export class SegmentFiles {
  readonly #files: FileSystem;
  readonly #directory: string;
  readonly #pathOf: (directory: string, segment: number) => string;
  /** By segment, the one that was used last at the end. */
  readonly #openFiles = new Map<number, OpenFile>();
  #activeReads = 0;
  #onClosed: (() => void) | null = null;

  constructor(files: FileSystem, directory: string, pathOf = segmentPath) {
    this.#files = files;
    this.#directory = directory;
    this.#pathOf = pathOf;
  }

  /** Adds the open file of a segment that is being written to. It stays open at least until `letGo`. */
  add(segment: number, file: File): void {
    this.#openFiles.set(segment, { file, refCount: 1, waiters: [], onRetired: null });
  }

  /** Nothing more is written to the segment. */
  endWriting(segment: number): void {
    this.#release(segment);
  }

  /** Reads from a segment's file. */
  read(segment: number, offset: number, length: number, done: Callback<Buffer>): void {
    this.#activeReads++;
    const finish: Callback<Buffer> = (error, bytes) => {
      this.#activeReads--;
      done(error, bytes);
      this.#closeIfIdle();
    };
    this.#acquire(segment, (openError, file) => {
      if (file === null) return finish(openError, Buffer.alloc(0));
      file.read(offset, length, (error, bytes) => {
        this.#release(segment);
        finish(error, bytes);
      });
    });
  }

  /** Closes a segment's file once its running reads are over. It must not be read any more. */
  retire(segment: number, done: () => void): void {
    const entry = this.#openFiles.get(segment);
    if (entry === undefined) {
      done();
      return;
    }
    entry.onRetired = done;
    this.#closeIfRetired(segment, entry);
  }

  /** Waits for running reads, then closes all files. Nothing may be read after this call. */
  close(done: () => void): void {
    this.#onClosed = done;
    this.#closeIfIdle();
  }

  #closeIfIdle(): void {
    const done = this.#onClosed;
    if (done === null || this.#activeReads > 0) return;
    this.#onClosed = null;
    this.#closeAll(done);
  }

  #closeAll(done: () => void): void {
    const [first] = this.#openFiles;
    if (first === undefined) {
      done();
      return;
    }
    const [segment, { file }] = first;
    this.#openFiles.delete(segment);
    if (file === null) this.#closeAll(done);
    else file.close(() => this.#closeAll(done));
  }

  #acquire(segment: number, onOpen: (error: FileError | null, file: File | null) => void): void {
    const entry = this.#openFiles.get(segment);
    if (entry === undefined) {
      this.#open(segment, onOpen);
      return;
    }
    this.#openFiles.delete(segment);
    this.#openFiles.set(segment, entry);
    entry.refCount++;
    if (entry.file === null) entry.waiters.push(onOpen);
    else onOpen(null, entry.file);
  }

  #open(segment: number, onOpen: (error: FileError | null, file: File | null) => void): void {
    const entry: OpenFile = { file: null, refCount: 1, waiters: [onOpen], onRetired: null };
    this.#openFiles.set(segment, entry);
    this.#files.open(this.#pathOf(this.#directory, segment), {}, (error, file) => {
      if (error) {
        this.#openFiles.delete(segment);
        entry.onRetired?.();
      } else entry.file = file;
      for (const waiter of entry.waiters.splice(0)) waiter(error, error ? null : file);
    });
  }

  #release(segment: number): void {
    const entry = this.#openFiles.get(segment);
    if (entry === undefined) return;
    entry.refCount--;
    this.#closeIfRetired(segment, entry);
    this.#closeIdleFiles();
  }

  #closeIfRetired(segment: number, { file, refCount, onRetired }: OpenFile): void {
    if (onRetired === null || refCount > 0 || file === null) return;
    this.#openFiles.delete(segment);
    file.close(() => onRetired());
  }

  #closeIdleFiles(): void {
    for (const [segment, entry] of this.#openFiles) {
      if (this.#openFiles.size <= IDLE_FILES_MAX) return;
      if (entry.refCount > 0 || entry.file === null) continue;
      this.#openFiles.delete(segment);
      entry.file.close(() => {});
    }
  }
}
