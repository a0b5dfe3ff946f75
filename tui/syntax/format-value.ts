/** Formats values in command-line syntax, so that a value from a reply can be pasted back as an argument. */
import { escapeHidden } from '../../protocol/util/printable.js';
import { readLiteral } from './json.js';
import { canBeMisread } from './misread-arguments.js';

export { escapeHidden };

/** Returns one line without control characters. Bytes become `hex:00ff`, and strings are quoted if necessary. */
export function formatValue(value: unknown): string {
  if (Buffer.isBuffer(value)) return `hex:${value.toString('hex')}`;
  if (typeof value === 'string') return canOmitQuotes(value) ? value : escapeHidden(JSON.stringify(value));
  return escapeHidden(JSON.stringify(toJson(value)) ?? 'null');
}

/** Renders values for `--raw`: bytes unchanged, strings unquoted, and other values as JSON, one per line. */
export function renderRaw(values: readonly unknown[]): Buffer {
  return Buffer.concat(
    values.map((value) =>
      Buffer.isBuffer(value) ? value : Buffer.from(`${typeof value === 'string' ? value : formatValue(value)}\n`),
    ),
  );
}

/** Formats the name of a queue, lock or other item as one argument of a command. */
export function formatName(name: string): string {
  return /^\w[\w.-]*$/.test(name) ? name : formatValue(name);
}

/** Like `JSON.stringify`, but also escapes the control and invisible characters that JSON allows in a string. */
export function formatJson(value: object): string {
  return escapeHidden(JSON.stringify(value));
}

/**
 * Prepares `value` for JSON.stringify: bytes become {"$bytes": base64} and a date {"$date": ISO 8601}. Keys written by
 * clients in other languages can also contain {"$bigint": digits} and {"$map": [[key, value]...]}.
 */
export function toJson(value: unknown): unknown {
  if (typeof value === 'bigint') return { $bigint: String(value) };
  if (value === null || typeof value !== 'object') return value;
  if (Buffer.isBuffer(value)) return { $bytes: value.toString('base64') };
  if (value instanceof Date) return { $date: value.toISOString() };
  if (value instanceof Map) return { $map: toJson([...value]) };
  if (Array.isArray(value)) return value.map(toJson);
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, toJson(item)]));
}

/** True if `text` parses as the same string without quotes, in plain and call syntax and at the end of a line. */
function canOmitQuotes(text: string): boolean {
  return (
    /^[^\s,()[\]{}"'#@-][^\s,()]*$/.test(text) &&
    !text.startsWith('hex:') &&
    escapeHidden(text) === text &&
    readLiteral(text) === undefined &&
    !/^\d/.test(text) &&
    !canBeMisread(text)
  );
}
