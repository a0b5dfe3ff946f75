/** Uploads a file's chunks. Each stays in memory until enough nodes have it, so the upload survives a node failure. */
import { createHash } from 'node:crypto';
import { ConcordError, type ErrorCode } from '../../errors.js';
import { onAbort } from '../session/abort.js';
import { toDefiniteError } from '../session/calls/call-errors.js';
import { ConcurrencyLimiter } from '../session/concurrency-limiter.js';
import type { ChunkClient, FileChunkOptions } from './chunk-client.js';
import {
  CHUNK_BYTES,
  cancelledUploadError,
  checkFileSize,
  computeRootHash,
  FILE_BYTES_MAX,
  hashChunk,
  splitIntoChunks,
  untilAborted,
} from './chunks.js';
import { ResumableSha256 } from './resumable-sha256.js';
import { type ChunkSlot, FREE_SLOT, PeekedPieces } from './source-budget.js';

const WRITES_IN_FLIGHT_MAX = 8;
/** The nodes are asked about the next chunks during the writes, so that a long link does not idle meanwhile. */
const CHUNKS_IN_FLIGHT_MAX = 2 * WRITES_IN_FLIGHT_MAX;
/** A chunk below this size is sent without first checking whether the nodes have it, which would take longer. */
const PROBED_CHUNK_BYTES_MIN = 16_384;

/** Errors after which a different node may still accept the chunk. */
const FAILOVER_CODES: ReadonlySet<ErrorCode> = new Set([
  'UNREACHABLE',
  'STOPPING',
  'NO_LEADER',
  'NO_SPACE',
  'TOO_FEW_COPIES',
  'DEADLINE',
  'TIMEOUT',
]);

/** Ends an attempt whose turn has come while no node is available. */
const NO_NODE = new ConcordError('UNREACHABLE', 'no node is available');

export interface FileHasher {
  add(chunk: Buffer): void;
  end(): { readonly sha256: Buffer; readonly state: Buffer | null };
}

/** Creates a fast hasher for a file that is written in one upload. Its state cannot be saved. */
export function createFileHasher(): FileHasher {
  const hash = createHash('sha256');
  return { add: (chunk) => void hash.update(chunk), end: () => ({ sha256: hash.digest(), state: null }) };
}

/** Creates a hasher for appends. It saves its state after the last full chunk, from which the next append resumes. */
export function createResumableHasher(hash = new ResumableSha256()): FileHasher {
  let { state } = hash;
  return {
    add(chunk) {
      hash.add(chunk);
      if (chunk.length === CHUNK_BYTES) state = hash.state;
    },
    end: () => ({ sha256: hash.digest(), state }),
  };
}

/** A file whose chunks are on the nodes, but which is not committed under a path yet. */
export interface UploadedFile {
  readonly root: Buffer;
  readonly hashes: readonly Buffer[];
  readonly size: number;
  /** The hash of the whole file, or null if it equals `root`. */
  readonly sha256: Buffer | null;
  readonly hashState: Buffer | null;
}

export class FileUpload {
  readonly #chunkClient: ChunkClient;
  readonly #callerSignal: AbortSignal | undefined;
  /** Has a signal that is also aborted if the upload fails. */
  readonly #options: FileChunkOptions;
  readonly #hasher: FileHasher;
  readonly #hashes: Buffer[];
  readonly #onProgress: (bytes: number) => void;
  readonly #abortController = new AbortController();
  readonly #rejectionsByNode = new Map<string, ConcordError>();
  readonly #failures: unknown[] = [];
  readonly #writeLimiter = new ConcurrencyLimiter(WRITES_IN_FLIGHT_MAX);
  #inFlight = 0;
  #onChange = () => {};
  #bytesSent = 0;

  /** `existingHashes` are the file's first chunks, which the nodes already have and `hasher` already includes. */
  constructor(
    nodes: ChunkClient,
    options: FileChunkOptions,
    hasher: FileHasher,
    existingHashes: readonly Buffer[],
    onProgress: (bytes: number) => void,
  ) {
    this.#chunkClient = nodes;
    this.#callerSignal = options.signal;
    this.#options = { ...options, signal: this.#abortController.signal };
    this.#hasher = hasher;
    this.#hashes = [...existingHashes];
    this.#onProgress = onProgress;
  }

  /**
   * Uploads the source as chunks, without committing the file. `firstSlot` is for a first chunk that the caller has
   * already read.
   * @throws ConcordError, or the error of the source
   */
  async send(
    pieces: AsyncIterable<unknown>,
    totalBytes: number | null = null,
    firstSlot?: ChunkSlot,
  ): Promise<UploadedFile> {
    const cancel = () => this.#fail(cancelledUploadError());
    const unlisten = onAbort(this.#callerSignal, cancel);
    if (this.#callerSignal?.aborted === true) cancel();
    const release = this.#chunkClient.retain(this.#hashes);
    let source = pieces instanceof PeekedPieces ? pieces : undefined;
    try {
      if (firstSlot === undefined)
        source ??= (await this.#chunkClient.sources.peek(pieces, totalBytes, this.#options.signal)).pieces;
      const existingBytes = this.#hashes.length * CHUNK_BYTES;
      const size =
        existingBytes + (await this.#sendChunks(source ?? pieces, source?.totalBytes ?? totalBytes, firstSlot));
      const { root, index } = computeRootHash(this.#hashes);
      // The chunk index is not file content, so it does not count as progress.
      if (index !== null) this.#startStoring(root, index, FREE_SLOT, () => {});
      await this.#waitUntilInFlight(0);
      const { sha256 = null, state = null } = index === null ? {} : this.#hasher.end();
      return { root, hashes: this.#hashes, size, sha256, hashState: state };
    } catch (error) {
      this.#fail(error);
    } finally {
      source?.close();
      unlisten();
      release();
    }
    // Report only the first failure, which caused any others.
    throw toUploadError(this.#failures[0]);
  }

  /** Reads each chunk when the client has room for it. Returns the size of the source. */
  async #sendChunks(
    pieces: AsyncIterable<unknown>,
    totalBytes: number | null,
    firstSlot: ChunkSlot | undefined,
  ): Promise<number> {
    const chunks = splitIntoChunks(untilAborted(this.#abortController.signal, pieces));
    let readBytes = 0;
    try {
      while (readBytes % CHUNK_BYTES === 0) {
        const slot =
          (readBytes === 0 ? firstSlot : undefined) ??
          (await this.#chunkClient.sources.acquire(totalBytes, readBytes, this.#options));
        const bytes = await slot.fill(chunks.next()).then(({ value }) => this.#sendChunk(value, slot));
        if (bytes === 0) break;
        readBytes += bytes;
        await this.#waitUntilInFlight(CHUNKS_IN_FLIGHT_MAX - 1);
      }
      return readBytes;
    } finally {
      chunks.close();
    }
  }

  /** Returns the size of the chunk, or 0 at the end of the source. */
  #sendChunk(chunk: Buffer | undefined, slot: ChunkSlot): number {
    if (chunk === undefined || this.#hashes.length * CHUNK_BYTES + chunk.length > FILE_BYTES_MAX) {
      slot.release();
      if (chunk === undefined) return 0;
      checkFileSize(this.#hashes.length * CHUNK_BYTES + chunk.length);
    }
    const { length } = chunk;
    const hash = hashChunk(chunk);
    // The hash of a file of one chunk is that of the chunk.
    if (length === CHUNK_BYTES || this.#hashes.length > 0) this.#hasher.add(chunk);
    this.#hashes.push(hash);
    this.#startStoring(hash, chunk, slot, () => {
      this.#bytesSent += length;
      this.#onProgress(this.#bytesSent);
    });
    return length;
  }

  #startStoring(hash: Buffer, data: Buffer, slot: ChunkSlot, onStored: () => void): void {
    this.#inFlight++;
    void this.#chunkClient
      .withRetry(this.#options, (remaining_ms) => this.#storeOnNodes(hash, data, remaining_ms))
      .then(onStored)
      .catch((error) => this.#fail(error))
      .finally(() => {
        slot.release();
        this.#inFlight--;
        this.#onChange();
      });
  }

  #fail(error: unknown): void {
    this.#failures.push(error);
    this.#abortController.abort();
    this.#onChange();
  }

  /** Waits until at most `count` chunks are in flight. @throws the upload's first failure */
  async #waitUntilInFlight(count: number): Promise<void> {
    while (this.#inFlight > count && this.#failures.length === 0)
      await new Promise<void>((resolve) => (this.#onChange = resolve));
    if (this.#failures.length > 0) throw this.#failures[0];
  }

  async #storeOnNodes(hash: Buffer, data: Buffer, remaining_ms: () => number): Promise<void> {
    const nodes = this.#chunkClient;
    const options = this.#options;
    const pickNode = () => nodes.pickNode(options.node, this.#rejectionsByNode, data.length);
    // Only the first attempt leaves a silent node, so that a chunk does not circle among overloaded nodes.
    let isFirstAttempt = true;
    for (let skipProbe = data.length < PROBED_CHUNK_BYTES_MIN; ; skipProbe = false) {
      if (!skipProbe && (await nodes.isReplicated(hash))) return;
      let node: string | undefined;
      const chooseNode = () => {
        node = pickNode();
        if (node === undefined) throw NO_NODE;
        return node;
      };
      const write = () => nodes.write(hash, data, options, chooseNode, () => isFirstAttempt && pickNode() !== node);
      try {
        await this.#writeLimiter.run(write, options.signal);
        return;
      } catch (error) {
        if (error === NO_NODE) {
          const [rejection] = this.#rejectionsByNode.values();
          // Forget the rejections, so that the next attempt can try every node again.
          this.#rejectionsByNode.clear();
          if (rejection !== undefined) throw rejection;
          await nodes.waitForAnyNode({ ...options, timeout_ms: remaining_ms() }, data.length);
          continue;
        }
        isFirstAttempt = false;
        if (node === undefined || !(error instanceof ConcordError) || !FAILOVER_CODES.has(error.code)) throw error;
        if (options.isStrict === true && isTimeout(error)) throw error;
        // A lost connection can recover, but a node that rejected the chunk would reject it again.
        if (error.code !== 'UNREACHABLE') this.#rejectionsByNode.set(node, error);
      }
    }
  }
}

export function isTimeout({ code }: ConcordError): boolean {
  return code === 'DEADLINE' || code === 'TIMEOUT';
}

/** Marks an upload error as definite, because chunks without a commit do not change any file. */
export function toUploadError(error: unknown): unknown {
  if (error instanceof ConcordError && !error.definite && error.code === 'CLOSED')
    return new ConcordError('CLOSED', 'the client was closed before the file was stored', { definite: true });
  return toDefiniteError(error);
}
