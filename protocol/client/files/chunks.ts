/** Opens the source of an upload, splits it into chunks, and computes the root hash that identifies the file. */
import { createHash } from 'node:crypto';
import { type BigIntStats, constants, open as openCallback } from 'node:fs';
import { type FileHandle, open as openHandle, stat } from 'node:fs/promises';
import { Socket } from 'node:net';
import type { Readable } from 'node:stream';
import { promisify, types } from 'node:util';
import { ConcordError } from '../../errors.js';
import { describeSystemError } from '../../platform/system-error.js';
import { FILE_SERVICE, HASH_BYTES } from '../../schema/services/files.js';
import { cancelledError, onAbort } from '../session/abort.js';
import { describeValue, throwInvalid } from '../session/arguments.js';
import { openStream, suppressErrorEvent, type UploadSource } from './stream-source.js';
import type { FileSource } from './types.js';

const openFd = promisify(openCallback) as (file: string, flags: number) => Promise<number>;

export const CHUNK_BYTES = FILE_SERVICE.limits.chunk_bytes_max.value;

export function hashChunk(bytes: Buffer): Buffer {
  return createHash('sha256').update(bytes).digest();
}

/** A file's root hash is that of its only chunk, or that of its index: an extra chunk that lists all chunk hashes. */
export function computeRootHash(hashes: readonly Buffer[]): { readonly root: Buffer; readonly index: Buffer | null } {
  const [only = hashChunk(Buffer.alloc(0))] = hashes;
  if (hashes.length < 2) return { root: only, index: null };
  const index = Buffer.concat(hashes);
  return { root: hashChunk(index), index };
}

/** Splits a file's index into chunk hashes. @throws ConcordError INTERNAL if its length does not match `size` */
export function parseIndex(index: Buffer, size: number): Buffer[] {
  if (index.length !== Math.ceil(size / CHUNK_BYTES) * HASH_BYTES)
    throw new ConcordError(
      'INTERNAL',
      `the chunk index has ${index.length} bytes, which does not match the file size of ${size} bytes`,
    );
  return Array.from({ length: index.length / HASH_BYTES }, (_, i) =>
    index.subarray(i * HASH_BYTES, (i + 1) * HASH_BYTES),
  );
}

/** The pieces that no application can change, whose chunks therefore need no copy. */
const ownPieces = new WeakSet<object>();

/** Opens a buffer, stream or local file for upload. @throws ConcordError INVALID, LOCAL_FILE */
export async function openSource(source: FileSource): Promise<UploadSource> {
  // Copy the bytes now, because the application may modify its buffer during the upload.
  if (types.isUint8Array(source)) {
    const copy = Buffer.from(source);
    ownPieces.add(copy);
    return { pieces: yieldOnce(copy), totalBytes: source.length, close() {} };
  }
  if (typeof source === 'object' && source !== null) {
    if (Symbol.asyncIterator in source) return openStream(source);
    if (typeof source.file === 'string') return openFile(source.file);
  }
  const hint =
    typeof source === 'string' ? '; pass { file: path } for a local file, or Buffer.from(text) for a string' : '';
  return throwInvalid(
    `the file source must be a Buffer, a stream or { file: path }, got ${describeValue(source)}${hint}`,
  );
}

async function* yieldOnce(piece: unknown): AsyncGenerator<unknown, void, undefined> {
  yield piece;
}

async function openFile(file: string): Promise<UploadSource> {
  try {
    const stats = await stat(file);
    if (stats.isDirectory()) throw new Error('it is a directory');
    if (!stats.isFIFO()) return await openNonPipe(file);
    const stream = await openPipe(file);
    suppressErrorEvent(stream);
    return { pieces: wrapReadErrors(file, stream), totalBytes: null, close: () => stream.destroy() };
  } catch (error) {
    throw unreadableError(file, error);
  }
}

async function openNonPipe(file: string): Promise<UploadSource> {
  const handle = await openHandle(file);
  const release = () => void handle.close().catch(() => {});
  try {
    const stats = await handle.stat({ bigint: true });
    const stream = handle.createReadStream({ highWaterMark: CHUNK_BYTES, autoClose: false });
    suppressErrorEvent(stream);
    const close = () => {
      stream.destroy();
      release();
    };
    const pieces = wrapReadErrors(file, stream);
    return stats.isFile()
      ? { pieces: verifyUnchanged(file, handle, stats, pieces), totalBytes: Number(stats.size), close }
      : { pieces, totalBytes: null, close };
  } catch (error) {
    release();
    throw error;
  }
}

/** Passes `pieces` through. @throws ConcordError LOCAL_FILE if the file changed while it was being read */
async function* verifyUnchanged(
  file: string,
  handle: FileHandle,
  { size, mtimeNs }: BigIntStats,
  pieces: AsyncIterable<Buffer>,
): AsyncGenerator<Buffer, void, undefined> {
  let bytesRead = 0n;
  for await (const piece of pieces) {
    bytesRead += BigInt(piece.length);
    yield piece;
  }
  const after = await handle.stat({ bigint: true });
  // Virtual files, such as those in /proc, report a size of 0.
  const isComplete = bytesRead === size || size === 0n;
  if (isComplete && after.size === size && after.mtimeNs === mtimeNs) return;
  throw new ConcordError('LOCAL_FILE', `local file ${file} changed during the upload, so nothing was stored`);
}

/** Opens a named pipe as a socket. As a file, it would block an I/O thread and process exit until it has a writer. */
async function openPipe(file: string): Promise<Readable> {
  const fd = await openFd(file, constants.O_RDONLY | constants.O_NONBLOCK);
  return new Socket({ fd, readable: true, writable: false });
}

async function* wrapReadErrors(file: string, stream: Readable): AsyncGenerator<Buffer, void, undefined> {
  try {
    yield* stream;
  } catch (error) {
    throw unreadableError(file, error);
  }
}

function unreadableError(file: string, error: unknown): ConcordError {
  return new ConcordError('LOCAL_FILE', `cannot read local file ${file}: ${describeSystemError(error)}`);
}

/** Passes `pieces` through until `signal` is aborted, and then fails without waiting for the next piece. */
export async function* untilAborted(
  signal: AbortSignal,
  pieces: AsyncIterable<unknown>,
): AsyncGenerator<unknown, void, undefined> {
  const source = pieces[Symbol.asyncIterator]();
  let stop = (_: Error) => {};
  const unlisten = onAbort(signal, () => stop(new Error('stopped')));
  try {
    while (!signal.aborted) {
      const { value, done } = await new Promise<IteratorResult<unknown>>((resolve, reject) => {
        stop = reject;
        source.next().then(resolve, reject);
      });
      if (done === true) return;
      yield value;
    }
  } finally {
    unlisten();
    // Do not await `source.return()`, because the source may never respond.
    source.return?.().catch(() => {});
  }
}

/** Splits a stream into non-empty chunks; only the last can be short. Copies, as a source can reuse its buffer. */
export async function* splitIntoChunks(pieces: AsyncIterable<unknown>): AsyncGenerator<Buffer, void, undefined> {
  let parts: Buffer[] = [];
  let length = 0;
  const takeChunk = () => {
    const joined = parts.length === 1 ? (parts[0] as Buffer) : Buffer.concat(parts, length);
    parts = [];
    length = 0;
    return joined;
  };
  for await (const piece of pieces) {
    for (let rest = toBuffer(piece); rest.length > 0; ) {
      const part = rest.subarray(0, CHUNK_BYTES - length);
      rest = rest.subarray(part.length);
      length += part.length;
      parts.push(ownPieces.has(piece as object) ? part : Buffer.from(part));
      if (length === CHUNK_BYTES) yield takeChunk();
    }
  }
  if (length > 0) yield takeChunk();
}

/** Returns the first chunk (empty if there is none) and the remaining chunks. @throws ConcordError CANCELLED */
export async function readFirstChunk(
  pieces: AsyncIterable<unknown>,
  signal: AbortSignal = new AbortController().signal,
): Promise<{ readonly first: Buffer; readonly remaining: AsyncIterable<Buffer> }> {
  const chunks = splitIntoChunks(untilAborted(signal, pieces));
  const next = await chunks.next().catch((error: unknown) => {
    if (!signal.aborted) throw error;
  });
  if (signal.aborted) throw cancelledError('the upload was cancelled before the file was stored');
  return { first: next?.value ?? Buffer.alloc(0), remaining: chunks };
}

function toBuffer(piece: unknown): Buffer {
  if (Buffer.isBuffer(piece)) return piece;
  if (typeof piece === 'string') return Buffer.from(piece);
  if (types.isUint8Array(piece)) return Buffer.from(piece.buffer, piece.byteOffset, piece.byteLength);
  return throwInvalid(`the source stream of a file must yield bytes or strings, got ${describeValue(piece)}`);
}
