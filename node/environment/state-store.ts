/** The interface to the store (LMDB or simulated) that holds each Raft group's latest flushed checkpoint. */
import type { Callback } from './callbacks.js';

const SCAN_BATCH_BYTES_MIN = 64;
const SCAN_BATCH_BYTES_MAX = 64 << 10;

/** A stored row. Each generation of a Raft group's state has its rows in a new key space (0 to 2^48 - 1). */
export interface StoredRow {
  readonly key: Buffer;
  readonly value: Buffer;
}

/** A Raft group's checkpoint metadata, which is committed together with its rows and is opaque to the state store. */
export interface StoredMetadata {
  readonly group: string;
  readonly bytes: Buffer;
}

export interface StateStoreProvider {
  /**
   * Opens the state store in `directory`, creating it if necessary. Everything readable afterwards survives a power
   * failure. A store can be open only once. Fails with StorageError FORMAT or ROT if the store is unusable.
   */
  open(directory: string, done: Callback<StateStore | null>): void;
  /** Reads a whole closed store, isolated from crashes of the reader. Yields false on a corrupt row or such a crash. */
  verify(directory: string, done: Callback<boolean>): void;
  /** Renames a closed store, so that `open` creates a new one. Yields the new name, or null if none existed. */
  quarantine(directory: string, done: Callback<string | null>): void;
}

export interface StoreUsage {
  /** The size of the state store's file. */
  readonly fileBytes: number;
  /**
   * The part of the file that later writes can reuse. It is an estimate: a value larger than a page needs adjacent free
   * pages, so a write can grow a fragmented file. It is 0 on a copy-on-write file system, where overwrites need space.
   */
  readonly unusedBytes: number;
  /** The size of the further pages that hold no rows, but cannot be reused yet. Default: 0. */
  readonly pinnedBytes?: number;
  /** The space that closing all readers would make available, including a file that a compaction has replaced. */
  readonly heldBytes?: number;
}

/** Returns the size of the pages that hold rows. */
export function occupiedBytes({ fileBytes, unusedBytes, pinnedBytes = 0 }: StoreUsage): number {
  return fileBytes - unusedBytes - pinnedBytes;
}

/** An open state store. Reads are synchronous, and return only flushed rows. */
export interface StateStore {
  /** Returns the latest flushed checkpoint metadata of each Raft group. */
  allMetadata(): ReadonlyMap<string, Buffer>;
  /** Returns the key spaces that had rows at opening, ascending. Those that no checkpoint refers to can be dropped. */
  spaces(): readonly number[];
  /** Returns a row's value. @throws StorageError ROT if the row is corrupt */
  get(space: number, key: Buffer): Buffer | undefined;
  /** Reads a snapshot of the rows after the key `after` (null: all). Overwritten rows use disk until it is closed. */
  read(space: number, after: Buffer | null): RowReader;
  /** Begins a transaction. Several can be open, and they take effect in commit order. */
  begin(): StoreTransaction;
  /** Deletes a key space incrementally; it must not be written to concurrently. A power failure can leave rows. */
  drop(space: number, done: Callback): void;
  /** True while a write is blocked by a full disk. The write resumes automatically once there is space. */
  readonly isDiskFull: boolean;
  /** Returns the last known size on disk. Deleting rows frees space inside the file, and only `compact` shrinks it. */
  bytes(): number;
  /** Returns the file's size and its reusable part, as of the last write. Does no I/O. */
  usage(): StoreUsage;
  /**
   * Replaces the file with a copy that has no unused space, while reads and writes continue. A crash at any point loses
   * nothing. Calls `done` once the previous file's space is free, which waits for the readers that still use that file.
   * Fails with ENOSPC if the copy does not fit. Only one compaction can run at a time. `onProgress` receives 0 to 1.
   */
  compact(onProgress: (fraction: number) => void, done: Callback): void;
  /** Closes the store and its readers after pending work. A write that is blocked by a full disk fails with ENOSPC. */
  close(done: () => void): void;
}

/** Reads rows in ascending byte order of their keys. Must be closed exactly once, even after the end or an error. */
export interface RowReader {
  /** Returns the next rows, until their size reaches `bytes_max`, or none at the end. @throws StorageError ROT */
  next(bytes_max: number): StoredRow[];
  close(): void;
}

/** Lazily yields the rows of a key space after the key `after`. Closes its reader when iteration ends. */
export function* rowsAfter(store: Pick<StateStore, 'read'>, space: number, after: Buffer): IterableIterator<StoredRow> {
  const reader = store.read(space, after);
  try {
    // Start with small reads, because most callers need only the next few rows.
    for (let bytes_max = SCAN_BATCH_BYTES_MIN; ; bytes_max = Math.min(2 * bytes_max, SCAN_BATCH_BYTES_MAX)) {
      const rows = reader.next(bytes_max);
      if (rows.length === 0) return;
      yield* rows;
    }
  } finally {
    reader.close();
  }
}

/** An atomic transaction: after a crash, either all of its rows and its metadata are stored, or none. */
export interface StoreTransaction {
  /** Returns the buffer of an earlier write for reuse. Absent if the store does not recycle buffers. */
  takeRecycledBuffer?(): Buffer | undefined;
  /** Adds rows in `RowPacker` format. Their ArrayBuffer is transferred, so the caller must not use it again. */
  add(space: number, packed: Buffer): void;
  /**
   * Calls `done` once the transaction is durable and visible to reads. After an error, it is unknown whether the
   * transaction took effect, the store accepts no more writes, and the process must exit.
   */
  commit(metadata: StoredMetadata | null, done: Callback): void;
  /** Discards the transaction, unless it has been committed. */
  abort(): void;
}
