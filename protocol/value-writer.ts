/** Writes MessagePack items into a growing buffer. Each item has the same bytes that codec.ts would give it. */
import { copyOf, putBytesHead, putCount, putFlag, putInteger } from './put.js';

/** The size of the buffer that is reused. A larger one is dropped after use. */
const KEPT_BYTES = 65_536;
/** The longest item without a payload: a 96-bit timestamp. */
const HEAD_BYTES_MAX = 15;
const FIXSTR_MAX = 31;
const TIMESTAMP_TYPE = 0xff;

export class ValueWriter {
  readonly #kept = Buffer.allocUnsafeSlow(KEPT_BYTES);
  #buffer = this.#kept;
  #at = 0;

  /** Returns what was written, in memory of its own, and empties the writer. */
  take(): Buffer {
    const bytes = copyOf(this.#buffer, 0, this.#at);
    this.#buffer = this.#kept;
    this.#at = 0;
    return bytes;
  }

  nil(): void {
    this.#reserve(0)[this.#at++] = 0xc0;
  }

  boolean(value: boolean): void {
    this.#at = putFlag(this.#reserve(0), this.#at, value);
  }

  number(value: number): void {
    const buffer = this.#reserve(0);
    const at = this.#at;
    if (value >>> 0 === value) this.#at = putInteger(buffer, at, value);
    else if ((value | 0) !== value) this.#at = buffer.writeDoubleBE(value, buffer.writeUInt8(0xcb, at));
    else if (value >= -0x20) this.#at = buffer.writeInt8(value, at);
    else if (value >= -0x80) this.#at = buffer.writeInt8(value, buffer.writeUInt8(0xd0, at));
    else if (value >= -0x8000) this.#at = buffer.writeInt16BE(value, buffer.writeUInt8(0xd1, at));
    else this.#at = buffer.writeInt32BE(value, buffer.writeUInt8(0xd2, at));
  }

  /** Returns false and writes nothing if `text` contains half a surrogate pair, which UTF-8 cannot represent. */
  string(text: string): boolean {
    if (text.length <= FIXSTR_MAX && this.#shortAscii(text)) return true;
    const length = Buffer.byteLength(text);
    if (length !== text.length && /\p{Surrogate}/u.test(text)) return false;
    const buffer = this.#reserve(length);
    let at = this.#at;
    if (length <= FIXSTR_MAX) at = buffer.writeUInt8(0xa0 + length, at);
    else if (length < 0x100) at = buffer.writeUInt8(length, buffer.writeUInt8(0xd9, at));
    else if (length < 0x1_0000) at = buffer.writeUInt16BE(length, buffer.writeUInt8(0xda, at));
    else at = buffer.writeUInt32BE(length, buffer.writeUInt8(0xdb, at));
    this.#at = at + buffer.write(text, at, length, length === text.length ? 'latin1' : 'utf8');
    return true;
  }

  bytes(bytes: Uint8Array): void {
    const buffer = this.#reserve(bytes.length);
    const start = putBytesHead(buffer, this.#at, bytes.length);
    buffer.set(bytes, start);
    this.#at = start + bytes.length;
  }

  /** Writes the standard timestamp extension in its shortest form. `ms`: since 1970, negative for earlier dates. */
  timestamp(ms: number): void {
    const buffer = this.#reserve(0);
    const seconds = Math.floor(ms / 1000);
    const nanoseconds = (ms - seconds * 1000) * 1_000_000;
    const high = Math.floor(seconds / 2 ** 32);
    let at = this.#at;
    if (high === 0 && nanoseconds === 0) at = buffer.writeUInt16BE(0xd600 + TIMESTAMP_TYPE, at);
    else if (high >= 0 && high < 4)
      at = buffer.writeUInt32BE(nanoseconds * 4 + high, buffer.writeUInt16BE(0xd700 + TIMESTAMP_TYPE, at));
    else {
      at = buffer.writeUInt8(TIMESTAMP_TYPE, buffer.writeUInt16BE(0xc70c, at));
      at = buffer.writeInt32BE(high, buffer.writeUInt32BE(nanoseconds, at));
    }
    this.#at = buffer.writeUInt32BE(seconds >>> 0, at);
  }

  arrayHead(count: number): void {
    this.#at = putCount(this.#reserve(0), this.#at, count);
  }

  /** Returns the position of the head, for `shrinkMap`. */
  mapHead(count: number): number {
    const start = this.#at;
    this.#at = putMapHead(this.#reserve(0), start, count);
    return start;
  }

  /** Corrects the head of the map that was just written, which has `count` entries instead of `announced`. */
  shrinkMap(start: number, announced: number, count: number): void {
    const entries = putMapHead(this.#buffer, start, announced);
    const moved = putMapHead(this.#buffer, start, count);
    if (moved === entries) return;
    this.#buffer.copyWithin(moved, entries, this.#at);
    this.#at -= entries - moved;
  }

  /** For short strings a loop is faster than a native call. Returns false if `text` is not ASCII. */
  #shortAscii(text: string): boolean {
    const buffer = this.#reserve(text.length);
    let at = this.#at;
    buffer[at++] = 0xa0 + text.length;
    for (let i = 0; i < text.length; i++) {
      const code = text.charCodeAt(i);
      if (code >= 0x80) return false;
      buffer[at++] = code;
    }
    this.#at = at;
    return true;
  }

  /** Returns the buffer, with room for one item that has a payload of `length` bytes. */
  #reserve(length: number): Buffer {
    const needed = this.#at + HEAD_BYTES_MAX + length;
    if (needed > this.#buffer.length) {
      const larger = Buffer.allocUnsafeSlow(needed + this.#buffer.length);
      this.#buffer.copy(larger, 0, 0, this.#at);
      this.#buffer = larger;
    }
    return this.#buffer;
  }
}

function putMapHead(into: Buffer, at: number, count: number): number {
  if (count < 0x10) return into.writeUInt8(0x80 + count, at);
  if (count < 0x1_0000) return into.writeUInt16BE(count, into.writeUInt8(0xde, at));
  return into.writeUInt32BE(count, into.writeUInt8(0xdf, at));
}
