/**
 * A consistent-hash ring with virtual nodes (Karger et al., 1997): every node has many points on a circle, and a key belongs to the nodes whose points come
 * next after its own position. When a node joins or leaves, only keys next to its points move.
 */
import { crc32 } from 'node:zlib';

/** Points of each node. With 256 points, the largest share of nine nodes is some 9 % above the mean. */
const POINTS_PER_NODE = 256;

/** A ring. It does not depend on the order in which its nodes were named. */
export interface HashRing {
  /** Ids, sorted. */
  readonly nodes: readonly string[];
  /** All points in the order of the circle. Each number is the position times the number of nodes, plus the index of the node in `nodes`. */
  readonly points: Float64Array;
}

export function createHashRing(ids: Iterable<string>): HashRing {
  const nodes = [...new Set(ids)].sort();
  const points = new Float64Array(nodes.length * POINTS_PER_NODE);
  nodes.forEach((id, node) => {
    for (let i = 0; i < POINTS_PER_NODE; i++)
      points[node * POINTS_PER_NODE + i] = ringPositionOf(`${id}#${i}`) * nodes.length + node;
  });
  return { nodes, points: points.sort() };
}

/** All nodes of the ring, in the order in which they follow `key`. */
export function nodesAfter({ nodes, points }: HashRing, key: string): string[] {
  const start = lowerBound(points, ringPositionOf(key) * nodes.length);
  const seen = new Set<string>();
  for (let i = start; seen.size < nodes.length; i++) {
    const point = points[i % points.length] ?? 0;
    seen.add(nodes[point % nodes.length] ?? '');
  }
  return [...seen];
}

/**
 * The position of a text on the circle, 0 to 2^32 - 1. CRC-32 alone is linear: the points of `n1` and `n2` would have the same pattern, and one of nine nodes
 * would get 1.3 times its share. The last step of MurmurHash3 (Appleby, public domain) breaks the pattern.
 */
export function ringPositionOf(text: string): number {
  let hash = crc32(text);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}

/** The first index whose value is not below `bound`; the length when there is none. */
function lowerBound(sorted: Float64Array, bound: number): number {
  let low = 0;
  let high = sorted.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((sorted[middle] ?? 0) < bound) low = middle + 1;
    else high = middle;
  }
  return low;
}
