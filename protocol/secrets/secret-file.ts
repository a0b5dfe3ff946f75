/** Reads a secret file, which can also be a pipe or a descriptor that the shell has opened. */
import { closeSync, constants, fstatSync, openSync, readSync } from 'node:fs';
import { resolve } from 'node:path';
import { isatty } from 'node:tty';
import { ConcordError } from '../errors.js';
import { describeSystemError } from '../platform/system-error.js';
import { redactSecrets, SECRET_BYTES_MAX } from './secret-text.js';

const READ_RETRY_DELAY_MS = 10;

/** The contents of pipes and descriptors by path. They can be read only once, and are needed for every reconnect. */
const pipeContentsByPath = new Map<string, Buffer>();
const regularFilePaths = new Set<string>();

/** Returns the absolute path in CONCORD_SECRET_FILE, or null. @throws ConcordError BAD_CONFIG */
export function findSecretFileVariable(): string | null {
  const { CONCORD_SECRET, CONCORD_SECRET_FILE } = process.env;
  if (!CONCORD_SECRET_FILE) return null;
  if (CONCORD_SECRET)
    throw new ConcordError('BAD_CONFIG', 'CONCORD_SECRET and CONCORD_SECRET_FILE are both set: unset one of them');
  // The process can change its directory before it reconnects.
  return resolve(CONCORD_SECRET_FILE);
}

/** Reads a secret file, up to `SECRET_BYTES_MAX` + 1 bytes. @throws ConcordError BAD_CONFIG */
export function readSecretFile(path: string): Buffer {
  try {
    return pipeContentsByPath.get(path) ?? readUncached(path);
  } catch (error) {
    const name = redactSecrets(path);
    const advice = name === path ? '' : '; give the path of a file, or put the secret itself in CONCORD_SECRET';
    throw new ConcordError(
      'BAD_CONFIG',
      `the secret file ${name} cannot be read: ${describeReadError(error)}${advice}`,
    );
  }
}

function describeReadError(error: unknown): string {
  return (error as NodeJS.ErrnoException).code === 'EISDIR' ? 'it is a directory' : describeSystemError(error);
}

function readUncached(path: string): Buffer {
  // Linux cannot open /dev/stdin if it is a socket, as it is under Node.js and systemd, or a pipe of another user.
  const inheritedFd = /^\/(?:dev|proc\/self)\/fd\/(\d+)$/.exec(path === '/dev/stdin' ? '/dev/fd/0' : path)?.[1];
  // The first read waits for the writer of a FIFO. A read at a reconnect must not block the event loop.
  const flags = constants.O_RDONLY | (regularFilePaths.has(path) ? constants.O_NONBLOCK : 0);
  const fd = inheritedFd === undefined ? openSync(path, flags) : Number(inheritedFd);
  try {
    const isRegular = inheritedFd === undefined && fstatSync(fd).isFile();
    if (regularFilePaths.has(path) && !isRegular) throw new Error('it is no longer a regular file');
    const bytes = readBounded(fd);
    if (isRegular) regularFilePaths.add(path);
    else pipeContentsByPath.set(path, bytes);
    return bytes;
  } finally {
    if (inheritedFd === undefined) closeSync(fd);
  }
}

function readBounded(fd: number): Buffer {
  const buffer = Buffer.allocUnsafe(SECRET_BYTES_MAX + 1);
  let length = 0;
  while (length < buffer.length) {
    try {
      const count = readSync(fd, buffer, length, buffer.length - length, null);
      length += count;
      // On a terminal, Enter ends the secret.
      if (count === 0 || isatty(fd)) break;
    } catch (error) {
      // Retry on EAGAIN, because an inherited pipe can be non-blocking.
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') throw error;
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, READ_RETRY_DELAY_MS);
    }
  }
  return Buffer.from(buffer.subarray(0, length));
}
