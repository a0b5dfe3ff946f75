/**
 * A file system for tests and drills that loses on `kill -9` what a power cut would lose. Written bytes reach the disk when their file is synced, and names when
 * their folder is synced; until then only this process sees them. A file or folder without a durable name is in a folder apart, which the next start empties.
 * Names are looked up synchronously, so that calls about the same name take effect in order.
 */
import fs from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { fileError } from '../world/done.js';
import { realFileSystem } from '../world/real-files.js';
import type { Callback, File, FileSystem, OpenOptions } from '../world/world.js';
import { type DiskLocation, runWithAsyncCallback, VolatileFile } from './held-file.js';

/** Most unsynced changes of names in a folder. */
const PENDING_CHANGES_MAX = 10_000;

/** Makes such a file system. `aside` is the folder apart, on the same disk. Nobody else may use it: it is emptied. */
export function createVolatileFiles(staging: string): FileSystem {
  fs.rmSync(staging, { recursive: true, force: true });
  fs.mkdirSync(staging, { recursive: true });
  return new VolatileFiles(staging);
}

class VolatileDirectory {
  location: DiskLocation | null;
  /** The names that this process has used so far; null for a removed one. */
  readonly entries = new Map<string, VolatileFile | VolatileDirectory | null>();
  /** What the next sync has to do on the disk, in order. Invariant: after it, the disk has the names that this process sees. */
  readonly pendingChanges: (() => void)[] = [];

  /** `place` is null for the root. */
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

  room(directory: string, done: Callback<number>): void {
    realFileSystem.room(this.#directoryAt(directory).realPath, done);
  }

  makeFolder(path: string, done: Callback): void {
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

  syncFolder(path: string, done: Callback): void {
    try {
      const directory = this.#directoryAt(path);
      for (let change = directory.pendingChanges[0]; change !== undefined; change = directory.pendingChanges[0]) {
        change();
        directory.pendingChanges.shift();
      }
      realFileSystem.syncFolder(directory.realPath, done);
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
    // It may have been renamed into another folder, and that one synced first: then it is already there.
    deferUntilSync(
      directory,
      () => created.location.directory === this.#staging && moveOnDisk(created, { directory, name }),
    );
    return created;
  }

  #nextStagingLocation(): DiskLocation {
    return { directory: this.#staging, name: String(++this.#stagedCount) };
  }

  /** @throws FileError ENOENT */
  #directoryAt(path: string): VolatileDirectory {
    if (path === '/') return this.#root;
    const entry = this.#find(this.#directoryAt(dirname(path)), basename(path));
    if (entry instanceof VolatileDirectory) return entry;
    throw pathError('ENOENT', path);
  }

  /** The file or folder with that name, in memory or on the disk. */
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

/** @throws FileError ENOBUFS */
function deferUntilSync(directory: VolatileDirectory, change: () => void): void {
  if (directory.pendingChanges.length >= PENDING_CHANGES_MAX) throw pathError('ENOBUFS', directory.realPath);
  directory.pendingChanges.push(change);
}

/** Moves a file or folder to its durable name. */
function moveOnDisk(entry: VolatileFile | VolatileDirectory, location: DiskLocation): void {
  fs.renameSync(entry.realPath, join(location.directory.realPath, location.name));
  entry.location = location;
}

function pathError(code: string, path: string): Error {
  return fileError(code, `${code}: ${path}`);
}
