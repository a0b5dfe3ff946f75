/** Converts the value that a step has thrown to its stored form, and back for a replay. */

import { encodeValue } from '../../../encoding/user-value.js';
import { ConcordError } from '../../../errors.js';
import { truncateText } from '../../../util/truncate-text.js';

const FIELDS_BYTES_MAX = 2048;
const MESSAGE_LENGTH_MAX = 500;
const CLASSES_MAX = 1000;
/** Deeper objects, such as an HTTP request with its headers, can contain credentials. */
const DEPTH_MAX = 2;

/** `type` is the name of the value's class, or '' for a primitive. */
export interface StoredError {
  readonly type: string;
  readonly value: unknown;
}

/** The built-in classes, and those that steps have thrown in this process. */
const prototypeByType = new Map<string, object | null>(
  [Object, Error, TypeError, RangeError, SyntaxError, AggregateError, ConcordError].map(({ name, prototype }) => [
    name,
    prototype,
  ]),
);

export function toStoredError(error: unknown): StoredError {
  if (typeof error !== 'object' || error === null) return { type: '', value: simplify(error, 0) };
  const type = String(error.constructor?.name || 'Object');
  if (prototypeByType.size < CLASSES_MAX) prototypeByType.set(type, Object.getPrototypeOf(error));
  const value: Record<string, unknown> = {};
  for (const key of new Set(['name', 'message', 'code', ...Object.keys(error), ...gettersOf(error), 'cause', 'errors']))
    try {
      const field = simplify(Reflect.get(error, key), 1);
      if (field !== undefined && encodeValue({ ...value, [key]: field }).length <= FIELDS_BYTES_MAX) value[key] = field;
    } catch {
      // A getter has thrown, or the field cannot be serialized.
    }
  return { type, value };
}

export function hasKnownClass({ type }: StoredError): boolean {
  return type === '' || prototypeByType.has(type);
}

export function restoreError({ type, value }: StoredError): unknown {
  if (type === '' || type === 'Object') return value;
  const error = Object.assign(new Error(String(Object(value).message ?? '')), value);
  return Object.setPrototypeOf(error, prototypeByType.get(type) ?? Error.prototype);
}

/** A getter can read private fields, which a restored error lacks, so its value is stored as a field. */
function gettersOf(value: object): string[] {
  const prototype = Object.getPrototypeOf(value);
  if (prototype === null || prototype === Object.prototype) return [];
  const own = Object.entries(Object.getOwnPropertyDescriptors(prototype)).flatMap(([key, { get }]) => (get ? key : []));
  return [...own, ...gettersOf(prototype)];
}

function simplify(value: unknown, depth: number): unknown {
  if (typeof value === 'string') return truncateText(value, MESSAGE_LENGTH_MAX);
  if (value === null || value instanceof Date || typeof value === 'number' || typeof value === 'boolean') return value;
  if (typeof value !== 'object' || depth >= DEPTH_MAX || ArrayBuffer.isView(value)) return undefined;
  if (Array.isArray(value))
    return value.map((item) => simplify(item, item instanceof Error ? depth : depth + 1) ?? null);
  const fields = [...Object.keys(value), 'message']
    .filter((key) => !key.startsWith('_'))
    .map((key) => [key, simplify(Reflect.get(value, key), depth + 1)]);
  return Object.fromEntries(fields.filter(([, field]) => field !== undefined));
}
