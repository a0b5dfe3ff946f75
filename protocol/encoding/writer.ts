/** The MessagePack writer. It encodes each item to the same bytes as msgpack-lite. */
import { ConcordError } from '../errors.js';
import { LIMITS } from '../limits.js';
import { slackBytesMax } from './owned-bytes.js';

/** The maximum size of an item without its text, bytes or elements: a tag and a float64. */
export const ITEM_HEADER_BYTES_MAX = 9;
/** Up to this many bytes, a loop copies faster than a native call. */
const LOOP_COPY_BYTES_MAX = 24;
/** The least extra space after the buffer has grown, for the small items that follow a large one. */
const HEADROOM_BYTES_MIN = 256;
const FIXSTR_MAX = 31;
const TIMESTAMP_TYPE = 0xff;

/** Exceeds every limit on an application's value, so that the caller's own check can usually name the exact size. */
export const INPUT_BYTES_MAX = 32 << 20;

export function createScratchBuffer(): Buffer {
  return Buffer.allocUnsafeSlow(65_536);
}

export function encodedUintSize(value: number): number {
  return value < 0x80 ? 1 : value < 0x100 ? 2 : value < 0x1_0000 ? 3 : value <= 0xffff_ffff ? 5 : 9;
}

/** The encoded size of a binary, including its header. */
export function encodedBinarySize({ length }: Uint8Array): number {
  return length + (length < 0xff ? 2 : length < 0x1_0000 ? 3 : 5);
}

export function encodeBinaryHeader(length: number): Buffer {
  return new MsgpackWriter(Buffer.allocUnsafe(ITEM_HEADER_BYTES_MAX)).bytesHeader(length).view();
}

/** Writes one value into the caller's buffer. If that buffer is too small, the writer continues in a larger copy. */
export class MsgpackWriter {
  readonly #bytes_max: number;
  #buffer: Buffer;
  #offset: number;
  #itemCount = 0;
  #ownsBuffer = false;

  /** Each method throws TOO_BIG instead of growing the buffer beyond `bytes_max`. */
  constructor(buffer: Buffer, offset = 0, bytes_max = Number.POSITIVE_INFINITY) {
    this.#bytes_max = bytes_max;
    this.#buffer = buffer;
    this.#offset = offset;
  }

  get position(): number {
    return this.#offset;
  }

  /** Returns the written bytes without copying them. */
  view(): Buffer {
    // Creating a view costs as much as writing a short value, so return the buffer itself if it is exactly full.
    return this.#offset === this.#buffer.length ? this.#buffer : this.#buffer.subarray(0, this.#offset);
  }

  /** Returns the written bytes in memory that is not shared with the caller's buffer. */
  copy(): Buffer {
    if (this.#ownsBuffer && this.#buffer.length - this.#offset <= headroomFor(this.#offset)) return this.view();
    return copyBytes(this.#buffer, 0, this.#offset);
  }

  nil(): this {
    return this.#writeTag(0xc0);
  }

  flag(value: boolean): this {
    return this.#writeTag(value ? 0xc3 : 0xc2);
  }

  /** Writes an integer from 0 to 2^53 - 1. From 2^32 on it is written as a float64, which holds it exactly. */
  uint(value: number): this {
    if (value < 0) throw new RangeError('expected an unsigned integer');
    if (value < 0x80) return this.#writeTag(value);
    if (value < 0x100) return this.#writeTag(0xcc, value, 1);
    return value <= 0xffff_ffff ? this.#tag16or32(0xcd, value) : this.#writeFloat64(value);
  }

  number(value: number): this {
    if (value >>> 0 === value) return this.uint(value);
    if ((value | 0) !== value) return this.#writeFloat64(value);
    if (value >= -0x20) return this.#writeTag(value);
    if (value >= -0x80) return this.#writeTag(0xd0, value, 1);
    return value >= -0x8000 ? this.#writeTag(0xd1, value, 2) : this.#writeTag(0xd2, value, 4);
  }

  /** Writes a string. An unpaired surrogate, which UTF-8 cannot represent, becomes U+FFFD. */
  text(text: string): this {
    return this.#tryWriteShortAscii(text) ? this : this.#writeUtf8(text, Buffer.byteLength(text));
  }

  /** Like `text`, but returns false and writes nothing if the string contains an unpaired surrogate. */
  tryText(text: string): boolean {
    if (this.#tryWriteShortAscii(text)) return true;
    const length = Buffer.byteLength(text);
    if (length !== text.length && /\p{Surrogate}/u.test(text)) return false;
    this.#writeUtf8(text, length);
    return true;
  }

  bytes(bytes: Uint8Array): this {
    return this.bytesHeader(bytes.length).encoded(bytes);
  }

  /** Appends bytes unchanged, such as a value that is already encoded. */
  encoded(bytes: Uint8Array): this {
    const { length } = bytes;
    const buffer = this.#reserve(length);
    const start = this.#offset;
    if (length > LOOP_COPY_BYTES_MAX) buffer.set(bytes, start);
    else for (let i = 0; i < length; i++) buffer[start + i] = bytes[i] as number;
    this.#offset = start + length;
    return this;
  }

  bytesHeader(length: number): this {
    // For exactly 255 bytes, msgpack-lite uses the 16-bit header, and this writer must match it.
    return length < 0xff ? this.#writeTag(0xc4, length, 1) : this.#tag16or32(0xc5, length);
  }

  /** Writes the header of an array. The caller must write `count` items next. */
  array(count: number): this {
    return count < 0x10 ? this.#writeTag(0x90 + count) : this.#tag16or32(0xdc, count);
  }

  /** Writes the header of a map. The caller must write `count` keys and values next. */
  map(count: number): this {
    return count < 0x10 ? this.#writeTag(0x80 + count) : this.#tag16or32(0xde, count);
  }

  /** Corrects the header at `start` of the map that was just written, which has `count` entries, not `declared`. */
  shrinkMap(start: number, declared: number, count: number): void {
    const oldStart = new MsgpackWriter(this.#buffer, start).map(declared).#offset;
    const newStart = new MsgpackWriter(this.#buffer, start).map(count).#offset;
    if (newStart === oldStart) return;
    this.#buffer.copyWithin(newStart, oldStart, this.#offset);
    this.#offset -= oldStart - newStart;
  }

  /** Writes the standard timestamp extension in its shortest form. `ms` is Unix time, and can be negative. */
  timestamp(ms: number): this {
    const seconds = Math.floor(ms / 1000);
    const nanoseconds = (ms - seconds * 1000) * 1_000_000;
    const high = Math.floor(seconds / 2 ** 32);
    if (high === 0 && nanoseconds === 0) this.#writeTag(0xd6, TIMESTAMP_TYPE, 1);
    else if (high >= 0 && high < 4) this.#writeTag(0xd7, TIMESTAMP_TYPE, 1).#writeLow32(nanoseconds * 4 + high);
    else this.#writeTag(0xc7, 12, 1).#writeTag(TIMESTAMP_TYPE).#writeLow32(nanoseconds).#writeLow32(high);
    return this.#writeLow32(seconds);
  }

  /**
   * Writes a value that consists of null, booleans, numbers, well-formed strings, Buffers and arrays, within the limits
   * of depth and items. Returns false for any other value; the writer must then be discarded.
   */
  tryValue(value: unknown, depth = 0): boolean {
    if (typeof value === 'number') this.number(value);
    else if (typeof value === 'string') return this.tryText(value);
    else if (typeof value === 'boolean') this.flag(value);
    else if (value === null) this.nil();
    else if (Array.isArray(value)) return this.#tryWriteArray(value, depth);
    else if (Buffer.isBuffer(value)) this.bytes(value);
    else return false;
    return true;
  }

  #tryWriteArray(items: readonly unknown[], depth: number): boolean {
    this.#itemCount += items.length;
    // Compare with `>=`, because the outermost array also counts as an item.
    if (depth === LIMITS.depth_max || this.#itemCount >= LIMITS.items_max) return false;
    this.array(items.length);
    for (let i = 0; i < items.length; i++) if (!this.tryValue(items[i], depth + 1)) return false;
    return true;
  }

  #tryWriteShortAscii(text: string): boolean {
    const { length } = text;
    if (length > FIXSTR_MAX) return false;
    const buffer = this.#reserve(1 + length);
    let offset = this.#offset;
    buffer[offset++] = 0xa0 + length;
    for (let i = 0; i < length; i++) {
      const code = text.charCodeAt(i);
      if (code >= 0x80) return false;
      buffer[offset++] = code;
    }
    this.#offset = offset;
    return true;
  }

  #writeUtf8(text: string, length: number): this {
    if (length <= FIXSTR_MAX) this.#writeTag(0xa0 + length);
    else if (length < 0x100) this.#writeTag(0xd9, length, 1);
    else this.#tag16or32(0xda, length);
    this.#offset += this.#reserve(length).write(text, this.#offset, length, length === text.length ? 'latin1' : 'utf8');
    return this;
  }

  #writeFloat64(value: number): this {
    this.#offset = this.#writeTag(0xcb).#reserve(8).writeDoubleBE(value, this.#offset);
    return this;
  }

  /** Writes a tag, and then the lowest `width` bytes of `value`, at most 4. */
  #writeTag(tag: number, value = 0, width = 0): this {
    let offset = this.#offset;
    const buffer = offset + width < this.#buffer.length ? this.#buffer : this.#grow(1 + width);
    buffer[offset++] = tag;
    for (let shift = 8 * (width - 1); shift >= 0; shift -= 8) buffer[offset++] = value >> shift;
    this.#offset = offset;
    return this;
  }

  /** The tag of each 32-bit encoding is the tag of the 16-bit encoding plus 1. */
  #tag16or32(tag16: number, value: number): this {
    return value < 0x1_0000 ? this.#writeTag(tag16, value, 2) : this.#writeTag(tag16 + 1, value, 4);
  }

  #writeLow32(value: number): this {
    this.#offset = this.#reserve(4).writeInt32BE(value | 0, this.#offset);
    return this;
  }

  #reserve(bytes: number): Buffer {
    return this.#offset + bytes > this.#buffer.length ? this.#grow(bytes) : this.#buffer;
  }

  #grow(bytes: number): Buffer {
    if (this.#offset + bytes > this.#bytes_max) {
      const advice = 'store large data as a file, and pass its path';
      throw new ConcordError('TOO_BIG', `cannot store a value of more than ${this.#bytes_max >> 20} MiB: ${advice}`);
    }
    const needed = this.#offset + bytes;
    const larger = Buffer.allocUnsafeSlow(Math.max(needed + headroomFor(needed), 2 * this.#offset));
    this.#buffer.copy(larger, 0, 0, this.#offset);
    this.#buffer = larger;
    this.#ownsBuffer = true;
    return larger;
  }
}

function headroomFor(length: number): number {
  return Math.max(HEADROOM_BYTES_MIN, slackBytesMax(length));
}

export function totalLength(parts: readonly Buffer[]): number {
  return parts.reduce((sum, { length }) => sum + length, 0);
}

export function copyBytes(bytes: Buffer, start: number, end: number): Buffer {
  const copy = Buffer.allocUnsafe(end - start);
  // `Buffer.copy` first creates a view of the range, which doubles the size up to which a loop is faster.
  if (end - start > 2 * LOOP_COPY_BYTES_MAX) bytes.copy(copy, 0, start, end);
  else for (let i = start; i < end; i++) copy[i - start] = bytes[i] as number;
  return copy;
}
