/** Downloads a file as a stream of verified chunks, reading ahead of the application. */

import { Readable } from 'node:stream';
import { ConcordError } from '../../errors.js';
import { FIND_RESULT } from '../../schema/services/files.js';
import { cancelledError, onAbort } from '../session/abort.js';
import { describeValue, throwInvalid } from '../session/arguments.js';
import type { ChunkClient, ChunkOptions } from './chunk-client.js';
import { CHUNK_BYTES, hashChunk, parseIndex } from './chunks.js';
import type { CatalogFileRow } from './file-catalog.js';
import type { FileInfo, FileStream } from './types.js';

export interface FetchedChunk {
  readonly bytes: Buffer;
  readonly node: string;
}

export async function fetchChunk(nodes: ChunkClient, hash: Buffer, options: ChunkOptions): Promise<FetchedChunk> {
  const { value, node } = await nodes.read(hash, options);
  if (Buffer.isBuffer(value) && hashChunk(value).equals(hash)) return { bytes: value, node };
  throw new ConcordError('NO_COPY', `node ${node} returned a corrupt file chunk: its checksum does not match`);
}

export async function fetchChunkHashes(
  nodes: ChunkClient,
  row: CatalogFileRow,
  options: ChunkOptions,
): Promise<readonly Buffer[]> {
  const { root, size } = FIND_RESULT.toFields(row);
  if (size === 0) return [];
  if (size <= CHUNK_BYTES) return [root];
  return parseIndex((await fetchChunk(nodes, root, options)).bytes, size);
}

export async function* fetchChunks(
  nodes: ChunkClient,
  hashes: readonly Buffer[],
  options: ChunkOptions,
): AsyncGenerator<FetchedChunk, void, undefined> {
  const inFlight: Promise<FetchedChunk>[] = [];
  for (let next = 0; next < hashes.length || inFlight.length > 0; ) {
    for (; inFlight.length < nodes.readAheadChunks && next < hashes.length; next++) {
      const chunk = fetchChunk(nodes, hashes[next] as Buffer, options);
      // Prevent an unhandled rejection. The `await` below throws the first error, and later chunks are never awaited.
      chunk.catch(() => {});
      inFlight.push(chunk);
    }
    yield (await inFlight.shift()) as FetchedChunk;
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
    yield { bytes: bytes.subarray(Math.max(0, -position), length - position), node };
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
  #node = '';

  /** `start` receives a signal that is aborted when the stream ends. */
  constructor(start: (signal: AbortSignal) => Promise<Download>, signal: AbortSignal | undefined) {
    super();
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
