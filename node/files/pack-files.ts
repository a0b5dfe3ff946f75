/** Stores packs as numbered, write-once files in one directory. */

import { forEachLimited, runInParallel } from '../environment/callbacks.js';
import type { Callback, FileError, FileSystem, OpenOptions } from '../environment/environment.js';
import { makeDurableDirectory } from '../storage/durable-directory.js';
import { SegmentFiles } from '../storage/segment-files.js';
import { type ChunkData, decodePackHeader, encodePackHeader, type PackEntry } from './pack.js';

const CONCURRENT_WRITES_MAX = 4;
/** Small chunks are coalesced into writes of up to this size. */
const COALESCED_WRITE_BYTES = 256 << 10;
const REPLACEMENT_SUFFIX = '.new';
const CORRUPT_SUFFIX = '.damaged';

export class PackFiles {
  /** True if a pack could not be loaded, so that this node may have chunks that its index lacks. */
  hasUnreadablePacks = false;
  readonly #files: FileSystem;
  readonly #directory: string;
  readonly #readers: SegmentFiles;
  #isDirectoryDurable = false;
  #removalCount = 0;
  /** The packs whose removal has failed. */
  readonly #undeletedPaths = new Set<string>();
  readonly #awaitingRemovals: (() => void)[] = [];

  constructor(files: FileSystem, directory: string) {
    this.#files = files;
    this.#directory = directory;
    this.#readers = new SegmentFiles(files, directory, (_, number) => this.#pathOf(number));
  }

  /** Lists the numbers of all packs in ascending order, and removes unfinished replacement packs. */
  list(done: Callback<readonly number[]>): void {
    this.#files.list(this.#directory, (error, names) => {
      if (error) return done(error.code === 'ENOENT' ? null : error, []);
      for (const name of names)
        if (name.endsWith(REPLACEMENT_SUFFIX)) this.#delete(`${this.#directory}/${name}`, () => {});
      const numbers = names.filter((name) => /^\d+$/.test(name)).map(Number);
      done(
        null,
        numbers.sort((a, b) => a - b),
      );
    });
  }

  read(number: number, offset: number, length: number, done: Callback<Buffer>): void {
    this.#readers.read(number, offset, length, done);
  }

  /** Writes a pack durably, or removes it after an error. */
  create(number: number, chunks: readonly ChunkData[], done: Callback<readonly PackEntry[]>): void {
    const path = this.#pathOf(number);
    const fail = (error: FileError) => {
      // Another process may have removed the directory.
      this.#isDirectoryDurable = false;
      this.#delete(path, () => this.syncDirectory(() => done(error, [])));
    };
    this.#ensureDirectory((prepareError) => {
      if (prepareError) done(prepareError, []);
      else
        this.#write(path, { exclusive: true }, chunks, (error, entries) => {
          if (error) fail(error);
          else done(null, entries);
        });
    });
  }

  /** Rewrites a pack with only these chunks. `done` receives the new entries, or null if the write failed. */
  replace(number: number, chunks: readonly ChunkData[], done: (entries: readonly PackEntry[] | null) => void): void {
    const path = this.#pathOf(number);
    this.#write(path + REPLACEMENT_SUFFIX, { create: true }, chunks, (error, entries) =>
      this.#readers.retire(number, () => {
        if (error) this.#delete(path + REPLACEMENT_SUFFIX, () => this.#delete(path, () => done(null)));
        else this.#files.rename(path + REPLACEMENT_SUFFIX, path, () => done(entries));
      }),
    );
  }

  remove(number: number, done: () => void): void {
    this.#removalCount++;
    const onRemoved = () => {
      if (--this.#removalCount === 0) for (const task of this.#awaitingRemovals.splice(0)) task();
      done();
    };
    this.#readers.retire(number, () => this.#delete(this.#pathOf(number), onRemoved));
  }

  /** Runs a task once the packs that are being removed have freed their space. */
  afterRemovals(task: () => void): void {
    if (this.#removalCount === 0) task();
    else this.#awaitingRemovals.push(task);
  }

  /** Retries failed removals, and makes all removals durable. `done` receives the quarantined packs that remain. */
  deleteLeftovers(includesQuarantined: boolean, done: Callback<readonly string[]>): void {
    this.afterRemovals(() =>
      this.#files.list(this.#directory, (listError, names) => {
        if (listError) return done(listError.code === 'ENOENT' ? null : listError, []);
        const quarantined = names.filter((name) => name.endsWith(CORRUPT_SUFFIX));
        const deleted = includesQuarantined ? quarantined.splice(0) : [];
        const paths = [...this.#undeletedPaths, ...deleted.map((name) => `${this.#directory}/${name}`)];
        const deleteOne = (path: string, next: Callback) => this.#delete(path, next);
        forEachLimited(paths, 1, deleteOne, (error: FileError | null) => {
          if (error) done(error, []);
          else this.syncDirectory((syncError) => done(syncError, quarantined));
        });
      }),
    );
  }

  /** Renames a corrupt pack instead of deleting it, so that an operator can investigate. */
  quarantine(number: number, done: () => void): void {
    const path = this.#pathOf(number);
    this.#readers.retire(number, () => this.#files.rename(path, path + CORRUPT_SUFFIX, done));
  }

  /** Syncs a pack that a previous process wrote. */
  sync(number: number, done: Callback): void {
    this.#files.open(this.#pathOf(number), {}, (openError, file) => {
      if (openError) done(openError);
      else file.sync((error) => file.close(() => done(error)));
    });
  }

  syncDirectory(done: Callback): void {
    this.#files.syncDirectory(this.#directory, done);
  }

  close(done: () => void): void {
    this.#readers.close(done);
  }

  #delete(path: string, done: Callback): void {
    this.#files.remove(path, (error) => {
      const isGone = error === null || error.code === 'ENOENT';
      if (isGone) this.#undeletedPaths.delete(path);
      else this.#undeletedPaths.add(path);
      done(isGone ? null : error);
    });
  }

  #ensureDirectory(done: Callback): void {
    if (this.#isDirectoryDurable) done(null);
    else
      makeDurableDirectory(this.#files, this.#directory, (error) => {
        this.#isDirectoryDurable = error === null;
        done(error);
      });
  }

  /** Writes a pack file with these chunks, and makes both its bytes and its name durable. */
  #write(path: string, options: OpenOptions, chunks: readonly ChunkData[], done: Callback<readonly PackEntry[]>): void {
    const header = encodePackHeader(chunks);
    const buffers = coalesce([header, ...chunks.map(({ data }) => data)]);
    // A single write can sync itself, which saves a call through the thread pool.
    const durable = buffers.length === 1;
    this.#files.open(path, { ...options, durable }, (openError, file) => {
      if (openError) return done(openError, []);
      let nextOffset = 0;
      const write = (data: Buffer, next: Callback) => {
        const offset = nextOffset;
        nextOffset += data.length;
        file.write(offset, data, next);
      };
      const writeAndSync = (next: Callback) =>
        forEachLimited(buffers, CONCURRENT_WRITES_MAX, write, (error: FileError | null) => {
          if (error || durable) next(error);
          else file.sync(next);
        });
      runInParallel([writeAndSync, (next) => this.syncDirectory(next)], (error) =>
        file.close(() => done(error, error ? [] : (decodePackHeader(header) ?? []))),
      );
    });
  }

  #pathOf(number: number): string {
    return `${this.#directory}/${number}`;
  }
}

function coalesce(buffers: readonly Buffer[]): Buffer[] {
  const coalesced: Buffer[] = [];
  let pending: Buffer[] = [];
  let bytes = 0;
  const flush = () => {
    if (pending.length > 0)
      coalesced.push(pending.length === 1 ? (pending[0] as Buffer) : Buffer.concat(pending, bytes));
    pending = [];
    bytes = 0;
  };
  for (const buffer of buffers) {
    if (bytes + buffer.length > COALESCED_WRITE_BYTES) flush();
    pending.push(buffer);
    bytes += buffer.length;
  }
  flush();
  return coalesced;
}
