/** Checks that leaderships leave avoided members, and do not circulate. */
import type { SimulatedCluster } from '../cluster/cluster.js';
import { InvariantViolation } from './invariant-violation.js';

/** Transfers per Raft group that the initial balancing and one slow episode, with a relapse, can cause. */
const TRANSFERS_PER_GROUP_BASE = 3;

/** Each fault can move a leadership away and back, but the average fault affects under a quarter of the groups. */
export function checkTransferCount(cluster: SimulatedCluster, faultNames: readonly string[]): void {
  const countOf = (name: string) => cluster.faultCounts.get(name) ?? 0;
  const faults = [...new Set(faultNames)].reduce((sum, name) => sum + countOf(name), 0);
  // The workload's own requests are not the cluster's decisions, but the transfers that undo them are.
  const transfers = countOf('leadership transfer') - countOf('requested leadership transfer completed');
  const transfers_max = cluster.groups.length * (TRANSFERS_PER_GROUP_BASE + Math.ceil(faults / 2));
  cluster.note(`${transfers} of at most ${transfers_max} leadership transfers`);
  if (transfers > transfers_max)
    throw new InvariantViolation(
      `${faults} faults caused ${transfers} leadership transfers (maximum: ${transfers_max})`,
    );
}

/** Describes a Raft group that an avoided member leads although another voter could, or returns ''. */
export function findAvoidedLeader(cluster: SimulatedCluster): string {
  const isAvoided = (id: string) => cluster.map?.avoidanceOf(id) !== undefined;
  for (const group of cluster.groups) {
    const leader = cluster.leaders(group).find(isAvoided);
    const voter = cluster.raftChecker.configuration(group).voters.find((id) => cluster.isUp(id) && !isAvoided(id));
    if (leader !== undefined && voter !== undefined)
      return `${leader} is avoided, but leads ${group} instead of ${voter}`;
  }
  return '';
}
