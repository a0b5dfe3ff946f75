/** Divides the disk space that a node must free among its shards, so that the largest queues lose history first. */

export interface ShardHistory {
  readonly bytes: number;
  /** The history of the shard's largest queues in bytes, largest first. If empty, the shard counts as one queue. */
  readonly largestSizes: readonly number[];
  /** History that the shard has dropped, but whose space no checkpoint has freed yet. */
  readonly pendingBytes: number;
}

/** Returns the bytes that each shard must drop, including its `pendingBytes`, to cut all queues to a common size. */
export function divideDrops(shards: readonly ShardHistory[], bytes: number): number[] {
  const sharesAt = (level: number) => shards.map((shard) => Math.ceil(bytesAbove(shard, level)));
  const isEnough = (level: number) => sharesAt(level).reduce((sum, share) => sum + share, 0) >= bytes;
  let low = 0;
  let high = Math.ceil(Math.max(0, ...shards.map((shard) => shard.bytes)));
  while (low < high) {
    const level = Math.ceil((low + high) / 2);
    if (isEnough(level)) low = level;
    else high = level - 1;
  }
  return sharesAt(low);
}

/** Assumes that the queues that are not listed have the size of the smallest listed queue. */
function bytesAbove({ bytes, largestSizes, pendingBytes }: ShardHistory, level: number): number {
  if (level >= bytes) return pendingBytes;
  const sizes = largestSizes.length > 0 ? largestSizes : [bytes];
  const unlistedBytes = Math.max(0, bytes - sizes.reduce((sum, size) => sum + size));
  const listed = sizes.reduce((sum, size) => sum + Math.max(0, size - level), 0);
  const unlisted = unlistedBytes * Math.max(0, 1 - level / (sizes.at(-1) as number));
  return pendingBytes + Math.min(bytes, listed + unlisted);
}
