/** Divides a node's memory among the buffers that its clients can fill. */
import { LIMITS } from '../limits.js';
import { type MemorySettings, memoryNeededFor } from './memory-settings.js';

const MIB = 1 << 20;

/** The size of each buffer on a node that has ample memory, in bytes. */
export const AMPLE_BUFFER_LIMITS = {
  /** The requests in flight of all clients. */
  request_bytes_max: LIMITS.node_request_bytes_max as number,
  /** The uncommitted log entries of one Raft group. */
  uncommitted_bytes_max: 32 * MIB,
};

export type BufferLimits = Readonly<typeof AMPLE_BUFFER_LIMITS>;

/** `memoryNeededFor` includes buffers of this fraction of their ample size. */
const FRACTION_MIN = 1 / 16;
/** The memory that buffers of the ample size can need, with the copies and the garbage of their contents. */
const AMPLE_BUFFERS_BYTES = 1024 * MIB;

/** Returns the buffer sizes that fit into the part of `limit` bytes that `settings` leave unused. */
export function fitBufferLimits(settings: MemorySettings, limit: number): BufferLimits {
  const spareBytes = Math.max(0, limit - memoryNeededFor(settings));
  const fraction = Math.min(1, FRACTION_MIN + spareBytes / AMPLE_BUFFERS_BYTES);
  const entries = Object.entries(AMPLE_BUFFER_LIMITS).map(([name, bytes]) => [name, Math.floor(bytes * fraction)]);
  return Object.fromEntries(entries) as BufferLimits;
}
