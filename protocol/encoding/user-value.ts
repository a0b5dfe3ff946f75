/**
 * Encodes the values of applications (jobs, results, progress, cache values) as MessagePack. `decodeBody` decodes them.
 * The rules are those of JSON.stringify, except that bytes, dates and non-finite numbers keep their type, and that a
 * value is rejected if JSON would silently lose its contents. The protocol's own messages use the stricter `encode`.
 */
import { types } from 'node:util';
import { ConcordError } from '../errors.js';
import { LIMITS } from '../limits.js';
import { describeThrown } from '../util/thrown-value.js';
import { isPlainObject } from './codec.js';
import { createScratchBuffer, INPUT_BYTES_MAX, MsgpackWriter } from './writer.js';

/** What to store instead of an unsupported type, by type name. */
const ADVICE_BY_TYPE: Readonly<Record<string, string>> = {
  Map: 'use Object.fromEntries(map) or [...map]',
  Set: 'use [...set]',
  Error: 'use a plain object, such as { message: error.message }',
  Promise: 'await it first',
  'JSON.rawJSON() value': 'use JSON.parse(value.rawJSON), or a string for a number that would lose digits',
  stream: 'read it with buffer() of node:stream/consumers, or upload it with files.put()',
  ArrayBuffer: 'use Buffer.from(arrayBuffer)',
};

/** The reusable encoder. Undefined while in use, because a getter or `toJSON` can call `encodeValue` reentrantly. */
let idleEncoder: ValueEncoder | undefined;

/** Encodes a user value. @throws ConcordError INVALID with the unsupported part's path; TOO_BIG */
export function encodeValue(value: unknown): Buffer {
  const encoder = idleEncoder ?? new ValueEncoder();
  idleEncoder = undefined;
  const bytes = encoder.encode(value);
  idleEncoder = encoder;
  return bytes;
}

/**
 * Returns what encoding and decoding would return, but without their limits: on size, depth, text, dates and keys.
 * Returns undefined for a value that JSON omits. An object that occurs repeatedly is copied once, because its
 * occurrences can be exponential in the size of the input. @throws Error for an unsupported type or a cycle
 */
export function copyAsStored(root: unknown): unknown {
  const copies = new Map<object, unknown>();
  const copy = (input: unknown, key: string | number): unknown => {
    const value = toJsonValue(input, key);
    if (isOmitted(value)) return undefined;
    if (typeof value === 'bigint') throw new TypeError('a BigInt cannot be stored');
    if (typeof value !== 'object' || value === null) return value;
    if (!copies.has(value)) copies.set(value, copyObject(value));
    return copies.get(value);
  };
  const copyObject = (value: object): unknown => {
    if (Array.isArray(value)) return Array.from(value, (item, i) => copy(item, i) ?? null);
    if (types.isUint8Array(value)) return Buffer.from(value);
    if (types.isDate(value)) return new Date(value.getTime());
    const entries = Object.entries(value).map(([name, field]) => [name, copy(field, name)]);
    const fields = entries.filter(([, field]) => field !== undefined);
    if ((!isPlainData(value) && findOpaqueType(value)) || (fields.length === 0 && hasHiddenData(value)))
      throw new TypeError('the type cannot be stored');
    return Object.fromEntries(fields);
  };
  return copy(root, '');
}

/** Encodes one value at a time. It must not be reused after it has thrown. */
class ValueEncoder {
  readonly #scratch = createScratchBuffer();
  #writer = this.#createWriter();
  /** The keys and indexes that lead to the current value. */
  readonly #path: (string | number)[] = [];
  /** The arrays and objects that contain the current value. */
  readonly #ancestors: object[] = [];
  #itemCount = 0;
  /** Distinguishes this encoder's errors from those that the application's getters and `toJSON` methods throw. */
  #hasThrown = false;

  encode(input: unknown): Buffer {
    try {
      const fastWriter = this.#createWriter();
      if (fastWriter.tryValue(input)) return fastWriter.copy();
    } catch {
      // The value is too large, or an array has a getter that throws. The slow path below reports that.
    }
    this.#itemCount = 0;
    try {
      const value = toJsonValue(input, '');
      if (isOmitted(value)) this.#throwUnsupported(value === undefined ? 'undefined' : `a ${typeof value}`, 'use null');
      this.#write(value);
    } catch (cause) {
      if (this.#hasThrown || (cause instanceof ConcordError && cause.code === 'TOO_BIG')) throw cause;
      const advice = `its getter or toJSON threw: ${describeThrown(cause)}`;
      throw Object.assign(this.#createError('the value', advice), { cause });
    }
    const bytes = this.#writer.copy();
    this.#writer = this.#createWriter();
    return bytes;
  }

  #createWriter(): MsgpackWriter {
    return new MsgpackWriter(this.#scratch, 0, INPUT_BYTES_MAX);
  }

  #write(value: unknown): void {
    if (++this.#itemCount > LIMITS.items_max) {
      this.#hasThrown = true;
      const message = `cannot store a value of more than ${LIMITS.items_max} items (each key and value counts): pass it as JSON text or a Buffer, or split it`;
      throw new ConcordError('TOO_BIG', message);
    }
    if (typeof value === 'string') this.#writeString(value);
    else if (typeof value === 'number') this.#writer.number(value);
    else if (typeof value === 'boolean') this.#writer.flag(value);
    else if (typeof value === 'bigint') this.#throwUnsupported('a BigInt', 'convert it to a string or a number');
    else if (typeof value !== 'object' || value === null) this.#writer.nil();
    else if (Array.isArray(value)) this.#writeArray(value);
    else if (isPlainData(value)) this.#writeObject(value);
    else if (types.isUint8Array(value)) this.#writer.bytes(value);
    else if (types.isDate(value)) this.#writeDate(value);
    else this.#writeInstance(value);
  }

  #writeString(text: string): void {
    if (!this.#writer.tryText(text))
      this.#throwUnsupported('a string with an unpaired surrogate', 'UTF-8 cannot represent it; use toWellFormed()');
  }

  #writeDate(date: Date): void {
    const ms = date.getTime();
    if (Number.isNaN(ms)) this.#throwUnsupported('an invalid Date', 'use a valid Date or null');
    this.#writer.timestamp(ms);
  }

  #writeArray(array: readonly unknown[]): void {
    const depth = this.#enter(array);
    const { length } = array;
    this.#writer.array(length);
    for (let i = 0; i < length; i++) {
      this.#path[depth] = i;
      this.#write(toJsonValue(array[i], i));
    }
    this.#leave();
  }

  #writeInstance(instance: object): void {
    const type = findOpaqueType(instance);
    if (type !== undefined)
      this.#throwUnsupported(
        `${/^[AEIO]/.test(type) ? 'an' : 'a'} ${type}`,
        ADVICE_BY_TYPE[type] ?? 'convert it to plain data',
      );
    this.#writeObject(instance);
  }

  #writeObject(object: object): void {
    const depth = this.#enter(object);
    const keys = Object.keys(object);
    const start = this.#writer.position;
    this.#writer.map(keys.length);
    let count = 0;
    for (const key of keys) {
      this.#path[depth] = key;
      const value = toJsonValue((object as Record<string, unknown>)[key], key);
      if (isOmitted(value)) continue;
      if (key === '__proto__') this.#throwUnsupported('the key __proto__', 'rename it');
      this.#write(key);
      this.#write(value);
      count++;
    }
    if (count < keys.length) this.#writer.shrinkMap(start, keys.length, count);
    this.#leave();
    if (count === 0 && hasHiddenData(object))
      this.#throwUnsupported(
        isPlainObject(object) ? 'an object' : `an instance of ${object.constructor?.name || 'a class'}`,
        'it has no enumerable fields of its own, so it would become {}; pass a plain object, or define toJSON',
      );
  }

  /** Enters an array or object. Returns the position in `#path` for the container's keys. */
  #enter(container: object): number {
    if (this.#ancestors.includes(container))
      this.#throwUnsupported('a circular reference', 'remove it, or define toJSON');
    if (this.#ancestors.length === LIMITS.depth_max)
      this.#throwUnsupported('the value', `it is nested deeper than ${LIMITS.depth_max} levels`);
    this.#ancestors.push(container);
    return this.#path.push('') - 1;
  }

  #leave(): void {
    this.#ancestors.pop();
    this.#path.pop();
  }

  #throwUnsupported(subject: string, advice: string): never {
    this.#hasThrown = true;
    throw this.#createError(subject, advice);
  }

  #createError(subject: string, advice: string): ConcordError {
    const path = this.#path.join('.');
    const location = this.#path.length === 0 ? '' : ` at ${path}`;
    return new ConcordError('INVALID', `cannot store ${subject}${location}: ${advice}`, { details: { path } });
  }
}

/** Applies `toJSON` and unwraps boxed primitives, as JSON.stringify does. */
function toJsonValue(input: unknown, key: string | number): unknown {
  if (typeof input === 'object' ? input === null : typeof input !== 'bigint' && typeof input !== 'function')
    return input;
  const { toJSON } = input as { readonly toJSON?: unknown };
  const value: unknown = typeof toJSON === 'function' && usesToJson(input) ? toJSON.call(input, String(key)) : input;
  if (typeof value !== 'object' || value === null || Array.isArray(value) || isPlainObject(value)) return value;
  return types.isBoxedPrimitive(value) ? value.valueOf() : value;
}

/**
 * Bytes and dates keep their type. Release 0.2.0 ignored `toJSON` on arrays, and on plain objects unless it was
 * enumerable; such values must keep their bytes, because `cas` compares bytes.
 */
function usesToJson(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return true;
  if (Array.isArray(value) || types.isUint8Array(value) || types.isDate(value)) return false;
  return !isPlainObject(value) || Object.prototype.propertyIsEnumerable.call(value, 'toJSON');
}

function isPlainData(value: object): boolean {
  return Object.getPrototypeOf(value) === Object.prototype || (isPlainObject(value) && !JSON.isRawJSON(value));
}

/** JSON omits these values from an object, and writes null for them in an array. */
function isOmitted(value: unknown): boolean {
  return value === undefined || typeof value === 'function' || typeof value === 'symbol';
}

/** For an object of which no field is stored: true if it can have other data. No code can see private state. */
function hasHiddenData(object: object): boolean {
  const fields = Object.values(object);
  if (Reflect.ownKeys(object).length > fields.length) return true;
  const members: PropertyDescriptor[] = [];
  let [hasBehavior, canHideData] = [false, false];
  for (let heir = object; !isPlainObject(heir); heir = Object.getPrototypeOf(heir)) {
    const prototype: object = Object.getPrototypeOf(heir);
    for (const [name, member] of Object.entries(Object.getOwnPropertyDescriptors(prototype)))
      if (name !== 'constructor') members.push(member);
    const source = String(prototype.constructor);
    // The source of a class without this character declares no private field.
    hasBehavior ||= members.length > 0 || fields.length > 0 || source.includes('#');
    // Only a constructor can put data into a closure, or into the WeakMap of a compiled private field.
    canHideData ||= !source.startsWith('class') || /(?<![\w'"`])#[\p{ID_Start}_$]|\bconstructor\W*\(/u.test(source);
  }
  // A getter or an inherited value is data. Fields that are undefined show where a class with methods keeps its data.
  return (
    members.some(({ value }) => typeof value !== 'function') ||
    (hasBehavior && canHideData && !fields.includes(undefined))
  );
}

/** The type name of an instance whose contents are not in enumerable properties; undefined for other instances. */
function findOpaqueType(instance: object): string | undefined {
  if (JSON.isRawJSON(instance)) return 'JSON.rawJSON() value';
  if (types.isMap(instance)) return 'Map';
  if (types.isSet(instance)) return 'Set';
  if (types.isNativeError(instance) || instance instanceof Error) return 'Error';
  if (Symbol.asyncIterator in instance) return 'stream';
  if (typeof (instance as Partial<PromiseLike<unknown>>).then === 'function') return 'Promise';
  const tag = Object.prototype.toString.call(instance).slice('[object '.length, -1);
  if (ArrayBuffer.isView(instance) || types.isRegExp(instance)) return tag;
  if (Object.keys(instance).length > 0) return undefined;
  // Built-in classes (URLSearchParams, Blob, WeakMap) have a tag. A collection with private fields is iterable.
  if (tag !== 'Object') return tag;
  return Symbol.iterator in instance ? instance.constructor?.name || 'iterable' : undefined;
}
