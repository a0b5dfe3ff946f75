/**
 * Encodes and decodes the protocol's own values. Arrays of scalars, which most requests consist of, take the fast path
 * of `MsgpackWriter`. msgpack-lite encodes all other values, after a check that rejects what it would change silently
 * (a Map would become {}). Input is untrusted, and msgpack-lite enforces no limits, so `MsgpackReader` decodes it.
 */
import { types } from 'node:util';
import type { EncoderOptions, Codec as TypedCodec } from 'msgpack-lite';
// msgpack-lite's browser build omits streams, which use `require` and so fail in an app bundled as an ES module.
// @ts-expect-error: its typings know only the whole.
import msgpack from 'msgpack-lite/lib/browser.js';
import { ConcordError } from '../errors.js';
import { LIMITS } from '../limits.js';
import { MsgpackReader } from './reader.js';
import { createScratchBuffer, encodeBinaryHeader, MsgpackWriter } from './writer.js';

/** The parts of msgpack-lite that its typings leave out. */
interface MsgpackLiteEncoder {
  buffer: Buffer | undefined;
  buffers: Buffer[] | undefined;
  start: number;
  offset: number;
  write(value: unknown): void;
  read(): Buffer;
}
interface Codec extends TypedCodec {
  extPackers: unknown;
  encode(encoder: MsgpackLiteEncoder, value: unknown): void;
}
const { Encoder, createCodec } = msgpack as {
  readonly Encoder: new (options: EncoderOptions) => MsgpackLiteEncoder;
  readonly createCodec: () => Codec;
};

const RETAINED_BUFFER_BYTES_MAX = 65_536;

const codec = createCodec();
// msgpack-lite finds packers by constructor name. With a prototype, {constructor: {name: 'toString'}} would match.
codec.extPackers = Object.create(null);
// This hook also sees nested values. Without it, a Uint8Array that is not a Buffer would be encoded as a map.
const msgpackLiteEncode = codec.encode;
codec.encode = (target, value) => msgpackLiteEncode(target, asBuffer(value));
const encoder = new Encoder({ codec });
const scratch = createScratchBuffer();
const reader = new MsgpackReader('the value');

/**
 * Encodes null, booleans, numbers, strings, Buffers, arrays and plain objects into a new Buffer. As in JSON, undefined
 * is omitted from an object and becomes null in an array.
 * @throws ConcordError INVALID with the path of an unsupported value (see `checkEncodable`)
 */
export function encode(value: unknown): Buffer {
  return encodeUpTo(value, Number.POSITIVE_INFINITY);
}

/** Like `encode`. Arrays that would need more than `bytes_max` fail with TOO_BIG before they are copied whole. */
export function encodeUpTo(value: unknown, bytes_max: number): Buffer {
  const writer = new MsgpackWriter(scratch, 0, bytes_max);
  if (writer.tryValue(value)) return writer.copy();
  checkRootValue(value);
  return Buffer.from(encodeWithMsgpackLite(firstUndefinedPath === '' ? value : stripUndefined(value)));
}

/** Encodes an array as parts that together equal its `encode`. Binary items are not copied: they must be immutable. */
export function encodeInParts(items: readonly unknown[]): Buffer[] {
  const parts = items.flatMap((item) =>
    Buffer.isBuffer(item) ? [encodeBinaryHeader(item.length), item] : [encode(item)],
  );
  return [new MsgpackWriter(scratch).array(items.length).copy(), ...parts];
}

/** Like `encode`, but without checks. The next call overwrites the result, so copy it immediately. */
export function encodeBorrowed(value: unknown): Buffer {
  const writer = new MsgpackWriter(scratch);
  return writer.tryValue(value) ? writer.view() : encodeWithMsgpackLite(value);
}

function encodeWithMsgpackLite(value: unknown): Buffer {
  encoder.start = 0;
  encoder.offset = 0;
  try {
    encoder.write(value);
    return encoder.read();
  } catch (error) {
    // Discard the partial output, which would otherwise precede the next encoded value.
    if (encoder.buffers !== undefined) encoder.buffers.length = 0;
    throw new ConcordError('INVALID', `cannot encode the value as MessagePack: ${(error as Error).message}`);
  } finally {
    if (encoder.buffer !== undefined && encoder.buffer.length > RETAINED_BUFFER_BYTES_MAX) encoder.buffer = undefined;
  }
}

/** Wraps a Uint8Array of any realm in a Buffer without copying. Returns any other value unchanged. */
export function asBuffer(value: unknown): unknown {
  if (typeof value !== 'object' || !types.isUint8Array(value) || Buffer.isBuffer(value)) return value;
  return Buffer.from(value.buffer, value.byteOffset, value.byteLength);
}

/**
 * Decodes exactly one MessagePack value. Each binary in the result has its own memory, and so can be retained.
 * @throws ConcordError BAD_MESSAGE, with the offset, for malformed input, too many levels or items, extension types,
 * integers beyond 2^53 - 1, keys that are not strings, or the key `__proto__`
 */
export function decode(bytes: Buffer): unknown {
  return reader.decode(bytes);
}

/**
 * Like `decode`, for immutable bytes (see `owned-bytes.ts`). A binary that nearly fills their allocation shares it, so
 * the application must not get such a binary while the library still holds `bytes`.
 */
export function decodeShared(bytes: Buffer): unknown {
  return reader.decode(bytes, 'owned');
}

/** Like `decodeShared`, but every binary is a view of `bytes`. A holder that retains one must call `toOwned`. */
export function decodeViews(bytes: Buffer): unknown {
  return reader.decode(bytes, 'view');
}

/**
 * Checks that `value` survives encoding unchanged.
 * @throws ConcordError INVALID for undefined, functions, symbols, BigInt, unpaired surrogates, objects that are not
 * plain (Map, Set, Date, ...), the key `__proto__`, cycles, or nesting deeper than LIMITS.depth_max; TOO_BIG for more
 * than LIMITS.items_max items
 */
export function checkEncodable(value: unknown): void {
  checkRootValue(value);
  if (firstUndefinedPath !== '') throwUnencodable('undefined', 'use null', firstUndefinedPath);
}

/** Rejects values that `encode` does not support, and records the location of the first undefined. */
function checkRootValue(value: unknown): void {
  checkedPath.length = 0;
  firstUndefinedPath = '';
  if (checkValue(value, 0) > LIMITS.items_max)
    throw new ConcordError('TOO_BIG', `cannot encode a value of more than ${LIMITS.items_max} items`);
}

/** The keys and indexes that lead to the value being checked, for errors. Only one check runs at a time. */
const checkedPath: (string | number)[] = [];
/** The location of the first undefined in the checked value, or '' if there is none. */
let firstUndefinedPath = '';

/** Keys that set a prototype, or that make msgpack-lite mistake a plain object for one of its own types. */
const RESERVED_KEYS = new Set(['__proto__', '_isUint64BE', '_isInt64BE']);

/** Checks one value. Returns `priorItems` plus the number of items in the value, including the value itself. */
function checkValue(value: unknown, priorItems: number): number {
  switch (typeof value) {
    case 'boolean':
    // Every number is safe: beyond 32 bits it is encoded as a float64, as JavaScript stores it.
    case 'number':
      break;
    case 'string':
      checkText(value);
      break;
    case 'object':
      if (value === null || types.isUint8Array(value)) break;
      if (checkedPath.length === LIMITS.depth_max)
        throwUnencodable('a value', `it is circular, or nested deeper than ${LIMITS.depth_max} levels`);
      return Array.isArray(value) ? checkArray(value, priorItems + 1) : checkObject(value, priorItems + 1);
    case 'undefined':
      if (checkedPath.length === 0) throwUnencodable('undefined', 'use null');
      firstUndefinedPath ||= ` at ${checkedPath.join('.')}`;
      break;
    default:
      throwUnencodable(`a ${typeof value}`);
  }
  return priorItems + 1;
}

function checkArray(value: readonly unknown[], priorItems: number): number {
  let items = priorItems;
  for (let i = 0; i < value.length && items <= LIMITS.items_max; i++) {
    checkedPath.push(i);
    items = checkValue(value[i], items);
    checkedPath.pop();
  }
  return items;
}

function checkObject(value: object, priorItems: number): number {
  if (!isPlainObject(value)) throwUnencodable(`a ${className(value)}`, 'use a plain object');
  let items = priorItems;
  for (const [key, child] of Object.entries(value)) {
    if (items > LIMITS.items_max) break;
    checkedPath.push(key);
    if (RESERVED_KEYS.has(key)) throwUnencodable(`the key ${key}`);
    checkText(key);
    items = checkValue(child, items + 1);
    checkedPath.pop();
  }
  return items;
}

/** True for a plain object of any realm. A vm context or a Jest test has its own Object.prototype. */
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
  location = checkedPath.length === 0 ? '' : ` at ${checkedPath.join('.')}`,
): never {
  throw new ConcordError('INVALID', `cannot encode ${subject}${location}${advice === undefined ? '' : `: ${advice}`}`);
}
