/** How many node and zone failures the cluster survives, from its Raft groups' voters and its files' copies. Pure. */

import type { FailureMargin } from '../../protocol/schema/file-safety.js';
import {
  domainFailureTolerance,
  domainSizes,
  fileQuorumOf,
  majorityOf,
  REPLICAS_DEFAULT,
  spreadReplicas,
  type ZoneLookup,
} from '../../protocol/schema/primitives/replication.js';
import { COORDINATION_GROUP } from '../../protocol/schema/routing.js';
import { type ClusterStatus, clusterMapOf, isUp, replicasOf } from './cluster-status.js';
import { fileSafetyOf } from './file-copies.js';
import { diskFailureOf } from './quorum-health.js';
import { findNewestReplica, groupRows, isLeaving } from './status-rows.js';

/** The worst-case numbers of node and zone failures after which durable commands work and every file has a copy. */
export interface FailureTolerance {
  /** The replication factor; null if no node reports it, as in release 0.2.0. */
  readonly replicas: number | null;
  /** Node failures that the placement survives if all members are up. */
  readonly node_failures: number;
  /** Zone failures that the placement survives if all members are up; null if no member has a zone. */
  readonly zone_failures: number | null;
  /** How many more nodes can fail, given those that are down, resyncing or cannot write; null without a quorum. */
  readonly node_failures_left: number | null;
  /** How many more zones can fail now; null if a quorum is already lost, or if no member has a zone. */
  readonly zone_failures_left: number | null;
  /** Node failures that an acknowledged cache write with `memory` durability survives: at most 1. */
  readonly memory_write_failures: number;
  /** True if the cluster survives fewer failures than its Raft groups do, because files have too few copies. */
  readonly limited_by_files: boolean;
}

/** A quorum requirement: at least `needed` of the `candidates` are up, in at least `domains` failure domains. */
interface QuorumRule {
  /** The Raft group that needs this quorum, or '' for the quorum of file copies. */
  readonly group: string;
  readonly eligibleNodes: readonly string[];
  readonly needed: number;
  readonly failureDomainsNeeded: number;
}

export function computeTolerance(status: ClusterStatus): FailureTolerance {
  const { replicas, zoneOf } = clusterMapOf(status);
  const { placement, current } = computeQuorumMargins(status);
  const files = fileSafetyOf(status);
  const margin = files === null ? placement : lowestMargin([placement, files.margin]);
  const marginLeft = files === null ? current : worstMargin([current, files.marginLeft]);
  const hasZones = status.members.some(({ id }) => zoneOf(id) !== '');
  return {
    replicas,
    node_failures: margin.nodes,
    zone_failures: hasZones ? margin.zones : null,
    node_failures_left: marginLeft?.nodes ?? null,
    zone_failures_left: hasZones ? (marginLeft?.zones ?? null) : null,
    memory_write_failures: Math.min(1, placement.nodes),
    limited_by_files: margin.nodes < placement.nodes || margin.zones < placement.zones,
  };
}

/** Returns the failures that all quorums survive: with all members up, and now. `current` is null without a quorum. */
export function computeQuorumMargins(status: ClusterStatus): {
  readonly placement: FailureMargin;
  readonly current: FailureMargin | null;
} {
  const { replicas, zoneOf } = clusterMapOf(status);
  const staying = stayingMembers(status);
  const files = fileQuorumOf(staying, zoneOf, replicas ?? REPLICAS_DEFAULT);
  const quorums: QuorumRule[] = [
    ...groupRows(status, status.groups).flatMap(({ group, replicas: voters }) => {
      const previous = findNewestReplica(status, group)?.previous_voters;
      return [voters, ...(previous === undefined ? [] : [previous])].map((ids) => {
        return { group, eligibleNodes: ids, needed: majorityOf(ids.length), failureDomainsNeeded: 1 };
      });
    }),
    { group: '', eligibleNodes: staying, needed: files.nodes, failureDomainsNeeded: files.domains },
  ];
  const writable = new Set(
    status.members.filter((member) => isUp(member) && diskFailureOf(member.state) === null).map(({ id }) => id),
  );
  const isUsable = (id: string, group: string) =>
    writable.has(id) &&
    !replicasOf(status, group).some(
      (replica) => replica.id === id && (replica.state.repairing || replica.state.installing),
    );
  // The voters of a group are unknown if none of its replicas responded.
  const known = quorums.filter(({ eligibleNodes }) => eligibleNodes.length > 0);
  const placementMargin = worstMargin(known.map((quorum) => failureMarginOf(quorum, quorum.eligibleNodes, zoneOf)));
  const usableIn = ({ eligibleNodes, group }: QuorumRule) => eligibleNodes.filter((id) => isUsable(id, group));
  const currentMargin = worstMargin(quorums.map((quorum) => failureMarginOf(quorum, usableIn(quorum), zoneOf)));
  return { placement: placementMargin ?? { nodes: 0, zones: 0 }, current: currentMargin };
}

export function stayingMembers(status: ClusterStatus): string[] {
  return status.members.map(({ id }) => id).filter((id) => !isLeaving(status, id));
}

/** Counts the shards that are not moving, and whose voters match the replication factor and the zones. */
export function countPlacedShards(status: ClusterStatus, replicas: number): number {
  const { zoneOf } = clusterMapOf(status);
  const expected = spreadReplicas(domainSizes(stayingMembers(status), zoneOf), replicas).join();
  return groupRows(status, status.groups).filter(
    ({ group, replicas: voters, doing }) =>
      group !== COORDINATION_GROUP && doing === null && domainSizes(voters, zoneOf).join() === expected,
  ).length;
}

/** Returns how many more node and zone failures a quorum survives; null if the `usable` nodes are not a quorum. */
function failureMarginOf(
  { needed, failureDomainsNeeded }: QuorumRule,
  usable: readonly string[],
  zoneOf: ZoneLookup,
): FailureMargin | null {
  const sizes = domainSizes(usable, zoneOf);
  if (usable.length < needed || sizes.length < failureDomainsNeeded) return null;
  // Too few failure domains remain once all nodes outside the `domains - 1` largest domains have failed.
  const outside = sizes.slice(failureDomainsNeeded - 1).reduce((sum, size) => sum + size, 0);
  return {
    nodes: Math.min(usable.length - needed, outside - 1),
    zones: Math.min(domainFailureTolerance(sizes, needed), sizes.length - failureDomainsNeeded),
  };
}

function worstMargin(margins: readonly (FailureMargin | null)[]): FailureMargin | null {
  const all = margins.filter((margin) => margin !== null);
  if (all.length === 0 || all.length < margins.length) return null;
  return lowestMargin(all);
}

function lowestMargin(all: readonly FailureMargin[]): FailureMargin {
  return { nodes: Math.min(...all.map(({ nodes }) => nodes)), zones: Math.min(...all.map(({ zones }) => zones)) };
}
