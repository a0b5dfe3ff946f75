/** Where everything has to be once no member joins or leaves any more: on the members, with the wanted number of replicas, and evenly spread. */
import { isQuorum } from '../../node/raft/quorum.js';
import type { Member } from '../../node/services/cluster/members.js';
import { hasZoneChoice } from '../../node/shards/assignment.js';
import { chooseVoters } from '../../node/shards/voters.js';
import { COORDINATION_GROUP } from '../../protocol/groups.js';
import { domainSizes, spreadEvenly } from '../../protocol/replication.js';
import type { SimulatedCluster } from './cluster.js';

/** A node may have at most this many times the mean number of replicas, rounded up. */
const LOAD_RATIO_MAX = 1.25;

/**
 * True when every group can go on with these nodes alone, even with the members that it may be changing to: a leader that has just heard of a node may give it
 * a vote when that node is already gone.
 */
export function hasQuorumInAllGroups(cluster: SimulatedCluster, has: (id: string) => boolean): boolean {
  return cluster.groups.every((group) => {
    const voters = targetVoters(cluster, group);
    const next = { voters, outgoing: [], learners: [] };
    return cluster.raftChecker.hasQuorum(group, has) && (voters.length === 0 || isQuorum(next, has));
  });
}

/** True when every group can go on with these nodes alone after a member has left. */
export function hasQuorumAfterLeave(cluster: SimulatedCluster, leaving: string, has: (id: string) => boolean): boolean {
  const { map } = cluster;
  if (map === undefined) return false;
  const staying = [...map.members()].filter(({ id, state }) => state === 'member' && id !== leaving);
  return cluster.groups.every((group) => {
    const { replicas = [] } = map.placement(group) ?? {};
    // The shard gets a replica on a node that is up; in the worst case, on one that it may have to do without.
    const rank = (id: string) => (replicas.includes(id) ? 0 : cluster.isRetired(id) ? 3 : has(id) ? 2 : 1);
    const candidates = staying.map(({ id }) => id).sort((a, b) => rank(a) - rank(b));
    const voters =
      group === COORDINATION_GROUP ? targetCoordinationVoters(cluster, staying) : candidates.slice(0, replicas.length);
    return isQuorum({ voters, outgoing: [], learners: [] }, has);
  });
}

/** The wanted voters of a group, according to the map; none when there is no map. */
function targetVoters(cluster: SimulatedCluster, group: string): readonly string[] {
  const { map } = cluster;
  if (map === undefined) return [];
  if (group !== COORDINATION_GROUP) return map.placement(group)?.replicas ?? [];
  return targetCoordinationVoters(
    cluster,
    [...map.members()].filter(({ state }) => state === 'member'),
  );
}

/** The wanted voters of `c` with these members. */
function targetCoordinationVoters(cluster: SimulatedCluster, members: readonly Member[]): readonly string[] {
  return chooseVoters(
    members.map(({ id, since }) => ({ id, since, isUp: cluster.isUp(id), isLost: false })),
    cluster.raftChecker.configuration(COORDINATION_GROUP).voters,
    cluster.map?.replicas,
    cluster.map?.zoneOf,
  );
}

/** What is not where it should be, in words; '' when everything is. `copies`: wanted replicas of each shard. */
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
  const expectedSpread = spreadEvenly(domainSizes(members, zoneOf), copies).join();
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
  const [overloaded] = [...loads].filter(([, load]) => load > Math.ceil(LOAD_RATIO_MAX * mean));
  // The nodes of a small zone must take more than their share.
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
 * False for a node that was away until all members that it knew had left: nobody can tell it that it was removed. A new node asks the members that it was told
 * of.
 */
function knowsAnyMember(cluster: SimulatedCluster, id: string, members: readonly string[]): boolean {
  const identity = cluster.machine(id).identity();
  return identity === null || members.some((member) => identity.members[member] !== undefined);
}

function haveSameIds(ids: readonly string[], others: readonly string[]): boolean {
  return ids.length === others.length && ids.every((id) => others.includes(id));
}
