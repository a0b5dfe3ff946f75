/** Adapts the state store to copy-on-write file systems, where even an overwrite needs free space. */
import fs from 'node:fs';
import { resolve } from 'node:path';
import { LMDB_DATA_FILE } from './lmdb.js';
import { LOCK_FILE, LOCK_FILE_BYTES } from './lmdb-preflight.js';

/** The Linux statfs types of btrfs, ZFS and bcachefs. */
const COPY_ON_WRITE_TYPES: ReadonlySet<number> = new Set([0x9123683e, 0x2fc12fc1, 0xca451a4e]);

export function isCopyOnWrite(directory: string): boolean {
  // macOS has no stable file system type numbers, so assume its default, APFS, which is copy-on-write.
  if (process.platform === 'darwin') return true;
  try {
    return COPY_ON_WRITE_TYPES.has(fs.statfsSync(directory).type >>> 0);
  } catch {
    return false;
  }
}

/**
 * Calls `open` with a temporary directory in /dev/shm that holds a lock file and a link to the database in `directory`.
 * Without a usable /dev/shm, `open` gets `directory` itself.
 *
 * LMDB writes to its mapped lock file in every transaction, even a read. If the file system has no block for the
 * modified page, the kernel kills the process with SIGBUS. The lock file holds no durable state, and the lock on the
 * data directory already excludes other nodes. Only a process's first handle needs this function, because later handles
 * find the open database by the inode of its data file.
 */
export function withLockInMemory<T>(directory: string, open: (directory: string) => T): T {
  let temporary: string | null = null;
  try {
    try {
      temporary = fs.mkdtempSync('/dev/shm/concord-');
      fs.writeFileSync(`${temporary}/${LOCK_FILE}`, Buffer.alloc(LOCK_FILE_BYTES), { mode: 0o600 });
      fs.symlinkSync(resolve(directory, LMDB_DATA_FILE), `${temporary}/${LMDB_DATA_FILE}`);
    } catch {
      return open(directory);
    }
    return open(temporary);
  } finally {
    // The memory mapping outlives the lock file's name, so deleting it now means that a killed process leaks nothing.
    if (temporary !== null) fs.rmSync(temporary, { recursive: true, force: true });
  }
}
