/**
 * Opens LMDB and translates its errors.
 *
 * Concord relies on these properties. A transaction never overwrites a page that the previous transaction uses. It
 * writes new pages, syncs them (fdatasync), and only then writes the new root to one of two alternating meta pages,
 * through a descriptor that syncs each write. After a power failure, the old or the new root is therefore there with
 * all its pages. On macOS, that descriptor does not flush the drive, so a commit needs `syncDatabase` as well. These
 * properties require `overlappingSync: false`. By default lmdb writes the root first and uses the machine's boot ID to
 * decide whether to trust it. `safeRestore` makes that decision for files that an earlier Concord may have left.
 * `transactionSync` rolls back if its callback throws, unlike the package's asynchronous variants. The callback must
 * return nothing: if it returns a promise, as `put` does, the commit is deferred.
 */
import { randomBytes } from 'node:crypto';
import fs, { statSync } from 'node:fs';
import os from 'node:os';
import { open, type RootDatabase } from 'lmdb';
import { toDiskSpace } from '../../protocol/platform/disk-space.js';
import { fileError } from '../environment/callbacks.js';
import type { FileError } from '../environment/environment.js';
import { DataLostError, StorageError } from './errors.js';

export type Lmdb = RootDatabase<Buffer, Buffer>;

/** A consistent snapshot of the database. While it is open, its pages are not reused. */
export type ReadTransaction = ReturnType<Lmdb['useReadTransaction']>;

/** Begins a read transaction. The caller must call `done` on it exactly once. */
function beginRead(db: Lmdb): ReadTransaction {
  // With dot notation, the linter would mistake this call for a React hook.
  return db['useReadTransaction']();
}

/** A reference-counted read transaction. Its creator holds the first reference, and the last `release` ends it. */
export class SharedReadTransaction {
  readonly transaction: ReadTransaction;
  #refCount = 1;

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
 * True if a write of the meta page has failed. LMDB then rejects all new transactions, even reads, until the process
 * has closed every handle. Plain reads and writes hide that cause, because they fail with EINVAL.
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

export const LMDB_DATA_FILE = 'data.mdb';

/** Only the node's operating system user can read or write a state store. */
const FILE_MODE = 0o600;

/** Reserved address space, which costs nothing. If the file outgrows it, LMDB remaps and keeps the old mappings. */
const MEMORY_MAP_BYTES = 16 * 2 ** 30;

const BINARY_ENCODING = { encoding: 'binary', keyEncoding: 'binary' } as const;

/**
 * Encoding for reads, which copies keys and values into Node's buffer pool. With lmdb's binary encoding each would get
 * its own ArrayBuffer, which V8 allocates on the first `subarray` at a higher cost than reading the row.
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
  // lmdb overrides its buffer's `length` with that of the value, which breaks `Buffer.copy`.
  if (copy.length > LOOP_COPY_BYTES_MAX)
    copy.set(new Uint8Array(source.buffer, source.byteOffset + start, copy.length));
  else for (let i = 0; i < copy.length; i++) copy[i] = source[start + i] as number;
  return copy;
}

/** Opens the database, which all threads share. If first opened read-only, it stays so. @throws an LMDB error */
export function openLmdb(directory: string, { readOnly }: { readonly readOnly: boolean }): Lmdb {
  const options = {
    path: directory,
    noSubdir: false,
    ...(readOnly ? POOLED_ENCODING : BINARY_ENCODING),
    maxDbs: 1,
    mapSize: MEMORY_MAP_BYTES,
    overlappingSync: false,
    safeRestore: true,
    permissionsMode: FILE_MODE,
    readOnly,
  };
  return open(options);
}

/**
 * False if LMDB's write of the meta page can stay in the drive's cache. It uses O_DSYNC, which flushes that cache only
 * on Linux. A power failure could then undo a checkpoint after the log has been compacted up to it.
 */
export function isCommitDurable(platform: NodeJS.Platform): boolean {
  return platform === 'linux';
}

/** Flushes the database file through the drive's cache: Node.js uses F_FULLFSYNC on macOS. Not for the main thread. */
export function syncDatabase(directory: string): void {
  const fd = fs.openSync(`${directory}/${LMDB_DATA_FILE}`, 'r+');
  try {
    fs.fdatasyncSync(fd);
  } finally {
    fs.closeSync(fd);
  }
}

export function databaseSize(directory: string): number {
  return statSync(`${directory}/${LMDB_DATA_FILE}`).size;
}

/** Returns undefined if the database file does not exist. */
export function databaseInode(directory: string): bigint | undefined {
  return statSync(`${directory}/${LMDB_DATA_FILE}`, { bigint: true, throwIfNoEntry: false })?.ino;
}

interface TreeStats {
  readonly pageSize: number;
  readonly entryCount: number;
  readonly treeBranchPageCount: number;
  readonly treeLeafPageCount: number;
  readonly overflowPages: number;
}

const META_PAGES = 2;

/** Returns the size of the pages that are in use, including those that list the free pages. */
export function usedBytesOf(db: Lmdb): number {
  const rows = db.getStats() as TreeStats & { readonly free: TreeStats };
  const pagesOf = (tree: TreeStats) => tree.treeBranchPageCount + tree.treeLeafPageCount + tree.overflowPages;
  return (META_PAGES + pagesOf(rows) + pagesOf(rows.free)) * rows.pageSize;
}

export function rowCountOf(db: Lmdb): number {
  return (db.getStats() as TreeStats).entryCount;
}

/** An error in a form that can be passed between threads. */
export interface StoreFailure {
  readonly code: string;
  readonly message: string;
}

const CODE_BY_LMDB_ERROR: ReadonlyMap<number, string> = new Map([
  [-30797, 'ROT'], // page not found
  [-30796, 'ROT'], // page of the wrong type
  [MDB_PANIC, 'EIO'], // an earlier write of the meta page failed
  [-30794, 'FORMAT'],
  [-30793, 'ROT'], // not an LMDB file
  [-30787, 'ROT'], // the tree is impossibly deep
  [-30782, 'ROT'], // an earlier error in this transaction
  [-30792, 'ENOSPC'], // the memory map cannot grow
  [-30779, 'ROT'], // unexpected problem; some page is invalid
]);

export function toStoreFailure(error: unknown): StoreFailure {
  const { code, errno, message } = Object(error) as {
    readonly code?: unknown;
    readonly errno?: unknown;
    readonly message?: unknown;
  };
  // Node.js has no name for some error numbers, such as EDQUOT.
  if (typeof errno === 'number') return { code: errnoName(-errno) ?? String(code), message: String(message) };
  const name = typeof code === 'number' ? (CODE_BY_LMDB_ERROR.get(code) ?? errnoName(code)) : code;
  // lmdb appends its most recent diagnostic to a system error message, so strip that suffix.
  const description = typeof code === 'number' ? String(message).replace(/:.*/s, '') : String(message ?? error);
  return { code: typeof name === 'string' ? name : 'LMDB', message: description };
}

export function toFileError({ code, message }: StoreFailure, directory: string): FileError {
  if (code === 'ROT' || code === 'FORMAT') return new StorageError(code, `${directory}/${LMDB_DATA_FILE}`, 0, message);
  if (code === 'DATA_LOST') return new DataLostError('base', `${directory}/${LMDB_DATA_FILE}`);
  return fileError(code, `The state store in ${directory} cannot be used: ${message}`);
}

function errnoName(code: number): string | undefined {
  return Object.entries(os.constants.errno).find(([, errno]) => errno === code)?.[0];
}

export function freeBytesOf(directory: string): number {
  return toDiskSpace(fs.statfsSync(directory)).free;
}

const SPACE_PROBE_BYTES = 1 << 20;

/** Tests for free space by writing a file, because a quota can run out first. Blocks, so not for the main thread. */
export function hasFreeSpace(directory: string): boolean {
  const path = `${directory}/room`;
  try {
    // A probe that cannot fit would briefly take the remaining space from the write-ahead log.
    if (freeBytesOf(directory) < SPACE_PROBE_BYTES) return false;
    // Use random bytes, because a file system could compress anything else.
    fs.writeFileSync(path, randomBytes(SPACE_PROBE_BYTES));
    return true;
  } catch {
    return false;
  } finally {
    fs.rmSync(path, { force: true });
  }
}
