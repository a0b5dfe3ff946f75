/**
 * A file system for tests and drills that loses on `kill -9` what a power failure would lose. Bytes reach the disk when
 * their file is synced, and names when their directory is synced; until then only this process sees them. Entries with
 * no durable name are kept in a staging directory. Lookups are synchronous, so calls on one name take effect in order.
 */
import fs from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { fileError } from '../environment/callbacks.js';
import type { Callback, File, FileSystem, OpenOptions } from '../environment/environment.js';
import { realFileSystem } from '../environment/real-file-system.js';
import { type DiskLocation, runWithAsyncCallback, VolatileFile } from './volatile-file.js';

/** Maximum number of unsynced name changes per directory. */
const PENDING_CHANGES_MAX = 10_000;

/** `staging` is a directory on the same disk. It is emptied on each start, so nothing else may use it. */
export function createVolatileFiles(staging: string): FileSystem {
  fs.rmSync(staging, { recursive: true, force: true });
  fs.mkdirSync(staging, { recursive: true });
  return new VolatileFiles(staging);
}

class VolatileDirectory {
  location: DiskLocation | null;
  /** The entries that this process has used so far, by name; null for a removed entry. */
  readonly entries = new Map<string, VolatileFile | VolatileDirectory | null>();
  /** The disk operations that the next sync runs in order, to give the disk the names that this process sees. */
  readonly pendingChanges: (() => void)[] = [];

  /** `location` is null for the root directory. */
  constructor(location: DiskLocation | null) {
    this.location = location;
  }

  get realPath(): string {
    return this.location === null ? '/' : join(this.location.directory.realPath, this.location.name);
  }
}

class VolatileFiles implements FileSystem {
  readonly #staging: VolatileDirectory;
  readonly #root = new VolatileDirectory(null);
  #stagedCount = 0;

  constructor(staging: string) {
    this.#staging = this.#directoryAt(staging);
  }

  freeBytes(directory: string, done: Callback<number>): void {
    realFileSystem.freeBytes(this.#directoryAt(directory).realPath, done);
  }

  totalBytes(directory: string, done: Callback<number>): void {
    realFileSystem.totalBytes(this.#directoryAt(directory).realPath, done);
  }

  makeDirectory(path: string, done: Callback): void {
    runWithAsyncCallback(done, () => void this.#ensureDirectory(path));
  }

  list(path: string, done: Callback<string[]>): void {
    runWithAsyncCallback(done, () => {
      const directory = this.#directoryAt(path);
      const names = new Set(fs.readdirSync(directory.realPath));
      for (const [name, entry] of directory.entries)
        if (entry === null) names.delete(name);
        else names.add(name);
      return [...names].sort();
    });
  }

  open(path: string, options: OpenOptions, done: Callback<File>): void {
    runWithAsyncCallback(done, () => {
      const directory = this.#directoryAt(dirname(path));
      const name = basename(path);
      const entry = this.#find(directory, name);
      if (entry instanceof VolatileDirectory) throw pathError('EISDIR', path);
      if (entry !== null && options.exclusive) throw pathError('EEXIST', path);
      if (entry === null && !options.create && !options.exclusive) throw pathError('ENOENT', path);
      return (entry ?? this.#createFile(directory, name)).open(options.durable === true);
    });
  }

  rename(from: string, to: string, done: Callback): void {
    runWithAsyncCallback(done, () => {
      const [source, directory] = [this.#directoryAt(dirname(from)), this.#directoryAt(dirname(to))];
      const entry = this.#find(source, basename(from));
      if (entry === null) throw pathError('ENOENT', from);
      if (from === to) return;
      const name = basename(to);
      if (entry instanceof VolatileDirectory && this.#find(directory, name) !== null) throw pathError('EEXIST', to);
      source.entries.set(basename(from), null);
      directory.entries.set(name, entry);
      deferUntilSync(directory, () => moveOnDisk(entry, { directory, name }));
    });
  }

  remove(path: string, done: Callback): void {
    runWithAsyncCallback(done, () => {
      const directory = this.#directoryAt(dirname(path));
      const name = basename(path);
      const entry = this.#find(directory, name);
      if (entry === null) throw pathError('ENOENT', path);
      if (entry instanceof VolatileDirectory) throw pathError('EISDIR', path);
      directory.entries.set(name, null);
      deferUntilSync(directory, () => fs.rmSync(join(directory.realPath, name), { force: true }));
    });
  }

  syncDirectory(path: string, done: Callback): void {
    try {
      const directory = this.#directoryAt(path);
      for (let change = directory.pendingChanges[0]; change !== undefined; change = directory.pendingChanges[0]) {
        change();
        directory.pendingChanges.shift();
      }
      realFileSystem.syncDirectory(directory.realPath, done);
    } catch (error) {
      runWithAsyncCallback(done, () => {
        throw error;
      });
    }
  }

  #ensureDirectory(path: string): VolatileDirectory {
    if (path === '/') return this.#root;
    const parent = this.#ensureDirectory(dirname(path));
    const name = basename(path);
    const entry = this.#find(parent, name);
    if (entry instanceof VolatileDirectory) return entry;
    if (entry !== null) throw pathError('EEXIST', path);
    const created = new VolatileDirectory(this.#nextStagingLocation());
    fs.mkdirSync(created.realPath);
    parent.entries.set(name, created);
    deferUntilSync(parent, () => moveOnDisk(created, { directory: parent, name }));
    return created;
  }

  #createFile(directory: VolatileDirectory, name: string): VolatileFile {
    const created = new VolatileFile(this.#nextStagingLocation(), 0);
    fs.closeSync(fs.openSync(created.realPath, 'wx', 0o600));
    directory.entries.set(name, created);
    // If the file was renamed into another directory that was synced first, it is already in place.
    deferUntilSync(
      directory,
      () => created.location.directory === this.#staging && moveOnDisk(created, { directory, name }),
    );
    return created;
  }

  #nextStagingLocation(): DiskLocation {
    return { directory: this.#staging, name: String(++this.#stagedCount) };
  }

  /** Returns the directory at `path`. @throws FileError ENOENT */
  #directoryAt(path: string): VolatileDirectory {
    if (path === '/') return this.#root;
    const entry = this.#find(this.#directoryAt(dirname(path)), basename(path));
    if (entry instanceof VolatileDirectory) return entry;
    throw pathError('ENOENT', path);
  }

  /** Returns the file or directory with that name, from memory or from the disk; null if there is none. */
  #find(directory: VolatileDirectory, name: string): VolatileFile | VolatileDirectory | null {
    const cached = directory.entries.get(name);
    if (cached !== undefined) return cached;
    const location = { directory, name };
    const stats = fs.statSync(join(directory.realPath, name), { throwIfNoEntry: false });
    if (stats === undefined) return null;
    const entry = stats.isDirectory() ? new VolatileDirectory(location) : new VolatileFile(location, stats.size);
    directory.entries.set(name, entry);
    return entry;
  }
}

/** Queues a name change for the directory's next sync. @throws FileError ENOBUFS if too many are queued */
function deferUntilSync(directory: VolatileDirectory, change: () => void): void {
  if (directory.pendingChanges.length >= PENDING_CHANGES_MAX) throw pathError('ENOBUFS', directory.realPath);
  directory.pendingChanges.push(change);
}

function moveOnDisk(entry: VolatileFile | VolatileDirectory, location: DiskLocation): void {
  fs.renameSync(entry.realPath, join(location.directory.realPath, location.name));
  entry.location = location;
}

function pathError(code: string, path: string): Error {
  return fileError(code, `${code}: ${path}`);
}
