/** Explains as data why a queue or a key is where it is: each step from its name to its nodes. */
import { failureDomainOf, NO_ZONES, type ZoneLookup } from '../../protocol/replication.js';
import { hashedPart, hashName, shardGroupName, shardOf } from '../../protocol/shards.js';
import type { ShardPlacement } from './plan.js';
import { createHashRing, nodesAfter } from './ring.js';

/** Why a node was chosen, or passed over for one further along the ring. */
export interface NodeVerdict {
  readonly node: string;
  /** Number of replicas on the node, or of shards that it should lead, over all shards. */
  readonly load: number;
  /**
   * `full`: the node has at least as many as the nodes that were chosen further along. `room`: it has fewer, but the chosen nodes had the replica before, and
   * moving it would gain too little or is still to be done. `zone`: its zone has a replica already, and a node of another zone was chosen further along.
   */
  readonly verdict: 'chosen' | 'full' | 'room' | 'zone';
}

/** The way from a name to its nodes. */
export interface PlacementExplanation {
  /** The part of the name that is hashed, and its hash. */
  readonly hashed: string;
  readonly hash: number;
  /** The shard: the hash modulo the number of shards. */
  readonly group: string;
  /** The nodes that follow the group on the ring, in order, up to its last replica. */
  readonly replicas: readonly NodeVerdict[];
  /** Those of the nodes that have a replica, up to the one that should lead. */
  readonly leader: readonly NodeVerdict[];
}

/** Explains `name` by the `placements` of all shards, present or planned, and by the `nodes` that they were planned for. */
export function explainPlacement(
  name: string,
  placements: readonly ShardPlacement[],
  nodes: readonly string[],
  zoneOf: ZoneLookup = NO_ZONES,
): PlacementExplanation {
  const shard = shardOf(name, placements.length);
  const group = shardGroupName(shard);
  const { replicas = [], leader = null } = placements[shard] ?? {};
  const ringOrder = nodesAfter(createHashRing(nodes), group);
  const replicaNodes = ringOrder.filter((node) => replicas.includes(node));
  const replicaCountOf = (node: string) => placements.filter((placement) => placement.replicas.includes(node)).length;
  const leaderCountOf = (node: string) => placements.filter((placement) => placement.leader === node).length;
  return {
    hashed: hashedPart(name),
    hash: hashName(name),
    group,
    replicas: explainChoices(ringOrder, replicaNodes, replicaCountOf, zoneOf),
    leader: explainChoices(replicaNodes, leader === null ? [] : [leader], leaderCountOf),
  };
}

function explainChoices(
  ringOrder: readonly string[],
  chosen: readonly string[],
  loadOf: (node: string) => number,
  zoneOf = NO_ZONES,
): NodeVerdict[] {
  const last = ringOrder.findLastIndex((node) => chosen.includes(node));
  return ringOrder.slice(0, last + 1).map((node, position) => {
    const load = loadOf(node);
    if (chosen.includes(node)) return { node, load, verdict: 'chosen' };
    const laterChosen = ringOrder.slice(position + 1).filter((other) => chosen.includes(other));
    const sharesZone = (other: string) => failureDomainOf(other, zoneOf) === failureDomainOf(node, zoneOf);
    if (chosen.some(sharesZone) && !laterChosen.some(sharesZone)) return { node, load, verdict: 'zone' };
    return { node, load, verdict: laterChosen.every((other) => loadOf(other) <= load) ? 'full' : 'room' };
  });
}

/**
 * Explains in one sentence where a queue or key is placed and why. For example: `its hash selects shard s7, which the
 * hash ring places on n3 n4 n2, skipping n1 (enough replicas already)`.
 */
export function describePlacement(name: string, { hashed, group, replicas, leader }: PlacementExplanation): string {
  const hash = hashed === name ? 'its hash' : `the hash of ${hashed}`;
  const placementText = `${hash} selects shard ${group}, which the hash ring places on ${listNodesWith(replicas, 'chosen')}`;
  const full = listNodesWith(replicas, 'full');
  const room = listNodesWith(replicas, 'room');
  const zone = listNodesWith(replicas, 'zone');
  const skipped = [
    ...(zone === '' ? [] : [`skipping ${zone} (zone already has a replica)`]),
    ...(full === '' ? [] : [`skipping ${full} (enough replicas already)`]),
    ...(room === '' ? [] : [`skipping ${room} (to avoid moving a replica)`]),
  ];
  const preferredLeader = leader.at(-1)?.node;
  const leaderText =
    leader.length > 1
      ? [`; ${preferredLeader} is the preferred leader, because ${leader[0]?.node} leads enough shards`]
      : [];
  return [[placementText, ...skipped].join(', '), ...leaderText].join('');
}

function listNodesWith(verdicts: readonly NodeVerdict[], wanted: NodeVerdict['verdict']): string {
  return verdicts
    .filter(({ verdict }) => verdict === wanted)
    .map(({ node }) => node)
    .join(' ');
}
