/** Limits the memory of a client's uploads, by deciding when each can read the next chunk from its source. */
import { CallbackTimer, type TimerHeap } from '../../platform/timer-heap.js';
import { ConcurrencyLimiter } from '../session/concurrency-limiter.js';
import { BufferPieces, CHUNK_BYTES, SMALL_BYTES_MAX, toBuffer, untilAborted } from './chunks.js';
import type { ChunkOptions } from './data-channel.js';
import { END } from './piece-iterator.js';
import { toOwnPiece } from './stream-source.js';
import { TurnQueue } from './turn-queue.js';

/** The chunks that are being read or sent. Twice the largest window, so that the next chunks are ready in time. */
const BUFFERED_CHUNKS_MAX = 32;
/** A source that takes longer for a chunk gives up its slot until the chunk is complete. */
const SOURCE_STALL_MS = 100;
/** Uploads above this size have the same share of the slots. Smaller ones have a larger share. */
const WEIGHED_BYTES_MAX = 4 * CHUNK_BYTES;
/** Limits what was read from large streams to learn that they are not small. Further streams count as large. */
const PEEKED_BYTES_MAX = 32 << 20;
/** Few peeks begin in one event loop iteration, so that the later ones see what the earlier ones have read. */
const PEEKS_PER_ITERATION_MAX = 16;

export interface SourceBudgetHost {
  readonly timers: TimerHeap;
  /** Waits for a turn, for as long as any transfer makes progress. See `TransferWaits.wait`. */
  wait<T>(options: ChunkOptions, enqueue: (start: (turn: T) => void) => () => void): Promise<T>;
}

/** The permission to have one chunk in memory. */
export interface ChunkSlot {
  /** Passes on the result of reading the chunk. */
  fill<T>(read: Promise<T>): Promise<T>;
  /** Can be called more than once. */
  release(): void;
}

/** The slot for data that is small or already in memory. */
export const FREE_SLOT: ChunkSlot = { fill: (read) => read, release() {} };

/** All pieces of a source, including those that `SourceBudget.peek` has read. */
export class PeekedPieces implements AsyncIterable<unknown> {
  readonly #head: unknown[];
  readonly #rest: AsyncIterator<unknown> | undefined;
  /** The size of the source in bytes, or null if it is unknown. */
  readonly totalBytes: number | null;
  #onRelease: (() => void) | undefined;

  constructor(
    head: unknown[],
    rest: AsyncIterator<unknown> | undefined,
    totalBytes: number | null,
    onRelease?: () => void,
  ) {
    this.#head = head;
    this.#rest = rest;
    this.totalBytes = totalBytes;
    this.#onRelease = onRelease;
  }

  [Symbol.asyncIterator](): AsyncIterator<unknown> {
    return {
      next: async () => {
        this.#release();
        return this.#head.length > 0 ? { value: this.#head.shift() } : ((await this.#rest?.next()) ?? END);
      },
      return: async () => {
        this.close();
        return END;
      },
    };
  }

  /** Must be called unless the pieces are read to the end. */
  close(): void {
    this.#release();
    // Not awaited, because the source may never respond.
    this.#rest?.return?.().catch(() => {});
  }

  #release(): void {
    this.#onRelease?.();
    this.#onRelease = undefined;
  }
}

export interface PeekResult {
  readonly pieces: PeekedPieces;
  /** The whole content, if it is known to have at most `SMALL_BYTES_MAX` bytes. */
  readonly small: Buffer | null;
}

export class SourceBudget {
  readonly #host: SourceBudgetHost;
  readonly #queue = new TurnQueue();
  readonly #peekLimiter = new ConcurrencyLimiter(PEEKS_PER_ITERATION_MAX);
  /** Exceeds the limit if stalled sources complete their chunks. */
  #usedSlots = 0;
  #peekedBytes = 0;

  constructor(host: SourceBudgetHost) {
    this.#host = host;
  }

  /**
   * Finds out whether a source is small, so that it need not wait for a slot.
   * @throws ConcordError CANCELLED, or the error of the source
   */
  async peek(pieces: AsyncIterable<unknown>, totalBytes: number | null, signal?: AbortSignal): Promise<PeekResult> {
    if (pieces instanceof BufferPieces)
      return pieces.bytes.length > SMALL_BYTES_MAX
        ? toUnreadResult(pieces, pieces.bytes.length)
        : toSmallResult(pieces.bytes);
    if ((totalBytes ?? 0) > SMALL_BYTES_MAX) return toUnreadResult(pieces, totalBytes);
    const { result } = await this.#peekLimiter.run(async () => {
      const hasRoom = totalBytes !== null || this.#peekedBytes < PEEKED_BYTES_MAX;
      const result = hasRoom ? this.#readHead(pieces, signal) : Promise.resolve(toUnreadResult(pieces, null));
      await new Promise<void>((resolve) => {
        result.then(() => resolve(), resolve as () => void);
        this.#host.timers.defer(resolve);
      });
      return { result };
    }, signal);
    return await result;
  }

  async #readHead(pieces: AsyncIterable<unknown>, signal = new AbortController().signal): Promise<PeekResult> {
    const source = untilAborted(signal, pieces);
    const head: Buffer[] = [];
    let bytes = 0;
    try {
      while (bytes <= SMALL_BYTES_MAX) {
        const { value, done } = await source.next();
        if (done === true) return toSmallResult(head.length === 1 ? (head[0] as Buffer) : Buffer.concat(head, bytes));
        const piece = toBuffer(value);
        bytes += piece.length;
        // A source can reuse its buffer for the next piece.
        if (piece.length > 0) head.push(toOwnPiece(piece));
      }
    } catch (error) {
      source.close();
      throw error;
    }
    this.#peekedBytes += bytes;
    return { pieces: new PeekedPieces(head, source, null, () => (this.#peekedBytes -= bytes)), small: null };
  }

  /**
   * Waits until the source can read its next chunk, having read `readBytes` so far.
   * @throws ConcordError CANCELLED, CLOSED, or a timeout
   */
  async acquire(totalBytes: number | null, readBytes: number, options: ChunkOptions): Promise<ChunkSlot> {
    // A source that exceeds its stated size, as a growing file does, needs slots again.
    if (totalBytes !== null && totalBytes >= readBytes && totalBytes - readBytes <= SMALL_BYTES_MAX) return FREE_SLOT;
    // Only a stream has an unknown size. Reads of a local file are slow only if all other reads are slow too.
    const canStall = totalBytes === null;
    if (this.#usedSlots < BUFFERED_CHUNKS_MAX) return this.#takeSlot(canStall);
    const weight = Math.min(totalBytes ?? readBytes + CHUNK_BYTES, WEIGHED_BYTES_MAX);
    return await this.#host.wait<ChunkSlot>(options, (start) =>
      this.#queue.add(options, weight, () => start(this.#takeSlot(canStall))),
    );
  }

  #takeSlot(canStall: boolean): ChunkSlot {
    const { timers } = this.#host;
    let isHeld = false;
    const setHeld = (value: boolean) => {
      this.#usedSlots += Number(value) - Number(isHeld);
      isHeld = value;
      while (!value && this.#usedSlots < BUFFERED_CHUNKS_MAX && this.#queue.startNext());
    };
    const release = () => setHeld(false);
    setHeld(true);
    return {
      release,
      async fill(read) {
        const stallTimer = new CallbackTimer(release, false);
        if (canStall) timers.set(stallTimer, SOURCE_STALL_MS);
        try {
          const result = await read;
          setHeld(true);
          return result;
        } catch (error) {
          release();
          throw error;
        } finally {
          timers.clear(stallTimer);
        }
      },
    };
  }
}

function toSmallResult(small: Buffer): PeekResult {
  return { pieces: new PeekedPieces([small], undefined, small.length), small };
}

function toUnreadResult(pieces: AsyncIterable<unknown>, totalBytes: number | null): PeekResult {
  return { pieces: new PeekedPieces([], pieces[Symbol.asyncIterator](), totalBytes), small: null };
}
