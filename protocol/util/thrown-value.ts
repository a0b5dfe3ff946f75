/** Converts any value that an application throws to text. */
import { inspect, types } from 'node:util';
import { truncateText } from './truncate-text.js';

const LENGTH_MAX = 2000;
/** One long field must not hide the others. */
const FIELD_LENGTH_MAX = 100;
/** A custom inspector, such as that of `Headers`, ignores the depth limit. */
const INSPECT_OPTIONS = {
  compact: true,
  breakLength: Number.POSITIVE_INFINITY,
  maxArrayLength: 10,
  maxStringLength: FIELD_LENGTH_MAX,
  customInspect: false,
} as const;
/** A field or a Map entry whose value is a string, as `inspect` prints it. */
const TEXT_FIELD = /(\w{1,64}|'[\w.-]{1,64}')(: | => )(['"`])(?:\\.|(?!\3)[^\\])*\3/g;
const CREDENTIAL_NAME = /secret|token|passw|authorization|cookie|credential|(api|access|private).?key/i;

/** Returns the value's message, else its own text, else its fields, in up to 2,000 characters. Never throws. */
export function describeThrown(value: unknown): string {
  const text = attempt(() => ownTextOf(value)) ?? attempt(() => fieldsOf(value));
  return truncateText(text ?? 'the thrown value cannot be converted to a string', LENGTH_MAX);
}

/** Returns the value's message, else its own text, else undefined. */
export function ownTextOf(value: unknown): string | undefined {
  const message: unknown = attempt(() => Object(value).message);
  if (typeof message === 'string' && message !== '') return message;
  if (Array.isArray(value)) return undefined;
  const text = String(value);
  return typeof value === 'object' && text.startsWith('[object ') ? undefined : text;
}

/** Nested objects are left out, because a value such as an HTTP response contains the request's credentials. */
function fieldsOf(value: unknown): string {
  // The status of a fetch response is not an own field.
  if (String(Object(value)[Symbol.toStringTag]) === 'Response')
    return `Response ${fieldsOf({ status: (value as Response).status })}`;
  const isCollection = attempt(() => Array.isArray(value)) || types.isMap(value) || types.isSet(value);
  const text = inspect(value, { ...INSPECT_OPTIONS, depth: isCollection ? 1 : 0 });
  return text
    .slice(0, 2 * LENGTH_MAX)
    .replace(TEXT_FIELD, (field, name, separator) =>
      CREDENTIAL_NAME.test(name) ? `${name}${separator}[redacted]` : field,
    );
}

/** Returns undefined if `read` throws, as the getters and proxies of an application can. */
export function attempt<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}
