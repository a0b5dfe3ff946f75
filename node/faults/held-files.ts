/**
 * A file system for tests and drills that loses on `kill -9` what a power cut would lose. Written bytes reach the disk when their file is synced, and names when
 * their folder is synced; until then only this process sees them. A file or folder without a durable name is in a folder apart, which the next start empties.
 * Names are looked up synchronously, so that calls about the same name take effect in order.
 */
import fs from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { fileError } from '../world/done.js';
import { realFiles } from '../world/real-files.js';
import type { Done, File, Files, OpenOptions } from '../world/world.js';
import { HeldFile, later, type PathOnDisk } from './held-file.js';

/** Most unsynced changes of names in a folder. */
const STEPS_MAX = 10_000;

/** Makes such a file system. `aside` is the folder apart, on the same disk. Nobody else may use it: it is emptied. */
export function holdWrites(aside: string): Files {
  fs.rmSync(aside, { recursive: true, force: true });
  fs.mkdirSync(aside, { recursive: true });
  return new HeldFiles(aside);
}

class Folder {
  place: PathOnDisk | null;
  /** The names that this process has used so far; null for a removed one. */
  readonly names = new Map<string, HeldFile | Folder | null>();
  /** What the next sync has to do on the disk, in order. Invariant: after it, the disk has the names that this process sees. */
  readonly steps: (() => void)[] = [];

  /** `place` is null for the root. */
  constructor(place: PathOnDisk | null) {
    this.place = place;
  }

  get real(): string {
    return this.place === null ? '/' : join(this.place.folder.real, this.place.name);
  }
}

class HeldFiles implements Files {
  readonly #aside: Folder;
  readonly #root = new Folder(null);
  #made = 0;

  constructor(aside: string) {
    this.#aside = this.#folderAt(aside);
  }

  room(folder: string, done: Done<number>): void {
    realFiles.room(this.#folderAt(folder).real, done);
  }

  makeFolder(path: string, done: Done): void {
    later(done, () => void this.#make(path));
  }

  list(path: string, done: Done<string[]>): void {
    later(done, () => {
      const folder = this.#folderAt(path);
      const names = new Set(fs.readdirSync(folder.real));
      for (const [name, named] of folder.names)
        if (named === null) names.delete(name);
        else names.add(name);
      return [...names].sort();
    });
  }

  open(path: string, options: OpenOptions, done: Done<File>): void {
    later(done, () => {
      const folder = this.#folderAt(dirname(path));
      const name = basename(path);
      const found = this.#find(folder, name);
      if (found instanceof Folder) throw failure('EISDIR', path);
      if (found !== null && options.exclusive) throw failure('EEXIST', path);
      if (found === null && !options.create && !options.exclusive) throw failure('ENOENT', path);
      return (found ?? this.#create(folder, name)).open(options.durable === true);
    });
  }

  rename(from: string, to: string, done: Done): void {
    later(done, () => {
      const [old, folder] = [this.#folderAt(dirname(from)), this.#folderAt(dirname(to))];
      const named = this.#find(old, basename(from));
      if (named === null) throw failure('ENOENT', from);
      if (from === to) return;
      const name = basename(to);
      if (named instanceof Folder && this.#find(folder, name) !== null) throw failure('EEXIST', to);
      old.names.set(basename(from), null);
      folder.names.set(name, named);
      hold(folder, () => settle(named, { folder, name }));
    });
  }

  remove(path: string, done: Done): void {
    later(done, () => {
      const folder = this.#folderAt(dirname(path));
      const name = basename(path);
      const named = this.#find(folder, name);
      if (named === null) throw failure('ENOENT', path);
      if (named instanceof Folder) throw failure('EISDIR', path);
      folder.names.set(name, null);
      hold(folder, () => fs.rmSync(join(folder.real, name), { force: true }));
    });
  }

  syncFolder(path: string, done: Done): void {
    try {
      const folder = this.#folderAt(path);
      for (let step = folder.steps[0]; step !== undefined; step = folder.steps[0]) {
        step();
        folder.steps.shift();
      }
      realFiles.syncFolder(folder.real, done);
    } catch (error) {
      later(done, () => {
        throw error;
      });
    }
  }

  #make(path: string): Folder {
    if (path === '/') return this.#root;
    const parent = this.#make(dirname(path));
    const name = basename(path);
    const found = this.#find(parent, name);
    if (found instanceof Folder) return found;
    if (found !== null) throw failure('EEXIST', path);
    const made = new Folder(this.#nameAside());
    fs.mkdirSync(made.real);
    parent.names.set(name, made);
    hold(parent, () => settle(made, { folder: parent, name }));
    return made;
  }

  #create(folder: Folder, name: string): HeldFile {
    const made = new HeldFile(this.#nameAside(), 0);
    fs.closeSync(fs.openSync(made.real, 'wx', 0o600));
    folder.names.set(name, made);
    // It may have been renamed into another folder, and that one synced first: then it is already there.
    hold(folder, () => made.place.folder === this.#aside && settle(made, { folder, name }));
    return made;
  }

  #nameAside(): PathOnDisk {
    return { folder: this.#aside, name: String(++this.#made) };
  }

  /** @throws FileError ENOENT */
  #folderAt(path: string): Folder {
    if (path === '/') return this.#root;
    const found = this.#find(this.#folderAt(dirname(path)), basename(path));
    if (found instanceof Folder) return found;
    throw failure('ENOENT', path);
  }

  /** The file or folder with that name, in memory or on the disk. */
  #find(folder: Folder, name: string): HeldFile | Folder | null {
    const known = folder.names.get(name);
    if (known !== undefined) return known;
    const place = { folder, name };
    const stats = fs.statSync(join(folder.real, name), { throwIfNoEntry: false });
    if (stats === undefined) return null;
    const found = stats.isDirectory() ? new Folder(place) : new HeldFile(place, stats.size);
    folder.names.set(name, found);
    return found;
  }
}

/** @throws FileError ENOBUFS */
function hold(folder: Folder, step: () => void): void {
  if (folder.steps.length >= STEPS_MAX) throw failure('ENOBUFS', folder.real);
  folder.steps.push(step);
}

/** Moves a file or folder to its durable name. */
function settle(named: HeldFile | Folder, place: PathOnDisk): void {
  fs.renameSync(named.real, join(place.folder.real, place.name));
  named.place = place;
}

function failure(code: string, path: string): Error {
  return fileError(code, `${code}: ${path}`);
}
