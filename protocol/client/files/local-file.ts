/** Opens a local file for upload. Any number of uploads need only a limited number of file descriptors. */
import { type BigIntStats, constants, open as openCallback } from 'node:fs';
import { type FileHandle, open as openHandle, stat } from 'node:fs/promises';
import { Socket } from 'node:net';
import { resolve } from 'node:path';
import type { Readable } from 'node:stream';
import { promisify } from 'node:util';
import { ConcordError } from '../../errors.js';
import { describeSystemError } from '../../platform/system-error.js';
import { FILE_SERVICE } from '../../schema/services/files.js';
import { ConcurrencyLimiter } from '../session/concurrency-limiter.js';
import { createIterator, END } from './piece-iterator.js';
import { ownPieces, suppressErrorEvent, type UploadSource } from './stream-source.js';

const openFd = promisify(openCallback) as (file: string, flags: number) => Promise<number>;

const PIECE_BYTES = FILE_SERVICE.limits.chunk_bytes_max.value;
/** The files of this process that stay open during their upload. Further files are opened for each chunk. */
const OPEN_FILES_MAX = 64;
const BRIEFLY_OPEN_FILES_MAX = 16;

let openFiles = 0;
const brieflyOpenFiles = new ConcurrencyLimiter(BRIEFLY_OPEN_FILES_MAX);

/** @throws ConcordError LOCAL_FILE */
export async function openLocalFile(file: string): Promise<UploadSource> {
  try {
    const stats = await stat(file, { bigint: true });
    if (stats.isDirectory()) throw new Error('it is a directory');
    // Virtual files, such as those in /proc, report a size of 0, and cannot be read in several parts.
    if (stats.isFile() && stats.size > 0) return await openRegularFile(file, stats);
    const { pieces, close } = stats.isFile() ? readUnsizedFile(file, stats) : await openDevice(file, stats.isFIFO());
    return { pieces: wrapReadErrors(file, pieces), totalBytes: stats.isFile() ? 0 : null, close };
  } catch (error) {
    throw unreadableError(file, error);
  }
}

async function openRegularFile(file: string, statsByPath: BigIntStats): Promise<UploadSource> {
  const handle = openFiles < OPEN_FILES_MAX ? await keepOpen(file) : undefined;
  let isClosed = false;
  const close = () => {
    if (handle === undefined || isClosed) return;
    isClosed = true;
    void handle
      .close()
      .catch(() => {})
      .then(() => openFiles--);
  };
  // The application can change its working directory during the upload.
  const path = resolve(file);
  const withHandle = <T>(task: (handle: FileHandle) => Promise<T>) => (handle ? task(handle) : openBriefly(path, task));
  try {
    const stats = (await handle?.stat({ bigint: true })) ?? statsByPath;
    const size = Number(stats.size);
    const readPiece = async (opened: FileHandle, position: number) => {
      const piece = Buffer.allocUnsafe(Math.min(PIECE_BYTES, size - position));
      const { bytesRead } = await opened.read(piece, 0, piece.length, position);
      const mustVerify = handle === undefined || position + bytesRead === size;
      if (bytesRead === 0 || (mustVerify && hasChanged(stats, await opened.stat({ bigint: true }))))
        throw changedError(file);
      return piece.subarray(0, bytesRead);
    };
    let position = 0;
    const pieces = createIterator(async () => {
      if (position === size) return END;
      const piece = await withHandle((opened) => readPiece(opened, position));
      position += piece.length;
      ownPieces.add(piece);
      return { value: piece };
    });
    return { pieces: wrapReadErrors(file, pieces), totalBytes: size, close };
  } catch (error) {
    close();
    throw error;
  }
}

async function keepOpen(file: string): Promise<FileHandle> {
  openFiles++;
  try {
    return await openHandle(file);
  } catch (error) {
    openFiles--;
    throw error;
  }
}

function openBriefly<T>(file: string, task: (handle: FileHandle) => Promise<T>): Promise<T> {
  return brieflyOpenFiles.run(async () => {
    // The path can lead to a named pipe by now, whose opening would block.
    const handle = await openHandle(file, constants.O_RDONLY | constants.O_NONBLOCK);
    try {
      return await task(handle);
    } finally {
      await handle.close();
    }
  }, undefined);
}

function readUnsizedFile(file: string, stats: BigIntStats): Omit<UploadSource, 'totalBytes'> {
  const path = resolve(file);
  const readPieces = async function* () {
    yield await openBriefly(path, async (handle) => {
      if ((await handle.stat({ bigint: true })).size !== stats.size) throw changedError(file);
      const content = await handle.readFile();
      if ((await handle.stat({ bigint: true })).size !== stats.size) throw changedError(file);
      return content;
    });
  };
  return { pieces: readPieces(), close() {} };
}

/** Opens a named pipe as a socket. As a file, it would block an I/O thread and process exit until it has a writer. */
async function openDevice(file: string, isPipe: boolean): Promise<Omit<UploadSource, 'totalBytes'>> {
  const stream: Readable = isPipe
    ? new Socket({ fd: await openFd(file, constants.O_RDONLY | constants.O_NONBLOCK), readable: true, writable: false })
    : (await openHandle(file)).createReadStream({ highWaterMark: PIECE_BYTES });
  suppressErrorEvent(stream);
  return { pieces: stream, close: () => stream.destroy() };
}

function hasChanged(before: BigIntStats, after: BigIntStats): boolean {
  return after.ino !== before.ino || after.size !== before.size || after.mtimeNs !== before.mtimeNs;
}

function wrapReadErrors(file: string, pieces: AsyncIterable<unknown>): AsyncIterable<unknown> {
  const source = pieces[Symbol.asyncIterator]();
  return createIterator(() =>
    source.next().catch((error: unknown) => {
      throw error instanceof ConcordError ? error : unreadableError(file, error);
    }),
  );
}

function changedError(file: string): ConcordError {
  return new ConcordError('LOCAL_FILE', `local file ${file} changed during the upload, so nothing was stored`);
}

function unreadableError(file: string, error: unknown): ConcordError {
  return new ConcordError('LOCAL_FILE', `cannot read local file ${file}: ${describeSystemError(error)}`);
}
