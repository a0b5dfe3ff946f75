/**
 * Memory for the runs that a log keeps. Node puts small buffers of all kinds into common pieces of 8 KB, and a piece is freed only when nothing in it is used:
 * so a run that is kept for minutes would keep its short-lived neighbours too. Runs therefore have pieces of their own. Each group has its own as well, since a
 * log gives up its oldest runs first: pieces with runs of several groups would stay until the slowest of them has gone.
 */
import type { GroupId } from './types.js';

const SLAB_BYTES = 32 << 10;
/** Longer runs have memory of their own. */
const POOLED_BYTES_MAX = SLAB_BYTES / 4;
/** More than a frame or a record has around a run. */
const FRAMING_BYTES_MAX = 256;

interface Slab {
  readonly bytes: Buffer;
  used: number;
}

/** The piece of each group that is being filled. */
const currentSlabs = new Map<GroupId, Slab>();

/** True for a long run that came by itself: it keeps no neighbours, and a copy would only delay its sync. */
export function hasOwnAllocation(batch: Buffer): boolean {
  return batch.length > POOLED_BYTES_MAX && batch.buffer.byteLength <= batch.length + FRAMING_BYTES_MAX;
}

/** Memory of that size for a run of that group, to be written once. */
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
