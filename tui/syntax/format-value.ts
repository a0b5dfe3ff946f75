/** Formats values in command-line syntax, so that a value from a reply can be pasted back as an argument. */
import { readLiteral } from './json.js';

/** Returns one line without control characters. Bytes become `hex:00ff`, and strings are quoted if necessary. */
export function formatValue(value: unknown): string {
  if (Buffer.isBuffer(value)) return `hex:${value.toString('hex')}`;
  if (typeof value === 'string') return canOmitQuotes(value) ? value : escapeHidden(JSON.stringify(value));
  return escapeHidden(JSON.stringify(toJson(value)) ?? 'null');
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

/** Matches control characters, line separators, direction marks and lone surrogates, but not the emoji joiner. */
const HIDDEN_CHARACTERS = /(?!\u200d)[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}]/gu;

/** Escapes invisible and control characters as \uXXXX, so that the text is safe to print on any terminal. */
export function escapeHidden(text: string): string {
  return text.replace(HIDDEN_CHARACTERS, (hidden) => hidden.split('').map(escapeCodeUnit).join(''));
}

function escapeCodeUnit(unit: string): string {
  return `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`;
}

/** True if `text` parses as the same string without quotes, in plain and call syntax and at the end of a line. */
function canOmitQuotes(text: string): boolean {
  return (
    /^[^\s,()[\]{}"'#@-][^\s,()]*$/.test(text) &&
    !text.startsWith('hex:') &&
    text.search(HIDDEN_CHARACTERS) === -1 &&
    readLiteral(text) === undefined &&
    !/^\d/.test(text)
  );
}
