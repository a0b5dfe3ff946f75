/**
 * Memory for the runs that a log keeps. Node puts small buffers of all kinds into common pieces of 8 KB, and a piece is freed only when nothing in it is used:
 * so a run that is kept for minutes would keep its short-lived neighbours too. Runs therefore have pieces of their own. Each group has its own as well, since a
 * log gives up its oldest runs first: pieces with runs of several groups would stay until the slowest of them has gone.
 */
import type { GroupId } from './types.js';

const PIECE_BYTES = 32 << 10;
/** Longer runs have memory of their own. */
const SHARING_BYTES_MAX = PIECE_BYTES / 4;
/** More than a frame or a record has around a run. */
const AROUND_BYTES_MAX = 256;

interface Piece {
  readonly bytes: Buffer;
  used: number;
}

/** The piece of each group that is being filled. */
const pieces = new Map<GroupId, Piece>();

/** True for a long run that came by itself: it keeps no neighbours, and a copy would only delay its sync. */
export function isAlone(run: Buffer): boolean {
  return run.length > SHARING_BYTES_MAX && run.buffer.byteLength <= run.length + AROUND_BYTES_MAX;
}

/** Memory of that size for a run of that group, to be written once. */
export function runMemory(group: GroupId, bytes: number): Buffer {
  if (bytes > SHARING_BYTES_MAX) return Buffer.allocUnsafeSlow(bytes);
  let piece = pieces.get(group);
  if (piece === undefined || piece.used + bytes > PIECE_BYTES) {
    piece = { bytes: Buffer.allocUnsafeSlow(PIECE_BYTES), used: 0 };
    pieces.set(group, piece);
  }
  piece.used += bytes;
  return piece.bytes.subarray(piece.used - bytes, piece.used);
}
