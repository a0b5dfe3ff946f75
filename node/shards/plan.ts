/**
 * Plans on which nodes the replicas of all shards should be and which nodes should lead, starting from where they are. Moves have a cost, and so does an uneven
 * load; the plan has the least total cost. Between equal plans, the ring decides. Whoever carries out a part of the plan and then plans anew gets the same
 * plan: that part has saved as much as it cost, and there is always exactly one best plan.
 */
import { failureDomainOf, NO_ZONES, type ZoneLookup } from '../../protocol/replication.js';
import { shardGroupName } from '../../protocol/shards.js';
import { assignReplicas, hasZoneChoice, type NodeOption, type ZoneLimit, zoneLimitOf } from './assignment.js';
import { createHashRing, type HashRing, nodesAfter, ringPositionOf } from './ring.js';

/** Where a shard is. */
export interface ShardPlacement {
  /** Ids of nodes; in a plan without duplicates and sorted. */
  readonly replicas: readonly string[];
  /** The member that should lead; in a plan one of the replicas. Null when none was named yet. */
  readonly leader: string | null;
}

/** A node may have at most this many times the mean, rounded up: of replicas, and of shards to lead. */
const LOAD_FACTOR_MAX = 1.25;

/** The cost of being one place further along the ring. Amounts below it are hashes, which decide between plans that are equally good. */
const RING_STEP_COST = 2 ** 24;
/** More than all places that one change of a plan can gain: 64 nodes, each moved by 64 places, there and back. */
const COST_UNIT = 2 ** 38;
/** The cost of a replica, or a leader, on a node that had none. */
const MOVE_COST = 3 * COST_UNIT;
/** An additional cost for a new replica on a node that is down: greater than that of any way around it. */
const DOWN_NODE_COST = 512 * COST_UNIT;
/** With zones, the additional cost of a shard beyond LOAD_MAX. It is finite because a small zone must take more. */
const OVERLOAD_COST = 64 * COST_UNIT;

/**
 * The plan for the shards 0, 1, ..., which are now as in `present`. Each gets `copies` replicas, at least 1, or as many as there are `nodes`. `nodes` are the 1
 * to 64 members that are there or expected back, in any order. Members that are `down` keep what they have, and get a new replica only when there are too few
 * others, because its shard would have to wait for them. A shard that has too many replicas gives up those that are down
 * first, or the remaining ones could lack a majority.
 *
 * An even spread over zones takes precedence over an even load.
 */
export function planPlacements(
  current: readonly ShardPlacement[],
  nodes: readonly string[],
  copies: number,
  down: readonly string[] = [],
  zoneOf: ZoneLookup = NO_ZONES,
): ShardPlacement[] {
  const ring = createHashRing(nodes);
  const options = current.map((_, shard) => ringOptionsOf(ring, shardGroupName(shard)));
  const holders = current.map((placement) => placement.replicas);
  const count = Math.min(copies, ring.nodes.length);
  const isZoned = hasZoneChoice(ring.nodes, zoneOf);
  const choices = options.map((shardOptions, shard) => {
    const currentNodes = holders[shard]?.filter((node) => ring.nodes.includes(node)) ?? [];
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
  const limitOf = (choice: readonly NodeOption[]) =>
    zoneLimitOf(
      choice.map(({ node }) => node),
      zoneOf,
      count,
    );
  // The nodes that are up need room for all new replicas.
  const upNodeCount = ring.nodes.filter((node) => !down.includes(node)).length;
  const overloadCost = isZoned ? OVERLOAD_COST : Number.POSITIVE_INFINITY;
  const replicas = assignBalanced(
    { upNodeCount, overloadCost },
    choices,
    count,
    holders,
    isZoned ? choices.map(limitOf) : [],
  );
  // Without zones there always is a choice of leaders: since no node has too many replicas, any set of shards is on enough nodes (Hall's theorem).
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

/** The cost of each node for a shard that is nowhere yet: the sooner the node follows on the ring, the lower. */
function ringOptionsOf(ring: HashRing, group: string): NodeOption[] {
  return nodesAfter(ring, group).map((node, position) => ({
    node,
    cost: position * RING_STEP_COST + (ringPositionOf(`${group}/${node}`) % RING_STEP_COST),
  }));
}

/**
 * Gives every shard `copies` of its options. The load is evened out as far as that is worth moving shards away from their `holders`. `takers`: number of nodes
 * that share the load. `overload`: the additional cost of a shard beyond LOAD_MAX.
 */
function assignBalanced(
  { upNodeCount, overloadCost }: { readonly upNodeCount: number; readonly overloadCost: number },
  shards: readonly (readonly NodeOption[])[],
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
 * The cost of one more shard on a node that has `load` of them. A move is worth its cost when it closes a gap of three or more, or gives a node its first
 * shard. If gaps of two were evened out, some losses of nodes would cause an additional move.
 */
function marginalLoadCost(load: number): number {
  return load === 0 ? -2 * COST_UNIT : 2 * load * COST_UNIT;
}
