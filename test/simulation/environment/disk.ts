/**
 * A simulated disk: a file system with a page cache, power failures and injectable faults. A file name is durable only
 * once its directory is synced. The same calls and random numbers always produce the same contents, and all callbacks
 * run through the scheduler.
 */

import type { Callback, File, FileSystem, OpenOptions } from '../../../node/environment/environment.js';
import type { Random, Scheduler } from '../../../protocol/platform/env.js';
import { type DirectoryEntry, SimulatedDirectory } from './directory.js';
import { type DiskCall, DiskFaults, type DiskOperation, SimulatedFileError } from './disk-faults.js';
import { type CrashOutcome, Inode } from './inode.js';

/** Runs a completion callback in the calling process: immediately, later if it is paused, or never if it has died. */
type DeliverCallback = (task: () => void) => void;

/** A process that has mounted the simulated disk. */
interface MountingProcess {
  readonly generation: number;
  readonly deliver: DeliverCallback;
}

export class SimulatedDisk {
  readonly faults = new DiskFaults();
  readonly #scheduler: Scheduler;
  readonly #root = new SimulatedDirectory();
  /** Incremented whenever the process that uses the disk dies, which invalidates all its file handles. */
  #generation = 0;
  #openHandles = 0;

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  /** Returns the file system for a new process, valid until `crash` or `kill`. `deliver` runs its callbacks. */
  mount(deliver: DeliverCallback = (task) => task()): FileSystem {
    return new MountedFiles(this, { generation: this.#generation, deliver });
  }

  /** Number of files that the running process has open. */
  get openFiles(): number {
    return this.#openHandles;
  }

  /**
   * Simulates a process kill: the process's calls have no further effect and never complete. The page cache survives.
   */
  kill(): void {
    this.#generation++;
    this.#openHandles = 0;
    for (const inode of walkInodes(this.#root)) inode.onProcessExit();
  }

  /**
   * Simulates a power failure. Each unsynced write is randomly lost, kept or torn, unless `fate` sets the outcome for
   * all.
   */
  crash(options: { random: Random; fate?: CrashOutcome }): void {
    this.kill();
    const { random, fate } = options;
    const draw = (): CrashOutcome => {
      const outcome = fate ?? (['lost', 'kept', 'torn'] as const)[random.uint32() % 3] ?? 'lost';
      if (outcome !== 'kept') this.faults.onFault(`un-synced write ${outcome}`);
      return outcome;
    };
    const visited = new Set<DirectoryEntry>();
    const visit = (entry: DirectoryEntry): void => {
      if (visited.has(entry)) return;
      visited.add(entry);
      if (entry instanceof Inode) {
        entry.crash(random, draw);
      } else {
        entry.crash(random, fate);
        for (const child of entry.entries.values()) visit(child);
      }
    };
    visit(this.#root);
  }

  /** Returns the paths of all files, sorted. */
  paths(): string[] {
    const paths: string[] = [];
    const visit = (directory: SimulatedDirectory, path: string): void => {
      for (const [name, entry] of directory.entries)
        if (entry instanceof SimulatedDirectory) visit(entry, `${path}/${name}`);
        else paths.push(`${path}/${name}`);
    };
    visit(this.#root, '');
    return paths.sort();
  }

  /** Flips one bit of a file. `bit` is the bit offset from the start of the file. */
  flipBit(path: string, bit: number): void {
    this.getInode(path).flipBit(bit);
  }

  /** Deletes a file or a directory tree, immediately and durably. Does nothing if the path does not exist. */
  erase(path: string): void {
    const { directory, name, found } = this.lookup(path);
    for (const inode of found instanceof SimulatedDirectory ? walkInodes(found) : [found]) this.freeSpaceOf(inode);
    directory.erase(name);
  }

  /**
   * Copies all files. The returned function restores the copy, and must be called only while no process uses the disk.
   */
  snapshot(): () => void {
    const files = this.paths().map((path) => [path, this.contents(path)] as const);
    return () => {
      for (const name of [...this.#root.entries.keys()]) this.erase(`/${name}`);
      for (const [path, bytes] of files) this.#createDurableFile(path, bytes);
    };
  }

  /** Returns a file's contents, including unsynced writes. */
  contents(path: string): Buffer {
    const inode = this.getInode(path);
    return inode.read(0, inode.length);
  }

  /** Returns the synced contents of a directory's files, by name. Omits files whose path is not synced, or removed. */
  durableFiles(path: string): Map<string, Buffer> {
    const durableChildren = (parent: DirectoryEntry | undefined) =>
      parent instanceof SimulatedDirectory
        ? [...parent.durableEntries].filter(([name]) => parent.entries.has(name))
        : [];
    let directory: DirectoryEntry | undefined = this.#root;
    for (const name of splitPath(path)) directory = new Map(durableChildren(directory)).get(name);
    const files = new Map<string, Buffer>();
    for (const [name, entry] of durableChildren(directory))
      if (entry instanceof Inode) files.set(name, entry.durableBytes);
    return files;
  }

  /** Creates a file whose name and contents are already durable. */
  #createDurableFile(path: string, bytes: Buffer): void {
    const inode = new Inode();
    const write = inode.write(0, bytes);
    inode.markSynced([write]);
    this.faults.free_bytes -= bytes.length;
    let directory = this.#root;
    const names = splitPath(path);
    for (const [i, name] of names.entries()) {
      const found = directory.entries.get(name);
      const entry =
        i === names.length - 1 ? inode : found instanceof SimulatedDirectory ? found : new SimulatedDirectory();
      if (entry !== found) {
        directory.change([name, entry]);
        directory.markSynced(directory.unsyncedChanges());
      }
      if (entry instanceof SimulatedDirectory) directory = entry;
    }
  }

  // The remaining methods of `SimulatedDisk` are internal: only `MountedFiles` and `OpenFile` call them.

  /**
   * Performs a file system call for a process: runs `work` now, and delivers the result after the simulated latency.
   */
  perform<T>(
    owner: MountingProcess,
    call: DiskCall,
    done: Callback<T>,
    work: () => () => T,
    onFailure: () => void = () => {},
  ): void {
    const { generation, deliver } = owner;
    if (generation !== this.#generation) return;
    let settle: () => void;
    try {
      const failure = this.faults.failureOf(call);
      if (failure !== null) {
        onFailure();
        throw failure;
      }
      const finish = work();
      settle = () => done(null, finish());
    } catch (error) {
      if (!(error instanceof SimulatedFileError)) throw error;
      settle = () => done(error, undefined as T);
    }
    const whileAlive = () => {
      if (generation === this.#generation) deliver(settle);
    };
    const ms = this.faults.delayOf(call);
    if (ms === 0) this.#scheduler.defer(whileAlive);
    else this.#scheduler.after(ms, whileAlive);
    const hook = this.faults.takeHook(call);
    if (hook !== null) this.#scheduler.after(0, hook);
  }

  adjustOpenHandles(delta: 1 | -1): void {
    this.#openHandles += delta;
  }

  /** Returns the directory at `path`. @throws SimulatedFileError ENOENT, ENOTDIR */
  getDirectory(path: string): SimulatedDirectory {
    let directory = this.#root;
    for (const name of splitPath(path)) {
      const next = directory.entries.get(name);
      if (next === undefined) throw new SimulatedFileError('ENOENT', path);
      if (next instanceof Inode) throw new SimulatedFileError('ENOTDIR', path);
      directory = next;
    }
    return directory;
  }

  /**
   * Returns the entry at `path` and its parent directory.
   * @throws SimulatedFileError ENOENT, ENOTDIR for a bad parent
   */
  lookup(path: string): { directory: SimulatedDirectory; name: string; found: DirectoryEntry | undefined } {
    const slash = path.lastIndexOf('/');
    const directory = this.getDirectory(path.slice(0, slash));
    const name = path.slice(slash + 1);
    return { directory, name, found: directory.entries.get(name) };
  }

  /** Returns the inode of the file at `path`. @throws SimulatedFileError ENOENT, EISDIR */
  getInode(path: string): Inode {
    const { found } = this.lookup(path);
    if (found === undefined) throw new SimulatedFileError('ENOENT', path);
    if (found instanceof SimulatedDirectory) throw new SimulatedFileError('EISDIR', path);
    return found;
  }

  /** Returns the bytes of a deleted file to the disk's free space. */
  freeSpaceOf(removed: DirectoryEntry | undefined): void {
    if (removed instanceof Inode) this.faults.free_bytes += removed.length;
  }
}

class MountedFiles implements FileSystem {
  readonly #disk: SimulatedDisk;
  readonly #owner: MountingProcess;

  constructor(disk: SimulatedDisk, owner: MountingProcess) {
    this.#disk = disk;
    this.#owner = owner;
  }

  makeDirectory(path: string, done: Callback): void {
    this.#perform('makeDirectory', path, done, () => {
      let directory = this.#disk.getDirectory('/');
      for (const name of splitPath(path)) {
        const found = directory.entries.get(name);
        if (found instanceof Inode) throw new SimulatedFileError('EEXIST', path);
        const next = found ?? new SimulatedDirectory();
        if (found === undefined) directory.change([name, next]);
        directory = next;
      }
      return noop;
    });
  }

  list(path: string, done: Callback<string[]>): void {
    this.#perform('list', path, done, () => {
      const names = [...this.#disk.getDirectory(path).entries.keys()].sort();
      return () => names;
    });
  }

  open(path: string, options: OpenOptions, done: Callback<File>): void {
    this.#perform('open', path, done, () => {
      const { directory, name, found } = this.#disk.lookup(path);
      if (found !== undefined && options.exclusive) throw new SimulatedFileError('EEXIST', path);
      if (found === undefined && !options.create && !options.exclusive) throw new SimulatedFileError('ENOENT', path);
      if (found instanceof SimulatedDirectory) throw new SimulatedFileError('EISDIR', path);
      const inode = found ?? new Inode();
      inode.path = path;
      if (found === undefined) directory.change([name, inode]);
      this.#disk.adjustOpenHandles(1);
      return () => new OpenFile(this.#disk, this.#owner, inode, options.durable === true);
    });
  }

  rename(from: string, to: string, done: Callback): void {
    this.#perform('rename', from, done, () => {
      const source = this.#disk.lookup(from);
      const target = this.#disk.lookup(to);
      if (source.found === undefined) throw new SimulatedFileError('ENOENT', from);
      if (target.found === source.found) return noop;
      this.#disk.freeSpaceOf(target.found);
      if (source.found instanceof Inode) source.found.path = to;
      if (source.directory === target.directory) {
        source.directory.change([source.name, null], [target.name, source.found]);
      } else {
        target.directory.change([target.name, source.found]);
        source.directory.change([source.name, null]);
      }
      return noop;
    });
  }

  remove(path: string, done: Callback): void {
    this.#perform('remove', path, done, () => {
      this.#disk.freeSpaceOf(this.#disk.getInode(path));
      const { directory, name } = this.#disk.lookup(path);
      directory.change([name, null]);
      return noop;
    });
  }

  freeBytes(directory: string, done: Callback<number>): void {
    this.#perform(
      'freeBytes',
      directory,
      done,
      () => () => this.#disk.faults.free_bytes + this.#disk.faults.beyond_quota_bytes,
    );
  }

  totalBytes(directory: string, done: Callback<number>): void {
    this.#perform(
      'totalBytes',
      directory,
      done,
      () => () => this.#disk.faults.total_bytes + this.#disk.faults.beyond_quota_bytes,
    );
  }

  syncDirectory(path: string, done: Callback): void {
    this.#perform('syncDirectory', path, done, () => {
      const directory = this.#disk.getDirectory(path);
      const covered = directory.unsyncedChanges();
      return () => directory.markSynced(covered);
    });
  }

  #perform<T>(operation: DiskOperation, path: string, done: Callback<T>, work: () => () => T): void {
    this.#disk.perform(this.#owner, { operation, path }, done, work);
  }
}

class OpenFile implements File {
  readonly #disk: SimulatedDisk;
  readonly #owner: MountingProcess;
  readonly #inode: Inode;
  readonly #durable: boolean;
  #isOpen = true;
  #callsInFlight = 0;

  constructor(disk: SimulatedDisk, owner: MountingProcess, inode: Inode, durable: boolean) {
    this.#disk = disk;
    this.#owner = owner;
    this.#inode = inode;
    this.#durable = durable;
  }

  size(done: Callback<number>): void {
    this.#perform('size', done, () => {
      const { length } = this.#inode;
      return () => length;
    });
  }

  read(offset: number, length: number, done: Callback<Buffer>): void {
    this.#perform('read', done, () => {
      const bytes = this.#inode.read(offset, length);
      return () => bytes;
    });
  }

  /**
   * A durable write is a write followed by a sync. As on a real system, either step can fail, be slow or be
   * interrupted.
   */
  write(offset: number, data: Buffer, done: Callback): void {
    const written: Callback = (error) => (error ? done(error) : this.sync(done));
    this.#perform('write', this.#durable ? written : done, () => {
      const { faults } = this.#disk;
      const growth = Math.max(0, offset + data.length - this.#inode.length);
      const missing = growth - faults.allocate(growth);
      const write = this.#inode.write(
        Math.max(0, offset + faults.takeMisdirection(this.#inode.path, data)),
        data.subarray(0, data.length - Math.min(missing, data.length)),
      );
      if (missing > 0) {
        faults.onFault('ENOSPC on write');
        throw new SimulatedFileError('ENOSPC', this.#inode.path);
      }
      return () => {
        if (!write.data.equals(data))
          throw new Error(`the buffer of a write to ${this.#inode.path} was modified before the write completed`);
        write.finished = true;
      };
    });
  }

  sync(done: Callback): void {
    const work = () => {
      const covered = this.#inode.unsyncedChanges();
      return () => {
        this.#inode.markSynced(covered);
        if (this.#inode.path.endsWith('.log')) this.#disk.faults.syncsSinceMisdirect++;
      };
    };
    this.#perform('sync', done, work, () => this.#inode.markSyncFailed());
  }

  close(done: Callback): void {
    // By the time the pending call runs, a real system may have reused the descriptor for another file.
    if (this.#callsInFlight > 0) throw new Error(`${this.#inode.path} was closed while another call was in flight`);
    this.#perform('close', done, () => {
      this.#isOpen = false;
      this.#disk.adjustOpenHandles(-1);
      return noop;
    });
  }

  #perform<T>(operation: DiskOperation, done: Callback<T>, work: () => () => T, onFailure?: () => void): void {
    const { path } = this.#inode;
    const whileOpen = () => {
      if (!this.#isOpen) throw new SimulatedFileError('EBADF', path);
      return work();
    };
    const onComplete: Callback<T> = (error, value) => {
      this.#callsInFlight--;
      done(error, value);
    };
    this.#callsInFlight++;
    this.#disk.perform(this.#owner, { operation, path }, onComplete, whileOpen, onFailure);
  }
}

function noop(): void {}

function* walkInodes(directory: SimulatedDirectory): Generator<Inode> {
  for (const entry of directory.entries.values())
    if (entry instanceof SimulatedDirectory) yield* walkInodes(entry);
    else yield entry;
}

function splitPath(path: string): string[] {
  return path.split('/').filter((part) => part !== '');
}
