/** Maps queues and keys to shards by name alone. All clients and nodes must agree for the cluster's lifetime. */
import { crc32 } from 'node:zlib';
import { LIMITS } from '../limits.js';

/** The default number of shards. The number is fixed when the cluster is bootstrapped. */
export const SHARDS_DEFAULT = 4;
const SHARDS_DEFAULT_MAX = 32;

/** The number of shards of a new cluster without a `shards` setting: a power of two that lets each member lead one. */
export function defaultShardCount(initialMemberCount: number): number {
  return Math.min(SHARDS_DEFAULT_MAX, Math.max(SHARDS_DEFAULT, 2 ** Math.ceil(Math.log2(initialMemberCount))));
}

/**
 * The part of a name that is hashed: the text between the first `{` and the next `}`, or the whole name if that is
 * absent or empty. So `jobs{a}` and `done{a}` share a shard, as with the hash tags of Redis Cluster.
 */
export function hashedPart(name: string): string {
  const open = name.indexOf('{');
  const close = name.indexOf('}', open);
  return open >= 0 && close > open + 1 ? name.slice(open + 1, close) : name;
}

/** Suggests two names with the same tag: that of `first`, or `exampleTag` if `first` has none. */
export function suggestTaggedNames(first: string, second: string, exampleTag: string): string {
  const untagged = [first, second].map((name) => name.replace(/\{[^}]*\}|[{}]/g, ''));
  // Names that differ only in their tags need the text of those tags to remain different.
  if (untagged[0] === untagged[1])
    return [first, second]
      .map((name) => `${name.split(/[{}]/).filter(Boolean).join(':')}{${exampleTag}}`)
      .join(' and ');
  const tag = hashedPart(first) === first ? exampleTag : hashedPart(first);
  return untagged.map((name) => `${name}{${tag}}`).join(' and ');
}

/** The zlib CRC-32 of the hashed part's UTF-8. It spreads sequential names more evenly than a random hash. */
export function hashName(name: string): number {
  return crc32(hashedPart(name));
}

/** Returns a name's shard, 0 to `shardCount` - 1. @throws RangeError if `shardCount` is out of range */
export function shardOf(name: string, shardCount: number): number {
  if (!Number.isInteger(shardCount) || shardCount < 1 || shardCount > LIMITS.shards_max)
    throw new RangeError(`${shardCount} shards`);
  return hashName(name) % shardCount;
}

/** The most shards that one node should lead after leader balancing: 25 % above the mean, rounded up. */
export function shardsPerLeaderMax(shardCount: number, nodeCount: number): number {
  return Math.ceil((1.25 * shardCount) / Math.max(1, nodeCount));
}

export function shardGroupName(shard: number): string {
  return `s${shard}`;
}

export function shardGroupNames(shardCount: number): string[] {
  return Array.from({ length: shardCount }, (_, shard) => shardGroupName(shard));
}
