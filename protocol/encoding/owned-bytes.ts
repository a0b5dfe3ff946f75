/**
 * Gives bytes their own memory. `Buffer.from`, `Buffer.concat`, `Buffer.allocUnsafe` and `encode` return slices of a
 * shared pool of 64 KiB. A retained slice keeps its whole pool, frame or log entry alive, which no budget counts.
 */

/** V8 keeps a typed array up to this size on its heap, until its `buffer` is accessed. That costs more than a copy. */
const ON_HEAP_BYTES_MAX = 64;

export function copyToOwnMemory(bytes: Buffer, start: number, end: number): Buffer {
  const copy = Buffer.allocUnsafeSlow(end - start);
  if (copy.length > ON_HEAP_BYTES_MAX) bytes.copy(copy, 0, start, end);
  else for (let i = start; i < end; i++) copy[i - start] = bytes[i] as number;
  return copy;
}

/** Returns equal bytes that retain no other memory. The result can be `bytes` itself, which must then not change. */
export function toOwned<B extends Buffer | null>(bytes: B): B | Buffer {
  if (bytes === null || (bytes.length > ON_HEAP_BYTES_MAX && bytes.buffer.byteLength === bytes.length)) return bytes;
  return copyToOwnMemory(bytes, 0, bytes.length);
}
