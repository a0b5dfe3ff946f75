/** The state store on LMDB. The main thread only reads it, and `StoreWriter` runs all writes in a worker thread. */

import { spawn } from 'node:child_process';
import { rm } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { isMarkedAsUntransferable } from 'node:worker_threads';
import { toOwned } from '../../protocol/encoding/owned-bytes.js';
import { runInSeries } from '../environment/callbacks.js';
import type { Callback, FileError, FileSystem } from '../environment/environment.js';
import type {
  RowReader,
  StateStore,
  StateStoreProvider,
  StoredMetadata,
  StoredRow,
  StoreTransaction,
  StoreUsage,
} from '../environment/state-store.js';
import { isCopyOnWrite, withLockInMemory } from './copy-on-write.js';
import { makeDurableDirectory, quarantineDirectory } from './durable-directory.js';
import { StorageError, unsupportedFormatError } from './errors.js';
import {
  isPanic,
  LMDB_DATA_FILE,
  type Lmdb,
  openLmdb,
  SharedReadTransaction,
  toFileError,
  toStoreFailure,
  usedBytesOf,
} from './lmdb.js';
import { prepareLmdbFiles } from './lmdb-preflight.js';
import { copyDirectoryOf } from './store-copy.js';
import {
  addChecksum,
  FORMAT_KEY,
  groupOfMetadataKey,
  METADATA_RANGE,
  ROW_RANGE,
  rowKey,
  rowRangeAfter,
  STORE_FORMAT_VERSION,
  spaceOfRowKey,
  stripRowPrefix,
  verifyChecksum,
} from './store-format.js';
import { StoreWriter } from './store-writer.js';
import type { KeySpaceRows } from './writer-messages.js';

/** The real state stores. `files` creates and syncs their directories. The other parameters are for tests. */
export function createLmdbStores(
  files: FileSystem,
  detectCopyOnWrite = isCopyOnWrite,
  platform = process.platform,
): StateStoreProvider {
  return {
    verify: inspectStore,
    quarantine: (directory, done) => quarantineDirectory(files, directory, done),
    open(directory, done) {
      const fail = (error: FileError) => done(error, null);
      runInSeries(
        [
          (next) => makeDurableDirectory(files, directory, next),
          (next) => rm(copyDirectoryOf(directory), { recursive: true, force: true }, (error) => next(error ?? null)),
          (next) => prepareLmdbFiles(files, directory, next),
        ],
        (prepareError) => {
          if (prepareError) return fail(prepareError);
          const copyOnWrite = detectCopyOnWrite(directory);
          let db: Lmdb;
          try {
            db = copyOnWrite ? withLockInMemory(directory, openForWriting) : openForWriting(directory);
          } catch (error) {
            return fail(toFileError(toStoreFailure(error), directory));
          }
          files.syncDirectory(directory, (error) => {
            // LMDB keeps the mode of the first open handle, so open the store before closing this writable handle.
            const store = error === null ? openStore(directory, copyOnWrite, platform) : error;
            void db.close();
            if (store instanceof LmdbStore) done(null, store);
            else done(store, null);
          });
        },
      );
    },
  };
}

/** Opens the database for writing, and stores the format version if the database is new. */
function openForWriting(directory: string): Lmdb {
  const db = openLmdb(directory, { readOnly: false });
  try {
    if (db.getKeysCount({ limit: 1 }) === 0) {
      const version = Buffer.alloc(4);
      version.writeUInt32BE(STORE_FORMAT_VERSION);
      db.putSync(FORMAT_KEY, addChecksum(FORMAT_KEY, version));
    }
    return db;
  } catch (error) {
    void db.close();
    throw error;
  }
}

function openStore(directory: string, copyOnWrite: boolean, platform: NodeJS.Platform): LmdbStore | FileError {
  try {
    return new LmdbStore(directory, copyOnWrite, platform);
  } catch (error) {
    return error instanceof StorageError ? error : toFileError(toStoreFailure(error), directory);
  }
}

/**
 * On a copy-on-write file system, overwriting the meta page can fail for lack of space. LMDB then panics: it rejects
 * new transactions until it is reopened, but open ones keep working. On such a file system, all reads therefore use one
 * pinned transaction, which is replaced after each write, and the database is reopened once no reader is open.
 */
class LmdbStore implements StateStore {
  readonly #directory: string;
  readonly #writer: StoreWriter;
  #db: Lmdb;
  /** The file that a compaction has replaced, while readers still use it. */
  #replacedDb: Lmdb | null = null;
  #replacedFileBytes = 0;
  /** The read transaction that all reads share on a copy-on-write file system. Null on other file systems. */
  #pinnedTransaction: SharedReadTransaction | null = null;
  #hasPanicked = false;
  /** Callbacks of completed writes whose rows cannot be read until the database is reopened. */
  readonly #deferredCallbacks: Callback[] = [];
  readonly #metadataByGroup: Map<string, Buffer>;
  readonly #spaces: readonly number[];
  /** Each open reader, with the value of `#writtenBytes` at which the pages that were free at its opening run out. */
  readonly #readers = new Map<LmdbReader, number>();
  /** The total size of all committed rows since the store was opened. */
  #writtenBytes = 0;
  #isClosed = false;

  constructor(directory: string, copyOnWrite: boolean, platform: NodeJS.Platform) {
    this.#directory = directory;
    this.#db = openLmdb(directory, { readOnly: true });
    try {
      checkFormat(this.#db, this.#path);
      this.#metadataByGroup = readMetadata(this.#db, this.#path);
      this.#spaces = listKeySpaces(this.#db);
      this.#writer = new StoreWriter(directory, copyOnWrite, platform, usedBytesOf(this.#db), {
        onPanic: () => {
          this.#hasPanicked = true;
          this.#reopenIfUnused();
        },
        onReplaced: () => this.#openReplacement(),
      });
      if (copyOnWrite) this.#pinnedTransaction = new SharedReadTransaction(this.#db);
    } catch (error) {
      void this.#db.close();
      throw error;
    }
  }

  get isDiskFull(): boolean {
    return this.#writer.isDiskFull;
  }

  get #path(): string {
    return `${this.#directory}/${LMDB_DATA_FILE}`;
  }

  allMetadata(): ReadonlyMap<string, Buffer> {
    return this.#metadataByGroup;
  }

  spaces(): readonly number[] {
    return this.#spaces;
  }

  bytes(): number {
    return this.#writer.databaseBytes;
  }

  usage(): StoreUsage {
    const fileBytes = this.#writer.databaseBytes;
    const emptyBytes = Math.max(0, fileBytes - this.#writer.usedBytes);
    let unusedBytes = this.#reusableBytes;
    // No page that is freed while a reader is open can be reused before that reader is closed.
    for (const [{ db }, limit] of this.#readers)
      if (db === this.#db) unusedBytes = Math.min(unusedBytes, Math.max(0, limit - this.#writtenBytes));
    const heldBytes = this.#reusableBytes - unusedBytes + (this.#replacedDb === null ? 0 : this.#replacedFileBytes);
    return { fileBytes, unusedBytes, pinnedBytes: emptyBytes - unusedBytes, heldBytes };
  }

  /** The size of the pages that writes could reuse if no reader were open. */
  get #reusableBytes(): number {
    // On a copy-on-write file system, a reused page needs as much free space as a new page.
    return this.#pinnedTransaction === null ? Math.max(0, this.#writer.databaseBytes - this.#writer.usedBytes) : 0;
  }

  get(space: number, key: Buffer): Buffer | undefined {
    const storedKey = rowKey(space, key);
    const options = this.#pinnedTransaction === null ? undefined : { transaction: this.#pinnedTransaction.transaction };
    const checksummed = this.#withErrorMapping(() => this.#db.get(storedKey, options));
    return checksummed && verifyChecksum(storedKey, checksummed, this.#path);
  }

  read(space: number, after: Buffer | null): RowReader {
    const snapshot =
      this.#pinnedTransaction?.share() ?? this.#withErrorMapping(() => new SharedReadTransaction(this.#db));
    const reader = new LmdbReader(this.#db, snapshot, this.#directory, space, after, () => {
      this.#readers.delete(reader);
      this.#closeReplacedIfUnused();
      // Deferred, because reopening the database calls the callbacks of writes.
      if (this.#hasPanicked) setImmediate(() => this.#reopenIfUnused());
    });
    this.#readers.set(reader, this.#writtenBytes + this.#reusableBytes);
    return reader;
  }

  begin(): StoreTransaction {
    let rows: KeySpaceRows[] = [];
    return {
      takeRecycledBuffer: () => this.#writer.bufferPool.take(),
      add: (space, packed) => {
        rows.push({ space, packed: toTransferable(packed) });
      },
      commit: (metadata, done) => {
        for (const { packed } of rows) this.#writtenBytes += packed.byteLength;
        this.#submit(done, (onComplete) => this.#writer.commit(rows, metadata, onComplete), metadata);
        rows = [];
      },
      abort: () => {
        rows = [];
      },
    };
  }

  drop(space: number, done: Callback): void {
    this.#submit(done, (onComplete) => this.#writer.drop(space, onComplete), null);
  }

  compact(onProgress: (fraction: number) => void, done: Callback): void {
    this.#submit(done, (onComplete) => this.#writer.compact(onProgress, onComplete), null);
  }

  close(done: () => void): void {
    this.#isClosed = true;
    this.#writer.close(() => {
      for (const reader of this.#readers.keys()) reader.close();
      this.#releasePinnedTransaction();
      const error = toFileError({ code: 'ENOSPC', message: 'it was closed while the disk was full' }, this.#directory);
      for (const report of this.#deferredCallbacks.splice(0)) report(error);
      this.#db.close().then(done, done);
    });
  }

  #submit(done: Callback, send: (onComplete: Callback) => void, metadata: StoredMetadata | null): void {
    if (this.#isClosed) {
      const error = toFileError({ code: 'EBADF', message: 'it is closed' }, this.#directory);
      setImmediate(() => done(error));
      return;
    }
    const report: Callback = (error) => {
      if (error === null && metadata !== null) this.#metadataByGroup.set(metadata.group, toOwned(metadata.bytes));
      done(error);
    };
    send((error) => {
      // LMDB's implicit read transaction predates the write, so reset it.
      this.#db.resetReadTxn();
      if (error !== null || (this.#deferredCallbacks.length === 0 && this.#renewPinnedTransaction())) report(error);
      else this.#deferredCallbacks.push(report);
    });
  }

  /** Replaces the pinned read transaction. Returns false if LMDB has panicked, which the writer thread then reports. */
  #renewPinnedTransaction(): boolean {
    const pinned = this.#pinnedTransaction;
    if (pinned === null) return true;
    try {
      this.#pinnedTransaction = new SharedReadTransaction(this.#db);
    } catch (error) {
      if (isPanic(error)) return false;
      throw toFileError(toStoreFailure(error), this.#directory);
    }
    pinned.release();
    return true;
  }

  #releasePinnedTransaction(): void {
    this.#pinnedTransaction?.release();
    this.#pinnedTransaction = null;
  }

  /** Directs new reads to the compacted file. LMDB finds the writer thread's open database by the file's inode. */
  #openReplacement(): void {
    this.#replacedDb = this.#db;
    this.#replacedFileBytes = this.#writer.databaseBytes;
    this.#db = openLmdb(this.#directory, { readOnly: true });
    this.#renewPinnedTransaction();
    this.#closeReplacedIfUnused();
  }

  #closeReplacedIfUnused(): void {
    const replaced = this.#replacedDb;
    if (replaced === null || [...this.#readers.keys()].some(({ db }) => db === replaced)) return;
    this.#replacedDb = null;
    void replaced.close().then(() => this.#writer.releaseReplacedFile());
  }

  /** Reopens the database after a panic, once no reader is open. Synchronous, so that no read finds it closed. */
  #reopenIfUnused(): void {
    if (!this.#hasPanicked || this.#isClosed || this.#readers.size > 0) return;
    this.#hasPanicked = false;
    let error: FileError | null = null;
    try {
      this.#releasePinnedTransaction();
      void this.#db.close();
      const writable = withLockInMemory(this.#directory, openForWriting);
      this.#db = openLmdb(this.#directory, { readOnly: true });
      void writable.close();
      this.#pinnedTransaction = new SharedReadTransaction(this.#db);
      this.#writer.reopen();
    } catch (thrown) {
      error = toFileError(toStoreFailure(thrown), this.#directory);
      this.#writer.fail(toStoreFailure(thrown));
    }
    for (const report of this.#deferredCallbacks.splice(0)) report(error);
  }

  /** Runs `read` and converts LMDB errors. @throws StorageError, or a FileError that names the directory */
  #withErrorMapping<T>(read: () => T): T {
    try {
      return read();
    } catch (error) {
      throw toFileError(toStoreFailure(error), this.#directory);
    }
  }
}

/** Reads rows from a snapshot of the state store that was taken when the reader was created. */
class LmdbReader implements RowReader {
  readonly db: Lmdb;
  readonly #directory: string;
  readonly #space: number;
  readonly #snapshot: SharedReadTransaction;
  readonly #onClose: () => void;
  #lastReadKey: Buffer | null;
  #isOpen = true;

  constructor(
    db: Lmdb,
    snapshot: SharedReadTransaction,
    directory: string,
    space: number,
    after: Buffer | null,
    onClose: () => void,
  ) {
    this.db = db;
    this.#directory = directory;
    this.#space = space;
    this.#lastReadKey = after;
    this.#snapshot = snapshot;
    this.#onClose = onClose;
  }

  next(bytes_max: number): StoredRow[] {
    const rows: StoredRow[] = [];
    if (!this.#isOpen) return rows;
    const range = { ...rowRangeAfter(this.#space, this.#lastReadKey), transaction: this.#snapshot.transaction };
    let bytes = 0;
    try {
      for (const { key: storedKey, value: checksummed } of this.db.getRange(range)) {
        const key = stripRowPrefix(storedKey);
        const value = verifyChecksum(storedKey, checksummed, `${this.#directory}/${LMDB_DATA_FILE}`);
        rows.push({ key, value });
        bytes += key.length + value.length;
        if (bytes >= bytes_max) break;
      }
    } catch (error) {
      throw error instanceof StorageError ? error : toFileError(toStoreFailure(error), this.#directory);
    }
    this.#lastReadKey = rows.at(-1)?.key ?? this.#lastReadKey;
    return rows;
  }

  close(): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    this.#snapshot.release();
    this.#onClose();
  }
}

/** Returns a buffer that can be transferred to another thread. Node.js refuses to transfer its buffer pool. */
function toTransferable(packed: Buffer): Uint8Array {
  return isMarkedAsUntransferable(packed.buffer) ? new Uint8Array(packed) : packed;
}

function checkFormat(db: Lmdb, path: string): void {
  const checksummed = db.get(FORMAT_KEY);
  if (checksummed === undefined) throw new StorageError('ROT', path, 0, 'the state store has no format version');
  const version = verifyChecksum(FORMAT_KEY, checksummed, path);
  const storedFormat = version.length === 4 ? version.readUInt32BE() : 'unknown';
  if (storedFormat !== STORE_FORMAT_VERSION)
    throw unsupportedFormatError(path, 0, 'state store', storedFormat, STORE_FORMAT_VERSION);
}

function readMetadata(db: Lmdb, path: string): Map<string, Buffer> {
  const metadata = new Map<string, Buffer>();
  for (const { key, value } of db.getRange(METADATA_RANGE))
    metadata.set(groupOfMetadataKey(key), toOwned(verifyChecksum(key, value, path)));
  return metadata;
}

function listKeySpaces(db: Lmdb): number[] {
  const spaces: number[] = [];
  for (let start = ROW_RANGE.start; ;) {
    const [first] = db.getKeys({ ...ROW_RANGE, start, limit: 1 });
    if (first === undefined) return spaces;
    spaces.push(spaceOfRowKey(first));
    start = rowRangeAfter(spaceOfRowKey(first), null).end;
  }
}

const STORE_PROBE_SCRIPT = fileURLToPath(new URL('./store-probe.js', import.meta.url));

/**
 * Reads a closed state store completely in a child process, because a corrupt store can crash its reader. Returns false
 * if a row is corrupt or the child dies. `space` limits the check to one key space (default: all).
 */
export function inspectStore(directory: string, done: Callback<boolean>, space?: number): void {
  const spaceArgs = space === undefined ? [] : [String(space)];
  const probe = spawn(process.execPath, [STORE_PROBE_SCRIPT, directory, ...spaceArgs], { stdio: 'ignore' });
  let isDone = false;
  const finish: Callback<boolean> = (error, isIntact) => {
    if (!isDone) done(error, isIntact);
    isDone = true;
  };
  probe.once('error', (error) => finish(error, false));
  probe.once('exit', (code) => finish(null, code === 0));
}
