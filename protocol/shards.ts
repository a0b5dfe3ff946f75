/** Which shard a queue or a key belongs to: told from its name alone, by every client and node alike, for as long as the cluster lives. */
import { crc32 } from 'node:zlib';
import { LIMITS } from './limits.js';

/** Shards of a cluster that was not told otherwise at its first start: 1 to `shards_max`, and never another number afterwards. */
export const SHARDS_DEFAULT = 32;

/**
 * The part of a name that is hashed: what stands between the first `{` and the first `}` behind it, or the whole name if that is
 * nothing. So `jobs{a}` and `done{a}` share a shard. The same rule as for the hash tags of Redis Cluster.
 */
export function hashedPart(name: string): string {
  const open = name.indexOf('{');
  const close = name.indexOf('}', open);
  return open >= 0 && close > open + 1 ? name.slice(open + 1, close) : name;
}

/**
 * The hash of a name: the CRC-32 of zlib over the UTF-8 bytes of its hashed part, 0 to 2^32 - 1. It spreads names that count upwards more
 * evenly than chance would.
 */
export function hashName(name: string): number {
  return crc32(hashedPart(name));
}

/** The shard of a name, 0 to `shards` - 1. Throws a RangeError when no cluster has so many shards. */
export function shardOf(name: string, shardCount: number): number {
  if (!Number.isInteger(shardCount) || shardCount < 1 || shardCount > LIMITS.shards_max)
    throw new RangeError(`${shardCount} shards`);
  return hashName(name) % shardCount;
}

/** As many shards a node leads at most once leaders are spread over the nodes that are there: a quarter more than the mean, rounded up. */
export function shardsPerLeaderMax(shardCount: number, nodeCount: number): number {
  return Math.ceil((1.25 * shardCount) / Math.max(1, nodeCount));
}

/** The group that serves a shard: `s7`. */
export function shardGroupName(shard: number): string {
  return `s${shard}`;
}

/** The groups of all shards, in their order. */
export function shardGroupNames(shardCount: number): string[] {
  return Array.from({ length: shardCount }, (_, shard) => shardGroupName(shard));
}
