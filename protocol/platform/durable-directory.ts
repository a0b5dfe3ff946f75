/** Makes directory changes survive a power failure. Synchronous, so only for one-time or non-urgent work. */
import { closeSync, fsyncSync, mkdirSync, openSync, statSync } from 'node:fs';
import { constants } from 'node:os';
import { dirname, resolve } from 'node:path';
import { ConcordError } from '../errors.js';
import { describeSystemError } from './system-error.js';

/**
 * The errors with which a file system rejects every sync of a directory, as some shared folders do. EROFS is not among
 * them, because ext4 returns it after a disk error.
 */
const UNSUPPORTED_CODES = ['EINVAL', 'ENOTSUP', 'EOPNOTSUPP', 'ENOSYS'] as const;

/** Makes the creation, renaming and removal of files in a directory durable. */
export function syncDirectory(path: string): void {
  const fd = openSync(path, 'r');
  try {
    fsyncSync(fd);
  } catch (error) {
    throw explainSyncError(path, error as NodeJS.ErrnoException);
  } finally {
    closeSync(fd);
  }
}

/** Syncs a directory, unless its file system cannot, or this user may only write to it and therefore cannot open it. */
export function syncDirectoryIfSupported(path: string): void {
  try {
    syncDirectory(path);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code !== 'EACCES' && !UNSUPPORTED_CODES.some((unsupported) => unsupported === code)) throw error;
  }
}

/** Makes the name of a file that was saved for a user durable, where possible. @throws ConcordError LOCAL_FILE */
export function syncSavedFile(file: string): void {
  try {
    syncDirectoryIfSupported(dirname(file));
  } catch (error) {
    const problem = `${file} was written, but may not survive a power failure: ${(error as Error).message}`;
    throw new ConcordError('LOCAL_FILE', problem);
  }
}

/** Adds the directory and the cause to the error of its `fsync`, for which Node.js names no path. */
export function explainSyncError(directory: string, error: NodeJS.ErrnoException): NodeJS.ErrnoException {
  // Compare numbers, because Node.js has no name for EOPNOTSUPP on macOS.
  const code = UNSUPPORTED_CODES.find((name) => error.errno === -constants.errno[name]);
  if (code === undefined)
    return Object.assign(error, {
      message: `the directory ${directory} cannot be synced: ${describeSystemError(error)}`,
    });
  const message = `the file system of ${directory} cannot sync a directory (${code}), so a power failure could lose data: use a directory on a local disk, not in a shared folder`;
  // Without `errno`, `describeSystemError` keeps this message.
  return Object.assign(new Error(message), { code });
}

/**
 * Durably creates a directory and its missing parents, accessible only to this user. It creates one level at a time,
 * because a recursive `mkdir` in Node.js loops forever where no directory can be created, as in /proc.
 */
export function createDirectory(path: string): void {
  const directory = resolve(path);
  if (isDirectory(directory)) return;
  const parent = dirname(directory);
  if (parent !== directory) createDirectory(parent);
  try {
    mkdirSync(directory, { mode: 0o700 });
  } catch (error) {
    // Another process may have created the directory first.
    if (!isDirectory(directory)) throw error;
  }
  syncDirectory(parent);
}

function isDirectory(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false })?.isDirectory() === true;
}
