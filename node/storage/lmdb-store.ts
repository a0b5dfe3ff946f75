/** A state store over LMDB. The main thread only reads it; all writing is done by a thread of its own (store-writer.ts). */

import { spawn } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import type { Head, RowReader, StateStore, StateStores, StoredRow, StoreWrite } from '../world/state-store.js';
import type { Done, FileError, Files } from '../world/world.js';
import { isCopyOnWrite, withLockInMemory } from './copy-on-write.js';
import { formatError, StorageError } from './errors.js';
import { makeDurableFolder, setAside } from './folder.js';
import { DATA_FILE, errorOf, failureOf, isPanic, type Lmdb, openLmdb, SharedView } from './lmdb.js';
import { prepareFiles } from './lmdb-file.js';
import type { SpaceRows } from './store-orders.js';
import {
  FORMAT_KEY,
  groupOf,
  HEAD_RANGE,
  keyOf,
  ROW_RANGE,
  rangeBehind,
  rowKey,
  STORE_FORMAT,
  seal,
  spaceOf,
  unseal,
} from './store-rows.js';
import { StoreWriter } from './store-writer.js';

/**
 * State stores on the disk of this machine. `files` makes their folders, and makes names durable. `detectCopyOnWrite`
 * is for tests.
 */
export function lmdbStores(files: Files, detectCopyOnWrite = isCopyOnWrite): StateStores {
  return {
    inspect: inspectStore,
    setAside: (folder, done) => setAside(files, folder, done),
    open(folder, done) {
      const failed = (error: FileError) => done(error, null);
      makeDurableFolder(files, folder, (folderError) => {
        if (folderError) return failed(folderError);
        prepareFiles(files, folder, (prepareError) => {
          if (prepareError) return failed(prepareError);
          const copyOnWrite = detectCopyOnWrite(folder);
          let db: Lmdb;
          try {
            db = copyOnWrite ? withLockInMemory(folder, openForWriting) : openForWriting(folder);
          } catch (error) {
            return failed(errorOf(failureOf(error), folder));
          }
          files.syncFolder(folder, (error) => {
            // LMDB keeps the mode of the first opening: open the store before this writable handle is closed, so that it stays writable.
            const store = error === null ? openStore(folder, copyOnWrite) : error;
            void db.close();
            if (store instanceof LmdbStore) done(null, store);
            else done(store, null);
          });
        });
      });
    },
  };
}

/** Opens the database for writing, and writes the format into a new one. */
function openForWriting(folder: string): Lmdb {
  const db = openLmdb(folder, { readOnly: false });
  try {
    if (db.getKeysCount({ limit: 1 }) === 0) {
      const version = Buffer.alloc(4);
      version.writeUInt32BE(STORE_FORMAT);
      db.putSync(FORMAT_KEY, seal(FORMAT_KEY, version));
    }
    return db;
  } catch (error) {
    void db.close();
    throw error;
  }
}

function openStore(folder: string, copyOnWrite: boolean): LmdbStore | FileError {
  try {
    return new LmdbStore(folder, copyOnWrite);
  } catch (error) {
    return error instanceof StorageError ? error : errorOf(failureOf(error), folder);
  }
}

/**
 * On a copy-on-write file system, the overwrite of the root page can fail for lack of space. LMDB then panics: it
 * rejects new transactions until it is reopened, but open ones keep working. So on such a file system all reads use
 * one pinned transaction, which is replaced after each write, and the database is reopened once no reader is open.
 */
class LmdbStore implements StateStore {
  readonly #folder: string;
  readonly #writer: StoreWriter;
  #db: Lmdb;
  /** null unless the file system is copy-on-write. */
  #pinned: SharedView | null = null;
  #hasPanicked = false;
  /** Callbacks of finished writes whose rows cannot be read until the database is reopened. */
  readonly #unreported: Done[] = [];
  readonly #heads: Map<string, Buffer>;
  readonly #spaces: readonly number[];
  readonly #readers = new Set<LmdbReader>();
  #closed = false;

  /** @throws StorageError, or an error of lmdb */
  constructor(folder: string, copyOnWrite: boolean) {
    this.#folder = folder;
    this.#db = openLmdb(folder, { readOnly: true });
    try {
      checkFormat(this.#db, this.#path);
      this.#heads = readHeads(this.#db, this.#path);
      this.#spaces = findSpaces(this.#db);
      this.#writer = new StoreWriter(folder, copyOnWrite, () => {
        this.#hasPanicked = true;
        this.#reopenIfUnused();
      });
      if (copyOnWrite) this.#pinned = new SharedView(this.#db);
    } catch (error) {
      void this.#db.close();
      throw error;
    }
  }

  get full(): boolean {
    return this.#writer.full;
  }

  get #path(): string {
    return `${this.#folder}/${DATA_FILE}`;
  }

  heads(): ReadonlyMap<string, Buffer> {
    return this.#heads;
  }

  spaces(): readonly number[] {
    return this.#spaces;
  }

  bytes(): number {
    return this.#writer.bytes;
  }

  get(space: number, key: Buffer): Buffer | undefined {
    const at = rowKey(space, key);
    const options = this.#pinned === null ? undefined : { transaction: this.#pinned.transaction };
    const sealed = this.#reading(() => this.#db.get(at, options));
    return sealed && unseal(at, sealed, this.#path);
  }

  read(space: number, after: Buffer | null): RowReader {
    const view = this.#pinned?.share() ?? this.#reading(() => new SharedView(this.#db));
    const reader = new LmdbReader(this.#db, view, this.#folder, space, after, () => {
      this.#readers.delete(reader);
      // Deferred, because reopening calls the callbacks of writes.
      if (this.#hasPanicked) setImmediate(() => this.#reopenIfUnused());
    });
    this.#readers.add(reader);
    return reader;
  }

  begin(): StoreWrite {
    let rows: SpaceRows[] = [];
    return {
      spare: () => this.#writer.spare.take(),
      add: (space, packed) => {
        rows.push({ space, packed: owned(packed) });
      },
      commit: (head, done) => {
        this.#order(done, (over) => this.#writer.commit(rows, head, over), head);
        rows = [];
      },
      abandon: () => {
        rows = [];
      },
    };
  }

  drop(space: number, done: Done): void {
    this.#order(done, (over) => this.#writer.drop(space, over), null);
  }

  close(done: () => void): void {
    this.#closed = true;
    this.#writer.close(() => {
      for (const reader of this.#readers) reader.close();
      this.#unpin();
      const error = errorOf({ code: 'ENOSPC', message: 'it was closed while the disk was full' }, this.#folder);
      for (const report of this.#unreported.splice(0)) report(error);
      this.#db.close().then(done, done);
    });
  }

  #order(done: Done, give: (over: Done) => void, head: Head | null): void {
    if (this.#closed) {
      const error = errorOf({ code: 'EBADF', message: 'it is closed' }, this.#folder);
      setImmediate(() => done(error));
      return;
    }
    const report: Done = (error) => {
      if (error === null && head !== null) this.#heads.set(head.group, head.bytes);
      done(error);
    };
    give((error) => {
      // The read transaction of this turn does not show the write yet.
      this.#db.resetReadTxn();
      if (error !== null || (this.#unreported.length === 0 && this.#repin())) report(error);
      else this.#unreported.push(report);
    });
  }

  /** Returns false if a later write has made LMDB panic. The writer reports that panic, or else that write's error. */
  #repin(): boolean {
    const pinned = this.#pinned;
    if (pinned === null) return true;
    try {
      this.#pinned = new SharedView(this.#db);
    } catch (error) {
      if (isPanic(error)) return false;
      throw errorOf(failureOf(error), this.#folder);
    }
    pinned.release();
    return true;
  }

  #unpin(): void {
    this.#pinned?.release();
    this.#pinned = null;
  }

  /** Synchronous, so that no read finds the database closed. */
  #reopenIfUnused(): void {
    if (!this.#hasPanicked || this.#closed || this.#readers.size > 0) return;
    this.#hasPanicked = false;
    let error: FileError | null = null;
    try {
      this.#unpin();
      void this.#db.close();
      const writable = withLockInMemory(this.#folder, openForWriting);
      this.#db = openLmdb(this.#folder, { readOnly: true });
      void writable.close();
      this.#pinned = new SharedView(this.#db);
      this.#writer.reopen();
    } catch (thrown) {
      error = errorOf(failureOf(thrown), this.#folder);
      this.#writer.fail(failureOf(thrown));
    }
    for (const report of this.#unreported.splice(0)) report(error);
  }

  /** @throws StorageError, or FileError that names the folder */
  #reading<T>(read: () => T): T {
    try {
      return read();
    } catch (error) {
      throw errorOf(failureOf(error), this.#folder);
    }
  }
}

/** Reads the state store as it was when the reader was made. */
class LmdbReader implements RowReader {
  readonly #db: Lmdb;
  readonly #folder: string;
  readonly #space: number;
  readonly #view: SharedView;
  readonly #closed: () => void;
  #after: Buffer | null;
  #open = true;

  constructor(db: Lmdb, view: SharedView, folder: string, space: number, after: Buffer | null, closed: () => void) {
    this.#db = db;
    this.#folder = folder;
    this.#space = space;
    this.#after = after;
    this.#view = view;
    this.#closed = closed;
  }

  next(bytes_max: number): StoredRow[] {
    const rows: StoredRow[] = [];
    if (!this.#open) return rows;
    const range = { ...rangeBehind(this.#space, this.#after), transaction: this.#view.transaction };
    let bytes = 0;
    try {
      for (const { key: stored, value: sealed } of this.#db.getRange(range)) {
        const key = keyOf(stored);
        const value = unseal(stored, sealed, `${this.#folder}/${DATA_FILE}`);
        rows.push({ key, value });
        bytes += key.length + value.length;
        if (bytes >= bytes_max) break;
      }
    } catch (error) {
      throw error instanceof StorageError ? error : errorOf(failureOf(error), this.#folder);
    }
    this.#after = rows.at(-1)?.key ?? this.#after;
    return rows;
  }

  close(): void {
    if (!this.#open) return;
    this.#open = false;
    this.#view.release();
    this.#closed();
  }
}

/** A buffer that can be transferred to another thread. Small buffers share their memory with others, so they are copied. */
function owned(packed: Buffer): Uint8Array {
  return packed.buffer.byteLength > Buffer.poolSize ? packed : new Uint8Array(packed);
}

/** @throws StorageError */
function checkFormat(db: Lmdb, path: string): void {
  const sealed = db.get(FORMAT_KEY);
  if (sealed === undefined) throw new StorageError('ROT', path, 0, 'the state store has no format version');
  const version = unseal(FORMAT_KEY, sealed, path);
  const found = version.length === 4 ? version.readUInt32BE() : 'unknown';
  if (found !== STORE_FORMAT) throw formatError(path, 0, 'state store', found, STORE_FORMAT);
}

/** @throws StorageError */
function readHeads(db: Lmdb, path: string): Map<string, Buffer> {
  const heads = new Map<string, Buffer>();
  for (const { key, value } of db.getRange(HEAD_RANGE)) heads.set(groupOf(key), Buffer.from(unseal(key, value, path)));
  return heads;
}

function findSpaces(db: Lmdb): number[] {
  const spaces: number[] = [];
  for (let start = ROW_RANGE.start; ; ) {
    const [first] = db.getKeys({ ...ROW_RANGE, start, limit: 1 });
    if (first === undefined) return spaces;
    spaces.push(spaceOf(first));
    start = rangeBehind(spaceOf(first), null).end;
  }
}

const PROBE = fileURLToPath(new URL('./store-probe.js', import.meta.url));

/**
 * Reads a closed state store to its end in a child process, because reading a corrupt one can crash the reader.
 * `done` receives false if a row is corrupt or the child dies. `space` limits the check to one space (default: all).
 */
export function inspectStore(folder: string, done: Done<boolean>, space?: number): void {
  const only = space === undefined ? [] : [String(space)];
  const probe = spawn(process.execPath, [PROBE, folder, ...only], { stdio: 'ignore' });
  let told = false;
  const tell: Done<boolean> = (error, sound) => {
    if (!told) done(error, sound);
    told = true;
  };
  probe.once('error', (error) => tell(error, false));
  probe.once('exit', (code) => tell(null, code === 0));
}
