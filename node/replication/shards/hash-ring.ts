/**
 * A consistent-hash ring with virtual nodes (Karger et al., 1997). Each node has many points on the ring, and a key
 * belongs to the nodes whose points follow it. If a node joins or leaves, only keys next to its points move.
 */
import { crc32 } from 'node:zlib';
import { lowerBound } from '../../../protocol/util/binary-search.js';

/** With 256 points per node, the largest share among nine nodes is about 9 % above the mean. */
const POINTS_PER_NODE = 256;

/** A hash ring does not depend on the order in which its nodes were listed. */
export interface HashRing {
  readonly sortedNodes: readonly string[];
  /** All points in ring order, each encoded as position * `nodes.length` + the node's index in `nodes`. */
  readonly points: Float64Array;
}

export function createHashRing(ids: Iterable<string>): HashRing {
  const sortedNodes = [...new Set(ids)].sort();
  const points = new Float64Array(sortedNodes.length * POINTS_PER_NODE);
  sortedNodes.forEach((id, node) => {
    for (let i = 0; i < POINTS_PER_NODE; i++)
      points[node * POINTS_PER_NODE + i] = ringPositionOf(`${id}#${i}`) * sortedNodes.length + node;
  });
  return { sortedNodes, points: points.sort() };
}

/** Returns all nodes in the order in which they follow `key` on the hash ring. */
export function nodesAfter({ sortedNodes, points }: HashRing, key: string): string[] {
  const position = ringPositionOf(key) * sortedNodes.length;
  const start = lowerBound(points.length, (i) => (points[i] ?? 0) < position);
  const seen = new Set<string>();
  for (let i = start; seen.size < sortedNodes.length; i++) {
    const point = points[i % points.length] ?? 0;
    seen.add(sortedNodes[point % sortedNodes.length] ?? '');
  }
  return [...seen];
}

/**
 * CRC-32 alone is linear, so the points of `n1` and `n2` would have the same pattern, and one of nine nodes would get
 * 1.3 times its share. The MurmurHash3 finalizer (Appleby, public domain) breaks the pattern. Returns a uint32.
 */
export function ringPositionOf(text: string): number {
  let hash = crc32(text);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}
