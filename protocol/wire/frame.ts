/** Decodes and writes frames. A frame is a big-endian u32 length, followed by a body of that many bytes. */

import { SHARED_BYTES_MIN } from '../encoding/owned-bytes.js';
import { copyBytes, totalLength } from '../encoding/writer.js';
import { ConcordError } from '../errors.js';
import { LIMITS } from '../limits.js';

export const FRAME_HEADER_BYTES = 4;

/** The initial buffer size for a fragmented frame body, so that a large declared length costs little memory. */
export const INITIAL_BODY_BUFFER_BYTES = 65_536;

/** The minimum and maximum initial capacity of a writer's buffer for one flush. */
const INITIAL_CAPACITY_BYTES_MIN = 512;
const INITIAL_CAPACITY_BYTES_MAX = 65_536;

/** A shorter flush buffer is not reused, because it is quickly allocated from the shared pool of Node.js. */
const POOLED_BUFFER_BYTES_MIN = 4096;
const POOLED_BUFFERS_MAX = 8;

/** Large flush buffers, reused because allocation is slow, and shared so that idle connections hold no memory. */
const bufferPool: Buffer[] = [];

/** An initial body buffer that a large frame has outgrown, for the next large frame of any connection. */
let spareBodyBuffer: Buffer | null = null;

/** Reads a frame body in `chunk` without retaining that memory. Returns false if it needs a copy of the body. */
export type InPlaceReader = (chunk: Buffer, start: number, end: number) => boolean;

/** Extracts frames from a byte stream in linear time. A body gets at most 64 KiB until more has arrived. */
export class FrameDecoder {
  /** The maximum body size in bytes. A change, even from within `onBody`, applies from the next frame header. */
  limit: number;
  #headerBytes = 0;
  #declaredBodyBytes = 0;
  #body: Buffer | null = null;
  #receivedBodyBytes = 0;
  #error: ConcordError | null = null;

  constructor(limit: number) {
    this.limit = limit;
  }

  /** The body size of the frame that is being received, or 0 until its header is complete. */
  get declaredBytes(): number {
    return this.#headerBytes === FRAME_HEADER_BYTES ? this.#declaredBodyBytes : 0;
  }

  /** How much of the current frame's body has arrived. */
  get receivedBytes(): number {
    return this.#receivedBodyBytes;
  }

  /** Frees the memory for the part of a large frame that has not arrived, because reading pauses. */
  shrink(): void {
    if (this.#body !== null && this.#body.length > Math.max(this.#receivedBodyBytes, INITIAL_BODY_BUFFER_BYTES))
      this.#body = copyBytes(this.#body, 0, this.#receivedBodyBytes);
  }

  get isMidFrame(): boolean {
    return this.#headerBytes > 0;
  }

  /**
   * Calls `onBody` with a copy of each body that `chunk` completes, in order. A body that lies entirely in `chunk` is
   * offered to `readInPlace` first, because copying is much of the cost of a short message. Returns BAD_FRAME or
   * FRAME_TOO_BIG for invalid input, and then returns that error on every later call.
   */
  push(chunk: Buffer, onBody: (body: Buffer) => void, readInPlace?: InPlaceReader): ConcordError | null {
    let offset = 0;
    while (this.#error === null && offset < chunk.length) {
      if (this.#headerBytes < FRAME_HEADER_BYTES) {
        offset = this.#readHeader(chunk, offset);
        continue;
      }
      const missing = this.#declaredBodyBytes - this.#receivedBodyBytes;
      const available = Math.min(missing, chunk.length - offset);
      const end = offset + available;
      if (available < missing) {
        this.#appendToBody(chunk, offset, end);
      } else if (this.#body === null) {
        this.#reset();
        if (readInPlace === undefined || !readInPlace(chunk, offset, end)) onBody(copyBytes(chunk, offset, end));
      } else {
        this.#appendToBody(chunk, offset, end);
        const body = this.#body.subarray(0, this.#receivedBodyBytes);
        this.#reset();
        onBody(body);
      }
      offset = end;
    }
    return this.#error;
  }

  #readHeader(chunk: Buffer, start: number): number {
    let offset = start;
    for (; this.#headerBytes < FRAME_HEADER_BYTES; this.#headerBytes++) {
      if (offset === chunk.length) return offset;
      this.#declaredBodyBytes = this.#declaredBodyBytes * 256 + (chunk[offset++] as number);
    }
    if (this.#declaredBodyBytes === 0) this.#error = new ConcordError('BAD_FRAME', 'invalid frame: its length is 0');
    if (this.#declaredBodyBytes > this.limit)
      this.#error = new ConcordError(
        'FRAME_TOO_BIG',
        `frame too large: ${this.#declaredBodyBytes} bytes, the limit is ${this.limit}`,
      );
    return offset;
  }

  #appendToBody(chunk: Buffer, start: number, end: number): void {
    const filled = this.#receivedBodyBytes + end - start;
    if (this.#body === null || filled > this.#body.length) {
      // Past 64 KiB, allocate the full declared length, because growing in steps would copy the body repeatedly.
      const isFinal = filled > INITIAL_BODY_BUFFER_BYTES || this.#declaredBodyBytes <= INITIAL_BODY_BUFFER_BYTES;
      const larger = isFinal ? Buffer.allocUnsafe(this.#declaredBodyBytes) : takeInitialBodyBuffer();
      this.#body?.copy(larger, 0, 0, this.#receivedBodyBytes);
      // No reader has seen the previous buffer, because it never held a whole body.
      if (this.#body?.length === INITIAL_BODY_BUFFER_BYTES) spareBodyBuffer = this.#body;
      this.#body = larger;
    }
    chunk.copy(this.#body, this.#receivedBodyBytes, start, end);
    this.#receivedBodyBytes = filled;
  }

  #reset(): void {
    this.#headerBytes = 0;
    this.#declaredBodyBytes = 0;
    this.#body = null;
    this.#receivedBodyBytes = 0;
  }
}

function takeInitialBodyBuffer(): Buffer {
  const buffer = spareBodyBuffer ?? Buffer.allocUnsafeSlow(INITIAL_BODY_BUFFER_BYTES);
  spareBodyBuffer = null;
  return buffer;
}

/** Coalesces frames into one buffer for a single write. Large payloads are not copied, but become separate parts. */
export class FrameWriter {
  /** The finished parts that precede the current buffer. */
  #parts: Buffer[] = [];
  #partBytes = 0;
  #buffer: Buffer | null = null;
  #usedBytes = 0;
  #initialCapacity = INITIAL_CAPACITY_BYTES_MIN;
  /** The buffer of the last flush, if it was small, and the view of it that was returned. */
  #lastSmallBuffer: Buffer | null = null;
  #lastSmallView: Buffer | null = null;
  /** The buffer of the last flush, if it qualifies for the buffer pool. */
  #poolCandidate: Buffer | null = null;

  get bytes(): number {
    return this.#partBytes + this.#usedBytes;
  }

  /** Adds a frame with a copy of `body`. @throws ConcordError FRAME_TOO_BIG, and nothing is added */
  add(body: Buffer): void {
    checkLength(body.length);
    const buffer = this.begin(body.length);
    this.end(this.position + body.copy(buffer, this.position));
  }

  /** Begins a frame. The caller writes up to `bytes_max` into the returned buffer at `position`, then calls `end`. */
  begin(bytes_max: number): Buffer {
    return this.#reserve(FRAME_HEADER_BYTES + bytes_max);
  }

  /** The offset at which the next frame's body starts. */
  get position(): number {
    return this.#usedBytes + FRAME_HEADER_BYTES;
  }

  /** Adds the begun frame, whose body ends at `end`. @throws ConcordError FRAME_TOO_BIG, and nothing is added */
  end(end: number): void {
    const length = end - this.position;
    checkLength(length);
    writeHeader(this.#buffer as Buffer, this.#usedBytes, length);
    this.#usedBytes = end;
  }

  /**
   * Like `end`, for a body that continues with `parts`. Long parts are not copied, so they must be immutable (see
   * `owned-bytes.ts`).
   */
  endWith(end: number, parts: readonly Buffer[]): void {
    const length = end - this.position + totalLength(parts);
    checkLength(length);
    writeHeader(this.#buffer as Buffer, this.#usedBytes, length);
    this.#usedBytes = end;
    for (const part of parts) this.#append(part);
  }

  /** Removes and returns the pending bytes as a list of buffers, which stay unchanged until `reuse`. */
  takeParts(): Buffer[] {
    const parts = this.#parts;
    const rest = this.#takeBuffer();
    // There is usually one buffer, and pushing it onto an empty array would allocate space for many.
    if (parts.length === 0) return rest === null ? [] : [rest];
    if (rest !== null) parts.push(rest);
    this.#parts = [];
    this.#partBytes = 0;
    return parts;
  }

  /** Declares that the bytes taken so far have been sent, so that their memory can be overwritten. */
  reuse(): void {
    this.#buffer ??= this.#lastSmallBuffer;
    if (this.#poolCandidate === null) return;
    if (bufferPool.push(this.#poolCandidate) > POOLED_BUFFERS_MAX) bufferPool.shift();
    this.#poolCandidate = null;
  }

  /** Removes and returns the pending bytes as one buffer, or null if there are none. */
  take(): Buffer | null {
    const [first = null, ...others] = this.takeParts();
    return first === null || others.length === 0 ? first : Buffer.concat([first, ...others]);
  }

  #append(bytes: Buffer): void {
    if (bytes.length < SHARED_BYTES_MIN) {
      this.#usedBytes += bytes.copy(this.#reserve(bytes.length), this.#usedBytes);
      return;
    }
    if (this.#buffer !== null && this.#usedBytes > 0) this.#parts.push(this.#buffer.subarray(0, this.#usedBytes));
    this.#parts.push(bytes);
    this.#partBytes += this.#usedBytes + bytes.length;
    this.#buffer = null;
    this.#usedBytes = 0;
    // Often only the header of the next large frame follows.
    this.#initialCapacity = INITIAL_CAPACITY_BYTES_MIN;
  }

  #takeBuffer(): Buffer | null {
    if (this.#buffer === null || this.#usedBytes === 0) return null;
    const buffer = this.#buffer;
    // Reuse the previous view, because many responses have the same length as the previous one.
    const previousView = buffer === this.#lastSmallBuffer ? this.#lastSmallView : null;
    const view = previousView?.length === this.#usedBytes ? previousView : buffer.subarray(0, this.#usedBytes);
    const isSmall = buffer.length === INITIAL_CAPACITY_BYTES_MIN;
    this.#lastSmallBuffer = isSmall ? buffer : null;
    this.#lastSmallView = isSmall ? view : null;
    this.#poolCandidate =
      buffer.length >= POOLED_BUFFER_BYTES_MIN && buffer.length <= INITIAL_CAPACITY_BYTES_MAX ? buffer : null;
    // The next flush is likely to be as large as this one.
    this.#initialCapacity = Math.min(
      Math.max(1 << (32 - Math.clz32(this.#usedBytes - 1)), INITIAL_CAPACITY_BYTES_MIN),
      INITIAL_CAPACITY_BYTES_MAX,
    );
    this.#buffer = null;
    this.#usedBytes = 0;
    return view;
  }

  #reserve(bytes: number): Buffer {
    const end = this.#usedBytes + bytes;
    if (this.#buffer !== null && end <= this.#buffer.length) return this.#buffer;
    const larger = allocateBuffer(Math.max(end, 2 * this.#usedBytes, this.#initialCapacity));
    this.#buffer?.copy(larger, 0, 0, this.#usedBytes);
    this.#buffer = larger;
    return larger;
  }
}

function allocateBuffer(bytes: number): Buffer {
  // A buffer that is retained for a later flush must not pin a slab of the shared Node.js pool.
  if (bytes === INITIAL_CAPACITY_BYTES_MIN) return Buffer.allocUnsafeSlow(bytes);
  if (bytes < POOLED_BUFFER_BYTES_MIN) return Buffer.allocUnsafe(bytes);
  const index = bufferPool.findLastIndex(({ length }) => length >= bytes);
  return index < 0 ? Buffer.allocUnsafeSlow(bytes) : (bufferPool.splice(index, 1)[0] as Buffer);
}

/** `writeUInt32BE` makes five further calls to validate what `begin` and `checkLength` have established. */
function writeHeader(buffer: Buffer, offset: number, length: number): void {
  for (let i = 0; i < FRAME_HEADER_BYTES; i++) buffer[offset + i] = length >>> (24 - 8 * i);
}

function checkLength(length: number): void {
  if (length <= LIMITS.frame_bytes_max) return;
  const message = `frame too large: ${length} bytes, the limit is ${LIMITS.frame_bytes_max}`;
  throw new ConcordError('FRAME_TOO_BIG', message);
}
