/**
 * Encodes and decodes the protocol's own values. Arrays of scalars, which most requests consist of, take the fast path
 * of writer.ts. msgpack-lite encodes all other values, after a check that rejects what it would change silently (a Map
 * would become {}). Input is untrusted, and msgpack-lite enforces no limits, so reader.ts decodes it.
 */
import { types } from 'node:util';
import type { EncoderOptions, Codec as TypedCodec } from 'msgpack-lite';
// Without its streams: they ask for modules of Node by `require`, which a program lacks that was bundled into one ES module.
// @ts-expect-error: its typings know only the whole.
import msgpack from 'msgpack-lite/lib/browser.js';
import { ConcordError } from './errors.js';
import { LIMITS } from './limits.js';
import { MsgpackReader } from './reader.js';
import { createScratch, MsgpackWriter } from './writer.js';

/** The parts of msgpack-lite that its typings leave out. */
interface LibraryEncoder {
  buffer: Buffer | undefined;
  buffers: Buffer[] | undefined;
  start: number;
  offset: number;
  libraryEncode(value: unknown): void;
  read(): Buffer;
}
interface Codec extends TypedCodec {
  extPackers: unknown;
  encode(encoder: LibraryEncoder, value: unknown): void;
}
const { Encoder, createCodec } = msgpack as {
  readonly Encoder: new (options: EncoderOptions) => LibraryEncoder;
  readonly createCodec: () => Codec;
};

/** A larger encode buffer is dropped after its use. */
const RETAINED_BUFFER_BYTES_MAX = 65_536;

const codec = createCodec();
// Packers are looked up by the name of a value's constructor: in a plain object, {constructor: {name: 'toString'}} would find one.
codec.extPackers = Object.create(null);
// Every value passes here, also those within others. What is a Uint8Array and no Buffer would become a map of digits.
const libraryEncode = codec.encode;
codec.encode = (target, value) => libraryEncode(target, asBuffer(value));
const encoder = new Encoder({ codec });
const scratch = createScratch();
const reader = new MsgpackReader('the value');

/**
 * The MessagePack bytes of `value`, in memory of their own. Holds null, booleans, numbers, strings, Buffers, arrays and plain
 * objects of these. What is undefined in an object is left out, and null in an array, as in JSON.
 * @throws ConcordError INVALID that names what cannot be carried (see `checkEncodable`)
 */
export function encode(value: unknown): Buffer {
  const writer = new MsgpackWriter(scratch);
  if (writer.tryValue(value)) return writer.copy();
  checkRoot(value);
  return Buffer.from(encodeWithLibrary(undefinedAt === '' ? value : stripUndefined(value)));
}

/** As `encode`, unchecked, and into memory that the next call writes over: for what is copied on at once. */
export function encodeBorrowed(value: unknown): Buffer {
  const writer = new MsgpackWriter(scratch);
  return writer.tryValue(value) ? writer.view() : encodeWithLibrary(value);
}

function encodeWithLibrary(value: unknown): Buffer {
  encoder.start = 0;
  encoder.offset = 0;
  try {
    encoder.libraryEncode(value);
    return encoder.read();
  } catch (error) {
    // What was written of this value would come out in front of the next one.
    if (encoder.buffers !== undefined) encoder.buffers.length = 0;
    throw new ConcordError('INVALID', `cannot encode the value as MessagePack: ${(error as Error).message}`);
  } finally {
    if (encoder.buffer !== undefined && encoder.buffer.length > RETAINED_BUFFER_BYTES_MAX) encoder.buffer = undefined;
  }
}

/** A Uint8Array of any realm as a Buffer of the same memory; every other value as it is. */
export function asBuffer(value: unknown): unknown {
  if (typeof value !== 'object' || !types.isUint8Array(value) || Buffer.isBuffer(value)) return value;
  return Buffer.from(value.buffer, value.byteOffset, value.byteLength);
}

/**
 * The value in `bytes`, sharing no memory with them.
 * @throws ConcordError BAD_MESSAGE, with the offset, unless they are exactly one value within the limits of depth and
 * items, without extension types, integers beyond 2^53 - 1, keys other than strings, or the key `__proto__`
 */
export function decode(bytes: Buffer): unknown {
  return reader.decode(bytes);
}

/**
 * Returns when `value` arrives as it is. @throws ConcordError INVALID for undefined, functions, symbols, BigInt, strings
 * with half a surrogate pair, objects that are not plain (Map, Set, Date, ...), the key `__proto__`, cycles or nesting deeper than
 * LIMITS.depth_max; TOO_BIG for more than LIMITS.items_max items
 */
export function checkEncodable(value: unknown): void {
  checkRoot(value);
  if (undefinedAt !== '') throwUnencodable('undefined', 'use null', undefinedAt);
}

/** Refuses what `encode` cannot carry, and notes where something is undefined. */
function checkRoot(value: unknown): void {
  path.length = 0;
  undefinedAt = '';
  if (checkValue(value, 0) > LIMITS.items_max)
    throw new ConcordError('TOO_BIG', `cannot encode a value of more than ${LIMITS.items_max} items`);
}

/** Keys and positions that lead to the value under check, for the error. One check runs at a time. */
const path: (string | number)[] = [];
/** Where in it the first undefined stands; '' when there is none. */
let undefinedAt = '';

/** Keys that set a prototype, or by which msgpack-lite would take a plain object for one of its own. */
const RESERVED_KEYS = new Set(['__proto__', '_isUint64BE', '_isInt64BE']);

/** Checks one value; `before` items were counted already. Returns the count with this value and what is in it. */
function checkValue(value: unknown, priorItems: number): number {
  switch (typeof value) {
    case 'boolean':
    // Beyond 32 bits any number travels as the float64 that it is here.
    case 'number':
      break;
    case 'string':
      checkText(value);
      break;
    case 'object':
      if (value === null || types.isUint8Array(value)) break;
      if (path.length === LIMITS.depth_max)
        throwUnencodable('a value', `it is circular, or nested deeper than ${LIMITS.depth_max} levels`);
      return Array.isArray(value) ? checkArray(value, priorItems + 1) : checkObject(value, priorItems + 1);
    case 'undefined':
      if (path.length === 0) throwUnencodable('undefined', 'use null');
      undefinedAt ||= ` at ${path.join('.')}`;
      break;
    default:
      throwUnencodable(`a ${typeof value}`);
  }
  return priorItems + 1;
}

function checkArray(value: readonly unknown[], priorItems: number): number {
  let items = priorItems;
  for (let i = 0; i < value.length && items <= LIMITS.items_max; i++) {
    path.push(i);
    items = checkValue(value[i], items);
    path.pop();
  }
  return items;
}

function checkObject(value: object, priorItems: number): number {
  if (!isPlainObject(value)) throwUnencodable(`a ${className(value)}`, 'use a plain object');
  let items = priorItems;
  for (const [key, child] of Object.entries(value)) {
    if (items > LIMITS.items_max) break;
    path.push(key);
    if (RESERVED_KEYS.has(key)) throwUnencodable(`the key ${key}`);
    checkText(key);
    items = checkValue(child, items + 1);
    path.pop();
  }
  return items;
}

/** Each realm (a vm context, a test under Jest) has an Object.prototype of its own. */
export function isPlainObject(value: object): boolean {
  const prototype: unknown = Object.getPrototypeOf(value);
  if (prototype === Object.prototype || prototype === null) return true;
  return Object.getPrototypeOf(prototype) === null && Object.hasOwn(prototype as object, 'isPrototypeOf');
}

function checkText(text: string): void {
  if (/\p{Surrogate}/u.test(text)) throwUnencodable('a string with an unpaired surrogate');
}

function className(value: object): string {
  const name: unknown = value.constructor?.name;
  return typeof name === 'string' && name !== '' ? name : 'class instance';
}

/** The same value as JSON would carry it. */
function stripUndefined(value: unknown): unknown {
  if (value === undefined) return null;
  if (typeof value !== 'object' || value === null || types.isUint8Array(value)) return value;
  if (Array.isArray(value)) return Array.from(value, stripUndefined);
  const entries = Object.entries(value).filter(([, child]) => child !== undefined);
  return Object.fromEntries(entries.map(([key, child]) => [key, stripUndefined(child)]));
}

function throwUnencodable(
  subject: string,
  advice?: string,
  location = path.length === 0 ? '' : ` at ${path.join('.')}`,
): never {
  throw new ConcordError('INVALID', `cannot encode ${subject}${location}${advice === undefined ? '' : `: ${advice}`}`);
}
