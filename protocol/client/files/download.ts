/** Downloads a file as a stream of verified chunks, reading ahead of the application. */

import { Readable } from 'node:stream';
import { toOwned } from '../../encoding/owned-bytes.js';
import { ConcordError } from '../../errors.js';
import { FIND_RESULT, HASH_BYTES } from '../../schema/services/files.js';
import { cancelledError, onAbort } from '../session/abort.js';
import { describeValue, throwInvalid } from '../session/arguments.js';
import type { ChunkClient, FileChunkOptions } from './chunk-client.js';
import { CHUNK_BYTES, hashChunk, parseIndex } from './chunks.js';
import type { CatalogFileRow } from './file-catalog.js';
import type { FileInfo, FileStream } from './types.js';

export interface FetchedChunk {
  readonly bytes: Buffer;
  readonly node: string;
}

export async function fetchChunk(
  nodes: ChunkClient,
  hash: Buffer,
  bytes: number,
  options: FileChunkOptions,
): Promise<FetchedChunk> {
  const { value, node } = await nodes.read(hash, bytes, options);
  if (Buffer.isBuffer(value) && hashChunk(value).equals(hash)) return { bytes: value, node };
  throw new ConcordError('NO_COPY', `node ${node} returned a corrupt file chunk: its checksum does not match`);
}

/** Returns the hashes of all chunks. The caller can then read those from position `first` up to `end`, exclusively. */
export async function fetchChunkHashes(
  nodes: ChunkClient,
  row: CatalogFileRow,
  options: FileChunkOptions,
  first = 0,
  end = Number.POSITIVE_INFINITY,
): Promise<readonly Buffer[]> {
  const { version, root, size } = FIND_RESULT.toFields(row);
  if (size === 0) return [];
  const count = Math.ceil(size / CHUNK_BYTES);
  options.vouchers.setRange({ version, root, first, count: Math.min(count, end) - first });
  // The application can delay its first read until the version is gone.
  await nodes.open(options);
  if (size <= CHUNK_BYTES) return [root];
  const index = await fetchChunk(nodes, root, count * HASH_BYTES, options);
  return parseIndex(index.bytes, size);
}

/** `remainingBytes` is the size of the file from the start of the first chunk, if the last chunk can be short. */
export async function* fetchChunks(
  nodes: ChunkClient,
  hashes: readonly Buffer[],
  options: FileChunkOptions,
  remainingBytes = Number.POSITIVE_INFINITY,
): AsyncGenerator<FetchedChunk, void, undefined> {
  const requested: Promise<FetchedChunk>[] = [];
  const share = nodes.readAhead.open(() => requested.splice(0));
  // A destroyed stream does not end this generator.
  const unlisten = onAbort(options.signal, share.close);
  const takeChunk = async (first: number) => {
    const end = Math.min(hashes.length, first + 1 + share.onDemand());
    for (let i = first + requested.length; i < end; i++) {
      const bytes = Math.min(CHUNK_BYTES, remainingBytes - i * CHUNK_BYTES);
      const chunk = fetchChunk(nodes, hashes[i] as Buffer, bytes, options);
      // Prevent an unhandled rejection. The `await` below throws the first error, and later chunks are never awaited.
      chunk.catch(() => {});
      requested.push(chunk);
    }
    const chunk = (await requested.shift()) as FetchedChunk;
    share.onDelivered(options.signal?.aborted === true ? 0 : requested.length);
    return chunk;
  };
  try {
    for (let i = 0; i < hashes.length; i++) yield await takeChunk(i);
  } finally {
    unlisten();
    share.close();
  }
}

/** Validates the inclusive byte range of a download. @throws ConcordError INVALID */
export function checkRange(start: number, end: number): [start: number, end: number] {
  const isEndValid = Number.isInteger(end) || end === Number.POSITIVE_INFINITY;
  if (Number.isSafeInteger(start) && isEndValid && start >= 0 && end >= start) return [start, end];
  return throwInvalid(
    `\`start\` and \`end\` must be integers with 0 <= start <= end, got ${describeValue(start)} and ${describeValue(end)}`,
  );
}

/** Yields `length` bytes, starting at `offset` in the first chunk. Only a whole chunk can be verified. */
export async function* trimChunks(
  chunks: AsyncIterable<FetchedChunk>,
  offset: number,
  length: number,
): AsyncGenerator<FetchedChunk> {
  let position = -offset;
  for await (const { bytes, node } of chunks) {
    const piece = bytes.subarray(Math.max(0, -position), length - position);
    // The application can retain a piece. Only one that fills most of its frame is not worth a copy.
    yield { bytes: 2 * piece.length > piece.buffer.byteLength ? piece : toOwned(piece), node };
    position += bytes.length;
  }
}

export interface Download {
  readonly file: FileInfo;
  readonly chunks: AsyncIterator<FetchedChunk>;
}

export class ChunkStream extends Readable implements FileStream {
  readonly file: Promise<FileInfo>;
  readonly #download: Promise<Download>;
  readonly #abortController = new AbortController();
  readonly #removeAbortListener: () => void;
  readonly #onDestroyed: (error: Error | null) => void;
  #node = '';

  /** `start` receives a signal that is aborted when the stream ends. */
  constructor(
    start: (signal: AbortSignal) => Promise<Download>,
    signal: AbortSignal | undefined,
    onDestroyed: (error: Error | null) => void,
  ) {
    // With a buffer of its own, each stream of a slow application would hold a second chunk.
    super({ highWaterMark: 0 });
    this.#onDestroyed = onDestroyed;
    const cancel = () => this.destroy(cancelledError('the download was cancelled before the end of the file'));
    this.#removeAbortListener = onAbort(signal, cancel);
    this.#download = start(this.#abortController.signal);
    this.file = this.#download.then(({ file }) => file);
    // The stream fails with the same error, so the caller need not handle a rejection of this promise.
    this.file.catch(() => {});
    if (signal?.aborted === true) cancel();
  }

  get node(): string {
    return this.#node;
  }

  override _read(): void {
    this.#nextChunk().then(
      (bytes) => this.push(bytes),
      (error: Error) => this.destroy(error),
    );
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#removeAbortListener();
    this.#abortController.abort();
    this.#onDestroyed(error);
    done(error);
  }

  async #nextChunk(): Promise<Buffer | null> {
    const { chunks } = await this.#download;
    const { value, done } = await chunks.next();
    if (done === true) return null;
    this.#node = value.node;
    return value.bytes;
  }
}
