/** Explains the placement of a queue or key, step by step from its name to its nodes. */
import { failureDomainOf, NO_ZONES, type ZoneLookup } from '../../../protocol/schema/primitives/replication.js';
import { hashedPart, hashName, shardGroupName, shardOf } from '../../../protocol/schema/shards.js';
import { createHashRing, nodesAfter } from './hash-ring.js';
import type { ShardPlacement } from './plan.js';

/** Why a node was chosen, or skipped in favour of a later node on the hash ring. */
export interface NodeVerdict {
  readonly node: string;
  /** Total number of replicas on the node, or of shards for which it is the preferred leader. */
  readonly load: number;
  /**
   * `full`: the node's load is at least that of the later nodes that were chosen. `room`: its load is lower, but the
   * chosen nodes already had the replica, and a move would gain too little or is still pending. `zone`: its zone
   * already has a replica, so a later node in another zone was chosen.
   */
  readonly verdict: 'chosen' | 'full' | 'room' | 'zone';
}

export interface PlacementExplanation {
  readonly hashedPart: string;
  readonly hash: number;
  /** The shard, which is selected by the hash modulo the number of shards. */
  readonly group: string;
  /** The nodes that follow the shard on the hash ring, in order, up to its last replica. */
  readonly replicaVerdicts: readonly NodeVerdict[];
  /** The nodes that have a replica, in ring order, up to the preferred leader. */
  readonly leaderVerdicts: readonly NodeVerdict[];
}

/** Explains where `name` is placed. `placements` covers all shards, and `nodes` are the members it was planned for. */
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
    hashedPart: hashedPart(name),
    hash: hashName(name),
    group,
    replicaVerdicts: explainChoices(ringOrder, replicaNodes, replicaCountOf, zoneOf),
    leaderVerdicts: explainChoices(replicaNodes, leader === null ? [] : [leader], leaderCountOf),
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

/** Formats a placement, as in `its hash selects shard s7, which the hash ring places on n3 n4 n2`. */
export function describePlacement(
  name: string,
  { hashedPart, group, replicaVerdicts, leaderVerdicts }: PlacementExplanation,
): string {
  const hash = hashedPart === name ? 'its hash' : `the hash of ${hashedPart}`;
  const placementText = `${hash} selects shard ${group}, which the hash ring places on ${listNodesWith(replicaVerdicts, 'chosen')}`;
  const full = listNodesWith(replicaVerdicts, 'full');
  const room = listNodesWith(replicaVerdicts, 'room');
  const zone = listNodesWith(replicaVerdicts, 'zone');
  const skipped = [
    ...(zone === '' ? [] : [`skipping ${zone} (zone already has a replica)`]),
    ...(full === '' ? [] : [`skipping ${full} (enough replicas already)`]),
    ...(room === '' ? [] : [`skipping ${room} (to avoid moving a replica)`]),
  ];
  const preferredLeader = leaderVerdicts.at(-1)?.node;
  const leaderText =
    leaderVerdicts.length > 1
      ? [`; ${preferredLeader} is the preferred leader, because ${leaderVerdicts[0]?.node} leads enough shards`]
      : [];
  return [[placementText, ...skipped].join(', '), ...leaderText].join('');
}

function listNodesWith(verdicts: readonly NodeVerdict[], wanted: NodeVerdict['verdict']): string {
  return verdicts
    .filter(({ verdict }) => verdict === wanted)
    .map(({ node }) => node)
    .join(' ');
}
