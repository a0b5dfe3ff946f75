/**
 * Locks a directory for one process, because two writers would corrupt the log. The owner listens on a Unix socket in
 * the directory. The socket is reachable through every path and in every container that mounts the directory, and it
 * stops accepting when its process ends in any way, so a crash or power failure needs no cleanup.
 *
 * The socket's name has an increasing number, as in `node.7.lock`, and the highest number is the lock. To take over
 * from a dead owner, a process creates the next number, which the file system allows only one process to do. This
 * avoids the race of removing a stale lock. The newest file is never removed, even on exit, because its number must not
 * be reused. On a clean exit the owner replaces the socket with a regular file, for tools that cannot copy sockets.
 *
 * Some file systems do not support sockets, and a full one cannot create any, so there is also a guard lock: on Linux
 * an abstract socket, which is visible within one network namespace; elsewhere a file that is locked on open.
 */
import { randomBytes } from 'node:crypto';
import {
  closeSync,
  constants,
  linkSync,
  openSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { open } from 'node:fs/promises';
import { connect, createServer } from 'node:net';
import { join, resolve as resolvePath } from 'node:path';
import { ConcordError } from '../errors.js';

/** Socket paths are limited to 103 bytes on macOS, and slightly more elsewhere. This leaves space for the file name. */
const DIRECTORY_PATH_BYTES_MAX = 64;

const IS_LINUX = process.platform === 'linux';

/** From <fcntl.h> on macOS and the BSDs: opens a file with an exclusive `flock`. Linux has no such flag. */
const O_EXLOCK = 0x20;

interface GuardLock {
  close(): void;
}

/**
 * Locks an existing directory until this process exits, or returns false if another process holds the lock `name`.
 * @throws ConcordError START_FAILED if no kind of lock can be created
 */
export async function lockDirectory(directory: string, name: string): Promise<boolean> {
  const guard = IS_LINUX
    ? await tryListen(abstractSocketName(directory, name))
    : tryLockFile(join(directory, `${name}.guard.lock`));
  if (guard === 'taken') return false;
  const ownsSocket = await withShortPath(directory, (path) => acquireNextLock(path, name));
  // If the directory cannot hold a socket, the guard lock alone must suffice.
  if (ownsSocket === null && guard === null) {
    const reason =
      'a lock file cannot be created there, so nothing would stop a second process from writing to the same data';
    throw new ConcordError(
      'START_FAILED',
      `cannot use ${directory}: ${reason}. Free some disk space, or choose another directory.`,
    );
  }
  const isAcquired = ownsSocket ?? true;
  if (!isAcquired) guard?.close();
  else replaceSocketOnExit(lockFilePath(directory, name, newestLockNumber(directory, name)));
  return isAcquired;
}

export async function isDirectoryLocked(directory: string, name: string): Promise<boolean> {
  if (IS_LINUX && (await isListening(abstractSocketName(directory, name)))) return true;
  return withShortPath(directory, (path) => isListening(lockFilePath(path, name, newestLockNumber(path, name))));
}

/** Returns true if this process now owns the newest lock socket, or null if the directory cannot hold a socket. */
async function acquireNextLock(directory: string, name: string): Promise<boolean | null> {
  if (await isListening(lockFilePath(directory, name, newestLockNumber(directory, name)))) return false;
  const tempPath = join(directory, `${name}.${randomBytes(6).toString('hex')}.draft`);
  const server = await tryListen(tempPath);
  if (server === null || server === 'taken') return null;
  try {
    // Try to create the next lock file. The loop repeats only if another process has concurrently created a newer lock.
    for (;;) {
      const newest = newestLockNumber(directory, name);
      if (await isListening(lockFilePath(directory, name, newest))) {
        server.close();
        return false;
      }
      const lockPath = lockFilePath(directory, name, newest + 1);
      if (!tryLink(tempPath, lockPath)) continue;
      // Other processes may have locked the directory since `newest` was read. The new lock file is then stale.
      if (newestLockNumber(directory, name) === newest + 1) break;
      rmSync(lockPath, { force: true });
    }
    for (const oldNumber of listLockNumbers(directory, name).slice(0, -1))
      rmSync(lockFilePath(directory, name, oldNumber), { force: true });
    return true;
  } finally {
    rmSync(tempPath, { force: true });
  }
}

/** On a clean exit, replaces the lock socket with a regular file, which also refuses connections. */
function replaceSocketOnExit(path: string): void {
  const inode = inodeOf(path);
  if (inode === null) return;
  process.once('exit', (code) => {
    // The directory may have been moved, and another one created at its path.
    if (code !== 0 || inodeOf(path) !== inode) return;
    const tempPath = `${path}.draft`;
    try {
      writeFileSync(tempPath, '');
      renameSync(tempPath, path);
    } catch {
      // If the disk is full, the socket file stays. With no listener, it also means that the directory is unlocked.
      rmSync(tempPath, { force: true });
    }
  });
}

function inodeOf(path: string): bigint | null {
  return statSync(path, { bigint: true, throwIfNoEntry: false })?.ino ?? null;
}

/** Listens on `path` until the process exits, without keeping it alive. Returns null if that is not possible. */
function tryListen(path: string): Promise<GuardLock | 'taken' | null> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', (error) => resolve(errorCodeOf(error) === 'EADDRINUSE' ? 'taken' : null));
    server.listen(path, () => resolve(server));
    server.unref();
  });
}

/** Opens a file with an exclusive lock. Returns null if that is not possible. */
function tryLockFile(path: string): GuardLock | 'taken' | null {
  try {
    const fd = openSync(path, constants.O_RDONLY | constants.O_CREAT | constants.O_NONBLOCK | O_EXLOCK, 0o600);
    return { close: () => closeSync(fd) };
  } catch (error) {
    return errorCodeOf(error) === 'EAGAIN' ? 'taken' : null;
  }
}

/** True if a process listens on `path`, even a paused one. @throws Error if that cannot be determined */
function isListening(path: string): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const socket = connect(path);
    socket.once('connect', () => {
      socket.destroy();
      resolve(true);
    });
    socket.once('error', (error) => {
      const code = errorCodeOf(error);
      if (code === 'ECONNREFUSED' || code === 'ENOENT' || code === 'ENOTSOCK') resolve(false);
      // EAGAIN means that a process is listening, but its backlog is full.
      else if (code === 'EAGAIN') resolve(true);
      else reject(error);
    });
  });
}

/** Calls `task` with a path to the directory that is short enough for Unix sockets. */
async function withShortPath<T>(directory: string, task: (path: string) => Promise<T>): Promise<T> {
  if (Buffer.byteLength(directory) <= DIRECTORY_PATH_BYTES_MAX) return task(directory);
  if (!IS_LINUX) {
    // The user's temporary directory is not used, because its path on macOS is long too.
    const link = `/tmp/concord-${randomBytes(6).toString('hex')}`;
    symlinkSync(resolvePath(directory), link);
    try {
      return await task(link);
    } finally {
      rmSync(link, { force: true });
    }
  }
  const handle = await open(directory);
  try {
    return await task(`/proc/self/fd/${handle.fd}`);
  } finally {
    await handle.close();
  }
}

/** Derives a socket name from the directory's device and inode, so that every path to it gives the same name. */
function abstractSocketName(directory: string, name: string): string {
  const { dev, ino } = statSync(directory, { bigint: true });
  return `\0concord-${name}-${dev}-${ino}`;
}

/** Atomically creates a hard link. Returns false if `name` already exists. */
function tryLink(path: string, name: string): boolean {
  try {
    linkSync(path, name);
    return true;
  } catch (error) {
    if (errorCodeOf(error) === 'EEXIST') return false;
    throw error;
  }
}

export function newestLockNumber(directory: string, name: string): number {
  return listLockNumbers(directory, name).at(-1) ?? 0;
}

export function listLockNumbers(directory: string, name: string): number[] {
  const parsed = readdirSync(directory).map((file) => {
    const [prefix, number = '', suffix, ...rest] = file.split('.');
    return prefix === name && suffix === 'lock' && rest.length === 0 && /^\d{1,9}$/.test(number) ? Number(number) : 0;
  });
  return parsed.filter((number) => number > 0).sort((a, b) => a - b);
}

export function lockFilePath(directory: string, name: string, number: number): string {
  return join(directory, `${name}.${number}.lock`);
}

function errorCodeOf(error: unknown): unknown {
  return error instanceof Error && 'code' in error ? error.code : undefined;
}
