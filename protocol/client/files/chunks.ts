/** Opens the source of an upload, splits it into chunks, and computes the root hash that identifies the file. */
import { createHash } from 'node:crypto';
import { types } from 'node:util';
import { ConcordError } from '../../errors.js';
import { FILE_SERVICE, HASH_BYTES } from '../../schema/services/files.js';
import { cancelledError, onAbort } from '../session/abort.js';
import { describeValue, throwInvalid } from '../session/arguments.js';
import { openLocalFile } from './local-file.js';
import { createIterator, END, type PieceIterator } from './piece-iterator.js';
import { openStream, ownPieces, toOwnPiece, type UploadSource } from './stream-source.js';
import type { FileSource } from './types.js';

export const CHUNK_BYTES = FILE_SERVICE.limits.chunk_bytes_max.value;
/** File data of up to this size never waits behind larger chunks. */
export const SMALL_BYTES_MAX = FILE_SERVICE.limits.small_file_bytes_max.value;

export const FILE_BYTES_MAX = FILE_SERVICE.limits.file_bytes_max.value;
const NO_BYTES: Buffer = Buffer.alloc(0);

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

/** A source that is already in memory. */
export class BufferPieces implements AsyncIterable<Buffer> {
  readonly bytes: Buffer;

  /** Copies the bytes, because the application may modify its buffer during the upload. */
  constructor(source: Uint8Array) {
    this.bytes = toOwnPiece(source);
  }

  [Symbol.asyncIterator](): AsyncIterator<Buffer> {
    return yieldOnce(this.bytes);
  }
}

/** Opens a buffer, stream or local file for upload. @throws ConcordError INVALID, LOCAL_FILE, TOO_BIG */
export async function openSource(source: FileSource): Promise<UploadSource> {
  if (types.isUint8Array(source)) {
    checkFileSize(source.length);
    return { pieces: new BufferPieces(source), totalBytes: source.length, close() {} };
  }
  if (typeof source === 'object' && source !== null) {
    if (Symbol.asyncIterator in source) return openStream(source);
    if (typeof source.file === 'string') {
      const [other] = Object.entries(source).find(([key, value]) => key !== 'file' && value !== undefined) ?? [];
      if (other === undefined) return openLocalFile(source.file);
      throwInvalid(`the source { file } has no field ${describeValue(other)}: pass options as the third argument`);
    }
  }
  const hint =
    typeof source === 'string' ? '; pass { file: path } for a local file, or Buffer.from(text) for a string' : '';
  return throwInvalid(
    `the file source must be a Buffer, a stream or { file: path }, got ${describeValue(source)}${hint}`,
  );
}

export async function* yieldOnce<T>(piece: T): AsyncGenerator<T, void, undefined> {
  yield piece;
}

/** Passes `pieces` through until `signal` is aborted, and then fails without waiting for the next piece. */
export function untilAborted(signal: AbortSignal, pieces: AsyncIterable<unknown>): PieceIterator<unknown> {
  const source = pieces[Symbol.asyncIterator]();
  let stop: ((error: Error) => void) | undefined;
  const unlisten = onAbort(signal, () => stop?.(cancelledUploadError()));
  const next = () =>
    new Promise<IteratorResult<unknown>>((resolve, reject) => {
      if (signal.aborted) throw cancelledUploadError();
      stop = reject;
      source.next().then(resolve, reject);
    }).finally(() => (stop = undefined));
  return createIterator(next, () => {
    unlisten();
    // Do not await `source.return()`, because the source may never respond.
    source.return?.().catch(() => {});
  });
}

/** Splits a stream into non-empty chunks; only the last can be short. Copies, as a source can reuse its buffer. */
export function splitIntoChunks(source: PieceIterator<unknown>): PieceIterator<Buffer> {
  let rest = NO_BYTES;
  let isOwn = false;
  const next = async (): Promise<IteratorResult<Buffer>> => {
    let buffer = NO_BYTES;
    let length = 0;
    while (length < CHUNK_BYTES) {
      if (rest.length === 0) {
        const { value, done } = await source.next();
        if (done === true) break;
        rest = toBuffer(value);
        isOwn = ownPieces.has(rest);
      }
      const part = rest.subarray(0, CHUNK_BYTES - length);
      rest = part.length < rest.length ? rest.subarray(part.length) : NO_BYTES;
      const end = length + part.length;
      if (length === 0 && isOwn) buffer = part;
      else {
        if (end > buffer.length) {
          const larger = Buffer.allocUnsafe(end > SMALL_BYTES_MAX ? CHUNK_BYTES : Math.max(end, 2 * length));
          buffer.copy(larger, 0, 0, length);
          buffer = larger;
        }
        part.copy(buffer, length);
      }
      length = end;
    }
    if (rest.length > 0 && !isOwn) {
      rest = toOwnPiece(rest);
      isOwn = true;
    }
    return length === 0 ? END : { value: buffer.subarray(0, length) };
  };
  return createIterator(next, source.close);
}

/** Yields and removes the pieces in `head`, and then those of `rest`. */
export function prepend(head: unknown[], rest: AsyncIterable<unknown>): PieceIterator<unknown> {
  const source = rest[Symbol.asyncIterator]();
  return createIterator(
    async () => (head.length > 0 ? { value: head.shift() } : await source.next()),
    () => void source.return?.().catch(() => {}),
  );
}

/** Returns the first chunk (empty if there is none) and the remaining chunks. @throws ConcordError CANCELLED */
export async function readFirstChunk(
  pieces: AsyncIterable<unknown>,
  signal: AbortSignal = new AbortController().signal,
): Promise<{ readonly first: Buffer; readonly remaining: AsyncIterable<Buffer> }> {
  const chunks = splitIntoChunks(untilAborted(signal, pieces));
  const { value: first = NO_BYTES } = await chunks.next();
  return { first, remaining: chunks };
}

/** @throws ConcordError TOO_BIG */
export function checkFileSize(bytes: number): void {
  if (bytes <= FILE_BYTES_MAX) return;
  const problem = `the maximum file size is ${FILE_BYTES_MAX / 2 ** 30} GiB, and this file would have at least ${bytes} bytes`;
  throw new ConcordError('TOO_BIG', `${problem}, so nothing was stored; split it into several files`);
}

export function cancelledUploadError(): ConcordError {
  return cancelledError('the upload was cancelled before the file was stored');
}

export function toBuffer(piece: unknown): Buffer {
  if (Buffer.isBuffer(piece)) return piece;
  if (typeof piece === 'string') {
    if (!/\p{Surrogate}/u.test(piece)) return Buffer.from(piece);
    throwInvalid('a string from the source stream has half of a surrogate pair, which UTF-8 cannot store: yield bytes');
  }
  if (types.isArrayBuffer(piece)) return Buffer.from(piece);
  if (types.isUint8Array(piece)) return Buffer.from(piece.buffer, piece.byteOffset, piece.byteLength);
  return throwInvalid(`the source stream of a file must yield bytes or strings, got ${describeValue(piece)}`);
}
