/**
 * Allocates memory for the entry batches in a log. Node.js pools small buffers in 64 KiB slabs and frees a slab only when
 * all its buffers are unused, so a long-lived batch would pin its short-lived neighbours. Batches therefore have their
 * own slabs. Slabs are also per Raft group, because each log frees its oldest batches first, and a shared slab would
 * stay until the slowest group had freed it.
 */
import type { GroupId } from './types.js';

const SLAB_BYTES = 32 << 10;
/** An entry batch larger than this gets its own allocation instead of part of a slab. */
const POOLED_BYTES_MAX = SLAB_BYTES / 4;
/** Upper bound for the bytes that a network frame or log record adds to an entry batch. */
const FRAMING_BYTES_MAX = 256;

interface Slab {
  readonly bytes: Buffer;
  used: number;
}

const currentSlabs = new Map<GroupId, Slab>();

/** True for a large entry batch that has its allocation to itself. Copying such a batch would only delay its sync. */
export function hasOwnAllocation(batch: Buffer): boolean {
  return batch.length > POOLED_BYTES_MAX && batch.buffer.byteLength <= batch.length + FRAMING_BYTES_MAX;
}

/** Returns uninitialized memory for one entry batch, to be written once. */
export function allocateBatch(group: GroupId, bytes: number): Buffer {
  if (bytes > POOLED_BYTES_MAX) return Buffer.allocUnsafeSlow(bytes);
  let slab = currentSlabs.get(group);
  if (slab === undefined || slab.used + bytes > SLAB_BYTES) {
    slab = { bytes: Buffer.allocUnsafeSlow(SLAB_BYTES), used: 0 };
    currentSlabs.set(group, slab);
  }
  slab.used += bytes;
  return slab.bytes.subarray(slab.used - bytes, slab.used);
}
