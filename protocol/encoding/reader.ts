/** The MessagePack reader. It accepts every encoding of a number or a length, not only the shortest. */
import { isUtf8 } from 'node:buffer';
import { ConcordError } from '../errors.js';
import { LIMITS } from '../limits.js';
import { FieldError } from './fields.js';
import { copyToOwnMemory, SHARED_BYTES_MIN, toOwned } from './owned-bytes.js';

/**
 * What a decoded binary is: a `copy`, or a `view` of the input. With `owned`, it is a view only if it nearly fills the
 * input's allocation. Views need an immutable input (see `owned-bytes.ts`).
 */
type BinaryMode = 'copy' | 'owned' | 'view';

export type ItemKind = 'number' | 'nil' | 'flag' | 'text' | 'bytes' | 'array' | 'map' | 'other';

/** The item kind for each tag byte. `other` is an extension or the unused tag 0xc1. */
const TAG_KINDS = new Array<ItemKind>(256).fill('number');
/** For each tag byte, the size of the number or length that follows it; 0 if the tag itself contains that value. */
const TAG_WIDTHS = new Uint8Array(256);

function defineTags(kind: ItemKind, firstTag: number, widths: readonly number[]): void {
  TAG_KINDS.fill(kind, firstTag, firstTag + widths.length);
  TAG_WIDTHS.set(widths, firstTag);
}
TAG_KINDS.fill('map', 0x80, 0x90).fill('array', 0x90, 0xa0).fill('text', 0xa0, 0xc0).fill('other', 0xc1, 0xd9);
defineTags('nil', 0xc0, [0]);
defineTags('flag', 0xc2, [0, 0]);
defineTags('bytes', 0xc4, [1, 2, 4]);
defineTags('number', 0xca, [4, 8, 1, 2, 4, 8, 1, 2, 4, 8]);
defineTags('text', 0xd9, [1, 2, 4]);
defineTags('array', 0xdc, [2, 4]);
defineTags('map', 0xde, [2, 4]);

/** For each tag byte below 0xc0, the length of the map, array or string that the tag itself contains. */
const FIXED_LENGTHS = Uint8Array.from({ length: 0xc0 }, (_, tag) => tag & (tag < 0xa0 ? 0x0f : 0x1f));

const TRUE_TAG = 0xc3;
const UINT64_TAG = 0xcf;
const INT64_TAG = 0xd3;
const TIMESTAMP_TYPE = 0xff;
/** The range of a JavaScript Date, in both directions from 1970. */
const DATE_MS_MAX = 8.64e15;
/** Limits the stack depth of `exactValue`. */
const EXACT_VALUE_DEPTH_MAX = 500;
const EMPTY_BUFFER = Buffer.alloc(0);

/**
 * Reads one input at a time and is reusable. All methods except `decode` throw FieldError for unexpected input. The
 * methods for numbers and lengths read their bytes themselves, because a call costs more than that until V8 inlines it.
 */
export class MsgpackReader {
  readonly #subject: string;
  #bytes: Buffer = EMPTY_BUFFER;
  #offset = 0;
  #end = 0;
  #itemCount = 0;
  #binaries: BinaryMode = 'copy';
  /** During `decodeIfPlain`: whether only `exactValue` can read the input faithfully. Otherwise undefined. */
  #needsExactValue: boolean | undefined;

  /** `subject` names the input in error messages, such as "the envelope". */
  constructor(subject: string) {
    this.#subject = subject;
  }

  open(bytes: Buffer, from = 0, to = bytes.length): void {
    this.#bytes = bytes;
    this.#offset = from;
    this.#end = to;
  }

  /** Opens an input that must be an array of exactly `itemCount` items. */
  openArray(bytes: Buffer, from: number, itemCount: number, to = bytes.length): void {
    this.open(bytes, from, to);
    if (this.length('array') !== itemCount)
      throw new FieldError(`${this.#subject} must be an array of ${itemCount} items`);
  }

  /** Checks that all input has been read, and releases the input buffer. */
  end(): void {
    if (this.#offset !== this.#end) throw new FieldError(`unexpected bytes after ${this.#subject}`);
    this.#bytes = EMPTY_BUFFER;
  }

  /** Calls `read` for the items of an array that fills `bytes`. Returns undefined for any other input. */
  tryReadArray<T>(bytes: Buffer, itemCount: number, read: () => T): T | undefined {
    try {
      this.openArray(bytes, 0, itemCount);
      const value = read();
      this.end();
      return value;
    } catch (error) {
      return ignoreFieldError(error);
    }
  }

  /** The kind of the next item, or undefined at the end of the input. */
  peek(): ItemKind | undefined {
    return this.#offset < this.#end ? TAG_KINDS[this.#bytes[this.#offset] as number] : undefined;
  }

  /** Reads a number. Returns NaN if the item is of another kind. */
  number(): number {
    if (this.#offset >= this.#end) throw this.#truncatedError();
    const tag = this.#bytes[this.#offset++] as number;
    return tag < 0x80 ? tag : this.#readNumber(tag);
  }

  /** Reads an item's header and returns its length in bytes or elements; -1 if the item is of another kind. */
  length(kind: 'text' | 'bytes' | 'array' | 'map'): number {
    if (this.#offset >= this.#end) throw this.#truncatedError();
    const tag = this.#bytes[this.#offset++] as number;
    if (TAG_KINDS[tag] !== kind) return -1;
    return tag < 0xc0 ? (FIXED_LENGTHS[tag] as number) : this.#readUnsigned(TAG_WIDTHS[tag] as number);
  }

  /** Skips `length` bytes and returns the offset of the first skipped byte. */
  skip(length: number): number {
    const start = this.#offset;
    if (length > this.#end - start) throw this.#truncatedError();
    this.#offset = start + length;
    return start;
  }

  u32(): number {
    const value = this.number();
    if (value >>> 0 === value) return value;
    throw this.#expectedError('u32');
  }

  u53(): number {
    const value = this.number();
    if (value >= 0 && Number.isSafeInteger(value)) return value;
    throw this.#expectedError('u53');
  }

  flag(): boolean {
    const tag = this.#readByte();
    if (TAG_KINDS[tag] === 'flag') return tag === TRUE_TAG;
    throw this.#expectedError('flag');
  }

  /** Reads a string of at most `max` UTF-16 units. */
  text(max: number): string {
    const length = this.length('text');
    if (length === 0) return '';
    // A UTF-16 code unit takes at most three bytes in UTF-8.
    if (length < 0 || length > 3 * max) throw this.#expectedError(`text up to ${max}`);
    const value = this.#readText(length);
    if (value.length > max) throw this.#expectedError(`text up to ${max}`);
    return value;
  }

  /** Reads the header of an array of at most `max` items, and returns the item count. */
  arrayLength(max: number): number {
    const count = this.length('array');
    if (count < 0 || count > max) throw this.#expectedError(`list up to ${max}`);
    return count;
  }

  /** Reads a binary of at most `max` bytes. The result shares memory with the input. */
  view(max: number): Buffer {
    const length = this.length('bytes');
    if (length < 0 || length > max) throw this.#expectedError(`bytes up to ${max}`);
    return this.#bytes.subarray(this.skip(length), this.#offset);
  }

  /** Reads a binary without copying it, and checks that it is the last item of the input. */
  lastView(max: number): Buffer {
    const view = this.view(max);
    this.end();
    return view;
  }

  /** Decodes exactly one untrusted value within the protocol's limits. @throws ConcordError BAD_MESSAGE */
  decode(bytes: Buffer, binaries: BinaryMode = 'copy'): unknown {
    this.open(bytes);
    this.#binaries = binaries;
    this.#itemCount = 0;
    const value = this.#decodeValue(0, false);
    if (this.#offset < this.#end) this.#throwBadMessage(`${this.#end - this.#offset} unexpected bytes after the value`);
    this.#bytes = EMPTY_BUFFER;
    return value;
  }

  /**
   * Like `decode`, but returns undefined instead of throwing for a timestamp or an integer beyond 2^53 - 1. It also
   * does so for a text with U+FFFD, which `decode` substitutes for invalid UTF-8.
   */
  decodeIfPlain(bytes: Buffer): unknown {
    this.#needsExactValue = false;
    try {
      const value = this.decode(bytes);
      return this.#needsExactValue ? undefined : value;
    } finally {
      this.#needsExactValue = undefined;
    }
  }

  /** Reads any value that JavaScript can represent exactly, using BigInt, Date and Map where necessary. */
  exactValue(depth = 0): unknown {
    if (depth > EXACT_VALUE_DEPTH_MAX) throw this.#expectedError(`at most ${EXACT_VALUE_DEPTH_MAX} levels`);
    const tag = this.#readByte();
    switch (TAG_KINDS[tag]) {
      case 'number': {
        const value = this.#readNumber(tag);
        if (!hasLostPrecision(tag, value)) return value;
        return tag === INT64_TAG
          ? this.#bytes.readBigInt64BE(this.#offset - 8)
          : this.#bytes.readBigUInt64BE(this.#offset - 8);
      }
      case 'nil':
        return null;
      case 'flag':
        return tag === TRUE_TAG;
      case 'bytes':
        return copyToOwnMemory(this.#bytes, this.skip(this.#readLength(tag)), this.#offset);
      case 'text': {
        const bytes = this.#readView(this.#readLength(tag));
        if (!isUtf8(bytes)) throw this.#expectedError('UTF-8');
        return bytes.toString();
      }
      case 'array': {
        const items: unknown[] = [];
        for (let remaining = this.#readLength(tag); remaining > 0; remaining--) items.push(this.exactValue(depth + 1));
        return items;
      }
      case 'map':
        return this.#readExactMap(this.#readLength(tag), depth + 1);
      default:
        return this.#readTimestamp(tag);
    }
  }

  /** Returns a plain object if all keys are strings, and a Map otherwise. */
  #readExactMap(count: number, depth: number): object {
    const entries = new Map<unknown, unknown>();
    for (let i = 0; i < count; i++) entries.set(this.exactValue(depth), this.exactValue(depth));
    if (entries.size < count) throw this.#expectedError('unique keys');
    const isPlain = [...entries.keys()].every((key) => typeof key === 'string' && key !== '__proto__');
    return isPlain ? (Object.fromEntries(entries) as object) : entries;
  }

  /** Reads a timestamp, the only extension that MessagePack itself defines. A Date holds only whole milliseconds. */
  #readTimestamp(tag: number): Date {
    const length = tag >= 0xd4 ? 1 << (tag - 0xd4) : tag >= 0xc7 ? this.#readUnsigned(1 << (tag - 0xc7)) : 0;
    if (this.#readByte() !== TIMESTAMP_TYPE || ![4, 8, 12].includes(length)) throw this.#expectedError('a timestamp');
    const firstWord = length === 4 ? 0 : this.#readUnsigned(4);
    const nanoseconds = length === 8 ? firstWord >>> 2 : firstWord;
    const seconds = length === 12 ? this.#readNumber(INT64_TAG) : (firstWord & 3) * 2 ** 32 + this.#readUnsigned(4);
    const ms = seconds * 1000 + nanoseconds / 1_000_000;
    if (nanoseconds % 1_000_000 !== 0 || Math.abs(ms) > DATE_MS_MAX) throw this.#expectedError('a valid Date');
    return new Date(ms);
  }

  /** Containers grow as their items are read, so a declared length alone allocates no memory. */
  #decodeValue(depth: number, isKey: boolean): unknown {
    if (++this.#itemCount > LIMITS.items_max) this.#throwBadMessage(`more than ${LIMITS.items_max} items`);
    const start = this.#offset;
    if (start >= this.#end) this.#throwBadMessage('truncated value');
    const tag = this.#bytes[this.#offset++] as number;
    if (tag < 0x80 && !isKey) return tag;
    const kind = TAG_KINDS[tag];
    if ((TAG_WIDTHS[tag] as number) > this.#end - this.#offset) this.#throwBadMessage('truncated value');
    if (isKey && kind !== 'text') this.#throwBadMessage('a map key is not a string', start);
    if (kind === 'number') {
      const value = this.#readNumber(tag);
      return hasLostPrecision(tag, value) ? this.#rejectUnlessExact('an integer beyond 2^53 - 1', start) : value;
    }
    if (kind === 'nil') return null;
    if (kind === 'flag') return tag === TRUE_TAG;
    if (kind === 'other') return this.#rejectUnlessExact(`unsupported type 0x${tag.toString(16)}`, start);
    const length = this.#readLength(tag);
    if (kind === 'array') return this.#decodeArray(length, depth + 1);
    if (kind === 'map') return this.#decodeMap(length, depth + 1);
    if (length > this.#end - this.#offset)
      this.#throwBadMessage(`a declared length of ${length} bytes exceeds the input`);
    if (kind === 'text') return this.#readText(length);
    if (this.#binaries === 'view') return this.#readView(length);
    if (this.#binaries === 'owned' && length >= SHARED_BYTES_MIN) return toOwned(this.#readView(length));
    return copyToOwnMemory(this.#bytes, this.skip(length), this.#offset);
  }

  /** Handles an item at `start` that only `exactValue` can read. */
  #rejectUnlessExact(problem: string, start: number): unknown {
    if (this.#needsExactValue === undefined) this.#throwBadMessage(problem, start);
    this.#needsExactValue = true;
    this.#offset = start;
    return this.exactValue();
  }

  #decodeArray(count: number, depth: number): unknown[] {
    this.#checkContainer(count, count, depth);
    const items: unknown[] = [];
    while (items.length < count) items.push(this.#decodeValue(depth, false));
    return items;
  }

  #decodeMap(count: number, depth: number): object {
    this.#checkContainer(count, 2 * count, depth);
    const map: Record<string, unknown> = {};
    for (let i = 0; i < count; i++) {
      const key = this.#decodeValue(depth, true) as string;
      if (key === '__proto__') this.#throwBadMessage('the key __proto__ is not allowed', this.#offset - key.length);
      map[key] = this.#decodeValue(depth, false);
    }
    return map;
  }

  #checkContainer(count: number, bytes_min: number, depth: number): void {
    if (bytes_min > this.#end - this.#offset)
      this.#throwBadMessage(`a declared length of ${count} items exceeds the input`);
    if (depth > LIMITS.depth_max) this.#throwBadMessage(`nested deeper than ${LIMITS.depth_max} levels`);
  }

  #readByte(): number {
    if (this.#offset >= this.#end) throw this.#truncatedError();
    return this.#bytes[this.#offset++] as number;
  }

  #readUnsigned(width: number): number {
    const offset = this.#offset;
    if (width > this.#end - offset) throw this.#truncatedError();
    this.#offset = offset + width;
    const bytes = this.#bytes;
    let value = bytes[offset] as number;
    for (let i = 1; i < width; i++) value = (value << 8) | (bytes[offset + i] as number);
    return value >>> 0;
  }

  #readLength(tag: number): number {
    return tag < 0xc0 ? (FIXED_LENGTHS[tag] as number) : this.#readUnsigned(TAG_WIDTHS[tag] as number);
  }

  #readNumber(tag: number): number {
    return tag >= 0xcc && tag < UINT64_TAG ? this.#readUnsigned(1 << (tag - 0xcc)) : this.#readRareNumber(tag);
  }

  /** Reads the less common number formats, so that `#readNumber` stays small enough to be inlined. */
  #readRareNumber(tag: number): number {
    const width = TAG_WIDTHS[tag] as number;
    if (TAG_KINDS[tag] !== 'number') return Number.NaN;
    if (width === 0) return tag < 0x80 ? tag : tag - 0x100;
    if (tag === 0xcb) return this.#bytes.readDoubleBE(this.skip(width));
    if (tag === 0xca) return this.#bytes.readFloatBE(this.skip(width));
    if (width < 8) return this.#bytes.readIntBE(this.skip(width), width);
    const high = this.#readUnsigned(4);
    return (tag === INT64_TAG ? high | 0 : high) * 2 ** 32 + this.#readUnsigned(4);
  }

  #readText(length: number): string {
    const start = this.skip(length);
    const interned = internAscii(this.#bytes, start, this.#offset);
    if (interned !== undefined) return interned;
    const text = this.#bytes.toString('utf8', start, this.#offset);
    if (this.#needsExactValue === false) this.#needsExactValue = text.includes('\ufffd');
    return text;
  }

  #readView(length: number): Buffer {
    return this.#bytes.subarray(this.skip(length), this.#offset);
  }

  #truncatedError(): FieldError {
    return new FieldError(`${this.#subject} is truncated`);
  }

  #expectedError(expectation: string): FieldError {
    return new FieldError(`expected ${expectation} before byte ${this.#offset} of ${this.#subject}`);
  }

  #throwBadMessage(problem: string, offset = this.#offset): never {
    this.#bytes = EMPTY_BUFFER;
    throw new ConcordError('BAD_MESSAGE', `invalid MessagePack: ${problem}, at byte ${offset}`);
  }
}

/** Ignores a FieldError from a fast path, so that `decode` can report the malformed input. Rethrows other errors. */
export function ignoreFieldError(error: unknown): undefined {
  if (!(error instanceof FieldError)) throw error;
}

function hasLostPrecision(tag: number, value: number): boolean {
  return (tag === UINT64_TAG || tag === INT64_TAG) && !Number.isSafeInteger(value);
}

const INTERNED_BYTES_MAX = 32;
/** The number of slots for interned strings, which must be a power of 2. */
const INTERNED_STRINGS_MAX = 4096;
/** A hash table of recent strings. A collision replaces the older string. */
const internedStrings = new Array<string>(INTERNED_STRINGS_MAX).fill('');

/** Returns a short ASCII string from the intern table, because names repeat. Returns undefined for other strings. */
function internAscii(bytes: Buffer, start: number, end: number): string | undefined {
  const length = end - start;
  if (length > INTERNED_BYTES_MAX) return undefined;
  let hash = length;
  let bits = 0;
  for (let i = start; i < end; i++) {
    const byte = bytes[i] as number;
    bits |= byte;
    hash = (31 * hash + byte) | 0;
  }
  if (bits >= 0x80) return undefined;
  const slot = (hash ^ (hash >>> 12)) & (INTERNED_STRINGS_MAX - 1);
  const cached = internedStrings[slot] as string;
  let isEqual = cached.length === length;
  for (let i = 0; isEqual && i < length; i++) isEqual = cached.charCodeAt(i) === bytes[start + i];
  if (isEqual) return cached;
  const value = bytes.toString('latin1', start, end);
  internedStrings[slot] = value;
  return value;
}
