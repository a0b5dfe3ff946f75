/** Opens a local file for upload. Any number of uploads need only a limited number of file descriptors. */
import { type BigIntStats, constants, open as openCallback, readFileSync } from 'node:fs';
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
/** The share of the process's descriptor limit for files that stay open. Further files are opened for each chunk. */
const OPEN_FILES_PERCENT = 75;
const BRIEFLY_OPEN_FILES_MAX = 16;

/** Includes the files that are being opened or closed. */
let openFiles = 0;
/** Determined anew whenever no file is open. */
let openFiles_max = 0;
/** In the order of opening. */
const keptFiles = new Set<KeptFile>();
let lastReduction: Promise<unknown> = Promise.resolve();
let descriptors_max: number | undefined;
const brieflyOpenFiles = new ConcurrencyLimiter(BRIEFLY_OPEN_FILES_MAX);

/** A file that stays open if the process can afford it, so that the application can rename or delete it. */
class KeptFile {
  readonly #path: string;
  #handle: FileHandle | undefined;
  #lastTask: Promise<unknown> = Promise.resolve();

  constructor(file: string) {
    // The application can change its working directory during the upload.
    this.#path = resolve(file);
  }

  /** Returns the state of the opened file, or undefined if the file will be opened for each task. */
  async open(): Promise<BigIntStats | undefined> {
    descriptors_max ??= readDescriptorLimit();
    if (openFiles === 0) openFiles_max = (descriptors_max * OPEN_FILES_PERCENT) / 100;
    if (openFiles >= openFiles_max) return undefined;
    openFiles++;
    try {
      this.#handle = await openHandle(this.#path);
    } catch (error) {
      openFiles--;
      if (!isOutOfDescriptors(error)) throw error;
      await reduceKeptFiles();
      return undefined;
    }
    keptFiles.add(this);
    const stats = await this.use((handle) => handle.stat({ bigint: true }));
    if (keptFiles.size > openFiles_max) await this.close();
    return stats;
  }

  use<T>(task: (handle: FileHandle, isReopened: boolean) => Promise<T>): Promise<T> {
    if (this.#handle === undefined) return openBriefly(this.#path, (handle) => task(handle, true));
    const result = task(this.#handle, false);
    this.#lastTask = result.then(noop, noop);
    return result;
  }

  /** A later task reopens the file. */
  async close(): Promise<void> {
    const handle = this.#handle;
    if (handle === undefined) return;
    this.#handle = undefined;
    keptFiles.delete(this);
    await this.#lastTask;
    await handle.close().catch(noop);
    openFiles--;
  }
}

/** Closes the newest of the kept files, after the process has run out of descriptors. */
function reduceKeptFiles(): Promise<unknown> {
  // Concurrent failures have the same cause, which the reduction in progress removes.
  if (openFiles > openFiles_max) return lastReduction;
  openFiles_max = Math.floor((keptFiles.size * OPEN_FILES_PERCENT) / 100);
  lastReduction = Promise.all([...keptFiles].slice(openFiles_max).map((file) => file.close()));
  return lastReduction;
}

/** Returns Infinity on systems other than Linux, where only a failed `open` reveals the limit. */
function readDescriptorLimit(): number {
  try {
    return Number(/^Max open files +(\d+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1] ?? Infinity);
  } catch {
    return Infinity;
  }
}

function isOutOfDescriptors(error: unknown): boolean {
  return ['EMFILE', 'ENFILE'].includes(Object(error).code);
}

function noop(): void {}

/** @throws ConcordError LOCAL_FILE */
export async function openLocalFile(file: string): Promise<UploadSource> {
  try {
    const stats = await stat(file, { bigint: true });
    if (stats.isDirectory()) throw new Error('it is a directory');
    if (stats.isFile()) return await openRegularFile(file, stats);
    const { pieces, close } = await openDevice(file, stats.isFIFO());
    return { pieces: wrapReadErrors(file, pieces), totalBytes: null, close };
  } catch (error) {
    throw unreadableError(file, error);
  }
}

async function openRegularFile(file: string, statsByPath: BigIntStats): Promise<UploadSource> {
  const kept = new KeptFile(file);
  const close = () => void kept.close();
  try {
    const stats = (await kept.open()) ?? statsByPath;
    const size = Number(stats.size);
    // Virtual files, such as those in /proc, report a size of 0, and cannot be read in several parts.
    if (size === 0) return { pieces: wrapReadErrors(file, readUnsizedFile(file, kept)), totalBytes: 0, close };
    const readPiece = async (opened: FileHandle, isReopened: boolean, position: number) => {
      const piece = Buffer.allocUnsafe(Math.min(PIECE_BYTES, size - position));
      const { bytesRead } = await opened.read(piece, 0, piece.length, position);
      const mustVerify = isReopened || position + bytesRead === size;
      if (bytesRead === 0 || (mustVerify && hasChanged(stats, await opened.stat({ bigint: true }))))
        throw changedError(file);
      return piece.subarray(0, bytesRead);
    };
    let position = 0;
    const pieces = createIterator(async () => {
      if (position === size) return END;
      const piece = await kept.use((opened, isReopened) => readPiece(opened, isReopened, position));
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

function openBriefly<T>(file: string, task: (handle: FileHandle) => Promise<T>): Promise<T> {
  return brieflyOpenFiles.run(async () => {
    const handle = await reopen(file);
    try {
      return await task(handle);
    } finally {
      await handle.close();
    }
  }, undefined);
}

async function reopen(file: string): Promise<FileHandle> {
  for (;;) {
    const hadKeptFiles = openFiles > 0;
    try {
      // The path can lead to a named pipe by now, whose opening would block.
      return await openHandle(file, constants.O_RDONLY | constants.O_NONBLOCK);
    } catch (error) {
      if (!isOutOfDescriptors(error) || !hadKeptFiles) throw error;
      await reduceKeptFiles();
    }
  }
}

async function* readUnsizedFile(file: string, kept: KeptFile): AsyncGenerator<Buffer> {
  yield await kept.use(async (handle) => {
    if ((await handle.stat()).size !== 0) throw changedError(file);
    const content = await handle.readFile();
    if ((await handle.stat()).size !== 0) throw changedError(file);
    return content;
  });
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
