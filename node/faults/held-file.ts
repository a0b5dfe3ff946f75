/** A file whose writes stay in memory until they are synced. Reads see them, but they are lost when the process is killed. */
import fs from 'node:fs';
import { join } from 'node:path';
import { fileError, someAtATime } from '../world/done.js';
import { realFile } from '../world/real-files.js';
import type { Done, File, FileError } from '../world/world.js';

/** Most unsynced bytes of a file. Further writes fail, which does not matter: a log never writes as much without a sync. */
export const HELD_BYTES_MAX = 256 << 20;

/** Where a file or folder is on the disk. */
export interface PathOnDisk {
  readonly folder: { readonly real: string };
  readonly name: string;
}

interface Piece {
  readonly offset: number;
  readonly data: Buffer;
}

/** A file, which may have several names and be open several times. */
export class HeldFile {
  place: PathOnDisk;
  #length: number;
  #users = 0;
  #disk: File | null = null;
  /** Written since the last sync began. */
  #held: Piece[] = [];
  #held_bytes = 0;
  /** Being written to the disk. Reads still need them until they are there. */
  #flushing: Piece[] = [];
  #syncing = false;
  #waiting: Done[] = [];

  constructor(place: PathOnDisk, length: number) {
    this.place = place;
    this.#length = length;
  }

  get real(): string {
    return join(this.place.folder.real, this.place.name);
  }

  get length(): number {
    return this.#length;
  }

  /** Returns another handle of the file. @throws the operating system's error */
  open(durable: boolean): File {
    this.#disk ??= realFile(fs.openSync(this.real, 'r+'));
    this.#users++;
    return new Handle(this, durable);
  }

  /** @throws FileError ENOBUFS */
  write(offset: number, data: Buffer): void {
    if (this.#held_bytes + data.length > HELD_BYTES_MAX)
      throw fileError('ENOBUFS', `more than ${HELD_BYTES_MAX} bytes of held writes are waiting for a sync`);
    this.#held.push({ offset, data: Buffer.from(data) });
    this.#held_bytes += data.length;
    this.#length = Math.max(this.#length, offset + data.length);
  }

  read(offset: number, length: number, done: Done<Buffer>): void {
    const bytes = Buffer.alloc(Math.max(0, Math.min(length, this.#length - offset)));
    const pieces = [...this.#flushing, ...this.#held];
    this.#onDisk().read(offset, bytes.length, (error, found) => {
      if (error) return done(error, found);
      found.copy(bytes);
      for (const piece of pieces) lay(piece, bytes, offset);
      done(null, bytes);
    });
  }

  /** Writes what is in memory to the disk, in order, then syncs. Calls that arrive meanwhile share the next sync. */
  sync(done: Done): void {
    this.#waiting.push(done);
    if (!this.#syncing) this.#flush();
  }

  close(done: Done): void {
    const disk = this.#onDisk();
    this.#users--;
    if (this.#users > 0) {
      setImmediate(() => done(null));
      return;
    }
    this.#disk = null;
    disk.close(done);
  }

  #flush(): void {
    const waiting = this.#waiting;
    const disk = this.#onDisk();
    this.#waiting = [];
    this.#flushing = this.#held;
    this.#held = [];
    this.#held_bytes = 0;
    this.#syncing = true;
    const end: Done = (error) => {
      this.#flushing = [];
      this.#syncing = false;
      for (const done of waiting) done(error);
      if (this.#waiting.length > 0 && !this.#syncing) this.#flush();
    };
    const write = ({ offset, data }: Piece, next: Done) => disk.write(offset, data, next);
    someAtATime(this.#flushing, 1, write, (error: FileError | null) => (error ? end(error) : disk.sync(end)));
  }

  // Called only for open handles.
  #onDisk(): File {
    if (this.#disk === null) throw new Error(`${this.real} is not open`);
    return this.#disk;
  }
}

class Handle implements File {
  /** null once closed. */
  #file: HeldFile | null;
  readonly #durable: boolean;

  constructor(file: HeldFile, durable: boolean) {
    this.#file = file;
    this.#durable = durable;
  }

  size(done: Done<number>): void {
    const file = this.#opened(done);
    if (file === null) return;
    setImmediate(() => done(null, file.length));
  }

  read(offset: number, length: number, done: Done<Buffer>): void {
    this.#opened(done)?.read(offset, length, done);
  }

  write(offset: number, data: Buffer, done: Done): void {
    const file = this.#opened(done);
    if (file === null) return;
    const written: Done = (error) => (error ? done(error) : file.sync(done));
    later(this.#durable ? written : done, () => file.write(offset, data));
  }

  sync(done: Done): void {
    this.#opened(done)?.sync(done);
  }

  close(done: Done): void {
    const file = this.#opened(done);
    this.#file = null;
    file?.close(done);
  }

  #opened<T>(done: Done<T>): HeldFile | null {
    if (this.#file === null)
      later(done, () => {
        throw fileError('EBADF', 'the file is closed');
      });
    return this.#file;
  }
}

/** Does `work` at once, but calls `done` later, as every call of Files does. */
export function later<T>(done: Done<T>, work: () => T): void {
  let settle: () => void;
  try {
    const value = work();
    settle = () => done(null, value);
  } catch (error) {
    settle = () => done(error as FileError, undefined as T);
  }
  setImmediate(settle);
}

/** Copies the part of a piece that overlaps with `bytes`, which begin at `offset` of the file. */
function lay(piece: Piece, bytes: Buffer, offset: number): void {
  const from = Math.max(0, offset - piece.offset);
  const at = Math.max(0, piece.offset - offset);
  if (from < piece.data.length && at < bytes.length) piece.data.copy(bytes, at, from);
}
