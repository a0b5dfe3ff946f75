/** Divides a node's memory among the buffers that its clients can fill. */
import { LIMITS } from '../limits.js';
import { type MemorySettings, memoryNeededFor } from './memory-settings.js';

const MIB = 1 << 20;

/** The size of each buffer on a node that has ample memory, in bytes. */
export const AMPLE_BUFFER_LIMITS = {
  /** The requests in flight of all clients. */
  request_bytes_max: LIMITS.node_request_bytes_max as number,
  /** The large requests that are arriving slowly. */
  slow_frame_bytes_max: 192 * MIB,
  /** The uncommitted log entries of one Raft group. */
  uncommitted_bytes_max: 32 * MIB,
  /** The unsent output of all client connections. */
  output_bytes_max: 512 * MIB,
  /** The distinct large values that responses keep in memory while they wait for a slow reader. */
  retained_bytes_max: 256 * MIB,
  /** The stored outcomes of cache writes, which deduplicate retries. */
  write_outcome_bytes_max: 64 * MIB,
  /** The backups of other nodes' unflushed cache writes. */
  cache_backup_bytes_max: 64 * MIB,
  /** The file chunks that wait to be sent to one other node. */
  peer_chunk_bytes_max: 32 * MIB,
};

export type BufferLimits = Readonly<typeof AMPLE_BUFFER_LIMITS>;

/** `memoryNeededFor` includes buffers of this fraction of their ample size. */
const FRACTION_MIN = 1 / 16;
/** The memory that buffers of the ample size can need, with the copies that the log and the shards make of requests. */
const AMPLE_BUFFERS_BYTES = 1536 * MIB;
/** Slow links need many frames in transit: this is enough to read 64 file chunks at a time. */
const SLOW_FRAME_BYTES_MIN = 48 * MIB;
/** Both other nodes of a three-node cluster can choose the same backup replica. */
const BACKED_UP_CACHES = 2;

/** Returns the buffer sizes that fit into the part of `limit` bytes that `settings` leave unused. */
export function fitBufferLimits(settings: MemorySettings, limit: number): BufferLimits {
  const spareBytes = Math.max(0, limit - memoryNeededFor(settings));
  const fraction = Math.min(1, FRACTION_MIN + spareBytes / AMPLE_BUFFERS_BYTES);
  const entries = Object.entries(AMPLE_BUFFER_LIMITS).map(([name, bytes]) => [name, Math.floor(bytes * fraction)]);
  const scaled = Object.fromEntries(entries) as BufferLimits;
  const raise = (name: keyof BufferLimits, bytes: number) =>
    Math.min(AMPLE_BUFFER_LIMITS[name], Math.max(scaled[name], bytes));
  return {
    ...scaled,
    slow_frame_bytes_max: raise('slow_frame_bytes_max', SLOW_FRAME_BYTES_MIN),
    // These buffers reject what does not fit, so they must hold what the buffers before them have accepted.
    cache_backup_bytes_max: raise('cache_backup_bytes_max', BACKED_UP_CACHES * settings.cache_bytes),
    peer_chunk_bytes_max: raise('peer_chunk_bytes_max', scaled.request_bytes_max),
  };
}
