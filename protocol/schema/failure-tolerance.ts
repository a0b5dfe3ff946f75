/** How many node and zone failures the cluster survives, from its Raft groups' voters and its files' copies. Pure. */

import {
  type ClusterReports,
  clusterMapOf,
  diskFailureOf,
  fileSafetyOf,
  findNewestReplica,
  isDependable,
  isUp,
  stayingMembers,
} from './cluster-reports.js';
import type { FailureMargin } from './file-safety.js';
import type { GroupState } from './node-state.js';
import {
  domainFailureTolerance,
  domainSizes,
  fileQuorumOf,
  majorityOf,
  REPLICAS_DEFAULT,
  type ZoneLookup,
} from './primitives/replication.js';

/** The worst-case numbers of node and zone failures after which durable commands work and every file has a copy. */
export interface FailureTolerance {
  /** The replication factor; null if no node reports it, as in release 0.2.0. */
  readonly replicas: number | null;
  /** Node failures that the placement survives if all members are up; 0 without a quorum. */
  readonly node_failures: number;
  /** Zone failures that the placement survives if all members are up; 0 without a quorum, null without zones. */
  readonly zone_failures: number | null;
  /**
   * How many more nodes can fail; null without a quorum. A node counts as failed if it is down, is resyncing, cannot
   * write, was not checked, or has an expired certificate.
   */
  readonly node_failures_left: number | null;
  /** How many more zones can fail now; null if a quorum is already lost, or if no member has a zone. */
  readonly zone_failures_left: number | null;
  /** Node failures that an acknowledged `memory` write to the cache survives: at most 1, and 0 without a quorum. */
  readonly memory_write_failures: number;
  /** True if files have too few copies to survive the failures that the reported voters of the Raft groups survive. */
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

/** The sets of voters of which a Raft group needs a majority each. A joint configuration has two. */
export type VoterSets = readonly (readonly string[])[];

/** Without a replica, the voters are unknown, and no nodes are a quorum. */
export function voterSetsOf(replica: Pick<GroupState, 'voters' | 'previous_voters'> | undefined): VoterSets {
  const { voters = [], previous_voters } = replica ?? {};
  return previous_voters === undefined ? [voters] : [voters, previous_voters];
}

/** Returns how many more of its usable voters a Raft group can lose; negative if they are no quorum. */
export function countSpareVoters(voterSets: VoterSets, isUsable: (id: string) => boolean): number {
  return Math.min(...voterSets.map((voters) => voters.filter(isUsable).length - majorityOf(voters.length)));
}

export function computeTolerance(status: ClusterReports): FailureTolerance {
  const { replicas, zoneOf } = clusterMapOf(status);
  const { placement, current } = computeQuorumMargins(status);
  const files = fileSafetyOf(status);
  const margin = files === null ? placement : lowestMargin([placement, files.margin]);
  const marginLeft = files === null ? current : worstMargin([current, files.marginLeft]);
  const hasZones = status.members.some(({ id }) => zoneOf(id) !== '');
  // Without a quorum, the responding nodes may have missed a change of members or voters, even their own removal.
  const hasQuorum = current !== null;
  const claimed = hasQuorum ? margin : { nodes: 0, zones: 0 };
  return {
    replicas,
    node_failures: claimed.nodes,
    zone_failures: hasZones ? claimed.zones : null,
    node_failures_left: marginLeft?.nodes ?? null,
    zone_failures_left: hasZones ? (marginLeft?.zones ?? null) : null,
    memory_write_failures: hasQuorum ? Math.min(1, placement.nodes) : 0,
    limited_by_files: margin.nodes < placement.nodes || margin.zones < placement.zones,
  };
}

/** Returns the failures that all quorums survive: with all members up, and now. `current` is null without a quorum. */
export function computeQuorumMargins(status: ClusterReports): {
  readonly placement: FailureMargin;
  readonly current: FailureMargin | null;
} {
  const { replicas, zoneOf } = clusterMapOf(status);
  const staying = stayingMembers(status);
  const files = fileQuorumOf(staying, zoneOf, replicas ?? REPLICAS_DEFAULT);
  const quorums: QuorumRule[] = [
    ...status.groups.flatMap((group) =>
      voterSetsOf(findNewestReplica(status, group)).map((ids) => {
        return { group, eligibleNodes: ids, needed: majorityOf(ids.length), failureDomainsNeeded: 1 };
      }),
    ),
    { group: '', eligibleNodes: staying, needed: files.nodes, failureDomainsNeeded: files.domains },
  ];
  const writable = new Map(
    status.members
      .filter((member) => isUp(member) && diskFailureOf(member.state) === null)
      .map(({ id, state }) => [id, state]),
  );
  const isUsable = (id: string, group: string) => {
    const state = writable.get(id);
    if (!state || group === '') return writable.has(id);
    // A supposed voter without a replica is still starting, or has left the group since the voters were reported.
    const replica = state.groups[group];
    return replica !== undefined && !replica.repairing && !replica.installing;
  };
  // The voters of a group are unknown if none of its replicas responded.
  const known = quorums.filter(({ eligibleNodes }) => eligibleNodes.length > 0);
  const placementMargin = worstMargin(known.map((quorum) => failureMarginOf(quorum, quorum.eligibleNodes, zoneOf)));
  const dependable = new Set(status.members.filter(isDependable).map(({ id }) => id));
  const marginLeftOf = (quorum: QuorumRule) => {
    const usable = quorum.eligibleNodes.filter((id) => isUsable(id, quorum.group));
    if (failureMarginOf(quorum, usable, zoneOf) === null) return null;
    // The other usable nodes keep the quorum working for now, but add nothing to its margin.
    const counted = usable.filter((id) => dependable.has(id));
    return failureMarginOf(quorum, counted, zoneOf) ?? { nodes: 0, zones: 0 };
  };
  const currentMargin = worstMargin(quorums.map(marginLeftOf));
  return { placement: placementMargin ?? { nodes: 0, zones: 0 }, current: currentMargin };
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
