/** Computes the file version that an append creates. With a cached hash state, only the new bytes are processed. */
import { ResumableSha256 } from '../../protocol/client/files/resumable-sha256.js';
import { ConcordError } from '../../protocol/errors.js';
import { HASH_BYTES } from '../../protocol/schema/services/files.js';
import { LruCache } from '../../protocol/util/maps.js';
import { hashToBuffer, hashToString, type VersionRow } from '../services/files/rows.js';
import type { ChunkFetcher } from './chunk-fetcher.js';
import { CHUNK_BYTES, type ChunkHash, hashChunk, hasIndex, splitChunkHashes } from './chunks.js';
import type { IncrementalHashes } from './incremental-hashes.js';
import type { ChunkData } from './pack.js';

const CACHED_FILE_HASHES_MAX = 1000;

export interface AppendResult {
  readonly root: ChunkHash;
  readonly size: number;
  /** The SHA-256 of the whole file; '' for a single-chunk file, whose root hash already is that value. */
  readonly sha256: string;
  readonly hashState: string;
  /** All chunks of the file, including its index chunk. */
  readonly chunks: readonly ChunkHash[];
  readonly newChunks: readonly ChunkData[];
}

/** Receives an append's result. If both arguments are null, the whole file must be read to compute its hash. */
type AppendCallback = (error: ConcordError | null, result: AppendResult | null) => void;

interface PreviousVersion {
  readonly root: ChunkHash;
  readonly size: number;
  readonly hashState: string;
  /** Size of the file's last chunk if that chunk is not full, otherwise 0. */
  readonly tailBytes: number;
  readonly fullChunkHashes: Buffer;
  readonly tailChunk: ChunkHash;
}

export class Appender {
  readonly #fetcher: ChunkFetcher;
  readonly #hashes: IncrementalHashes;
  /** The SHA-256 state over all bytes of each recently appended multi-chunk file, by the file's size and root. */
  readonly #fileHashes = new LruCache<ResumableSha256>(CACHED_FILE_HASHES_MAX);

  constructor(fetcher: ChunkFetcher, hashes: IncrementalHashes) {
    this.#fetcher = fetcher;
    this.#hashes = hashes;
  }

  /** Computes the version that results from appending `data`. `version` is undefined if the file does not exist yet. */
  append(version: VersionRow | undefined, data: Buffer, done: AppendCallback): void {
    this.#loadPrevious(version, (error, previous) => {
      if (previous === null) return done(error, null);
      const size = previous.size + data.length;
      const first = data.subarray(0, CHUNK_BYTES - previous.tailBytes);
      const second = data.subarray(first.length);
      this.#extendTail(previous, first, (chunk) => {
        if (chunk === null)
          done(new ConcordError('NO_COPY', "cannot append: no reachable node has the file's last chunk"), null);
        else if (!hasIndex(size)) {
          const { chunk: root } = chunk;
          done(null, { root, size, sha256: '', hashState: '', chunks: [root], newChunks: [chunk] });
        } else
          this.#resumeHash(previous, (hashError, hash) => {
            const chunks = second.length === 0 ? [chunk] : [chunk, createWholeChunk(second)];
            if (hash === null) done(hashError, null);
            else done(null, this.#buildMultiChunkResult(previous, size, chunks, hash, [first, second]));
          });
      });
    });
  }

  #loadPrevious(
    version: VersionRow | undefined,
    done: (error: ConcordError | null, previous: PreviousVersion | null) => void,
  ): void {
    const { root, size, hashState } = version ?? { root: '', size: 0, hashState: '' };
    const finish = (chunkHashes: Buffer) => {
      const fullChunkHashes = chunkHashes.subarray(0, Math.floor(size / CHUNK_BYTES) * HASH_BYTES);
      done(null, {
        root,
        size,
        hashState,
        tailBytes: size % CHUNK_BYTES,
        fullChunkHashes,
        tailChunk: hashToString(chunkHashes.subarray(fullChunkHashes.length)),
      });
    };
    if (size === 0) finish(Buffer.alloc(0));
    else if (!hasIndex(size)) finish(hashToBuffer(root));
    else
      this.#fetcher.read(root, (error, index) => {
        if (index === null) done(error, null);
        else finish(index);
      });
  }

  /** Appends to the file's last chunk, or starts a new chunk if the last one is full. */
  #extendTail({ tailChunk, tailBytes }: PreviousVersion, data: Buffer, done: (chunk: ChunkData | null) => void): void {
    const prefix = { parent: tailChunk, parentBytes: tailBytes };
    if (tailBytes === 0) done(createWholeChunk(data));
    else this.#hashes.hashAppended(prefix, data, (chunk) => done(chunk === null ? null : { chunk, data, prefix }));
  }

  /** Computes the hash state over all bytes of the previous version. */
  #resumeHash(
    { root, size, hashState, tailBytes, tailChunk }: PreviousVersion,
    done: (error: ConcordError | null, hash: ResumableSha256 | null) => void,
  ): void {
    const cached = this.#fileHashes.get(fileKeyOf(root, size));
    const isMultiChunk = hasIndex(size);
    if (cached !== undefined) done(null, cached.copy());
    else if (isMultiChunk && hashState === '') done(null, null);
    else {
      const hash = isMultiChunk
        ? new ResumableSha256(hashToBuffer(hashState), size - tailBytes)
        : new ResumableSha256();
      const unhashedChunk = isMultiChunk ? tailChunk : root;
      if (unhashedChunk === '') done(null, hash);
      else
        this.#fetcher.read(unhashedChunk, (error, data) => {
          if (data !== null) hash.add(data);
          done(error, data === null ? null : hash);
        });
    }
  }

  /** Builds the result for a multi-chunk file, whose last chunks and index chunk are new. */
  #buildMultiChunkResult(
    previous: PreviousVersion,
    size: number,
    tailChunks: readonly ChunkData[],
    hash: ResumableSha256,
    [first, second]: readonly [Buffer, Buffer],
  ): AppendResult {
    // The stored hash state covers only the full chunks.
    let hashState = previous.tailBytes === 0 ? hashToString(hash.state) : previous.hashState;
    hash.add(first);
    if (previous.tailBytes + first.length === CHUNK_BYTES) hashState = hashToString(hash.state);
    hash.add(second);
    const tailHashes = Buffer.concat(tailChunks.map(({ chunk }) => hashToBuffer(chunk)));
    const index = Buffer.concat([previous.fullChunkHashes, tailHashes]);
    const root = hashChunk(index);
    const prefix = hasIndex(previous.size)
      ? { parent: previous.root, parentBytes: previous.fullChunkHashes.length }
      : null;
    this.#fileHashes.set(fileKeyOf(root, size), hash);
    return {
      root,
      size,
      sha256: hashToString(hash.digest()),
      hashState,
      chunks: [root, ...splitChunkHashes(index)],
      newChunks: [...tailChunks, { chunk: root, data: prefix === null ? index : tailHashes, prefix }],
    };
  }
}

/** Without the size, a user could store another file's index as a single chunk, and continue that file's hash. */
function fileKeyOf(root: ChunkHash, size: number): string {
  return `${size} ${root}`;
}

function createWholeChunk(data: Buffer): ChunkData {
  return { chunk: hashChunk(data), data, prefix: null };
}
