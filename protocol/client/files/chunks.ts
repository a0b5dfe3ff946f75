/** Files as chunks: how the source of a program is read and cut, and how one hash names all of it. */
import { createHash } from 'node:crypto';
import { type BigIntStats, constants, open as openCallback } from 'node:fs';
import { type FileHandle, open as openHandle, stat } from 'node:fs/promises';
import { Socket } from 'node:net';
import { Readable } from 'node:stream';
import { promisify, types } from 'node:util';
import { ConcordError } from '../../errors.js';
import { FILE_SERVICE, HASH_BYTES } from '../../services/files.js';
import { describeSystemError } from '../../system-message.js';
import { cancelledError, onAbort } from '../session/abort.js';
import { describeValue, throwInvalid } from '../session/arguments.js';
import type { FileSource } from './types.js';

const openFd = promisify(openCallback) as (file: string, flags: number) => Promise<number>;

export const CHUNK_BYTES = FILE_SERVICE.limits.chunk_bytes_max.value;

export function hashChunk(bytes: Buffer): Buffer {
  return createHash('sha256').update(bytes).digest();
}

/** The hash that names a file: that of its only chunk, or that of its index. The index holds the hashes of all chunks, and is stored as a chunk too. */
export function computeRoot(hashes: readonly Buffer[]): { readonly root: Buffer; readonly index: Buffer | null } {
  const [only = hashChunk(Buffer.alloc(0))] = hashes;
  if (hashes.length < 2) return { root: only, index: null };
  const index = Buffer.concat(hashes);
  return { root: hashChunk(index), index };
}

/** The hashes in the index of a file of `size` bytes. @throws ConcordError INTERNAL when the index has another length */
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

/** A source that is open for reading. */
export interface UploadSource {
  readonly pieces: AsyncIterable<unknown>;
  /** How many bytes there are; null when nobody knows. */
  readonly total: number | null;
  /** Closes the source, whether it was read to its end or not. */
  close(): void;
}

/** Opens the source of a file. @throws ConcordError INVALID, LOCAL_FILE */
export async function openSource(source: FileSource): Promise<UploadSource> {
  // Copy the bytes as they are now: the program may change its buffer.
  if (types.isUint8Array(source)) return { pieces: yieldOnce(Buffer.from(source)), total: source.length, close() {} };
  if (source instanceof ReadableStream) return openWebStream(source);
  if (typeof source === 'object' && source !== null) {
    if (isHttpRequest(source)) return openHttpRequest(source);
    if (Symbol.asyncIterator in source) {
      if (source instanceof Readable) suppressErrorEvent(source);
      return { pieces: source, total: null, close: () => destroyIfStream(source) };
    }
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

/** A stream that fails before anybody reads it would end the program. Its reader gets the error later. */
function suppressErrorEvent(stream: Readable): void {
  stream.on('error', () => {});
}

/** Ends a stream that was not read to its end. */
function destroyIfStream(source: object): void {
  if (source instanceof Readable) source.destroy();
}

/** True for what an HTTP server has received. */
function isHttpRequest(source: object): source is Readable {
  return (
    source instanceof Readable && 'httpVersion' in source && 'method' in source && typeof source.method === 'string'
  );
}

/** Its connection carries the response too: what is not read of it is passed over, and the stream is not destroyed. */
function openHttpRequest(request: Readable): UploadSource {
  suppressErrorEvent(request);
  const pieces = { [Symbol.asyncIterator]: () => request.iterator({ destroyOnReturn: false }) };
  return { pieces, total: null, close: () => void request.resume() };
}

/** Opens a web stream by a reader: its iterator cannot be stopped while it waits for the next piece. */
function openWebStream(source: ReadableStream<unknown>): UploadSource {
  const reader = source.getReader();
  const next = () => reader.read() as Promise<IteratorResult<unknown>>;
  // A stream that has failed cannot be cancelled.
  const close = () => void reader.cancel().catch(() => {});
  return { pieces: { [Symbol.asyncIterator]: () => ({ next }) }, total: null, close };
}

async function openFile(file: string): Promise<UploadSource> {
  try {
    const stats = await stat(file);
    if (stats.isDirectory()) throw new Error('it is a directory');
    if (!stats.isFIFO()) return await openNonPipe(file);
    const stream = await openPipe(file);
    suppressErrorEvent(stream);
    return { pieces: wrapReadErrors(file, stream), total: null, close: () => stream.destroy() };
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
      ? { pieces: verifyUnchanged(file, handle, stats, pieces), total: Number(stats.size), close }
      : { pieces, total: null, close };
  } catch (error) {
    release();
    throw error;
  }
}

/** The same pieces. @throws ConcordError LOCAL_FILE if the file has changed meanwhile: the pieces would mix two states of it */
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
  // Files that the kernel makes up have no length.
  const isComplete = bytesRead === size || size === 0n;
  if (isComplete && after.size === size && after.mtimeNs === mtimeNs) return;
  throw new ConcordError('LOCAL_FILE', `local file ${file} changed during the upload, so nothing was stored`);
}

/**
 * Opens a named pipe as a socket. To open it as a file would wait until somebody writes to it, in one of the few threads that Node has for files, and until
 * then the program could not end.
 */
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

/** The same pieces, until `signal` is aborted. Then this fails at once, however long the next piece takes. */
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
    // The source may never answer.
    source.return?.().catch(() => {});
  }
}

/**
 * The same bytes in pieces of one chunk each. Only the last may be shorter, and none is empty. Each has memory of its own: a source may fill the same buffer
 * again and again.
 */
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
      parts.push(Buffer.from(part));
      if (length === CHUNK_BYTES) yield takeChunk();
    }
  }
  if (length > 0) yield takeChunk();
}

/** The first chunk of these pieces, empty when there is none, and the chunks behind it. @throws ConcordError CANCELLED */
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

/** @throws ConcordError INVALID */
function toBuffer(piece: unknown): Buffer {
  if (Buffer.isBuffer(piece)) return piece;
  if (typeof piece === 'string') return Buffer.from(piece);
  if (types.isUint8Array(piece)) return Buffer.from(piece.buffer, piece.byteOffset, piece.byteLength);
  return throwInvalid(`the source stream of a file must yield bytes or strings, got ${describeValue(piece)}`);
}
