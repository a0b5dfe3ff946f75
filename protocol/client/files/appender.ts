/**
 * Appends to files. The nodes can append less than one chunk on their own. For more data, the client reads the file's
 * last chunk and uploads it again, followed by the new bytes.
 */

import { ConcordError } from '../../errors.js';
import { Backoff } from '../../platform/backoff.js';
import { FIND_RESULT } from '../../schema/services/files.js';
import { ConcurrencyLimiter } from '../session/concurrency-limiter.js';
import type { ClusterConnection } from '../session/connection.js';
import { abortableSleep, type ChunkClient, type FileChunkOptions } from './chunk-client.js';
import { BufferPieces, CHUNK_BYTES, checkFileSize, prepend, readFirstChunk } from './chunks.js';
import { fetchChunk, fetchChunkHashes, fetchChunks } from './download.js';
import { type CatalogFileRow, type FileCatalog, type FileWrite, REPLICATE_ATTEMPTS_MAX } from './file-catalog.js';
import { ResumableSha256 } from './resumable-sha256.js';
import type { SmallFiles } from './small-files.js';
import { type ChunkSlot, FREE_SLOT } from './source-budget.js';
import type { StoredFile } from './types.js';
import { createResumableHasher, type FileHasher, FileUpload } from './upload.js';

/** Backoff between attempts to append to a file that other clients are also writing. */
const BACKOFF_MIN_MS = 5;
const BACKOFF_MAX_MS = 500;

/** The file before an append: each full chunk's hash, the bytes after those chunks, and a hasher fed with them. */
interface AppendBase {
  readonly hashes: readonly Buffer[];
  /** The upload removes the only element, which frees its memory. */
  readonly tail: Buffer[];
  readonly tailBytes: number;
  readonly hasher: FileHasher;
}

/** An append that lost a race with another client. Its bytes are on the nodes in `hashes`, starting at `offset`. */
interface ConflictedAppend {
  readonly hashes: readonly Buffer[];
  readonly offset: number;
  readonly error: ConcordError;
}

export class FileAppender {
  readonly #connection: ClusterConnection;
  readonly #chunkClient: () => ChunkClient;
  readonly #catalog: FileCatalog;
  readonly #smallFiles: SmallFiles;
  /** Runs this client's appends to the same file one at a time. */
  readonly #limiterByPath = new Map<string, ConcurrencyLimiter>();

  constructor(connection: ClusterConnection, nodes: () => ChunkClient, catalog: FileCatalog, smallFiles: SmallFiles) {
    this.#connection = connection;
    this.#chunkClient = nodes;
    this.#catalog = catalog;
    this.#smallFiles = smallFiles;
  }

  async append(write: FileWrite, pieces: AsyncIterable<unknown>): Promise<StoredFile> {
    // Buffers take this path without a delay, which keeps their appends in call order.
    if (pieces instanceof BufferPieces) return await this.#appendFrom(write, ifShort(pieces.bytes), pieces, undefined);
    const { callOptions, totalBytes } = write;
    const { sources } = this.#chunkClient();
    const { pieces: source } = await sources.peek(pieces, totalBytes, callOptions.signal);
    let slot = FREE_SLOT;
    try {
      slot = await sources.acquire(source.totalBytes, 0, callOptions);
      const [short, all] = await slot
        .fill(readFirstChunk(source, callOptions.signal))
        .then(({ first, remaining }) => [ifShort(first), prepend([first], remaining)] as const);
      return await this.#appendFrom(write, short, all, slot);
    } finally {
      slot.release();
      source.close();
    }
  }

  /** `short` is the content of `pieces` if that is less than a chunk. */
  async #appendFrom(
    write: FileWrite,
    short: Buffer | null,
    pieces: AsyncIterable<unknown>,
    slot: ChunkSlot | undefined,
  ): Promise<StoredFile> {
    // The running append to this file may need a slot.
    if (short !== null && this.#limiterByPath.has(write.path)) slot?.release();
    const stored = short && (await this.#runExclusive(write, () => this.#appendOnNodes(write, short)));
    return stored ?? (await this.#appendByUpload(write, pieces, slot));
  }

  async #runExclusive<T>({ path, callOptions }: FileWrite, work: () => Promise<T>): Promise<T> {
    const limiter = this.#limiterByPath.get(path) ?? new ConcurrencyLimiter(1);
    this.#limiterByPath.set(path, limiter);
    try {
      return await limiter.run(work, callOptions.signal);
    } finally {
      if (limiter.isIdle) this.#limiterByPath.delete(path);
    }
  }

  /** Has the nodes append, so that only the new bytes are transferred. Returns null if the nodes cannot do that. */
  async #appendOnNodes(write: FileWrite, data: Buffer): Promise<StoredFile | null> {
    const { path, copies, callOptions, totalBytes, options } = write;
    const backOff = this.#createBackoff(callOptions);
    let restages = 0;
    for (let minVersion = 0; ; await backOff()) {
      const early = minVersion === 0 ? await this.#smallFiles.stageEarlyAppend(write, data) : undefined;
      const appended = early ?? (await this.#chunkClient().append(path, data, minVersion, copies, callOptions));
      if (appended === null) return null;
      const [version, root, size, sha256, hashState, ...fileCopies] = appended;
      if (minVersion === 0) options.onProgress?.({ bytes: data.length, total: totalBytes });
      try {
        return await this.#catalog.put(write, { root, size, sha256, hashState }, fileCopies, version);
      } catch (error) {
        // On CONFLICT, another client appended first through a different node. Retry after that client's bytes.
        const isConflict = error instanceof ConcordError && error.code === 'CONFLICT';
        const isStale =
          error instanceof ConcordError && error.code === 'RESTAGE' && ++restages < REPLICATE_ATTEMPTS_MAX;
        if (!isConflict && !isStale) throw error;
        minVersion = Math.max(minVersion, Number(error.details['version'] ?? 0));
      }
    }
  }

  /** Uploads the file's last chunk again, followed by the new bytes. */
  async #appendByUpload(
    write: FileWrite,
    pieces: AsyncIterable<unknown>,
    slot: ChunkSlot | undefined,
  ): Promise<StoredFile> {
    const { options, totalBytes } = write;
    const onProgress = (bytes: number) => options.onProgress?.({ bytes, total: totalBytes });
    const first = await this.#uploadAndCommit(write, pieces, onProgress, slot);
    if ('path' in first) return first;
    // All new bytes are on the nodes by now, so the retry does not block other appends for long.
    const release = this.#chunkClient().retain(first.hashes);
    return this.#runExclusive(write, () => this.#retryAfterConflict(write, first)).finally(release);
  }

  /** Reads the uploaded bytes back from the nodes, and appends them to the current end of the file. */
  async #retryAfterConflict(write: FileWrite, conflict: ConflictedAppend): Promise<StoredFile> {
    const { timers } = this.#connection;
    const { callOptions } = write;
    const backOff = this.#createBackoff(callOptions);
    const deadline_ms = timers.now() + callOptions.timeout_ms;
    for (let last = conflict; ; await backOff()) {
      const pieces = this.#readUploadedBytes(last, callOptions);
      const next = await this.#uploadAndCommit(write, pieces, () => {}).finally(
        this.#chunkClient().retain(last.hashes),
      );
      if ('path' in next) return next;
      if (timers.now() > deadline_ms) throw next.error;
      last = next;
    }
  }

  async #uploadAndCommit(
    write: FileWrite,
    pieces: AsyncIterable<unknown>,
    onProgress: (bytes: number) => void,
    slot?: ChunkSlot,
  ): Promise<StoredFile | ConflictedAppend> {
    const { path, callOptions, options } = write;
    const { requests } = this.#chunkClient();
    const row = await requests.run(callOptions, options, (options) => this.#catalog.find(path, 0, options));
    const { version = 0, size = 0 } = row === undefined ? {} : FIND_RESULT.toFields(row);
    checkFileSize(size + write.expectedBytes);
    const { hashes, tail, tailBytes, hasher } = await this.#readAppendBase(row, callOptions);
    // The upload starts with the file's existing tail, which does not count as progress.
    const onSent = (bytes: number) => onProgress(Math.max(0, bytes - tailBytes));
    const staged = await new FileUpload(this.#chunkClient(), callOptions, hasher, hashes, onSent).send(
      prepend(tail, pieces),
      null,
      slot,
    );
    try {
      return await this.#catalog.commit(write, staged, version);
    } catch (error) {
      if (!(error instanceof ConcordError) || error.code !== 'CONFLICT') throw error;
      return { hashes: staged.hashes.slice(hashes.length), offset: tailBytes, error };
    }
  }

  #createBackoff({ signal }: FileChunkOptions): () => Promise<void> {
    const { timers, random } = this.#connection;
    const backoff = new Backoff(BACKOFF_MIN_MS, BACKOFF_MAX_MS, random);
    return () => abortableSleep(timers, backoff.nextDelayMs(), signal);
  }

  async #readAppendBase(row: CatalogFileRow | undefined, resolved: FileChunkOptions): Promise<AppendBase> {
    const nodes = this.#chunkClient();
    const all = row === undefined ? [] : await fetchChunkHashes(nodes, row, resolved);
    const { size = 0, hashState: state = null } = row === undefined ? {} : FIND_RESULT.toFields(row);
    const hashes = all.slice(0, Math.floor(size / CHUNK_BYTES));
    const [last] = all.slice(hashes.length);
    const tailBytes = size % CHUNK_BYTES;
    const tail = last === undefined ? [] : [(await fetchChunk(nodes, last, tailBytes, resolved)).bytes];

    if (state !== null)
      return {
        hashes,
        tail,
        tailBytes,
        hasher: createResumableHasher(new ResumableSha256(state, hashes.length * CHUNK_BYTES)),
      };
    const hasher = createResumableHasher();
    const release = nodes.retain(all);
    try {
      for await (const { bytes } of fetchChunks(nodes, hashes, resolved)) hasher.add(bytes);
    } finally {
      release();
    }
    return { hashes, tail, tailBytes, hasher };
  }

  async *#readUploadedBytes({ hashes, offset }: ConflictedAppend, resolved: FileChunkOptions): AsyncGenerator<Buffer> {
    let skipBytes = offset;
    for await (const { bytes } of fetchChunks(this.#chunkClient(), hashes, resolved)) {
      yield bytes.subarray(skipBytes);
      skipBytes = 0;
    }
  }
}

/** Returns `bytes` if the nodes can append them on their own. */
function ifShort(bytes: Buffer): Buffer | null {
  return bytes.length > 0 && bytes.length < CHUNK_BYTES ? bytes : null;
}
