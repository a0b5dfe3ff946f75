/** Uploads a file's chunks. Each stays in memory until enough nodes have it, so the upload survives a node failure. */
import { createHash } from 'node:crypto';
import { ConcordError, type ErrorCode } from '../../errors.js';
import { FILE_SERVICE } from '../../schema/services/files.js';
import { cancelledError, onAbort } from '../session/abort.js';
import { toDefiniteError } from '../session/calls/call-errors.js';
import type { ChunkClient, ChunkOptions } from './chunk-client.js';
import { CHUNK_BYTES, computeRootHash, hashChunk, splitIntoChunks, untilAborted } from './chunks.js';
import { ResumableSha256 } from './resumable-sha256.js';

const CHUNKS_IN_FLIGHT_MAX = 8;
/** A chunk below this size is sent without first checking whether the nodes have it, which would take longer. */
const PROBED_CHUNK_BYTES_MIN = 16_384;
const FILE_BYTES_MAX = FILE_SERVICE.limits.file_bytes_max.value;

/** Errors after which a different node may still accept the chunk. */
const FAILOVER_CODES: ReadonlySet<ErrorCode> = new Set([
  'UNREACHABLE',
  'STOPPING',
  'NO_SPACE',
  'TOO_FEW_COPIES',
  'DEADLINE',
  'TIMEOUT',
]);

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
  readonly #options: ChunkOptions;
  readonly #hasher: FileHasher;
  readonly #hashes: Buffer[];
  readonly #onProgress: (bytes: number) => void;
  readonly #abortController = new AbortController();
  readonly #rejectionsByNode = new Map<string, ConcordError>();
  #bytesSent = 0;

  /** `existingHashes` are the file's first chunks, which the nodes already have and `hasher` already includes. */
  constructor(
    nodes: ChunkClient,
    options: ChunkOptions,
    hasher: FileHasher,
    existingHashes: readonly Buffer[],
    onProgress: (bytes: number) => void,
  ) {
    this.#chunkClient = nodes;
    this.#options = options;
    this.#hasher = hasher;
    this.#hashes = [...existingHashes];
    this.#onProgress = onProgress;
  }

  /** Uploads the source as chunks, without committing the file. @throws ConcordError, or the error of the source */
  async send(pieces: AsyncIterable<unknown>): Promise<UploadedFile> {
    const { signal } = this.#options;
    const inFlight = new Set<Promise<void>>();
    const failures: unknown[] = [];
    const fail = (error: unknown) => {
      failures.push(error);
      this.#abortController.abort();
    };
    const send = async (hash: Buffer, chunk: Buffer, onSent: () => void) => {
      while (inFlight.size >= CHUNKS_IN_FLIGHT_MAX) await Promise.race(inFlight);
      const promise: Promise<void> = this.#storeWithRetry(hash, chunk)
        .then(onSent)
        .catch(fail)
        .finally(() => inFlight.delete(promise));
      inFlight.add(promise);
    };
    const cancel = () => fail(cancelledError('the upload was cancelled before the file was stored'));
    const unlisten = onAbort(signal, cancel);
    if (signal?.aborted === true) cancel();
    const release = this.#chunkClient.retain(this.#hashes, this.#abortController.signal);
    const stopPolling = this.#chunkClient.retainThroughPurges(this.#hashes, this.#abortController.signal);
    let size = this.#hashes.length * CHUNK_BYTES;
    try {
      for await (const chunk of splitIntoChunks(untilAborted(this.#abortController.signal, pieces))) {
        size += chunk.length;
        if (size > FILE_BYTES_MAX) throw fileTooBigError('more than that');
        const hash = hashChunk(chunk);
        this.#hashes.push(hash);
        this.#hasher.add(chunk);
        await send(hash, chunk, () => {
          this.#bytesSent += chunk.length;
          this.#onProgress(this.#bytesSent);
        });
      }
      const { root, index } = computeRootHash(this.#hashes);
      // The chunk index is not file content, so it does not count as progress.
      if (index !== null) await send(root, index, () => {});
      await Promise.all(inFlight);
      const isSingleChunk = index === null;
      const { sha256, state } = this.#hasher.end();
      if (failures.length === 0)
        return {
          root,
          hashes: this.#hashes,
          size,
          sha256: isSingleChunk ? null : sha256,
          hashState: isSingleChunk ? null : state,
        };
    } catch (error) {
      fail(error);
    } finally {
      unlisten();
      release();
      stopPolling();
    }
    // Report only the first failure, which caused any others.
    throw toUploadError(failures[0]);
  }

  async #storeWithRetry(hash: Buffer, data: Buffer): Promise<void> {
    const options = { ...this.#options, signal: this.#abortController.signal };
    await this.#chunkClient.withRetry(options, () => this.#storeOnNodes(hash, data, options));
  }

  async #storeOnNodes(hash: Buffer, data: Buffer, options: ChunkOptions): Promise<void> {
    const nodes = this.#chunkClient;
    // Only the first attempt leaves a silent node, so that a chunk does not circle among overloaded nodes.
    let isFirstAttempt = true;
    for (let skipProbe = data.length < PROBED_CHUNK_BYTES_MIN; ; skipProbe = false) {
      if (!skipProbe && (await nodes.isReplicated(hash, options.signal))) return;
      const node = nodes.pickNode(options.node, this.#rejectionsByNode);
      if (node === undefined) {
        const [rejection] = this.#rejectionsByNode.values();
        // Forget the rejections, so that the next attempt can try every node again.
        this.#rejectionsByNode.clear();
        if (rejection !== undefined) throw rejection;
        await nodes.waitForAnyNode(options);
        continue;
      }
      const hasOtherNode = () => isFirstAttempt && nodes.pickNode(options.node, this.#rejectionsByNode) !== node;
      try {
        await nodes.write(node, hash, data, options, hasOtherNode);
        return;
      } catch (error) {
        isFirstAttempt = false;
        if (!(error instanceof ConcordError) || !FAILOVER_CODES.has(error.code)) throw error;
        // A lost connection can recover, but a node that rejected the chunk would reject it again.
        if (error.code !== 'UNREACHABLE') this.#rejectionsByNode.set(node, error);
      }
    }
  }
}

/** Marks an upload error as definite, because chunks without a commit do not change any file. */
function toUploadError(error: unknown): unknown {
  if (error instanceof ConcordError && !error.definite && error.code === 'CLOSED')
    return new ConcordError('CLOSED', 'the client was closed before the file was stored', { definite: true });
  return toDefiniteError(error);
}

export function fileTooBigError(actualSize: string): ConcordError {
  return new ConcordError(
    'TOO_BIG',
    `the maximum file size is ${FILE_BYTES_MAX / 2 ** 30} GiB, and this file has ${actualSize}`,
  );
}
