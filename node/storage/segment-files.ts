/** An LRU cache of open numbered files, such as log segments: the file being written and a few recently read. */
import type { Callback, File, FileError, FileSystem } from '../environment/environment.js';
import { segmentPath } from './segment.js';

/** Idle files are closed while more than this many files are open. */
const IDLE_FILES_MAX = 8;

interface OpenFile {
  file: File | null;
  refCount: number;
  waiters: ((error: FileError | null, file: File | null) => void)[];
  /** If set, the file is closed as soon as it is unused, and this callback is then called. */
  onRetired: (() => void) | null;
}

export class SegmentFiles {
  readonly #files: FileSystem;
  readonly #directory: string;
  readonly #pathOf: (directory: string, segment: number) => string;
  /** Keyed by segment number, least recently used first. */
  readonly #openFiles = new Map<number, OpenFile>();
  #activeReads = 0;
  #onClosed: (() => void) | null = null;

  constructor(files: FileSystem, directory: string, pathOf = segmentPath) {
    this.#files = files;
    this.#directory = directory;
    this.#pathOf = pathOf;
  }

  /** Adds the open file of a segment that is being written. It stays open at least until `endWriting`. */
  add(segment: number, file: File): void {
    this.#openFiles.set(segment, { file, refCount: 1, waiters: [], onRetired: null });
  }

  endWriting(segment: number): void {
    this.#releaseFile(segment);
  }

  read(segment: number, offset: number, length: number, done: Callback<Buffer>): void {
    this.#activeReads++;
    const finish: Callback<Buffer> = (error, bytes) => {
      this.#activeReads--;
      done(error, bytes);
      this.#closeIfIdle();
    };
    this.#acquireFile(segment, (openError, file) => {
      if (file === null) return finish(openError, Buffer.alloc(0));
      file.read(offset, length, (error, bytes) => {
        this.#releaseFile(segment);
        finish(error, bytes);
      });
    });
  }

  /** Closes a segment's file once its reads have finished. The segment must not be read afterwards. */
  retire(segment: number, done: () => void): void {
    const entry = this.#openFiles.get(segment);
    if (entry === undefined) {
      done();
      return;
    }
    entry.onRetired = done;
    this.#closeIfRetired(segment, entry);
  }

  /** Waits for the reads in progress, then closes all files. No reads are allowed afterwards. */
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

  #acquireFile(segment: number, onOpen: (error: FileError | null, file: File | null) => void): void {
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

  #releaseFile(segment: number): void {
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
