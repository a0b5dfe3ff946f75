/** Formats values in CLI syntax, for the descriptions of commands in the log view. */
import { decodePlainBody } from '../../encoding/body-value.js';

const DECODED_BYTES_MAX = 1024;
const HEX_BYTES_MAX = 32;

/** Formats a MessagePack value as a user would type it. A large value is shown only as its size. */
export function formatMsgpack(bytes: Buffer): string {
  if (bytes.length > DECODED_BYTES_MAX) return `${bytes.length} bytes`;
  const value = decodePlainBody(bytes);
  const isUndecoded = Buffer.isBuffer(value) && value.length === bytes.length;
  return isUndecoded ? formatHex(bytes) : JSON.stringify(toDisplayValue(value));
}

/** Converts a value for JSON output, with binaries in hexadecimal and dates as `$date`. */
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

/** Formats a duration flag such as ` --wait 5s`. Returns '' for 0 ms. */
export function formatMsFlag(name: string, ms: number): string {
  return ms === 0 ? '' : ` --${name} ${formatExactMs(ms)}`;
}

/** Formats a count with its noun, which must have a regular plural: `1 key`, `2 keys`. */
export function formatCounted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`;
}

export function formatOwner(owner: number): string {
  return ` (owner ${owner})`;
}

/** Formats a duration in the largest unit that divides it exactly: `1h`, `2m`, `5s`, `1500ms`. */
export function formatExactMs(ms: number): string {
  if (ms % 3_600_000 === 0 && ms > 0) return `${ms / 3_600_000}h`;
  if (ms % 60_000 === 0 && ms > 0) return `${ms / 60_000}m`;
  return ms % 1000 === 0 && ms > 0 ? `${ms / 1000}s` : `${ms}ms`;
}
