/**
 * States who owns the memory of a Buffer, and so when it must be copied.
 *
 * - *Immutable* bytes are the default. The code that allocates a Buffer fills it, and after passing it on never writes
 *   to it again. Frames, envelopes, entry batches, rows and the results of `encode` are immutable, so any number of
 *   holders can share them, including a socket that has yet to send them.
 * - *Borrowed* bytes stay with an owner that overwrites them: the chunk that a socket has read, the result of
 *   `encodeBorrowed`, the window of a log scan, and every Buffer of the application. The function that lends them says
 *   so. The receiver must copy them before it returns, and must not pass them to `toOwned` or `decodeShared`.
 *
 * A holder that retains immutable bytes must not pin much more memory than it counts. `Buffer.from`, `Buffer.concat`,
 * `Buffer.allocUnsafe` and `encode` return slices of a shared pool of 64 KiB, and a slice keeps its whole pool, frame
 * or entry batch alive. Such a holder calls `toOwned`.
 */

/** V8 keeps a typed array up to this size on its heap, until its `buffer` is accessed. That costs more than a copy. */
const ON_HEAP_BYTES_MAX = 64;

/** Shorter bytes are copied instead of shared, because a copy costs less than a socket write or a pinned header. */
export const SHARED_BYTES_MIN = 32_768;

/** How much further memory retained bytes of `length` can pin: enough for the headers around a large value. */
export function slackBytesMax(length: number): number {
  return length < SHARED_BYTES_MIN ? 0 : length >>> 6;
}

export function copyToOwnMemory(bytes: Buffer, start: number, end: number): Buffer {
  const copy = Buffer.allocUnsafeSlow(end - start);
  if (copy.length > ON_HEAP_BYTES_MAX) bytes.copy(copy, 0, start, end);
  else for (let i = start; i < end; i++) copy[i - start] = bytes[i] as number;
  return copy;
}

/** Returns equal bytes that pin at most `slackBytesMax` of other memory. `bytes` must be immutable. */
export function toOwned<B extends Buffer | null>(bytes: B): B | Buffer {
  if (bytes === null) return bytes;
  const { length } = bytes;
  const isOwned = length > ON_HEAP_BYTES_MAX && bytes.buffer.byteLength - length <= slackBytesMax(length);
  return isOwned ? bytes : copyToOwnMemory(bytes, 0, length);
}
