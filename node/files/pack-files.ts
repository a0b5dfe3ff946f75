/** Packs as numbered files in one folder: written once, read, and removed. */
import { makeDurableFolder } from '../storage/folder.js';
import { SegmentFiles } from '../storage/segment-files.js';
import { atOnce, fileError, someAtATime } from '../world/done.js';
import type { Done, FileError, Files, OpenOptions } from '../world/world.js';
import { type Bytes, type Packed, readHead, writeHead } from './pack.js';

/** Writes to one pack that run at the same time. */
const PIECES_MAX = 4;
/** Small chunks are joined into writes of up to this many bytes. */
const WRITE_BYTES = 256 << 10;
/** Free disk space that is left to the log and the state of the node, bytes. */
const RESERVE_BYTES = 256 << 20;
/** Name endings: of a pack that is to replace another one, and of a pack whose head is damaged. */
const NEW = '.new';
const DAMAGED = '.damaged';

export class PackFiles {
  readonly #files: Files;
  readonly #folder: string;
  /** Files that are open for reading. */
  readonly #open: SegmentFiles;
  /** True once the folder is known to be durable. */
  #hasFolder = false;

  constructor(files: Files, folder: string) {
    this.#files = files;
    this.#folder = folder;
    this.#open = new SegmentFiles(files, folder, (_, number) => this.#pathOf(number));
  }

  /** The numbers of all packs, ascending. Removes replacements that were left unfinished. */
  list(done: Done<readonly number[]>): void {
    this.#files.list(this.#folder, (error, names) => {
      if (error) return done(error.code === 'ENOENT' ? null : error, []);
      for (const name of names) if (name.endsWith(NEW)) this.#files.remove(`${this.#folder}/${name}`, () => {});
      const numbers = names.filter((name) => /^\d+$/.test(name)).map(Number);
      done(
        null,
        numbers.sort((a, b) => a - b),
      );
    });
  }

  read(number: number, offset: number, length: number, done: Done<Buffer>): void {
    this.#open.read(number, offset, length, done);
  }

  /**
   * Writes a pack of these chunks. `useReserve`: may use the space that is left to the log. Calls `done` when the pack is durable, or when nothing of it is
   * left.
   */
  make(number: number, chunks: readonly Bytes[], useReserve: boolean, done: Done<readonly Packed[]>): void {
    const path = this.#pathOf(number);
    const fail = (error: FileError) => {
      // Somebody may have removed the folder.
      this.#hasFolder = false;
      this.#files.remove(path, () => this.syncNames(() => done(error, [])));
    };
    this.#prepare(useReserve, (unfit) => {
      if (unfit) done(unfit, []);
      else
        this.#create(path, { exclusive: true }, chunks, (error, packed) => {
          if (error) fail(error);
          else done(null, packed);
        });
    });
  }

  /** Replaces a pack by one that has only these chunks. `done` gets the chunks that are there afterwards, null when the new pack could not be written. */
  replace(number: number, chunks: readonly Bytes[], done: (packed: readonly Packed[] | null) => void): void {
    const path = this.#pathOf(number);
    this.#create(path + NEW, { create: true }, chunks, (error, packed) =>
      this.#open.retire(number, () => {
        if (error) this.#files.remove(path + NEW, () => this.#files.remove(path, () => done(null)));
        else this.#files.rename(path + NEW, path, () => done(packed));
      }),
    );
  }

  remove(number: number, done: () => void): void {
    this.#open.retire(number, () => this.#files.remove(this.#pathOf(number), done));
  }

  /** Keeps a damaged pack under another name, so that people can find out why. */
  putAside(number: number, done: () => void): void {
    const path = this.#pathOf(number);
    this.#open.retire(number, () => this.#files.rename(path, path + DAMAGED, done));
  }

  /** Makes the bytes of a pack durable that another process has written. */
  sync(number: number, done: Done): void {
    this.#files.open(this.#pathOf(number), {}, (openError, file) => {
      if (openError) done(openError);
      else file.sync((error) => file.close(() => done(error)));
    });
  }

  /** Makes the names of the packs durable. */
  syncNames(done: Done): void {
    this.#files.syncFolder(this.#folder, done);
  }

  close(done: () => void): void {
    this.#open.close(done);
  }

  /** Sees to it that there is a folder with room in it. */
  #prepare(useReserve: boolean, done: Done): void {
    const look = () =>
      this.#files.room(this.#folder, (error, room) => {
        const isFull = error === null && room < RESERVE_BYTES && !useReserve;
        done(isFull ? fileError('ENOSPC', 'the remaining disk space is reserved for the write-ahead log') : null);
      });
    if (this.#hasFolder) look();
    else
      makeDurableFolder(this.#files, this.#folder, (error) => {
        this.#hasFolder = error === null;
        if (error) done(error);
        else look();
      });
  }

  /** Writes a file with these chunks, and makes its bytes and its name durable. */
  #create(path: string, options: OpenOptions, chunks: readonly Bytes[], done: Done<readonly Packed[]>): void {
    const head = writeHead(chunks);
    this.#files.open(path, options, (openError, file) => {
      if (openError) return done(openError, []);
      let end = 0;
      const write = (data: Buffer, next: Done) => {
        const offset = end;
        end += data.length;
        file.write(offset, data, next);
      };
      const pieces = together([head, ...chunks.map(({ data }) => data)]);
      const bytes = (next: Done) =>
        someAtATime(pieces, PIECES_MAX, write, (error: FileError | null) => {
          if (error) next(error);
          else file.sync(next);
        });
      atOnce([bytes, (next) => this.syncNames(next)], (error) =>
        file.close(() => done(error, error ? [] : (readHead(head) ?? []))),
      );
    });
  }

  #pathOf(number: number): string {
    return `${this.#folder}/${number}`;
  }
}

/** Joins small pieces into larger ones. */
function together(pieces: readonly Buffer[]): Buffer[] {
  const parts: Buffer[] = [];
  let some: Buffer[] = [];
  let bytes = 0;
  const end = () => {
    if (some.length > 0) parts.push(some.length === 1 ? (some[0] as Buffer) : Buffer.concat(some, bytes));
    some = [];
    bytes = 0;
  };
  for (const piece of pieces) {
    if (bytes + piece.length > WRITE_BYTES) end();
    some.push(piece);
    bytes += piece.length;
  }
  end();
  return parts;
}
