/** Values as people would type them: for commands in words. */
import { decodePlainBody } from '../body-value.js';

/** Values in more bytes than this are not decoded to be shown. */
const SHOWN_BYTES_MAX = 1024;
/** Bytes of a byte string that are shown. */
const SHOWN_HEX_MAX = 32;

/** A MessagePack value as it would be typed. */
export function valueText(bytes: Buffer): string {
  if (bytes.length > SHOWN_BYTES_MAX) return `${bytes.length} bytes`;
  const value = decodePlainBody(bytes);
  const isUndecoded = Buffer.isBuffer(value) && value.length === bytes.length;
  return isUndecoded ? hex(bytes) : JSON.stringify(showable(value));
}

/** The value with byte strings in hexadecimal. */
function showable(value: unknown): unknown {
  if (Buffer.isBuffer(value)) return hex(value);
  if (value instanceof Date) return { $date: value.toISOString() };
  if (Array.isArray(value)) return value.map(showable);
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([key, inside]) => [key, showable(inside)]));
}

function hex(bytes: Buffer): string {
  return `hex:${bytes.toString('hex', 0, SHOWN_HEX_MAX)}${bytes.length > SHOWN_HEX_MAX ? '…' : ''}`;
}

/** ` --wait 5s`; nothing for 0 ms. */
export function flagText(name: string, ms: number): string {
  return ms === 0 ? '' : ` --${name} ${durationText(ms)}`;
}

/** Who a command is for, of the owners that a session has. */
export function ownerText(owner: number): string {
  return ` (owner ${owner})`;
}

/** `1h`, `2m`, `5s`, `1500ms`: in the largest unit in which it is whole. */
export function durationText(ms: number): string {
  if (ms % 3_600_000 === 0 && ms > 0) return `${ms / 3_600_000}h`;
  if (ms % 60_000 === 0 && ms > 0) return `${ms / 60_000}m`;
  return ms % 1000 === 0 && ms > 0 ? `${ms / 1000}s` : `${ms}ms`;
}
