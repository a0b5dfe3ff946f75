/** What the state store does differently on a copy-on-write file system, where even an overwrite needs free space. */
import fs from 'node:fs';
import { resolve } from 'node:path';
import { DATA_FILE } from './lmdb.js';
import { LOCK_BYTES, LOCK_FILE } from './lmdb-file.js';

/** The Linux statfs types of btrfs, ZFS and bcachefs. */
const COPY_ON_WRITE_TYPES: ReadonlySet<number> = new Set([0x9123683e, 0x2fc12fc1, 0xca451a4e]);

export function isCopyOnWrite(directory: string): boolean {
  // macOS has no stable type numbers, and its default is APFS.
  if (process.platform === 'darwin') return true;
  try {
    return COPY_ON_WRITE_TYPES.has(fs.statfsSync(directory).type >>> 0);
  } catch {
    return false;
  }
}

/**
 * Calls `open` with a temporary directory in /dev/shm that holds a lock file and a link to the database in `folder`.
 * If there is no usable /dev/shm, `open` gets `folder` itself.
 *
 * LMDB maps its lock file and writes to the mapping in every transaction, also in a read. If the file system has no
 * block for the modified page, the kernel kills the process with SIGBUS. The lock file holds no durable state, and the
 * lock of the data directory already excludes other nodes. Only the first handle of a process needs this function:
 * later handles find the open database by the inode of its data file.
 */
export function withLockInMemory<T>(directory: string, open: (directory: string) => T): T {
  let temporary: string | null = null;
  try {
    try {
      temporary = fs.mkdtempSync('/dev/shm/concord-');
      fs.writeFileSync(`${temporary}/${LOCK_FILE}`, Buffer.alloc(LOCK_BYTES), { mode: 0o600 });
      fs.symlinkSync(resolve(directory, DATA_FILE), `${temporary}/${DATA_FILE}`);
    } catch {
      return open(directory);
    }
    return open(temporary);
  } finally {
    // The mapping outlives the name, so a killed process leaves nothing behind.
    if (temporary !== null) fs.rmSync(temporary, { recursive: true, force: true });
  }
}
