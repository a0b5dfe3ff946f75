/**
 * The value in the body of a message, whoever wrote it. Clients in other languages put in what this protocol's own messages never hold:
 * integers of 64 bits, timestamps, maps with numbers as keys. No body is refused here, for then the message would be lost: what JavaScript can
 * hold exactly arrives as that, any other body as its bytes.
 */
import { decode } from './codec.js';
import { ignoreFieldError, Reader } from './reader.js';

/** The value in `body`, with BigInt, Date and Map where it takes them; a copy of `body` itself where nothing holds it exactly. */
export function bodyValue(body: Buffer): unknown {
  try {
    const value = decode(body);
    if (!hasReplacement(value)) return value;
  } catch {
    // The exact reader accepts more than `decode`.
  }
  try {
    const reader = new Reader('the body');
    reader.open(body);
    const value = reader.exactValue();
    reader.end();
    return value;
  } catch (error) {
    // A RangeError is a stack overflow.
    if (!(error instanceof RangeError)) ignoreFieldError(error);
  }
  return Buffer.from(body);
}

/** As `bodyValue`, but a value that contains a BigInt or a Map, which `encodeValue` rejects, is left as its bytes. */
export function plainBodyValue(body: Buffer): unknown {
  const value = bodyValue(body);
  return hasForeignType(value) ? Buffer.from(body) : value;
}

function hasForeignType(value: unknown): boolean {
  if (typeof value === 'bigint' || value instanceof Map) return true;
  if (typeof value !== 'object' || value === null || Buffer.isBuffer(value)) return false;
  return Object.values(value).some(hasForeignType);
}

/** The codec puts U+FFFD where a text is no UTF-8. */
function hasReplacement(value: unknown): boolean {
  if (typeof value === 'string') return value.includes('\ufffd');
  if (typeof value !== 'object' || value === null || Buffer.isBuffer(value)) return false;
  return Object.entries(value).some(([key, inside]) => key.includes('\ufffd') || hasReplacement(inside));
}
