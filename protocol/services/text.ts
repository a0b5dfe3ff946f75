/** Values as people would type them: for commands in words. */
import { decodePlainBody } from '../body-value.js';

/** Values in more bytes than this are not decoded to be shown. */
const DECODED_BYTES_MAX = 1024;
/** Bytes of a byte string that are shown. */
const HEX_BYTES_MAX = 32;

/** A MessagePack value as it would be typed. */
export function formatEncoded(bytes: Buffer): string {
  if (bytes.length > DECODED_BYTES_MAX) return `${bytes.length} bytes`;
  const value = decodePlainBody(bytes);
  const isUndecoded = Buffer.isBuffer(value) && value.length === bytes.length;
  return isUndecoded ? formatHex(bytes) : JSON.stringify(toDisplayValue(value));
}

/** The value with byte strings in hexadecimal. */
function toDisplayValue(value: unknown): unknown {
  if (Buffer.isBuffer(value)) return formatHex(value);
  if (value instanceof Date) return { $date: value.toISOString() };
  if (Array.isArray(value)) return value.map(toDisplayValue);
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(Object.entries(value).map(([key, child]) => [key, toDisplayValue(child)]));
}

function formatHex(bytes: Buffer): string {
  return `hex:${bytes.toString('hex', 0, HEX_BYTES_MAX)}${bytes.length > HEX_BYTES_MAX ? '…' : ''}`;
}

/** ` --wait 5s`; nothing for 0 ms. */
export function formatMsFlag(name: string, ms: number): string {
  return ms === 0 ? '' : ` --${name} ${formatExactMs(ms)}`;
}

/** Who a command is for, of the owners that a session has. */
export function formatOwner(owner: number): string {
  return ` (owner ${owner})`;
}

/** `1h`, `2m`, `5s`, `1500ms`: in the largest unit in which it is whole. */
export function formatExactMs(ms: number): string {
  if (ms % 3_600_000 === 0 && ms > 0) return `${ms / 3_600_000}h`;
  if (ms % 60_000 === 0 && ms > 0) return `${ms / 60_000}m`;
  return ms % 1000 === 0 && ms > 0 ? `${ms / 1000}s` : `${ms}ms`;
}
