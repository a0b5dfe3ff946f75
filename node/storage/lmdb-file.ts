/**
 * Checks the files of a state store before LMDB opens them. When opening fails, lmdb 3.5.6 uses memory that it has freed, which ends the process. So the
 * foreseeable reasons are looked for first: no permission, no room, a file that is no LMDB database.
 */
import { atOnce } from '../world/done.js';
import type { Done, File, FileError, Files } from '../world/world.js';
import { formatError, StorageError } from './errors.js';
import { DATA_FILE } from './lmdb.js';

/** The file that LMDB maps to coordinate readers and writers. If it had a hole and the disk were full, writing to it would end the process too. */
export const LOCK_FILE = 'lock.mdb';
export const LOCK_BYTES = 16 << 10;

/** A file of this size shows that there is room for what a new database writes at once, and a little more. */
const ROOM_FILE = 'room.tmp';
const ROOM_BYTES = 64 << 10;

/** Bytes that hold the first two pages, whatever the page size. */
const HEAD_BYTES = 128 << 10;
const PAGE_BYTES_MIN = 512;
const PAGE_BYTES_MAX = 64 << 10;

/** Offsets in a page with a root (mdb.c of lmdb 3.5.6, MDB_page_header and MDB_meta; little-endian). */
const ROOT_PAGE = { flags: 18, magic: 24, version: 28, page_bytes: 48, bytes: 168 } as const;
const IS_ROOT_PAGE = 0x08;
const MAGIC = 0xbeefc0de;
const VERSION = 2;

/** Checks the files of the state store in a folder, and makes their content durable. Fails with the reason that would keep LMDB from opening them. */
export function prepareFiles(files: Files, folder: string, done: Done): void {
  atOnce([(next) => prepareLock(files, folder, next), (next) => prepareData(files, folder, next)], done);
}

function prepareData(files: Files, folder: string, done: Done): void {
  const path = `${folder}/${DATA_FILE}`;
  files.open(path, {}, (openError, file) => {
    if (openError) return openError.code === 'ENOENT' ? findRoom(files, folder, done) : done(openError);
    const close = (error: FileError | null, empty = false) =>
      file.close((closeError) => {
        if (error || closeError || !empty) done(error ?? closeError);
        else findRoom(files, folder, done);
      });
    // A killed process may have left a root that no sync has covered. It has to be durable before anyone reads from it.
    file.sync((syncError) => {
      if (syncError) return close(syncError);
      file.read(0, HEAD_BYTES, (readError, head) => {
        if (readError) close(readError);
        else if (head.length === 0) close(null, true);
        else close(faultOf(head, path));
      });
    });
  });
}

function faultOf(head: Buffer, path: string): StorageError | null {
  if (head.length < ROOT_PAGE.bytes) return new StorageError('ROT', path, 0, 'the file is truncated');
  const page_bytes = head.readUInt32LE(ROOT_PAGE.page_bytes);
  for (const at of [0, page_bytes]) {
    const page = head.subarray(at, at + ROOT_PAGE.bytes);
    if (page.length < ROOT_PAGE.bytes || (page.readUInt16LE(ROOT_PAGE.flags) & IS_ROOT_PAGE) === 0)
      return new StorageError('ROT', path, at, 'expected an LMDB meta page');
    if (page.readUInt32LE(ROOT_PAGE.magic) !== MAGIC)
      return new StorageError('ROT', path, at, 'the file is not an LMDB database');
    const version = page.readUInt32LE(ROOT_PAGE.version) & 0xffff;
    if (version !== VERSION) return formatError(path, at, 'database', version, VERSION);
    if (page_bytes < PAGE_BYTES_MIN || page_bytes > PAGE_BYTES_MAX)
      return new StorageError('ROT', path, at, `invalid page size of ${page_bytes} bytes`);
  }
  return null;
}

/** Makes the lock file, with all its room on the disk. */
function prepareLock(files: Files, folder: string, done: Done): void {
  files.open(`${folder}/${LOCK_FILE}`, { create: true }, (openError, file) => {
    if (openError) return done(openError);
    file.size((sizeError, size) => {
      if (sizeError || size >= LOCK_BYTES) return file.close((closeError) => done(sizeError ?? closeError));
      fill(file, LOCK_BYTES, done);
    });
  });
}

function findRoom(files: Files, folder: string, done: Done): void {
  const path = `${folder}/${ROOM_FILE}`;
  files.open(path, { create: true }, (openError, file) => {
    if (openError) return done(openError);
    fill(file, ROOM_BYTES, (error) => files.remove(path, (removeError) => done(error ?? removeError)));
  });
}

/** Writes zeros to a file, makes them durable and closes it. */
function fill(file: File, bytes: number, done: Done): void {
  const close = (error: FileError | null) => file.close((closeError) => done(error ?? closeError));
  file.write(0, Buffer.alloc(bytes), (error) => (error ? close(error) : file.sync(close)));
}
