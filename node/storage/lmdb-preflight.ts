/**
 * Checks a state store's files before LMDB opens them, because a failed open in lmdb 3.5.6 crashes the process with a
 * use-after-free. Covers the foreseeable causes: no permission, no space, and a file that is not a database.
 */
import { runInParallel } from '../environment/callbacks.js';
import type { Callback, File, FileError, FileSystem } from '../environment/environment.js';
import { StorageError, unsupportedFormatError } from './errors.js';
import { LMDB_DATA_FILE } from './lmdb.js';

/** LMDB maps this file to coordinate transactions. If it is sparse and the disk is full, a write kills the process. */
export const LOCK_FILE = 'lock.mdb';
export const LOCK_FILE_BYTES = 16 << 10;

/** A temporary file that tests whether there is space for a new database's first writes, plus a margin. */
const SPACE_PROBE_FILE = 'room.tmp';
const SPACE_PROBE_BYTES = 64 << 10;

/** Enough bytes to contain the first two LMDB pages at any page size. */
const META_PAGES_BYTES = 128 << 10;
const PAGE_BYTES_MIN = 512;
const PAGE_BYTES_MAX = 64 << 10;

/** Field offsets in an LMDB meta page (`MDB_page_header` and `MDB_meta` in mdb.c of lmdb 3.5.6; little-endian). */
const META_PAGE_OFFSETS = { flags: 18, magic: 24, version: 28, page_bytes: 48, bytes: 168 } as const;
const META_PAGE_FLAG = 0x08;
const LMDB_MAGIC = 0xbeefc0de;
const LMDB_VERSION = 2;

/** Checks and syncs the state store's files. Fails with the error that would keep LMDB from opening them. */
export function prepareLmdbFiles(files: FileSystem, directory: string, done: Callback): void {
  runInParallel(
    [(next) => preallocateLockFile(files, directory, next), (next) => prepareDataFile(files, directory, next)],
    done,
  );
}

function prepareDataFile(files: FileSystem, directory: string, done: Callback): void {
  const path = `${directory}/${LMDB_DATA_FILE}`;
  files.open(path, {}, (openError, file) => {
    if (openError) return openError.code === 'ENOENT' ? checkFreeSpace(files, directory, done) : done(openError);
    const close = (error: FileError | null, isEmpty = false) =>
      file.close((closeError) => {
        if (error || closeError || !isEmpty) done(error ?? closeError);
        else checkFreeSpace(files, directory, done);
      });
    // A killed process may have left an unsynced meta page, which must be durable before it is read.
    file.sync((syncError) => {
      if (syncError) return close(syncError);
      file.read(0, META_PAGES_BYTES, (readError, metaPages) => {
        if (readError) close(readError);
        else if (metaPages.length === 0) close(null, true);
        else close(checkMetaPages(metaPages, path));
      });
    });
  });
}

function checkMetaPages(metaPages: Buffer, path: string): StorageError | null {
  if (metaPages.length < META_PAGE_OFFSETS.bytes) return new StorageError('ROT', path, 0, 'the file is truncated');
  const page_bytes = metaPages.readUInt32LE(META_PAGE_OFFSETS.page_bytes);
  for (const offset of [0, page_bytes]) {
    const page = metaPages.subarray(offset, offset + META_PAGE_OFFSETS.bytes);
    if (page.length < META_PAGE_OFFSETS.bytes || (page.readUInt16LE(META_PAGE_OFFSETS.flags) & META_PAGE_FLAG) === 0)
      return new StorageError('ROT', path, offset, 'expected an LMDB meta page');
    if (page.readUInt32LE(META_PAGE_OFFSETS.magic) !== LMDB_MAGIC)
      return new StorageError('ROT', path, offset, 'the file is not an LMDB database');
    const version = page.readUInt32LE(META_PAGE_OFFSETS.version) & 0xffff;
    if (version !== LMDB_VERSION) return unsupportedFormatError(path, offset, 'database', version, LMDB_VERSION);
    if (page_bytes < PAGE_BYTES_MIN || page_bytes > PAGE_BYTES_MAX)
      return new StorageError('ROT', path, offset, `invalid page size of ${page_bytes} bytes`);
  }
  return null;
}

function preallocateLockFile(files: FileSystem, directory: string, done: Callback): void {
  files.open(`${directory}/${LOCK_FILE}`, { create: true }, (openError, file) => {
    if (openError) return done(openError);
    file.size((sizeError, size) => {
      if (sizeError || size >= LOCK_FILE_BYTES) return file.close((closeError) => done(sizeError ?? closeError));
      fillWithZeros(file, LOCK_FILE_BYTES, done);
    });
  });
}

function checkFreeSpace(files: FileSystem, directory: string, done: Callback): void {
  const path = `${directory}/${SPACE_PROBE_FILE}`;
  files.open(path, { create: true }, (openError, file) => {
    if (openError) return done(openError);
    fillWithZeros(file, SPACE_PROBE_BYTES, (error) => files.remove(path, (removeError) => done(error ?? removeError)));
  });
}

function fillWithZeros(file: File, bytes: number, done: Callback): void {
  const close = (error: FileError | null) => file.close((closeError) => done(error ?? closeError));
  file.write(0, Buffer.alloc(bytes), (error) => (error ? close(error) : file.sync(close)));
}
