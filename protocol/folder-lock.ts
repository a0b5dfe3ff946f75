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
const FOLDER_BYTES_MAX = 64;

const LINUX = process.platform === 'linux';

/** Of <fcntl.h> on macOS and the BSDs, as `flock` does it; Linux has no such flag. */
const O_EXLOCK = 0x20;

/** What this process has until it ends, or gives it back. */
interface Held {
  close(): void;
}

/**
 * Takes a folder that exists for this process, which keeps it to its end. False when another process has it. `name` tells locks of one
 * folder apart. @throws ConcordError START_FAILED when nothing would keep others out
 */
export async function lockFolder(folder: string, name: string): Promise<boolean> {
  const guard = LINUX ? await listening(kernelName(folder, name)) : lockedFile(join(folder, `${name}.guard.lock`));
  if (guard === 'taken') return false;
  const own = await reach(folder, (path) => takeNext(path, name));
  // Where there can be no socket the guard has to do.
  if (own === null && guard === null) {
    const why =
      'a lock file cannot be created there, so nothing would stop a second process from writing to the same data';
    throw new ConcordError(
      'START_FAILED',
      `cannot use ${folder}: ${why}. Free some disk space, or choose another directory.`,
    );
  }
  const free = own ?? true;
  if (!free) guard?.close();
  else leavePlain(lockFile(folder, name, newestNumber(folder, name)));
  return free;
}

/** True while a process has the folder. */
export async function isFolderLocked(folder: string, name: string): Promise<boolean> {
  if (LINUX && (await answers(kernelName(folder, name)))) return true;
  return reach(folder, (path) => answers(lockFile(path, name, newestNumber(path, name))));
}

/** True when this process has the newest socket now; null when there can be none in this folder. */
async function takeNext(folder: string, name: string): Promise<boolean | null> {
  if (await answers(lockFile(folder, name, newestNumber(folder, name)))) return false;
  const draft = join(folder, `${name}.${randomBytes(6).toString('hex')}.draft`);
  const server = await listening(draft);
  if (server === null || server === 'taken') return null;
  try {
    // Goes round again only when another process got further in the meantime.
    for (;;) {
      const newest = newestNumber(folder, name);
      if (await answers(lockFile(folder, name, newest))) {
        server.close();
        return false;
      }
      const own = lockFile(folder, name, newest + 1);
      if (!linked(draft, own)) continue;
      // Others may have come and gone since the newest number was read: then this one is of the past and means nothing.
      if (newestNumber(folder, name) === newest + 1) break;
      rmSync(own, { force: true });
    }
    for (const old of numbers(folder, name).slice(0, -1)) rmSync(lockFile(folder, name, old), { force: true });
    return true;
  } finally {
    rmSync(draft, { force: true });
  }
}

/** When this process ends as it should, a plain file takes the place of its socket, to which nobody can connect either. */
function leavePlain(path: string): void {
  const own = inodeOf(path);
  if (own === null) return;
  process.once('exit', (code) => {
    // The folder may have been moved, and another stand there.
    if (code !== 0 || inodeOf(path) !== own) return;
    const draft = `${path}.draft`;
    try {
      writeFileSync(draft, '');
      renameSync(draft, path);
    } catch {
      // On a full disk the socket stays: it says the same.
      rmSync(draft, { force: true });
    }
  });
}

function inodeOf(path: string): bigint | null {
  return statSync(path, { bigint: true, throwIfNoEntry: false })?.ino ?? null;
}

/** Listens there as long as this process lives, without keeping it alive. null when that cannot be done there. */
function listening(path: string): Promise<Held | 'taken' | null> {
  return new Promise((resolve) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', (error) => resolve(codeOf(error) === 'EADDRINUSE' ? 'taken' : null));
    server.listen(path, () => resolve(server));
    server.unref();
  });
}

/** Opens a file that only one process at a time has open so. null when that cannot be done there. */
function lockedFile(path: string): Held | 'taken' | null {
  try {
    const file = openSync(path, constants.O_RDONLY | constants.O_CREAT | constants.O_NONBLOCK | O_EXLOCK, 0o600);
    return { close: () => closeSync(file) };
  } catch (error) {
    return codeOf(error) === 'EAGAIN' ? 'taken' : null;
  }
}

/** True when a process listens there, even one that stands still. @throws Error when that cannot be told */
function answers(path: string): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const socket = connect(path);
    socket.once('connect', () => {
      socket.destroy();
      resolve(true);
    });
    socket.once('error', (error) => {
      const code = codeOf(error);
      if (code === 'ECONNREFUSED' || code === 'ENOENT' || code === 'ENOTSOCK') resolve(false);
      // More wait to be let in than the kernel keeps.
      else if (code === 'EAGAIN') resolve(true);
      else reject(error);
    });
  });
}

/** Gives `task` a path to the folder that is short enough for sockets. */
async function reach<T>(folder: string, task: (path: string) => Promise<T>): Promise<T> {
  if (Buffer.byteLength(folder) <= FOLDER_BYTES_MAX) return task(folder);
  if (!LINUX) {
    // Not among the temporary files of this user, which macOS has under a long path too.
    const link = `/tmp/concord-${randomBytes(6).toString('hex')}`;
    symlinkSync(absolute(folder), link);
    try {
      return await task(link);
    } finally {
      rmSync(link, { force: true });
    }
  }
  const handle = await open(folder);
  try {
    return await task(`/proc/self/fd/${handle.fd}`);
  } finally {
    await handle.close();
  }
}

/** The same for every path to the folder. */
function kernelName(folder: string, name: string): string {
  const { dev, ino } = statSync(folder, { bigint: true });
  return `\0concord-${name}-${dev}-${ino}`;
}

/** Gives a file a second name in one step. False when there is a file of that name. */
function linked(path: string, name: string): boolean {
  try {
    linkSync(path, name);
    return true;
  } catch (error) {
    if (codeOf(error) === 'EEXIST') return false;
    throw error;
  }
}

function newestNumber(folder: string, name: string): number {
  return numbers(folder, name).at(-1) ?? 0;
}

/** Numbers of the locks that were taken in a folder, ascending. */
function numbers(folder: string, name: string): number[] {
  const found = readdirSync(folder).map((file) => {
    const [prefix, number = '', suffix, ...rest] = file.split('.');
    return prefix === name && suffix === 'lock' && rest.length === 0 && /^\d{1,9}$/.test(number) ? Number(number) : 0;
  });
  return found.filter((number) => number > 0).sort((a, b) => a - b);
}

function lockFile(folder: string, name: string, number: number): string {
  return join(folder, `${name}.${number}.lock`);
}

function codeOf(error: unknown): unknown {
  return error instanceof Error && 'code' in error ? error.code : undefined;
}
