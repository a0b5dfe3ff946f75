/**
 * Checks of replica placement: whether a set of nodes is a quorum of every Raft group, and whether replicas have
 * reached their target count and an even spread.
 */
import { isQuorum } from '../../../node/raft/quorum.js';
import { hasZoneChoice } from '../../../node/replication/shards/assignment.js';
import { chooseVoters } from '../../../node/replication/shards/voters.js';
import type { ClusterMember } from '../../../node/services/cluster/members.js';
import { domainSizes, spreadReplicas } from '../../../protocol/schema/primitives/replication.js';
import { COORDINATION_GROUP } from '../../../protocol/schema/routing.js';
import type { SimulatedCluster } from '../cluster/cluster.js';

/** Maximum ratio of a node's replica count to the mean. The resulting limit is rounded up. */
const REPLICA_IMBALANCE_MAX = 1.25;

/**
 * True if the nodes that `has` selects are a quorum of every Raft group, in both its current and its target
 * configuration. The target matters because a leader can promote a node that has just died.
 */
export function hasQuorumInAllGroups(cluster: SimulatedCluster, has: (id: string) => boolean): boolean {
  return cluster.groups.every((group) => {
    const voters = targetVoters(cluster, group);
    const next = { voters, outgoing: [], learners: [] };
    return cluster.raftChecker.hasQuorum(group, has) && (voters.length === 0 || isQuorum(next, has));
  });
}

/** True if the nodes that `has` selects will be a quorum of every Raft group after the member `leaving` has left. */
export function hasQuorumAfterLeave(cluster: SimulatedCluster, leaving: string, has: (id: string) => boolean): boolean {
  const { map } = cluster;
  if (map === undefined) return false;
  const staying = [...map.members()].filter(({ id, state }) => state === 'member' && id !== leaving);
  return cluster.groups.every((group) => {
    const { replicas = [] } = map.placement(group) ?? {};
    // The leaving member's replica moves to a running node. Assume the worst case: a node that `has` does not select.
    const rank = (id: string) => (replicas.includes(id) ? 0 : cluster.isRetired(id) ? 3 : has(id) ? 2 : 1);
    const candidates = staying.map(({ id }) => id).sort((a, b) => rank(a) - rank(b));
    const voters =
      group === COORDINATION_GROUP ? targetCoordinationVoters(cluster, staying) : candidates.slice(0, replicas.length);
    return isQuorum({ voters, outgoing: [], learners: [] }, has);
  });
}

/** Returns a Raft group's target voters according to the cluster map, or none if there is no map. */
function targetVoters(cluster: SimulatedCluster, group: string): readonly string[] {
  const { map } = cluster;
  if (map === undefined) return [];
  if (group !== COORDINATION_GROUP) return map.placement(group)?.replicas ?? [];
  return targetCoordinationVoters(
    cluster,
    [...map.members()].filter(({ state }) => state === 'member'),
  );
}

/** Returns the target voters of the coordination group for the given members. */
function targetCoordinationVoters(cluster: SimulatedCluster, members: readonly ClusterMember[]): readonly string[] {
  return chooseVoters(
    members.map(({ id, since }) => ({ id, since, isUp: cluster.isUp(id), isLost: false })),
    cluster.raftChecker.configuration(COORDINATION_GROUP).voters,
    cluster.map?.replicas,
    cluster.map?.zoneOf,
  );
}

/**
 * Describes the first deviation from the target placement, or returns '' if there is none. `copies` is the replication
 * factor.
 */
export function findPlacementProblem(cluster: SimulatedCluster, copies: number): string {
  const { map } = cluster;
  if (map === undefined) return 'no node has the cluster map';
  const all = [...map.members()];
  const members = all.map(({ id }) => id);
  const loads = new Map(members.map((id) => [id, 0]));
  const placements = [...map.placements()];
  const { zoneOf } = map;
  const [stale] = members.filter((id) => cluster.isUp(id) && zoneOf(id) !== (cluster.zones.get(id) ?? ''));
  if (stale !== undefined) return `the cluster map has ${stale} in outdated zone "${zoneOf(stale)}"`;
  const expectedSpread = spreadReplicas(domainSizes(members, zoneOf), copies).join();
  for (const { group, replicas, settled } of placements) {
    const { voters: currentVoters, outgoing, learners } = cluster.raftChecker.configuration(group);
    if (!settled || outgoing.length + learners.length > 0 || !haveSameIds(currentVoters, replicas))
      return `${group} has voters ${currentVoters}, outgoing voters ${outgoing} and learners ${learners}, expected ${replicas}`;
    if (replicas.length !== Math.min(copies, members.length))
      return `${group} has the wrong number of replicas: ${replicas}`;
    if (domainSizes(replicas, zoneOf).join() !== expectedSpread)
      return `${group} is on ${replicas}, expected a zone spread of ${expectedSpread}`;
    for (const id of replicas) loads.set(id, (loads.get(id) ?? 0) + 1);
  }
  if (loads.size > members.length) return `shards are on ${[...loads.keys()]}, but the members are ${members}`;
  const mean = (placements.length * Math.min(copies, members.length)) / members.length;
  const [overloaded] = [...loads].filter(([, load]) => load > Math.ceil(REPLICA_IMBALANCE_MAX * mean));
  // Skip the load check if zones constrain the placement, because the nodes of a small zone must take more than their
  // share.
  if (overloaded !== undefined && !hasZoneChoice(members, zoneOf))
    return `${overloaded[0]} has ${overloaded[1]} replicas, but the mean is ${mean}`;
  const [leaving] = all.filter(({ state }) => state === 'leaving');
  if (leaving !== undefined) return `${leaving.id} is still leaving`;
  const [nonMember] = cluster.ids.filter(
    (id) => !members.includes(id) && cluster.isUp(id) && knowsAnyMember(cluster, id, members),
  );
  if (nonMember !== undefined) return `${nonMember} is running but is not a member`;
  const c = cluster.raftChecker.configuration(COORDINATION_GROUP);
  const voters = targetVoters(cluster, COORDINATION_GROUP);
  if (c.outgoing.length > 0 || !haveSameIds(c.voters, voters) || !haveSameIds([...c.voters, ...c.learners], members))
    return `c has voters ${c.voters}, outgoing voters ${c.outgoing} and learners ${c.learners}, but the members are ${members}`;
  return '';
}

/**
 * False if all members that the node knew have left, so that no member can notify it of its removal. True for a new
 * node, which contacts its configured addresses.
 */
function knowsAnyMember(cluster: SimulatedCluster, id: string, members: readonly string[]): boolean {
  const identity = cluster.machine(id).identity();
  return identity === null || members.some((member) => identity.members[member] !== undefined);
}

function haveSameIds(ids: readonly string[], others: readonly string[]): boolean {
  return ids.length === others.length && ids.every((id) => others.includes(id));
}
