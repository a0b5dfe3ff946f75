/** Converts any value that an application throws to text. */
import { inspect, types } from 'node:util';

const LENGTH_MAX = 2000;
/** One long field must not hide the others. */
const FIELD_LENGTH_MAX = 100;
const INSPECT_OPTIONS = { compact: true, breakLength: Number.POSITIVE_INFINITY, maxArrayLength: 10 } as const;

/** Returns the value's message, else its own text, else its fields, in up to 2,000 characters. Never throws. */
export function describeThrown(value: unknown, fieldLength_max = FIELD_LENGTH_MAX): string {
  const text = attempt(() => ownTextOf(value)) ?? attempt(() => fieldsOf(value, fieldLength_max));
  return text?.slice(0, LENGTH_MAX) ?? 'the thrown value cannot be converted to a string';
}

function ownTextOf(value: unknown): string | undefined {
  const message: unknown = attempt(() => Object(value).message);
  if (typeof message === 'string' && message !== '') return message;
  if (Array.isArray(value)) return undefined;
  const text = String(value);
  return typeof value === 'object' && text.startsWith('[object ') ? undefined : text;
}

/** Nested objects are left out, because a value such as an HTTP response contains the request's credentials. */
function fieldsOf(value: unknown, maxStringLength: number): string {
  const isCollection = attempt(() => Array.isArray(value)) || types.isMap(value) || types.isSet(value);
  return inspect(value, { ...INSPECT_OPTIONS, maxStringLength, depth: isCollection ? 1 : 0 });
}

/** Returns undefined if `read` throws, as the getters and proxies of an application can. */
export function attempt<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}
