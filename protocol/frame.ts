/** Frames: a u32 big-endian length, then that many bytes of body. Takes them out of a stream of chunks and puts them into one buffer. */
import { ConcordError } from './errors.js';
import { LIMITS } from './limits.js';
import { copyBytes } from './writer.js';

/** Bytes of the length in front of a body. */
export const FRAME_HEADER_BYTES = 4;

/** First allocation for a body that comes in pieces: what has only been claimed costs nothing. */
const INITIAL_BODY_BYTES = 65_536;

/** Shorter bytes are copied sooner than written by themselves. */
const ZERO_COPY_BYTES_MIN = 32_768;

/** First and largest capacity that a writer starts a flush with. */
const FLUSH_BYTES_MIN = 512;
const FLUSH_BYTES_MAX = 65_536;

/** Node takes shorter Buffers from common memory, and asks the system for each longer one. */
const POOLED_BYTES_MIN = 4096;
/** Most buffers of larger flushes that the process keeps. */
const POOLED_BUFFERS_MAX = 8;

/**
 * Buffers of larger flushes that have left, for whichever writer needs one next. New memory takes several times as long as the copy into it, and a buffer for
 * each connection would be kept by idle ones too.
 */
const bufferPool: Buffer[] = [];

/** Reads a body where it lies, in `chunk` from `start` to `end`, and keeps no hold on that memory; false when it wants a body of its own. */
export type ReadInPlace = (chunk: Buffer, start: number, end: number) => boolean;

/**
 * Takes frames out of a byte stream, however it is cut. The work is linear in the bytes pushed: nothing is looked at twice.
 * For a body of which less than 64 KiB have arrived no more than those are kept ready.
 */
export class FrameDecoder {
  /** Largest body accepted, bytes. It may be changed at any time, also from within `onBody`, and counts from the next head on. */
  limit: number;
  #headerBytes = 0;
  #bodyLength = 0;
  #body: Buffer | null = null;
  #filled = 0;
  #error: ConcordError | null = null;

  constructor(limit: number) {
    this.limit = limit;
  }

  /** True if a part of a frame has arrived. */
  get isMidFrame(): boolean {
    return this.#headerBytes > 0;
  }

  /**
   * Calls `onBody` with each body that `chunk` completes, in order, in memory of its own. What lies whole in the chunk `readInPlace` is asked
   * to read first: for a short message a copy is much of the work. Returns what is wrong with the bytes (BAD_FRAME, FRAME_TOO_BIG): the
   * decoder is of no use from then on and gives the same error again.
   */
  push(chunk: Buffer, onBody: (body: Buffer) => void, readInPlace?: ReadInPlace): ConcordError | null {
    let offset = 0;
    while (this.#error === null && offset < chunk.length) {
      if (this.#headerBytes < FRAME_HEADER_BYTES) {
        offset = this.#readHeader(chunk, offset);
        continue;
      }
      const missing = this.#bodyLength - this.#filled;
      const available = Math.min(missing, chunk.length - offset);
      const end = offset + available;
      if (available < missing) {
        this.#appendToBody(chunk, offset, end);
      } else if (this.#body === null) {
        this.#reset();
        if (readInPlace === undefined || !readInPlace(chunk, offset, end)) onBody(copyBytes(chunk, offset, end));
      } else {
        this.#appendToBody(chunk, offset, end);
        const body = this.#body.subarray(0, this.#filled);
        this.#reset();
        onBody(body);
      }
      offset = end;
    }
    return this.#error;
  }

  #readHeader(chunk: Buffer, start: number): number {
    let offset = start;
    if (this.#headerBytes === 0 && chunk.length - offset >= FRAME_HEADER_BYTES) {
      this.#bodyLength = chunk.readUInt32BE(offset);
      this.#headerBytes = FRAME_HEADER_BYTES;
      offset += FRAME_HEADER_BYTES;
    } else {
      this.#bodyLength = this.#bodyLength * 256 + (chunk[offset] ?? 0);
      this.#headerBytes++;
      offset++;
      if (this.#headerBytes < FRAME_HEADER_BYTES) return offset;
    }
    if (this.#bodyLength === 0) this.#error = new ConcordError('BAD_FRAME', 'invalid frame: its length is 0');
    if (this.#bodyLength > this.limit)
      this.#error = new ConcordError(
        'FRAME_TOO_BIG',
        `frame too large: ${this.#bodyLength} bytes, the limit is ${this.limit}`,
      );
    return offset;
  }

  #appendToBody(chunk: Buffer, start: number, end: number): void {
    const filled = this.#filled + end - start;
    if (this.#body === null || filled > this.#body.length) {
      // Who has sent that much is believed the rest: growing by steps would copy a large body over and over.
      const capacity = filled > INITIAL_BODY_BYTES ? this.#bodyLength : INITIAL_BODY_BYTES;
      const larger = Buffer.allocUnsafe(Math.min(this.#bodyLength, capacity));
      this.#body?.copy(larger, 0, 0, this.#filled);
      this.#body = larger;
    }
    chunk.copy(this.#body, this.#filled, start, end);
    this.#filled = filled;
  }

  #reset(): void {
    this.#headerBytes = 0;
    this.#bodyLength = 0;
    this.#body = null;
    this.#filled = 0;
  }
}

/** Gathers frames into one buffer, to be written at once; only long bytes stay where they are, and go between two of them. */
export class FrameWriter {
  /** What stands in front of the present buffer. */
  #parts: Buffer[] = [];
  #partBytes = 0;
  #buffer: Buffer | null = null;
  #used = 0;
  #initialCapacity = FLUSH_BYTES_MIN;
  /** Memory of the last flush, where that was a small one, and the part of it that was taken. */
  #smallBuffer: Buffer | null = null;
  #smallView: Buffer | null = null;
  /** Memory of the last flush, where it may become a spare. */
  #poolCandidate: Buffer | null = null;

  /** Bytes gathered since the last `take`. */
  get bytes(): number {
    return this.#partBytes + this.#used;
  }

  /** Adds a frame with a copy of `body`. @throws ConcordError FRAME_TOO_BIG, and nothing is added */
  add(body: Buffer): void {
    checkLength(body.length);
    const buffer = this.begin(body.length);
    this.end(this.position + body.copy(buffer, this.position));
  }

  /** Begins a frame whose body, of at most `bytes_max`, the caller puts into the buffer from `position` on. Nothing is added before `end`. */
  begin(bytes_max: number): Buffer {
    return this.#reserve(FRAME_HEADER_BYTES + bytes_max);
  }

  /** Where the body of the next frame goes. */
  get position(): number {
    return this.#used + FRAME_HEADER_BYTES;
  }

  /** Adds the frame that was begun, its body ending before `end`. @throws ConcordError FRAME_TOO_BIG, and nothing is added */
  end(end: number): void {
    const length = end - this.position;
    checkLength(length);
    this.#buffer?.writeUInt32BE(length, this.#used);
    this.#used = end;
  }

  /**
   * Adds a frame whose body is these three. `middle` is not copied unless it is short: nobody may write to it from here on.
   * @throws ConcordError FRAME_TOO_BIG, and nothing is added
   */
  addZeroCopy(before: Buffer, middle: Buffer, after: Buffer): void {
    const length = before.length + middle.length + after.length;
    checkLength(length);
    if (middle.length < ZERO_COPY_BYTES_MIN) {
      const target = this.begin(length);
      let end = this.position;
      for (const part of [before, middle, after]) end += part.copy(target, end);
      this.end(end);
      return;
    }
    const target = this.#reserve(FRAME_HEADER_BYTES + before.length);
    const end = this.position + before.copy(target, this.position);
    target.writeUInt32BE(length, this.#used);
    this.#parts.push(target.subarray(0, end), middle);
    this.#partBytes += end + middle.length;
    this.#buffer = null;
    this.#used = 0;
    if (after.length > 0) this.#used = after.copy(this.#reserve(after.length));
  }

  /** Hands over what was gathered, in its parts; nothing writes to them before `reuse`. */
  takeParts(): Buffer[] {
    const parts = this.#parts;
    const rest = this.#takeBuffer();
    // Mostly all is in one: to push it onto an empty array would make room for many.
    if (parts.length === 0) return rest === null ? [] : [rest];
    if (rest !== null) parts.push(rest);
    this.#parts = [];
    this.#partBytes = 0;
    return parts;
  }

  /** Nobody reads any more what was taken: its memory may be written to again. */
  reuse(): void {
    this.#buffer ??= this.#smallBuffer;
    if (this.#poolCandidate === null) return;
    if (bufferPool.push(this.#poolCandidate) > POOLED_BUFFERS_MAX) bufferPool.shift();
    this.#poolCandidate = null;
  }

  /** The same in one piece; null when that is nothing. */
  take(): Buffer | null {
    const [first = null, ...others] = this.takeParts();
    return first === null || others.length === 0 ? first : Buffer.concat([first, ...others]);
  }

  #takeBuffer(): Buffer | null {
    if (this.#buffer === null || this.#used === 0) return null;
    const buffer = this.#buffer;
    // Many answers are as long as the one before.
    const previousView = buffer === this.#smallBuffer ? this.#smallView : null;
    const view = previousView?.length === this.#used ? previousView : buffer.subarray(0, this.#used);
    const isSmall = buffer.length === FLUSH_BYTES_MIN;
    this.#smallBuffer = isSmall ? buffer : null;
    this.#smallView = isSmall ? view : null;
    this.#poolCandidate = buffer.length >= POOLED_BYTES_MIN && buffer.length <= FLUSH_BYTES_MAX ? buffer : null;
    // The next flush is likely to be as large as this one.
    this.#initialCapacity = Math.min(
      Math.max(1 << (32 - Math.clz32(this.#used - 1)), FLUSH_BYTES_MIN),
      FLUSH_BYTES_MAX,
    );
    this.#buffer = null;
    this.#used = 0;
    return view;
  }

  #reserve(bytes: number): Buffer {
    const end = this.#used + bytes;
    if (this.#buffer !== null && end <= this.#buffer.length) return this.#buffer;
    const larger = allocateBuffer(Math.max(end, 2 * this.#used, this.#initialCapacity));
    this.#buffer?.copy(larger, 0, 0, this.#used);
    this.#buffer = larger;
    return larger;
  }
}

function allocateBuffer(bytes: number): Buffer {
  // What is kept for the next flush must not hold on to the memory that Node shares out.
  if (bytes === FLUSH_BYTES_MIN) return Buffer.allocUnsafeSlow(bytes);
  const index = bytes < POOLED_BYTES_MIN ? -1 : bufferPool.findLastIndex(({ length }) => length >= bytes);
  return index < 0 ? Buffer.allocUnsafe(bytes) : (bufferPool.splice(index, 1)[0] as Buffer);
}

function checkLength(length: number): void {
  if (length <= LIMITS.frame_bytes_max) return;
  const message = `frame too large: ${length} bytes, the limit is ${LIMITS.frame_bytes_max}`;
  throw new ConcordError('FRAME_TOO_BIG', message);
}
