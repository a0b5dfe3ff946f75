/**
 * One process a folder: two that write to one log would destroy it. Whoever has a folder listens on a socket in it. The kernel finds that
 * socket by its file, so it answers through every path to the folder and in every container that mounts it, and it answers no more once
 * its process has ended, however it ended. Nothing has to be cleaned up after a crash or a power cut.
 *
 * Its name has a number that only rises, `node.7.lock`, and the newest one counts. To take over from a dead process is to make the next
 * number, which the file system lets one process do: there is no moment at which a stale lock is removed and two could believe to have
 * made the new one. The newest file is never removed, not even by the process that leaves: its number must not come again. A process that
 * ends as it should leaves a plain file in place of the socket: then the folder can be copied by tools that copy no sockets.
 *
 * Some file systems hold no sockets, and a full one holds no new ones. So there is a guard besides: on Linux a name in the kernel, seen by the
 * processes that share a network with this one; elsewhere a file that is locked as it is opened.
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
import { resolve as absolute, join } from 'node:path';
import { ConcordError } from './errors.js';

/** The kernel takes paths of sockets of 103 bytes and more (macOS); this leaves room for the name of the file. */
const DIRECTORY_PATH_BYTES_MAX = 64;

const IS_LINUX = process.platform === 'linux';

/** Of <fcntl.h> on macOS and the BSDs, as `flock` does it; Linux has no such flag. */
const O_EXLOCK = 0x20;

/** What this process has until it ends, or gives it back. */
interface GuardLock {
  close(): void;
}

/**
 * Takes a folder that exists for this process, which keeps it to its end. False when another process has it. `name` tells locks of one
 * folder apart. @throws ConcordError START_FAILED when nothing would keep others out
 */
export async function lockDirectory(directory: string, name: string): Promise<boolean> {
  const guard = IS_LINUX
    ? await tryListen(abstractSocketName(directory, name))
    : tryLockFile(join(directory, `${name}.guard.lock`));
  if (guard === 'taken') return false;
  const ownsSocket = await withShortPath(directory, (path) => acquireNextLock(path, name));
  // Where there can be no socket the guard has to do.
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

/** True while a process has the folder. */
export async function isDirectoryLocked(directory: string, name: string): Promise<boolean> {
  if (IS_LINUX && (await isListening(abstractSocketName(directory, name)))) return true;
  return withShortPath(directory, (path) => isListening(lockFilePath(path, name, newestLockNumber(path, name))));
}

/** True when this process has the newest socket now; null when there can be none in this folder. */
async function acquireNextLock(directory: string, name: string): Promise<boolean | null> {
  if (await isListening(lockFilePath(directory, name, newestLockNumber(directory, name)))) return false;
  const tempPath = join(directory, `${name}.${randomBytes(6).toString('hex')}.draft`);
  const server = await tryListen(tempPath);
  if (server === null || server === 'taken') return null;
  try {
    // Goes round again only when another process got further in the meantime.
    for (;;) {
      const newest = newestLockNumber(directory, name);
      if (await isListening(lockFilePath(directory, name, newest))) {
        server.close();
        return false;
      }
      const lockPath = lockFilePath(directory, name, newest + 1);
      if (!tryLink(tempPath, lockPath)) continue;
      // Others may have come and gone since the newest number was read: then this one is of the past and means nothing.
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

/** When this process ends as it should, a plain file takes the place of its socket, to which nobody can connect either. */
function replaceSocketOnExit(path: string): void {
  const inode = inodeOf(path);
  if (inode === null) return;
  process.once('exit', (code) => {
    // The folder may have been moved, and another stand there.
    if (code !== 0 || inodeOf(path) !== inode) return;
    const tempPath = `${path}.draft`;
    try {
      writeFileSync(tempPath, '');
      renameSync(tempPath, path);
    } catch {
      // On a full disk the socket stays: it says the same.
      rmSync(tempPath, { force: true });
    }
  });
}

function inodeOf(path: string): bigint | null {
  return statSync(path, { bigint: true, throwIfNoEntry: false })?.ino ?? null;
}

/** Listens there as long as this process lives, without keeping it alive. null when that cannot be done there. */
function tryListen(path: string): Promise<GuardLock | 'taken' | null> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', (error) => resolve(errorCodeOf(error) === 'EADDRINUSE' ? 'taken' : null));
    server.listen(path, () => resolve(server));
    server.unref();
  });
}

/** Opens a file that only one process at a time has open so. null when that cannot be done there. */
function tryLockFile(path: string): GuardLock | 'taken' | null {
  try {
    const fd = openSync(path, constants.O_RDONLY | constants.O_CREAT | constants.O_NONBLOCK | O_EXLOCK, 0o600);
    return { close: () => closeSync(fd) };
  } catch (error) {
    return errorCodeOf(error) === 'EAGAIN' ? 'taken' : null;
  }
}

/** True when a process listens there, even one that stands still. @throws Error when that cannot be told */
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
      // More wait to be let in than the kernel keeps.
      else if (code === 'EAGAIN') resolve(true);
      else reject(error);
    });
  });
}

/** Gives `task` a path to the folder that is short enough for sockets. */
async function withShortPath<T>(directory: string, task: (path: string) => Promise<T>): Promise<T> {
  if (Buffer.byteLength(directory) <= DIRECTORY_PATH_BYTES_MAX) return task(directory);
  if (!IS_LINUX) {
    // Not among the temporary files of this user, which macOS has under a long path too.
    const link = `/tmp/concord-${randomBytes(6).toString('hex')}`;
    symlinkSync(absolute(directory), link);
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

/** The same for every path to the folder. */
function abstractSocketName(directory: string, name: string): string {
  const { dev, ino } = statSync(directory, { bigint: true });
  return `\0concord-${name}-${dev}-${ino}`;
}

/** Gives a file a second name in one step. False when there is a file of that name. */
function tryLink(path: string, name: string): boolean {
  try {
    linkSync(path, name);
    return true;
  } catch (error) {
    if (errorCodeOf(error) === 'EEXIST') return false;
    throw error;
  }
}

function newestLockNumber(directory: string, name: string): number {
  return listLockNumbers(directory, name).at(-1) ?? 0;
}

/** Numbers of the locks that were taken in a folder, ascending. */
function listLockNumbers(directory: string, name: string): number[] {
  const parsed = readdirSync(directory).map((file) => {
    const [prefix, number = '', suffix, ...rest] = file.split('.');
    return prefix === name && suffix === 'lock' && rest.length === 0 && /^\d{1,9}$/.test(number) ? Number(number) : 0;
  });
  return parsed.filter((number) => number > 0).sort((a, b) => a - b);
}

function lockFilePath(directory: string, name: string, number: number): string {
  return join(directory, `${name}.${number}.lock`);
}

function errorCodeOf(error: unknown): unknown {
  return error instanceof Error && 'code' in error ? error.code : undefined;
}
