/**
 * Measures how evenly the shards spread 10,000 queues over a cluster, and how much data moves when nodes join or leave.
 * For comparison, the `hashring` package looks up each name on its own ring, with the same number of points per node.
 * Run with `npm run ring`.
 */
import HashRing from 'hashring';
import { planPlacements, type ShardPlacement } from '../../node/shards/plan.js';
import { shardOf } from '../../protocol/schema/shards.js';

const QUEUE_NAMES = Array.from({ length: 10_000 }, (_, i) => `queue-${i + 1}`);
const SHARD_COUNT = 32;
const REPLICA_COUNT = 3;

/** Returns the nodes that store a queue, leader first. */
type ReplicaLookup = (name: string) => readonly string[];

function nodeIds(size: number): string[] {
  return Array.from({ length: size }, (_, i) => `n${i + 1}`);
}

/** Plans the placement after bootstrap, starting from a state in which every node has every shard. */
function planInitialPlacements(shards: number, nodes: readonly string[]): ShardPlacement[] {
  const everywhere = Array.from({ length: shards }, () => ({ replicas: nodes, leader: null }));
  return planPlacements(everywhere, nodes, REPLICA_COUNT);
}

function lookupByShard(placements: readonly ShardPlacement[]): ReplicaLookup {
  const nodesByShard = placements.map(({ replicas, leader }) => [...new Set([leader ?? '', ...replicas])]);
  return (name) => nodesByShard[shardOf(name, placements.length)] ?? [];
}

function lookupByHashRing(nodes: readonly string[]): ReplicaLookup {
  // `hashring` puts four points on the ring for each virtual node, as libketama does.
  const ring = new HashRing(nodes, 'md5', { 'vnode count': 64 });
  return (name) => ring.range(name, REPLICA_COUNT);
}

/** Formats the minimum, mean and maximum number of times that a node occurs in `owners`. */
function formatDistribution(nodes: readonly string[], owners: readonly string[]): string {
  const counts = nodes.map((node) => owners.filter((owner) => owner === node).length);
  const stats = [Math.min(...counts), Math.round(owners.length / nodes.length), Math.max(...counts)];
  return stats.map((value) => String(value).padStart(6)).join('');
}

/** Formats the percentage of all queue replicas that are on a node which did not have that queue before. */
function formatMovedPercent(before: ReplicaLookup, after: ReplicaLookup): string {
  const copies = QUEUE_NAMES.flatMap((name) => after(name).map((node) => before(name).includes(node)));
  return formatPercent(copies.filter((stayed) => !stayed).length / copies.length);
}

function formatPercent(share: number): string {
  return `${(100 * share).toFixed(1)} %`.padStart(10);
}

function print(...cells: string[]): void {
  process.stdout.write(`${cells.join('  ')}\n`);
}

function printDistribution(size: number): void {
  const nodes = nodeIds(size);
  const placements = planInitialPlacements(SHARD_COUNT, nodes);
  const leaderNodes = placements.map(({ leader }) => leader ?? '');
  const replicaNodes = placements.flatMap(({ replicas }) => replicas);
  const queueColumns = (lookup: ReplicaLookup) => [
    formatDistribution(
      nodes,
      QUEUE_NAMES.map((name) => lookup(name)[0] ?? ''),
    ),
    formatDistribution(nodes, QUEUE_NAMES.flatMap(lookup)),
  ];
  print(
    `${size} nodes  Concord `,
    ...queueColumns(lookupByShard(placements)),
    formatDistribution(nodes, leaderNodes),
    formatDistribution(nodes, replicaNodes),
  );
  print('         hashring', ...queueColumns(lookupByHashRing(nodes)));
}

/** Prints what moves when a cluster grows or shrinks to `size` nodes, and returns the new placements. */
function printResize(before: readonly ShardPlacement[], from: number, size: number): ShardPlacement[] {
  const after = planPlacements(before, nodeIds(size), REPLICA_COUNT);
  const isNew = (shard: number) => (node: string) => !before[shard]?.replicas.includes(node);
  const replicas = after.flatMap((placement, shard) => placement.replicas.filter(isNew(shard)));
  const leaders = after.filter(({ leader }, shard) => leader !== before[shard]?.leader);
  print(
    `${from} to ${size}`,
    String(replicas.length).padStart(8),
    String(leaders.length).padStart(7),
    formatMovedPercent(lookupByShard(before), lookupByShard(after)),
    formatMovedPercent(lookupByHashRing(nodeIds(from)), lookupByHashRing(nodeIds(size))),
    formatPercent(1 / Math.max(from, size)),
  );
  return after;
}

/** Returns the median time to plan the maximum number of shards, in ms. */
function measurePlanningTime(): number {
  const times = Array.from({ length: 201 }, () => {
    const start = performance.now();
    planInitialPlacements(64, nodeIds(9));
    return performance.now() - start;
  });
  return times.sort((a, b) => a - b)[100] ?? 0;
}

print(
  `${QUEUE_NAMES.length} queues in ${SHARD_COUNT} shards with ${REPLICA_COUNT} replicas: minimum, mean and maximum per node\n`,
);
print('                   queues led          queues held         shards led          replicas');
for (const size of [3, 4, 5, 9]) printDistribution(size);

print(
  '\nWhat moves when a node joins or is lost: shard replicas, shard leaders, and the percentage of all queue replicas\n',
);
print('nodes   replicas  leaders     Concord    hashring       ideal');
let placements = planInitialPlacements(SHARD_COUNT, nodeIds(3));
for (let size = 3; size < 9; size++) placements = printResize(placements, size, size + 1);
for (let size = 9; size > 3; size--) placements = printResize(placements, size, size - 1);

print(`\nPlanning 64 shards on 9 nodes takes ${measurePlanningTime().toFixed(1)} ms.`);
