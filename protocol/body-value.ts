/**
 * The value in the body of a message, whoever wrote it. Clients in other languages put in what this protocol's own messages never hold:
 * integers of 64 bits, timestamps, maps with numbers as keys. No body is refused here, for then the message would be lost: what JavaScript can
 * hold exactly arrives as that, any other body as its bytes.
 */
import { decode } from './codec.js';
import { ignoreFieldError, MsgpackReader } from './reader.js';

/** The value in `body`, with BigInt, Date and Map where it takes them; a copy of `body` itself where nothing holds it exactly. */
export function decodeBody(body: Buffer): unknown {
  try {
    const value = decode(body);
    if (!hasReplacementChar(value)) return value;
  } catch {
    // The exact reader accepts more than `decode`.
  }
  try {
    const reader = new MsgpackReader('the body');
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
export function decodePlainBody(body: Buffer): unknown {
  const value = decodeBody(body);
  return hasBigIntOrMap(value) ? Buffer.from(body) : value;
}

function hasBigIntOrMap(value: unknown): boolean {
  if (typeof value === 'bigint' || value instanceof Map) return true;
  if (typeof value !== 'object' || value === null || Buffer.isBuffer(value)) return false;
  return Object.values(value).some(hasBigIntOrMap);
}

/** The codec puts U+FFFD where a text is no UTF-8. */
function hasReplacementChar(value: unknown): boolean {
  if (typeof value === 'string') return value.includes('\ufffd');
  if (typeof value !== 'object' || value === null || Buffer.isBuffer(value)) return false;
  return Object.entries(value).some(([key, child]) => key.includes('\ufffd') || hasReplacementChar(child));
}
