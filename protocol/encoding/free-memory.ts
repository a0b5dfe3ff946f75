/** Frees large buffers without a garbage collection. */

/**
 * Frees all memory that `bytes` is a slice of, such as a whole frame, so that every slice of it becomes empty. The
 * caller must be its only holder, and no socket or file may still be reading it. Otherwise V8 runs a full collection
 * for every 10 to 60 MiB of buffers that a process streams.
 */
export function freeMemory(bytes: Buffer): void {
  // Shorter bytes can be a slice of the shared pool of Node.js.
  if (bytes.length > Buffer.poolSize) (bytes.buffer as ArrayBuffer).transfer(0);
}
