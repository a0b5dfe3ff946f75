/**
 * Plans on which nodes the replicas of all shards should be and which nodes should lead, starting from where they are. Moves have a cost, and so does an uneven
 * load; the plan has the least total cost. Between equal plans, the ring decides. Whoever carries out a part of the plan and then plans anew gets the same
 * plan: that part has saved as much as it cost, and there is always exactly one best plan.
 */
import { failureDomainOf, NO_ZONES, type ZoneLookup } from '../../protocol/replication.js';
import { shardGroupName } from '../../protocol/shards.js';
import { assign, hasZoneChoice, type Option, type ZoneLimit, zoneLimitOf } from './assignment.js';
import { makeRing, nodesBehind, positionOf, type Ring } from './ring.js';

/** Where a shard is. */
export interface Placement {
  /** Ids of nodes; in a plan without duplicates and sorted. */
  readonly replicas: readonly string[];
  /** The member that should lead; in a plan one of the replicas. Null when none was named yet. */
  readonly leader: string | null;
}

/** A node may have at most this many times the mean, rounded up: of replicas, and of shards to lead. */
const LOAD_MAX = 1.25;

/** The cost of being one place further along the ring. Amounts below it are hashes, which decide between plans that are equally good. */
const PLACE = 2 ** 24;
/** More than all places that one change of a plan can gain: 64 nodes, each moved by 64 places, there and back. */
const UNIT = 2 ** 38;
/** The cost of a replica, or a leader, on a node that had none. */
const MOVE = 3 * UNIT;
/** An additional cost for a new replica on a node that is down: greater than that of any way around it. */
const WAIT = 512 * UNIT;
/** With zones, the additional cost of a shard beyond LOAD_MAX. It is finite because a small zone must take more. */
const OVERLOAD = 64 * UNIT;

/**
 * The plan for the shards 0, 1, ..., which are now as in `present`. Each gets `copies` replicas, at least 1, or as many as there are `nodes`. `nodes` are the 1
 * to 64 members that are there or expected back, in any order. Members that are `down` keep what they have, and get a new replica only when there are too few
 * others, because its shard would have to wait for them. A shard that has too many replicas gives up those that are down
 * first, or the remaining ones could lack a majority.
 *
 * An even spread over zones takes precedence over an even load.
 */
export function planPlacements(
  present: readonly Placement[],
  nodes: readonly string[],
  copies: number,
  down: readonly string[] = [],
  zoneOf: ZoneLookup = NO_ZONES,
): Placement[] {
  const ring = makeRing(nodes);
  const options = present.map((_, shard) => optionsOf(ring, shardGroupName(shard)));
  const holders = present.map((placement) => placement.replicas);
  const count = Math.min(copies, ring.nodes.length);
  const isZoned = hasZoneChoice(ring.nodes, zoneOf);
  const choices = options.map((all, shard) => {
    const held = holders[shard]?.filter((node) => ring.nodes.includes(node)) ?? [];
    const waits = (node: string) => down.includes(node) && (held.length > count || !held.includes(node));
    // The zone limit must not force a replica onto a node that is down.
    const ready = all.filter(({ node }) => !waits(node));
    return (isZoned && ready.length >= count ? ready : all).map(({ node, cost }) => ({
      node,
      cost: waits(node) ? cost + WAIT : cost,
      domain: failureDomainOf(node, zoneOf),
    }));
  });
  const limitOf = (choice: readonly Option[]) =>
    zoneLimitOf(
      choice.map(({ node }) => node),
      zoneOf,
      count,
    );
  // The nodes that are up need room for all new replicas.
  const takers = ring.nodes.filter((node) => !down.includes(node)).length;
  const overload = isZoned ? OVERLOAD : Number.POSITIVE_INFINITY;
  const replicas = spread({ takers, overload }, choices, count, holders, isZoned ? choices.map(limitOf) : []);
  // Without zones there always is a choice of leaders: since no node has too many replicas, any set of shards is on enough nodes (Hall's theorem).
  const candidates = options.map((all, shard) => all.filter(({ node }) => replicas[shard]?.includes(node)));
  const leaders = spread(
    { takers, overload },
    candidates,
    1,
    present.map(({ leader }) => [leader]),
  );
  return replicas.map((ids, shard) => ({ replicas: ids.sort(), leader: leaders[shard]?.[0] ?? null }));
}

/** The cost of each node for a shard that is nowhere yet: the sooner the node follows on the ring, the lower. */
function optionsOf(ring: Ring, group: string): Option[] {
  return nodesBehind(ring, group).map((node, place) => ({
    node,
    cost: place * PLACE + (positionOf(`${group}/${node}`) % PLACE),
  }));
}

/**
 * Gives every shard `copies` of its options. The load is evened out as far as that is worth moving shards away from their `holders`. `takers`: number of nodes
 * that share the load. `overload`: the additional cost of a shard beyond LOAD_MAX.
 */
function spread(
  { takers, overload }: { readonly takers: number; readonly overload: number },
  shards: readonly (readonly Option[])[],
  copies: number,
  holders: readonly (readonly (string | null)[])[],
  limits: readonly ZoneLimit[] = [],
): string[][] {
  const load_max = Math.ceil((LOAD_MAX * copies * shards.length) / takers);
  const costs = shards.map((options, shard) =>
    options.map((option) => (holders[shard]?.includes(option.node) ? option : { ...option, cost: option.cost + MOVE })),
  );
  return assign(costs, copies, (load) => burden(load) + (load < load_max ? 0 : overload), limits);
}

/**
 * The cost of one more shard on a node that has `load` of them. A move is worth its cost when it closes a gap of three or more, or gives a node its first
 * shard. If gaps of two were evened out, some losses of nodes would cause an additional move.
 */
function burden(load: number): number {
  return load === 0 ? -2 * UNIT : 2 * load * UNIT;
}
