/**
 * Decodes a message body from any client. Clients in other languages can write types that Concord's own messages never
 * contain: 64-bit integers, timestamps, and maps with numeric keys. No body is rejected, because the message would be
 * lost: a body that JavaScript cannot represent exactly is returned as bytes.
 */
import { copyToOwnMemory } from './owned-bytes.js';
import { ignoreFieldError, MsgpackReader } from './reader.js';

const plainReader = new MsgpackReader('the value');

/** Decodes `body`, using BigInt, Date and Map where needed. Returns a copy of its bytes if no exact value exists. */
export function decodeBody(body: Buffer): unknown {
  try {
    const value = plainReader.decodeIfPlain(body);
    if (value !== undefined) return value;
  } catch {
    // Fall through to `exactValue`, which accepts more types than `decode`.
  }
  try {
    const reader = new MsgpackReader('the body');
    reader.open(body);
    const value = reader.exactValue();
    reader.end();
    return value;
  } catch (error) {
    // A RangeError here is a stack overflow.
    if (!(error instanceof RangeError)) ignoreFieldError(error);
  }
  return copyToOwnMemory(body, 0, body.length);
}

/** Like `decodeBody`, but returns the bytes if the value has a BigInt or a Map, which `encodeValue` rejects. */
export function decodePlainBody(body: Buffer): unknown {
  const value = decodeBody(body);
  return hasBigIntOrMap(value) ? copyToOwnMemory(body, 0, body.length) : value;
}

function hasBigIntOrMap(value: unknown): boolean {
  if (typeof value === 'bigint' || value instanceof Map) return true;
  if (typeof value !== 'object' || value === null || Buffer.isBuffer(value)) return false;
  return Object.values(value).some(hasBigIntOrMap);
}
