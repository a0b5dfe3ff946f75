/**
 * The value in the body of a message, whoever wrote it. Clients in other languages put in what this protocol's own messages never hold:
 * integers of 64 bits, timestamps, maps with numbers as keys. No body is refused here, for then the message would be lost: what JavaScript can
 * hold exactly arrives as that, any other body as its bytes.
 */
import { isUtf8 } from 'node:buffer';
import { decode } from './codec.js';

/** Deeper values are left as bytes: each level takes some of the stack. */
const DEPTH_MAX = 500;
const TIMESTAMP = -1;
/** Last millisecond that a Date holds, either way. */
const DATE_MS_MAX = 8.64e15;

/** The value in `body`, with BigInt, Date and Map where it takes them; a copy of `body` itself where nothing holds it exactly. */
export function bodyValue(body: Buffer): unknown {
  const plain = decoded(body);
  if (plain !== undefined) return plain;
  try {
    const reader = new BodyReader(body);
    const value = reader.value(0);
    if (reader.left === 0) return value;
  } catch (error) {
    if (!(error instanceof Inexact) && !(error instanceof RangeError)) throw error;
  }
  return Buffer.from(body);
}

/** As `bodyValue`, but a value that contains a BigInt or a Map, which `encodeValue` rejects, is left as its bytes. */
export function plainBodyValue(body: Buffer): unknown {
  const value = bodyValue(body);
  return hasForeignType(value) ? Buffer.from(body) : value;
}

function hasForeignType(value: unknown): boolean {
  if (typeof value === 'bigint' || value instanceof Map) return true;
  if (typeof value !== 'object' || value === null || Buffer.isBuffer(value)) return false;
  return Object.values(value).some(hasForeignType);
}

/** What the codec makes of it; undefined when it refuses it, or would change it. */
function decoded(body: Buffer): unknown {
  try {
    const value = decode(body);
    return hasReplacement(value) && !isExact(body) ? undefined : value;
  } catch {
    return undefined;
  }
}

/** The codec puts U+FFFD where a text is no UTF-8. */
function hasReplacement(value: unknown): boolean {
  if (typeof value === 'string') return value.includes('\ufffd');
  if (typeof value !== 'object' || value === null || Buffer.isBuffer(value)) return false;
  return Object.entries(value).some(([key, inside]) => key.includes('\ufffd') || hasReplacement(inside));
}

function isExact(body: Buffer): boolean {
  try {
    new BodyReader(body).value(0);
    return true;
  } catch {
    return false;
  }
}

/** JavaScript has no value for it. */
class Inexact extends Error {}

/** Reads any MessagePack value. Throws Inexact or a RangeError (bytes that are not there) for what cannot be held or is none. */
class BodyReader {
  readonly #bytes: Buffer;
  #at = 0;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  /** Bytes that have not been read. */
  get left(): number {
    return this.#bytes.length - this.#at;
  }

  value(depth: number): unknown {
    if (depth > DEPTH_MAX) throw new Inexact();
    const lead = this.#unsigned(1);
    if (lead < 0x80) return lead;
    if (lead < 0x90) return this.#map(lead & 0x0f, depth);
    if (lead < 0xa0) return this.#array(lead & 0x0f, depth);
    if (lead < 0xc0) return this.#text(lead & 0x1f);
    if (lead >= 0xe0) return lead - 0x100;
    switch (lead) {
      case 0xc0:
        return null;
      case 0xc2:
        return false;
      case 0xc3:
        return true;
      case 0xc4:
      case 0xc5:
      case 0xc6:
        return Buffer.from(this.#take(this.#unsigned(1 << (lead - 0xc4))));
      case 0xc7:
      case 0xc8:
      case 0xc9:
        return this.#extension(this.#unsigned(1 << (lead - 0xc7)));
      case 0xca:
        return this.#take(4).readFloatBE();
      case 0xcb:
        return this.#take(8).readDoubleBE();
      case 0xcc:
      case 0xcd:
      case 0xce:
        return this.#unsigned(1 << (lead - 0xcc));
      case 0xcf:
        return exact(this.#take(8).readBigUInt64BE());
      case 0xd0:
      case 0xd1:
      case 0xd2: {
        const width = 1 << (lead - 0xd0);
        return this.#take(width).readIntBE(0, width);
      }
      case 0xd3:
        return exact(this.#take(8).readBigInt64BE());
      case 0xd4:
      case 0xd5:
      case 0xd6:
      case 0xd7:
      case 0xd8:
        return this.#extension(1 << (lead - 0xd4));
      case 0xd9:
      case 0xda:
      case 0xdb:
        return this.#text(this.#unsigned(1 << (lead - 0xd9)));
      case 0xdc:
      case 0xdd:
        return this.#array(this.#unsigned(2 << (lead - 0xdc)), depth);
      case 0xde:
      case 0xdf:
        return this.#map(this.#unsigned(2 << (lead - 0xde)), depth);
      default:
        throw new Inexact();
    }
  }

  #array(length: number, depth: number): unknown[] {
    // Not allocated ahead: a length that is only claimed costs nothing.
    const items: unknown[] = [];
    for (let i = 0; i < length; i++) items.push(this.value(depth + 1));
    return items;
  }

  /** A plain object when all keys are texts, else a Map. */
  #map(length: number, depth: number): object {
    const entries = new Map<unknown, unknown>();
    for (let i = 0; i < length; i++) entries.set(this.value(depth + 1), this.value(depth + 1));
    // A key that came twice.
    if (entries.size < length) throw new Inexact();
    const isPlain = [...entries.keys()].every((key) => typeof key === 'string' && key !== '__proto__');
    return isPlain ? (Object.fromEntries(entries) as object) : entries;
  }

  #text(length: number): string {
    const bytes = this.#take(length);
    if (!isUtf8(bytes)) throw new Inexact();
    return bytes.toString();
  }

  /** A time is the one extension that MessagePack itself defines. */
  #extension(length: number): Date {
    const type = this.#take(1).readInt8();
    const bytes = this.#take(length);
    if (type !== TIMESTAMP) throw new Inexact();
    if (length === 4) return dateOf(BigInt(bytes.readUInt32BE()), 0);
    if (length === 8) {
      const both = bytes.readBigUInt64BE();
      return dateOf(both & 0x3_ffff_ffffn, Number(both >> 34n));
    }
    if (length === 12) return dateOf(bytes.readBigInt64BE(4), bytes.readUInt32BE());
    throw new Inexact();
  }

  #unsigned(width: number): number {
    return this.#take(width).readUIntBE(0, width);
  }

  #take(length: number): Buffer {
    if (length > this.left) throw new RangeError('cut short');
    this.#at += length;
    return this.#bytes.subarray(this.#at - length, this.#at);
  }
}

function exact(integer: bigint): number | bigint {
  const number = Number(integer);
  return Number.isSafeInteger(number) ? number : integer;
}

/** A Date holds whole milliseconds. */
function dateOf(seconds: bigint, nanoseconds: number): Date {
  const ms = Number(seconds) * 1000 + nanoseconds / 1_000_000;
  if (nanoseconds % 1_000_000 !== 0 || Math.abs(ms) > DATE_MS_MAX) throw new Inexact();
  return new Date(ms);
}
