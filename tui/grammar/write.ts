/** Values as text: the way they would be typed, so that what a reply shows can be given back as an argument. */
import { readLiteral } from './json.js';

/** `value` on one line, free of control characters. Bytes are `hex:00ff`; text that needs quotes has them. */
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

/** Characters that move the cursor, hide or reorder text: controls, line separators, direction marks, halves of pairs. Not the
 * joiner inside emoji. */
const HIDDEN_CHARACTERS = /(?!\u200d)[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}]/gu;

/** `text` with hidden characters as \uXXXX: safe to show on any terminal. */
export function escapeHidden(text: string): string {
  return text.replace(HIDDEN_CHARACTERS, (hidden) => hidden.split('').map(escapeCodeUnit).join(''));
}

function escapeCodeUnit(unit: string): string {
  return `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`;
}

/** True when `text` typed bare is the string `text`, in both forms of a command and at its end. */
function canOmitQuotes(text: string): boolean {
  return (
    /^[^\s,()[\]{}"'#@-][^\s,()]*$/.test(text) &&
    !text.startsWith('hex:') &&
    text.search(HIDDEN_CHARACTERS) === -1 &&
    readLiteral(text) === undefined &&
    !/^\d/.test(text)
  );
}
