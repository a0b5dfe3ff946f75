/**
 * Most values that travel are small: integers, short names and bytes, in arrays. They are written and read by hand, as by msgpack-lite and several times
 * faster. Whatever else a value holds, codec.ts sees to it.
 */
import { LIMITS } from './limits.js';
import { BYTES_HEAD_MAX, copyOf, putBytes, putCount, putFlag, putInteger } from './put.js';
import { shortAscii } from './reader.js';

/** What is written lies here until it is copied. Each item takes a byte, so nothing that fits has too many. */
const ROOM = Buffer.allocUnsafeSlow(LIMITS.items_max);
/** Longest text that is written by hand: for longer ones a loop is not faster. */
const TEXT_MAX = 31;
/** Most that one item takes besides its bytes: a lead byte and a float. */
const HEAD_BYTES_MAX = Math.max(9, BYTES_HEAD_MAX, 1 + TEXT_MAX);
/** So deep a value is left to the codec. It nests no deeper than `depth_max` either. */
const DEPTH_MAX = Math.min(8, LIMITS.depth_max);
/** In place of a position: there is something that is not simple. */
const NOT_SIMPLE = -1;

/** The bytes of a simple value, in memory of their own; undefined for every other one. */
export function encodeSimple(value: unknown): Buffer | undefined {
  const length = put(0, value, 0);
  return length === NOT_SIMPLE ? undefined : copyOf(ROOM, 0, length);
}

/** The same in memory that the next call writes over. */
export function encodeSimpleBorrowed(value: unknown): Buffer | undefined {
  const length = put(0, value, 0);
  return length === NOT_SIMPLE ? undefined : ROOM.subarray(0, length);
}

/** The simple value that fills `bytes`, sharing no memory with them; undefined for whatever else they hold, well formed or not. */
export function decodeSimple(bytes: Buffer): unknown {
  if (bytes.length > ROOM.length) return undefined;
  next = 0;
  const value = take(bytes, 0);
  return next === bytes.length ? value : undefined;
}

/** Puts a value at a place of the room. Returns where the next one goes. */
function put(at: number, value: unknown, depth: number): number {
  if (at + HEAD_BYTES_MAX > ROOM.length) return NOT_SIMPLE;
  if (typeof value === 'number')
    return value >= 0 && Number.isSafeInteger(value) ? putInteger(ROOM, at, value) : NOT_SIMPLE;
  if (typeof value === 'string') return putShort(at, value);
  if (typeof value === 'boolean') return putFlag(ROOM, at, value);
  if (value === null) {
    ROOM[at] = 0xc0;
    return at + 1;
  }
  if (Array.isArray(value)) return putArray(at, value, depth);
  if (!Buffer.isBuffer(value) || at + HEAD_BYTES_MAX + value.length > ROOM.length) return NOT_SIMPLE;
  return putBytes(ROOM, at, value);
}

function putArray(at: number, items: readonly unknown[], depth: number): number {
  if (depth === DEPTH_MAX) return NOT_SIMPLE;
  let end = putCount(ROOM, at, items.length);
  for (let i = 0; i < items.length && end !== NOT_SIMPLE; i++) end = put(end, items[i], depth + 1);
  return end;
}

function putShort(at: number, text: string): number {
  if (text.length > TEXT_MAX) return NOT_SIMPLE;
  ROOM[at] = 0xa0 + text.length;
  for (let i = 0; i < text.length; i++) {
    const code = text.charCodeAt(i);
    if (code >= 0x80) return NOT_SIMPLE;
    ROOM[at + 1 + i] = code;
  }
  return at + 1 + text.length;
}

/** Where the next value is read. One is decoded at a time. */
let next = 0;

function take(bytes: Buffer, depth: number): unknown {
  if (next >= bytes.length) return undefined;
  const lead = bytes[next++] as number;
  if (lead < 0x80) return lead;
  if (lead >> 4 === 9) return takeArray(bytes, lead & 0x0f, depth);
  if (lead >> 5 === 5) return has(bytes, lead & 0x1f) ? takeShort(bytes, lead & 0x1f) : undefined;
  switch (lead) {
    case 0xc0:
      return null;
    case 0xc2:
      return false;
    case 0xc3:
      return true;
    case 0xc4:
    case 0xc5:
      return takeBytes(bytes, takeUnsigned(bytes, lead - 0xc3));
    case 0xcc:
    case 0xcd:
    case 0xce:
      return takeUnsigned(bytes, 1 << (lead - 0xcc));
    case 0xdc:
      return takeArray(bytes, takeUnsigned(bytes, 2), depth);
    default:
      return undefined;
  }
}

function takeArray(bytes: Buffer, count: number | undefined, depth: number): unknown[] | undefined {
  if (count === undefined || depth === DEPTH_MAX) return undefined;
  const items: unknown[] = [];
  while (items.length < count) {
    const item = take(bytes, depth + 1);
    if (item === undefined) return undefined;
    items.push(item);
  }
  return items;
}

function takeUnsigned(bytes: Buffer, width: number): number | undefined {
  if (!has(bytes, width)) return undefined;
  let value = 0;
  for (let left = width; left > 0; left--) value = (value << 8) | (bytes[next++] as number);
  return value >>> 0;
}

function takeShort(bytes: Buffer, length: number): string | undefined {
  next += length;
  return shortAscii(bytes, next - length, next);
}

function takeBytes(bytes: Buffer, length: number | undefined): Buffer | undefined {
  if (length === undefined || !has(bytes, length)) return undefined;
  next += length;
  return copyOf(bytes, next - length, next);
}

function has(bytes: Buffer, length: number): boolean {
  return length <= bytes.length - next;
}
