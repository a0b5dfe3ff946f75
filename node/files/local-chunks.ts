/** This node's chunks. Each write, query or read restarts a chunk's grace period, because its file may commit soon. */
import { ConcordError } from '../../protocol/errors.js';
import { type FileError, isOutOfSpace } from '../environment/environment.js';
import type { ChunkStore } from './chunk-store.js';
import type { ChunkHash } from './chunks.js';
import type { ChunkData } from './pack.js';

export interface LocalChunksHost {
  readonly self: string;
  /** Cluster time in ms, as of the last entry that this node applied. */
  clusterTime(): number;
  /** Returns a function to call when the chunk's write has ended, or null if the disk has no space for the chunk. */
  admitChunk(bytes: number, isAccepted: boolean): ((hasFit: boolean) => void) | null;
  /** Called when a chunk arrives, whether or not a file references it. */
  onChunkArrived(chunk: ChunkHash, isAccepted: boolean): void;
}

export class LocalChunks {
  readonly store: ChunkStore;
  readonly #host: LocalChunksHost;
  /** Restarts a chunk's grace period, during which it is not garbage collected. */
  readonly touch: (chunk: ChunkHash) => void;

  constructor(store: ChunkStore, host: LocalChunksHost, touch: (chunk: ChunkHash) => void) {
    this.store = store;
    this.#host = host;
    this.touch = touch;
  }

  /**
   * Stores a verified chunk; `done` gets the start of its grace period. NO_COPY if the chunk it extends is missing.
   * `isAccepted`: the chunk is a copy from another node, and not part of an upload.
   */
  write(
    { chunk, data, prefix }: ChunkData,
    done: (error: ConcordError | null, time: number) => void,
    isAccepted = false,
  ): void {
    const { self } = this.#host;
    const onWriteEnded = this.#host.admitChunk(data.length, isAccepted);
    if (onWriteEnded === null) {
      const note = 'files can use the space of deleted messages and keys only after a compaction';
      done(new ConcordError('NO_SPACE', `the disk of ${self} is nearly full, and ${note}`), 0);
      return;
    }
    // Start the grace period before writing, so that the chunk cannot be garbage collected.
    this.touch(chunk);
    this.#host.onChunkArrived(chunk, isAccepted);
    const time = this.#host.clusterTime();
    const onWritten = (error: FileError | null) => {
      onWriteEnded(!isOutOfSpace(error));
      if (error === null) done(null, time);
      else if (prefix !== null && error.code === 'ENOENT') done(new ConcordError('NO_COPY', error.message), 0);
      else done(this.#toWriteError(error), 0);
    };
    if (prefix === null) this.store.write(chunk, data, onWritten);
    else this.store.writeAppended(chunk, prefix, data, onWritten);
  }

  /** Reports which of the chunks are stored locally, and the cluster time at which their grace period starts. */
  checkPresence(chunks: readonly ChunkHash[], done: (time: number, present: boolean[]) => void): void {
    const time = this.#host.clusterTime();
    const present = chunks.map(() => false);
    let remaining = chunks.length;
    if (remaining === 0) done(time, present);
    for (const [i, chunk] of chunks.entries()) {
      this.touch(chunk);
      this.store.has(chunk, (isPresent) => {
        present[i] = isPresent;
        if (--remaining === 0) done(time, present);
      });
    }
  }

  /** Reads a local chunk; null if it is missing, unreadable or corrupt. */
  read(chunk: ChunkHash, done: (data: Buffer | null, isCorrupt: boolean) => void): void {
    this.touch(chunk);
    this.store.read(chunk, (error, data) => done(error ? null : data, error?.code === 'ROT'));
  }

  /** Reads only the bytes stored under a chunk's own hash: the whole chunk, or its appended bytes. */
  readOwnPiece(chunk: ChunkHash, done: (bytes: ChunkData | null) => void): void {
    this.touch(chunk);
    this.store.readOwnPiece(chunk, done);
  }

  #toWriteError(error: FileError): ConcordError {
    const { self } = this.#host;
    return isOutOfSpace(error)
      ? new ConcordError('NO_SPACE', `the disk of ${self} is full`)
      : new ConcordError('TOO_FEW_COPIES', `${self} cannot write to its disk: ${error.message}`);
  }
}
