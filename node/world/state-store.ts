/**
 * The state store: the rows of all groups on disk, as of their newest flushed checkpoints, and a head for each group. There are two forms: LMDB (lmdb-store.ts)
 * and a simulated one.
 */
import type { Callback } from './done.js';

/** Bytes of keys and values that are read at once: at first, and at most. */
const READ_BYTES_MIN = 64;
const READ_BYTES_MAX = 64 << 10;

/** A row. The rows of a group are in a space, which is a number of 0 to 2^48 - 1; a new generation of the group's state gets a new space. */
export interface StoredRow {
  readonly key: Buffer;
  readonly value: Buffer;
}

/** Describes a group's rows, and is committed together with them. The state store does not interpret it. */
export interface StoredMetadata {
  readonly group: string;
  readonly bytes: Buffer;
}

/** The state stores of this machine. */
export interface StateStoreProvider {
  /**
   * Opens the state store in a folder, which is made when it is missing. Everything that can be read from then on survives a power cut. Only one may be open in
   * each folder. Fails with StorageError FORMAT or ROT when it cannot be used.
   */
  open(directory: string, done: Callback<StateStore | null>): void;
  /** Reads a whole state store, which must not be open, without risk for this process: false when a row is damaged, or when reading ends a process. */
  verify(directory: string, done: Callback<boolean>): void;
  /** Keeps a state store, which must not be open, under another name. `done` gets that name, or null when there was none. The next opening begins a new one. */
  quarantine(directory: string, done: Callback<string | null>): void;
}

/** An open state store. Reads are synchronous, and return only flushed rows. */
export interface StateStore {
  /** The newest flushed head of each group. */
  allMetadata(): ReadonlyMap<string, Buffer>;
  /** Spaces that had rows when the store was opened, ascending. Those that no head names can be dropped. */
  spaces(): readonly number[];
  /** The value of a row. @throws StorageError ROT when it is damaged */
  get(space: number, key: Buffer): Buffer | undefined;
  /**
   * Rows of a space behind `after` (null: all) as they are now, whatever is written meanwhile. As long as the reader is open, the disk space of overwritten
   * rows is not reused.
   */
  read(space: number, after: Buffer | null): RowReader;
  /** Begins a transaction. Several may be open; they take effect in the order in which they are committed. */
  begin(): StoreTransaction;
  /** Drops all rows of a space, bit by bit. After a power cut some may be left, which `spaces` shows. Nothing may be written to the space meanwhile. */
  drop(space: number, done: Callback): void;
  /** True while a write waits because the disk is full. It goes on by itself once there is room. */
  readonly isDiskFull: boolean;
  /** Last known size on disk, bytes. Dropped rows make room inside the file, but it never shrinks. */
  bytes(): number;
  /** Waits for running work, then closes. A write that waits for a full disk is given up with ENOSPC. Readers that are still open end. */
  close(done: () => void): void;
}

/** Reads rows, ascending by the bytes of their keys. Close it exactly once, even after the end or an error. */
export interface RowReader {
  /** The next rows, until `bytes_max` bytes of keys and values are reached; none at the end. @throws StorageError ROT */
  next(bytes_max: number): StoredRow[];
  close(): void;
}

/** Rows of a space behind a key, read as they are wanted. The reader is closed when the loop ends. */
export function* rowsAfter(store: Pick<StateStore, 'read'>, space: number, after: Buffer): IterableIterator<StoredRow> {
  const reader = store.read(space, after);
  try {
    // Most callers want only the next few rows.
    for (let bytes_max = READ_BYTES_MIN; ; bytes_max = Math.min(2 * bytes_max, READ_BYTES_MAX)) {
      const rows = reader.next(bytes_max);
      if (rows.length === 0) return;
      yield* rows;
    }
  } finally {
    reader.close();
  }
}

/** A transaction: after a crash, all of its rows and the head are there, or nothing of it. */
export interface StoreTransaction {
  /** Memory of rows that were written before, to pack the next ones into. Left out where a store keeps none. */
  takeRecycledBuffer?(): Buffer | undefined;
  /** Adds rows in the format of RowPacker (packed-rows.ts). Their ArrayBuffer is transferred: the caller must not use it again. */
  add(space: number, packed: Buffer): void;
  /**
   * Calls `done` when the transaction survives a power cut, and reads return its rows. After an error it is unknown whether it took effect, and the state store
   * accepts no more writes: the process has to end.
   */
  commit(metadata: StoredMetadata | null, done: Callback): void;
  /** Drops the transaction, unless it was committed. */
  abort(): void;
}
