/** How many node and zone failures the cluster survives, computed from the voters that its Raft groups have. Pure. */
import { COORDINATION_GROUP } from '../../protocol/groups.js';
import {
  domainFailureTolerance,
  domainSizes,
  fileQuorumOf,
  majorityOf,
  REPLICAS_DEFAULT,
  spreadEvenly,
  type ZoneLookup,
} from '../../protocol/replication.js';
import { clusterMapIn, isUp, replicasIn, type Survey } from './survey.js';
import { groupRows, isLeaving } from './survey-rows.js';

/** Each count is the worst case: every durable command still works after that many failures, whichever they are. */
export interface Tolerance {
  /** The replication factor; null if no node reports it, as in release 0.2.0. */
  readonly replicas: number | null;
  /** Node failures that the placement survives if all members are up. */
  readonly node_failures: number;
  /** Zone failures that the placement survives if all members are up; null if no member has a zone. */
  readonly zone_failures: number | null;
  /** Further node failures, given the members that are down or under repair; null if a quorum is lost already. */
  readonly node_failures_left: number | null;
  /** Further zone failures; null if a quorum is lost already, or if no member has a zone. */
  readonly zone_failures_left: number | null;
  /** Node failures that an acknowledged cache write with `memory` durability survives: at most 1. */
  readonly memory_write_failures: number;
}

interface Margin {
  readonly nodes: number;
  readonly zones: number;
}

/** `needed` of the `candidates` must be up, and must span `domains` failure domains. */
interface Quorum {
  /** A Raft group, or '' for the copies of files. */
  readonly group: string;
  readonly candidates: readonly string[];
  readonly needed: number;
  readonly domains: number;
}

export function toleranceOf(found: Survey): Tolerance {
  const { replicas, zoneOf } = clusterMapIn(found);
  const staying = stayingIn(found);
  const files = fileQuorumOf(staying, zoneOf, replicas ?? REPLICAS_DEFAULT);
  const quorums: Quorum[] = [
    ...groupRows(found, found.groups).map(({ group, replicas: voters }) => {
      return { group, candidates: voters, needed: majorityOf(voters.length), domains: 1 };
    }),
    { group: '', candidates: staying, needed: files.nodes, domains: files.domains },
  ];
  const up = new Set(found.members.filter(isUp).map(({ id }) => id));
  const isUsable = (id: string, group: string) =>
    up.has(id) && !replicasIn(found, group).some((one) => one.id === id && one.state.repairing);
  // The voters of a group are unknown if none of its replicas answered.
  const known = quorums.filter(({ candidates }) => candidates.length > 0);
  const placed = worstOf(known.map((quorum) => marginOf(quorum, quorum.candidates, zoneOf)));
  const usableIn = ({ candidates, group }: Quorum) => candidates.filter((id) => isUsable(id, group));
  const left = worstOf(quorums.map((quorum) => marginOf(quorum, usableIn(quorum), zoneOf)));
  const hasZones = found.members.some(({ id }) => zoneOf(id) !== '');
  return {
    replicas,
    node_failures: placed?.nodes ?? 0,
    zone_failures: hasZones ? (placed?.zones ?? 0) : null,
    node_failures_left: left?.nodes ?? null,
    zone_failures_left: hasZones ? (left?.zones ?? null) : null,
    memory_write_failures: Math.min(1, placed?.nodes ?? 0),
  };
}

/** The members that are not leaving. */
export function stayingIn(found: Survey): string[] {
  return found.members.map(({ id }) => id).filter((id) => !isLeaving(found, id));
}

/** The number of shards that are not moving, and have the voters that the replication factor and the zones ask for. */
export function placedShards(found: Survey, replicas: number): number {
  const { zoneOf } = clusterMapIn(found);
  const wanted = spreadEvenly(domainSizes(stayingIn(found), zoneOf), replicas).join();
  return groupRows(found, found.groups).filter(
    ({ group, replicas: voters, doing }) =>
      group !== COORDINATION_GROUP && doing === null && domainSizes(voters, zoneOf).join() === wanted,
  ).length;
}

/** null if the `usable` nodes are not a quorum. */
function marginOf({ needed, domains }: Quorum, usable: readonly string[], zoneOf: ZoneLookup): Margin | null {
  const sizes = domainSizes(usable, zoneOf);
  if (usable.length < needed || sizes.length < domains) return null;
  // The fewest failures that leave too few domains take all nodes outside the largest ones.
  const outside = sizes.slice(domains - 1).reduce((sum, size) => sum + size, 0);
  return {
    nodes: Math.min(usable.length - needed, outside - 1),
    zones: Math.min(domainFailureTolerance(sizes, needed), sizes.length - domains),
  };
}

function worstOf(margins: readonly (Margin | null)[]): Margin | null {
  const all = margins.filter((margin) => margin !== null);
  if (all.length === 0 || all.length < margins.length) return null;
  return { nodes: Math.min(...all.map(({ nodes }) => nodes)), zones: Math.min(...all.map(({ zones }) => zones)) };
}
