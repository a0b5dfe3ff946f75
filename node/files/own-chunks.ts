/**
 * The chunks of this node as others ask for them. Every chunk that is written, asked about or read stays for a while, because a file with it may be about to be
 * put.
 */
import { ConcordError } from '../../protocol/errors.js';
import { type FileError, isOutOfSpace } from '../world/world.js';
import type { ChunkStore } from './chunk-store.js';
import type { ChunkHash } from './chunks.js';
import type { ChunkData } from './pack.js';

export interface LocalChunksHost {
  readonly self: string;
  /** Cluster time as of the last entry that was applied here, ms. */
  clusterTime(): number;
  /** True when the disk is nearly full: the rest of it is for the log. */
  isLowOnSpace(): boolean;
  /** Called when a chunk arrives, whether a file has it or not. */
  onChunkArrived(): void;
}

export class LocalChunks {
  readonly store: ChunkStore;
  readonly #host: LocalChunksHost;
  /** Makes a chunk stay for a while from now on. */
  readonly touch: (chunk: ChunkHash) => void;

  constructor(store: ChunkStore, host: LocalChunksHost, touch: (chunk: ChunkHash) => void) {
    this.store = store;
    this.#host = host;
    this.touch = touch;
  }

  /**
   * Stores a chunk whose bytes have been checked. `done` gets the cluster time since which the chunk is sure to stay. Fails with NO_COPY when the chunk that it
   * has grown out of is not here.
   */
  write({ chunk, data, prefix }: ChunkData, done: (error: ConcordError | null, time: number) => void): void {
    const { self } = this.#host;
    if (this.#host.isLowOnSpace()) {
      done(new ConcordError('NO_SPACE', `the disk of ${self} is nearly full`), 0);
      return;
    }
    // Touch the chunk first: from here on it is not removed.
    this.touch(chunk);
    this.#host.onChunkArrived();
    const time = this.#host.clusterTime();
    const onWritten = (error: FileError | null) => {
      if (error === null) done(null, time);
      else if (prefix !== null && error.code === 'ENOENT') done(new ConcordError('NO_COPY', error.message), 0);
      else done(this.#toWriteError(error), 0);
    };
    if (prefix === null) this.store.write(chunk, data, onWritten);
    else this.store.writeAppended(chunk, prefix, data, onWritten);
  }

  /** Which of the chunks are here, and the cluster time since which those are sure to stay. */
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

  /** The bytes of a chunk; null when it cannot be read here, maybe because it has rotted. */
  read(chunk: ChunkHash, done: (data: Buffer | null, isCorrupt: boolean) => void): void {
    this.touch(chunk);
    this.store.read(chunk, (error, data) => done(error ? null : data, error?.code === 'ROT'));
  }

  /** The bytes that are stored under the name of a chunk: all of them, or those that it has grown by. */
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
