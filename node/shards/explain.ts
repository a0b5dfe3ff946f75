/** Explains as data why a queue or a key is where it is: each step from its name to its nodes. */
import { failureDomainOf, NO_ZONES, type ZoneLookup } from '../../protocol/replication.js';
import { hashedPart, hashName, shardGroupName, shardOf } from '../../protocol/shards.js';
import type { Placement } from './plan.js';
import { makeRing, nodesBehind } from './ring.js';

/** Why a node was chosen, or passed over for one further along the ring. */
export interface Verdict {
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
export interface Explanation {
  /** The part of the name that is hashed, and its hash. */
  readonly hashed: string;
  readonly hash: number;
  /** The shard: the hash modulo the number of shards. */
  readonly group: string;
  /** The nodes that follow the group on the ring, in order, up to its last replica. */
  readonly replicas: readonly Verdict[];
  /** Those of the nodes that have a replica, up to the one that should lead. */
  readonly leader: readonly Verdict[];
}

/** Explains `name` by the `placements` of all shards, present or planned, and by the `nodes` that they were planned for. */
export function explain(
  name: string,
  placements: readonly Placement[],
  nodes: readonly string[],
  zoneOf: ZoneLookup = NO_ZONES,
): Explanation {
  const shard = shardOf(name, placements.length);
  const group = shardGroupName(shard);
  const { replicas = [], leader = null } = placements[shard] ?? {};
  const order = nodesBehind(makeRing(nodes), group);
  const held = order.filter((node) => replicas.includes(node));
  const holds = (node: string) => placements.filter((placement) => placement.replicas.includes(node)).length;
  const leads = (node: string) => placements.filter((placement) => placement.leader === node).length;
  return {
    hashed: hashedPart(name),
    hash: hashName(name),
    group,
    replicas: judge(order, held, holds, zoneOf),
    leader: judge(held, leader === null ? [] : [leader], leads),
  };
}

function judge(
  order: readonly string[],
  chosen: readonly string[],
  loadOf: (node: string) => number,
  zoneOf = NO_ZONES,
): Verdict[] {
  const last = order.findLastIndex((node) => chosen.includes(node));
  return order.slice(0, last + 1).map((node, place) => {
    const load = loadOf(node);
    if (chosen.includes(node)) return { node, load, verdict: 'chosen' };
    const further = order.slice(place + 1).filter((other) => chosen.includes(other));
    const sharesZone = (other: string) => failureDomainOf(other, zoneOf) === failureDomainOf(node, zoneOf);
    if (chosen.some(sharesZone) && !further.some(sharesZone)) return { node, load, verdict: 'zone' };
    return { node, load, verdict: further.every((other) => loadOf(other) <= load) ? 'full' : 'room' };
  });
}

/**
 * Explains in one sentence where a queue or key is placed and why. For example: `its hash selects shard s7, which the
 * hash ring places on n3 n4 n2, skipping n1 (enough replicas already)`.
 */
export function whyInWords(name: string, { hashed, group, replicas, leader }: Explanation): string {
  const hash = hashed === name ? 'its hash' : `the hash of ${hashed}`;
  const lives = `${hash} selects shard ${group}, which the hash ring places on ${named(replicas, 'chosen')}`;
  const full = named(replicas, 'full');
  const room = named(replicas, 'room');
  const zone = named(replicas, 'zone');
  const past = [
    ...(zone === '' ? [] : [`skipping ${zone} (zone already has a replica)`]),
    ...(full === '' ? [] : [`skipping ${full} (enough replicas already)`]),
    ...(room === '' ? [] : [`skipping ${room} (to avoid moving a replica)`]),
  ];
  const first = leader.at(-1)?.node;
  const leads =
    leader.length > 1 ? [`; ${first} is the preferred leader, because ${leader[0]?.node} leads enough shards`] : [];
  return [[lives, ...past].join(', '), ...leads].join('');
}

function named(verdicts: readonly Verdict[], wanted: Verdict['verdict']): string {
  return verdicts
    .filter(({ verdict }) => verdict === wanted)
    .map(({ node }) => node)
    .join(' ');
}
