/** Tracks a node's unfinished disk writes and syncs, by wrapping its file system and its state store. */
import type { Callback, File, FileSystem } from '../../environment/environment.js';
import type { StateStore, StoreTransaction } from '../../environment/state-store.js';

export interface PendingSync {
  readonly path: string;
  /** The bytes that the disk must write before the call can finish. */
  readonly bytes: number;
  /** When the call began, in monotonic ms. */
  readonly startedAt: number;
}

export class PendingSyncs {
  /** When a sync last finished, in monotonic ms. */
  lastSyncAt: number;
  readonly #now: () => number;
  readonly #fileCalls = new Set<PendingSync>();
  /** The store runs its commits one at a time, so a commit's time counts from the end of the previous commit. */
  readonly #commits: { readonly path: string; readonly bytes: number; startedAt: number }[] = [];
  #isStoreWaiting: () => boolean = () => false;

  constructor(now: () => number) {
    this.#now = now;
    this.lastSyncAt = now();
  }

  /** Returns the calls that wait for the disk, oldest first. Must be called regularly, to exclude waits for space. */
  list(): PendingSync[] {
    const [commit] = this.#commits;
    if (commit !== undefined && this.#isStoreWaiting()) this.#commits[0] = { ...commit, startedAt: this.#now() };
    return [...this.#fileCalls, ...this.#commits.slice(0, 1)].sort((a, b) => a.startedAt - b.startedAt);
  }

  /** Tracks every call that changes the disk, because on a frozen file system such a call hangs before its sync. */
  trackFiles(files: FileSystem): FileSystem {
    return {
      makeDirectory: (path, done) => files.makeDirectory(path, this.#track(path, 0, done)),
      list: (path, done) => files.list(path, done),
      open: (path, options, done) =>
        files.open(
          path,
          options,
          this.#track(path, 0, (error, file) =>
            done(error, error ? file : this.#trackFile(file, path, options.durable === true)),
          ),
        ),
      rename: (from, to, done) => files.rename(from, to, this.#track(to, 0, done)),
      remove: (path, done) => files.remove(path, this.#track(path, 0, done)),
      syncDirectory: (path, done) => files.syncDirectory(path, this.#track(path, 0, done)),
      freeBytes: (directory, done) => files.freeBytes(directory, done),
      totalBytes: (directory, done) => files.totalBytes(directory, done),
    };
  }

  /** Returns the store with its commits tracked. */
  trackStore(store: StateStore, path: string): StateStore {
    this.#isStoreWaiting = () => store.isDiskFull;
    // Every loop iteration reads `isDiskFull`, for which a proxy would be too slow.
    return {
      begin: () => this.#trackTransaction(store.begin(), path),
      get isDiskFull() {
        return store.isDiskFull;
      },
      allMetadata: () => store.allMetadata(),
      spaces: () => store.spaces(),
      get: (space, key) => store.get(space, key),
      read: (space, after) => store.read(space, after),
      drop: (space, done) => store.drop(space, done),
      bytes: () => store.bytes(),
      usage: () => store.usage(),
      compact: (onProgress, done) => store.compact(onProgress, done),
      close: (done) => store.close(done),
    };
  }

  #trackFile(file: File, path: string, isDurable: boolean): File {
    let unsyncedBytes = 0;
    const trackSync = (bytes: number, done: Callback) =>
      this.#track<void>(path, bytes, (error) => {
        this.lastSyncAt = this.#now();
        done(error);
      });
    return {
      size: (done) => file.size(done),
      read: (offset, length, done, target) => file.read(offset, length, done, target),
      write: (offset, data, done) => {
        if (!isDurable) unsyncedBytes += data.length;
        file.write(offset, data, isDurable ? trackSync(data.length, done) : this.#track(path, data.length, done));
      },
      sync: (done) => {
        file.sync(trackSync(unsyncedBytes, done));
        unsyncedBytes = 0;
      },
      close: (done) => file.close(done),
    };
  }

  #track<T>(path: string, bytes: number, done: Callback<T>): Callback<T> {
    const call = { path, bytes, startedAt: this.#now() };
    this.#fileCalls.add(call);
    return (error, value) => {
      this.#fileCalls.delete(call);
      done(error, value);
    };
  }

  #trackTransaction(transaction: StoreTransaction, path: string): StoreTransaction {
    let bytes = 0;
    return {
      takeRecycledBuffer: () => transaction.takeRecycledBuffer?.(),
      add: (space, packed) => {
        bytes += packed.length;
        transaction.add(space, packed);
      },
      commit: (metadata, done) => {
        this.#commits.push({ path, bytes, startedAt: this.#now() });
        transaction.commit(metadata, (error) => {
          this.#commits.shift();
          const [next] = this.#commits;
          if (next !== undefined) next.startedAt = this.#now();
          done(error);
        });
      },
      abort: () => transaction.abort(),
    };
  }
}
