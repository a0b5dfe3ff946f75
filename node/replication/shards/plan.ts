/**
 * Plans the replicas and preferred leader of every shard, starting from the current placement. Moves and uneven load
 * both have a cost. The plan minimizes the total, and the hash ring breaks ties. Replanning after part of a plan was
 * carried out yields the same plan, because that part has saved as much as it cost and the optimum is unique.
 */
import { failureDomainOf, NO_ZONES, type ZoneLookup } from '../../../protocol/schema/primitives/replication.js';
import { shardGroupName } from '../../../protocol/schema/shards.js';
import { assignReplicas, type CandidateNode, hasZoneChoice, type ZoneLimit, zoneLimitOf } from './assignment.js';
import { createHashRing, type HashRing, nodesAfter, ringPositionOf } from './hash-ring.js';

export interface ShardPlacement {
  /** Node IDs. In a plan they are sorted and unique. */
  readonly replicas: readonly string[];
  /** The preferred leader, or null if none has been chosen. In a plan it is one of `replicas`. */
  readonly leader: string | null;
}

/** A node can have at most this multiple of the mean number of replicas, and of leaderships, rounded up. */
const LOAD_FACTOR_MAX = 1.25;

/** Placement cost per position that a node is further along the hash ring. Costs below this only break ties. */
const RING_STEP_COST = 2 ** 24;
/** The unit of move and load costs. It outweighs all hash ring costs: 64 nodes, each moved 64 positions both ways. */
const COST_UNIT = 2 ** 38;
/** The cost of placing a shard's replica or leadership on a node that does not have it now. */
const MOVE_COST = 3 * COST_UNIT;
/** The extra cost of a new replica on a node that is down. It exceeds the cost of any alternative. */
const DOWN_NODE_COST = 512 * COST_UNIT;
/** With zones, the cost of each replica above a node's load limit. Finite, because a small zone must take more. */
const OVERLOAD_COST = 64 * COST_UNIT;

/**
 * Plans all shards from their `current` placements. Each gets `copies` replicas (at least 1), or one per node if there
 * are fewer nodes. `nodes` are the 1 to 64 members that are up or expected back, in any order. A member that is `down`
 * keeps its replicas, and gets a new one only if there are too few other nodes, because the shard would have to wait
 * for it. A shard with too many replicas drops those that are down first, or the rest could lack a majority.
 *
 * An even distribution over zones takes precedence over an even load.
 */
export function planPlacements(
  current: readonly ShardPlacement[],
  nodes: readonly string[],
  copies: number,
  down: readonly string[] = [],
  zoneOf: ZoneLookup = NO_ZONES,
): ShardPlacement[] {
  const ring = createHashRing(nodes);
  const options = current.map((_, shard) => ringCandidatesOf(ring, shardGroupName(shard)));
  const holders = current.map((placement) => placement.replicas);
  const count = Math.min(copies, ring.sortedNodes.length);
  const isZoned = hasZoneChoice(ring.sortedNodes, zoneOf);
  const choices = options.map((shardOptions, shard) => {
    const currentNodes = holders[shard]?.filter((node) => ring.sortedNodes.includes(node)) ?? [];
    const wouldWaitFor = (node: string) =>
      down.includes(node) && (currentNodes.length > count || !currentNodes.includes(node));
    // The zone limit must not force a replica onto a node that is down.
    const available = shardOptions.filter(({ node }) => !wouldWaitFor(node));
    return (isZoned && available.length >= count ? available : shardOptions).map(({ node, cost }) => ({
      node,
      cost: wouldWaitFor(node) ? cost + DOWN_NODE_COST : cost,
      domain: failureDomainOf(node, zoneOf),
    }));
  });
  const limitOf = (choice: readonly CandidateNode[]) =>
    zoneLimitOf(
      choice.map(({ node }) => node),
      zoneOf,
      count,
    );
  // Base the load limit on the nodes that are up, because they must be able to take all new replicas.
  const upNodeCount = ring.sortedNodes.filter((node) => !down.includes(node)).length;
  const overloadCost = isZoned ? OVERLOAD_COST : Number.POSITIVE_INFINITY;
  const replicas = assignBalanced(
    { upNodeCount, overloadCost },
    choices,
    count,
    holders,
    isZoned ? choices.map(limitOf) : [],
  );
  // Without zones, leaders can always be assigned, because no node has too many replicas (Hall's theorem).
  const candidates = options.map((shardOptions, shard) =>
    shardOptions.filter(({ node }) => replicas[shard]?.includes(node)),
  );
  const leaders = assignBalanced(
    { upNodeCount, overloadCost },
    candidates,
    1,
    current.map(({ leader }) => [leader]),
  );
  return replicas.map((ids, shard) => ({ replicas: ids.sort(), leader: leaders[shard]?.[0] ?? null }));
}

/** Returns each node's base cost for a shard, which is lower the sooner the node follows it on the hash ring. */
function ringCandidatesOf(ring: HashRing, group: string): CandidateNode[] {
  return nodesAfter(ring, group).map((node, position) => ({
    node,
    cost: position * RING_STEP_COST + (ringPositionOf(`${group}/${node}`) % RING_STEP_COST),
  }));
}

/**
 * Assigns each shard `copies` of its options, and evens out the load as far as that is worth moving shards from their
 * `holders`. `overloadCost` is the extra cost of a shard above `LOAD_FACTOR_MAX`.
 */
function assignBalanced(
  { upNodeCount, overloadCost }: { readonly upNodeCount: number; readonly overloadCost: number },
  shards: readonly (readonly CandidateNode[])[],
  copies: number,
  holders: readonly (readonly (string | null)[])[],
  limits: readonly ZoneLimit[] = [],
): string[][] {
  const load_max = Math.ceil((LOAD_FACTOR_MAX * copies * shards.length) / upNodeCount);
  const costs = shards.map((options, shard) =>
    options.map((option) =>
      holders[shard]?.includes(option.node) ? option : { ...option, cost: option.cost + MOVE_COST },
    ),
  );
  return assignReplicas(costs, copies, (load) => marginalLoadCost(load) + (load < load_max ? 0 : overloadCost), limits);
}

/**
 * The cost of one more shard on a node that has `load` shards. A move pays off if it closes a gap of three or more, or
 * gives a node its first shard. Closing gaps of two would cause an extra move after some node failures.
 */
function marginalLoadCost(load: number): number {
  return load === 0 ? -2 * COST_UNIT : 2 * load * COST_UNIT;
}
