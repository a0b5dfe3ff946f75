/** Open files by number, such as the segments of the log: the one that is being written to, and a few that were read lately. */
import type { Done, File, FileError, Files } from '../world/world.js';
import { segmentPath } from './segment.js';

/** Files that are kept open without being used. */
const IDLE_FILES_MAX = 8;

interface Entry {
  /** null while the file is being opened. */
  file: File | null;
  /** Number of uses under way. A file in use is never closed. */
  users: number;
  waiting: ((error: FileError | null, file: File | null) => void)[];
  /** Called once the file is closed, which happens as soon as nobody uses it. */
  retired: (() => void) | null;
}

export class SegmentFiles {
  readonly #files: Files;
  readonly #folder: string;
  readonly #pathOf: (folder: string, segment: number) => string;
  /** By segment, the one that was used last at the end. */
  readonly #entries = new Map<number, Entry>();
  #reads = 0;
  #closing: (() => void) | null = null;

  constructor(files: Files, folder: string, pathOf = segmentPath) {
    this.#files = files;
    this.#folder = folder;
    this.#pathOf = pathOf;
  }

  /** Adds the open file of a segment that is being written to. It stays open at least until `letGo`. */
  add(segment: number, file: File): void {
    this.#entries.set(segment, { file, users: 1, waiting: [], retired: null });
  }

  /** Nothing more is written to the segment. */
  letGo(segment: number): void {
    this.#release(segment);
  }

  /** Reads from a segment's file. */
  read(segment: number, offset: number, length: number, done: Done<Buffer>): void {
    this.#reads++;
    const over: Done<Buffer> = (error, bytes) => {
      this.#reads--;
      done(error, bytes);
      this.#closeWhenQuiet();
    };
    this.#use(segment, (openError, file) => {
      if (file === null) return over(openError, Buffer.alloc(0));
      file.read(offset, length, (error, bytes) => {
        this.#release(segment);
        over(error, bytes);
      });
    });
  }

  /** Closes a segment's file once its running reads are over. It must not be read any more. */
  retire(segment: number, done: () => void): void {
    const entry = this.#entries.get(segment);
    if (entry === undefined) {
      done();
      return;
    }
    entry.retired = done;
    this.#closeRetired(segment, entry);
  }

  /** Waits for running reads, then closes all files. Nothing may be read after this call. */
  close(done: () => void): void {
    this.#closing = done;
    this.#closeWhenQuiet();
  }

  #closeWhenQuiet(): void {
    const done = this.#closing;
    if (done === null || this.#reads > 0) return;
    this.#closing = null;
    this.#closeAll(done);
  }

  #closeAll(done: () => void): void {
    const [first] = this.#entries;
    if (first === undefined) {
      done();
      return;
    }
    const [segment, { file }] = first;
    this.#entries.delete(segment);
    if (file === null) this.#closeAll(done);
    else file.close(() => this.#closeAll(done));
  }

  #use(segment: number, then: (error: FileError | null, file: File | null) => void): void {
    const entry = this.#entries.get(segment);
    if (entry === undefined) {
      this.#open(segment, then);
      return;
    }
    this.#entries.delete(segment);
    this.#entries.set(segment, entry);
    entry.users++;
    if (entry.file === null) entry.waiting.push(then);
    else then(null, entry.file);
  }

  #open(segment: number, then: (error: FileError | null, file: File | null) => void): void {
    const entry: Entry = { file: null, users: 1, waiting: [then], retired: null };
    this.#entries.set(segment, entry);
    this.#files.open(this.#pathOf(this.#folder, segment), {}, (error, file) => {
      if (error) {
        this.#entries.delete(segment);
        entry.retired?.();
      } else entry.file = file;
      for (const waiting of entry.waiting.splice(0)) waiting(error, error ? null : file);
    });
  }

  #release(segment: number): void {
    const entry = this.#entries.get(segment);
    if (entry === undefined) return;
    entry.users--;
    this.#closeRetired(segment, entry);
    this.#trim();
  }

  #closeRetired(segment: number, { file, users, retired }: Entry): void {
    if (retired === null || users > 0 || file === null) return;
    this.#entries.delete(segment);
    file.close(() => retired());
  }

  #trim(): void {
    for (const [segment, entry] of this.#entries) {
      if (this.#entries.size <= IDLE_FILES_MAX) return;
      if (entry.users > 0 || entry.file === null) continue;
      this.#entries.delete(segment);
      entry.file.close(() => {});
    }
  }
}
