/**
 * How Concord opens LMDB, and what its errors mean.
 *
 * What Concord relies on: a transaction never overwrites a page that the last one uses. It writes new pages, syncs them (fdatasync), and only then writes the
 * new root into one of two pages in turn, through a descriptor that syncs each write. So after a power cut there is the old root or the new one, each with all
 * pages that it points to. This holds with `overlappingSync: false`; by default lmdb writes the root first, and decides by the machine's boot id whether to
 * trust it. `safeRestore` makes that decision for files that an earlier form of Concord may have left. `transactionSync` undoes everything when its callback
 * throws; the asynchronous forms of this package do not. The callback must return nothing: if it returns a promise, as `put` does, the transaction commits
 * later.
 */
import { randomBytes } from 'node:crypto';
import fs, { statSync } from 'node:fs';
import os from 'node:os';
import { open, type RootDatabase } from 'lmdb';
import { fileError } from '../world/done.js';
import type { FileError } from '../world/world.js';
import { StorageError } from './errors.js';

/** Keys and values are bytes. */
export type Lmdb = RootDatabase<Buffer, Buffer>;

/** The database as it was at one moment. While a view is open, the pages that it uses are not reused. */
export type ReadTransaction = ReturnType<Lmdb['useReadTransaction']>;

/** A view of the database as it is now. Call its `done` exactly once. */
export function beginRead(db: Lmdb): ReadTransaction {
  // With a dot, the linter would take this call for a React hook.
  return db['useReadTransaction']();
}

/** A read transaction with several users. It ends when the last user releases it. */
export class SharedReadTransaction {
  readonly transaction: ReadTransaction;
  #refCount = 1;

  /** The caller is the first user. @throws an error of lmdb */
  constructor(db: Lmdb) {
    this.transaction = beginRead(db);
  }

  share(): this {
    this.#refCount++;
    return this;
  }

  release(): void {
    if (--this.#refCount === 0) this.transaction.done();
  }
}

const MDB_PANIC = -30795;

/**
 * True if a write of the root page has failed. LMDB then rejects all new transactions, even reads, until every handle
 * of the process is closed. Plain reads and writes do not reveal that cause: they fail with EINVAL.
 */
export function hasPanicked(db: Lmdb): boolean {
  try {
    db.resetReadTxn();
    beginRead(db).done();
    return false;
  } catch (error) {
    return isPanic(error);
  }
}

export function isPanic(error: unknown): boolean {
  return Object(error).code === MDB_PANIC;
}

/** The file in a state store's folder that has the database. */
export const DATA_FILE = 'data.mdb';

/** Only the user of the node may read or write a state store. */
const FILE_MODE = 0o600;

/** Address space reserved for the file. It costs nothing; when the file outgrows it, LMDB maps the file again and keeps the earlier mappings. */
const MAP_BYTES = 16 * 2 ** 30;

const BINARY_ENCODING = { encoding: 'binary', keyEncoding: 'binary' } as const;

/**
 * For reading: keys and values are copied into Node's buffer pool. The binary encoding of lmdb would give each a memory of its own, and V8 makes that only when
 * a part of it is wanted, which takes longer than reading the row.
 */
const POOLED_ENCODING = {
  encoder: {
    encode: (value: Buffer) => value,
    decode: (value: Buffer, end: unknown) => copyBytes(value, 0, typeof end === 'number' ? end : value.length),
  },
  keyEncoder: {
    writeKey: (key: Buffer, target: Buffer, offset: number) => offset + key.copy(target, offset),
    readKey: copyBytes,
  },
};

/** Up to this length, a loop copies faster than a native call. */
const LOOP_COPY_BYTES_MAX = 64;

function copyBytes(source: Buffer, start: number, end: number): Buffer {
  const copy = Buffer.allocUnsafe(end - start);
  // lmdb sets the length of its buffer to that of the value, and Buffer.copy trips over that.
  if (copy.length > LOOP_COPY_BYTES_MAX)
    copy.set(new Uint8Array(source.buffer, source.byteOffset + start, copy.length));
  else for (let i = 0; i < copy.length; i++) copy[i] = source[start + i] as number;
  return copy;
}

/**
 * Opens the database in a folder. All threads of this process share it: if it is first opened for reading only, it stays so.
 * @throws what `failureOf` explains
 */
export function openLmdb(directory: string, { readOnly }: { readonly readOnly: boolean }): Lmdb {
  const options = {
    path: directory,
    noSubdir: false,
    ...(readOnly ? POOLED_ENCODING : BINARY_ENCODING),
    maxDbs: 1,
    mapSize: MAP_BYTES,
    overlappingSync: false,
    safeRestore: true,
    permissionsMode: FILE_MODE,
    readOnly,
  };
  return open(options);
}

/** Size of the database file in a folder, bytes. */
export function databaseSize(directory: string): number {
  return statSync(`${directory}/${DATA_FILE}`).size;
}

/** An error as it is passed between threads. */
export interface StoreFailure {
  /** A code of FileError or of StorageError. */
  readonly code: string;
  readonly message: string;
}

/** Codes of LMDB itself, and what they mean for the file. */
const CODE_BY_LMDB_ERROR: ReadonlyMap<number, string> = new Map([
  [-30797, 'ROT'], // a page is missing
  [-30796, 'ROT'], // a page is of the wrong kind
  [MDB_PANIC, 'EIO'], // an earlier write of the root failed
  [-30794, 'FORMAT'],
  [-30793, 'ROT'], // no file of LMDB
  [-30787, 'ROT'], // a tree is deeper than can be
  [-30782, 'ROT'], // an earlier error in this view
  [-30792, 'ENOSPC'], // the mapping cannot grow
  [-30779, 'ROT'], // unknown; some page is not what it should be
]);

/** What an error of lmdb means. */
export function toStoreFailure(error: unknown): StoreFailure {
  const { code, errno, message } = Object(error) as {
    readonly code?: unknown;
    readonly errno?: unknown;
    readonly message?: unknown;
  };
  // Node.js has no name for some error numbers, such as EDQUOT.
  if (typeof errno === 'number') return { code: errnoName(-errno) ?? String(code), message: String(message) };
  const name = typeof code === 'number' ? (CODE_BY_LMDB_ERROR.get(code) ?? errnoName(code)) : code;
  // To a message of the system, lmdb adds whatever it noticed last.
  const description = typeof code === 'number' ? String(message).replace(/:.*/s, '') : String(message ?? error);
  return { code: typeof name === 'string' ? name : 'LMDB', message: description };
}

/** The error that a caller gets for a failure of the state store in `folder`. */
export function toFileError({ code, message }: StoreFailure, directory: string): FileError {
  if (code === 'ROT' || code === 'FORMAT') return new StorageError(code, `${directory}/${DATA_FILE}`, 0, message);
  return fileError(code, `The state store in ${directory} cannot be used: ${message}`);
}

function errnoName(code: number): string | undefined {
  return Object.entries(os.constants.errno).find(([, errno]) => errno === code)?.[0];
}

/** A folder counts as full when it has no room for a file of this size. */
const SPACE_PROBE_BYTES = 1 << 20;

/**
 * Tests for free space by writing a file and deleting it, because a user's quota can be used up on a disk that has
 * space. Synchronous, so it must not run on the main thread.
 */
export function hasFreeSpace(directory: string): boolean {
  const path = `${directory}/room`;
  try {
    // Random bytes, because a file system could compress others.
    fs.writeFileSync(path, randomBytes(SPACE_PROBE_BYTES));
    return true;
  } catch {
    return false;
  } finally {
    fs.rmSync(path, { force: true });
  }
}
