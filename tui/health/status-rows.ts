/** Converts the cluster status into the rows of `nodes` and `groups`, and the numbers of `status`. */

import {
  clusterMapOf,
  findLeader,
  findNewestReplica,
  isLeaving,
  isUp,
  replicasOf,
  stayingMembers,
} from '../../protocol/schema/cluster-reports.js';
import type { Avoidance, GroupState } from '../../protocol/schema/node-state.js';
import { domainSizes, majorityOf, spreadReplicas } from '../../protocol/schema/primitives/replication.js';
import { COORDINATION_GROUP } from '../../protocol/schema/routing.js';
import { ownValue } from '../../protocol/util/records.js';
import { avoidancesOf } from './avoided-members.js';
import { type ClusterStatus, findLeaderId, modelOf } from './cluster-status.js';
import { describeSnapshotFailure, describeTransfer } from './snapshot-problems.js';

export interface NodeRow {
  readonly id: string;
  readonly address: string;
  readonly state: string;
  /** The node's role in the Raft group; `none` if it has no replica of the group. */
  readonly role: string | null;
  readonly term: number | null;
  readonly commit: number | null;
  readonly applied: number | null;
  readonly lag: number | null;
  readonly leads: number | null;
  readonly missing: readonly string[] | null;
  readonly since: number | null;
  readonly zone: string | null;
  /** Why work avoids the node; null if it is neither drained nor slow. */
  readonly avoided: Avoidance | null;
}

export function nodeRows(status: ClusterStatus, group: string): NodeRow[] {
  const leader = findLeader(status, group);
  const { zoneOf } = clusterMapOf(status);
  const { network } = modelOf(status);
  const avoidances = avoidancesOf(status);
  return status.members.map(({ id, address, condition, state }) => {
    const replica = state?.groups[group];
    const missing = state?.members.filter((peer) => peer.id !== id && (!peer.connected || network.isCut(id, peer.id)));
    return {
      id,
      address,
      state: condition === 'up' && isLeaving(status, id) ? 'leaving' : condition,
      role: replica === undefined ? (state === null ? null : 'none') : roleOf(replica),
      term: replica?.term ?? null,
      commit: replica?.commit ?? null,
      applied: replica?.applied ?? null,
      lag: leader === undefined ? null : lagOf(id, leader, replica),
      leads: state?.leads ?? null,
      missing: missing?.map((peer) => peer.id) ?? null,
      since: replica?.since_ms ?? null,
      zone: zoneOf(id) || null,
      avoided: avoidances.get(id) ?? null,
    };
  });
}

function roleOf({ repairing, installing, role }: GroupState): string {
  return repairing ? 'repairing' : installing ? 'installing' : role;
}

/** Returns how many committed entries node `id` lacks according to the leader, even if that node is down. */
function lagOf(id: string, leader: { id: string; state: GroupState }, replica: GroupState | undefined): number | null {
  if (id === leader.id) return 0;
  const match = ownValue(leader.state.match, id);
  if (match === undefined) return null;
  // A replica under repair may have lost entries that it acknowledged, and the leader may not know yet.
  return Math.max(0, leader.state.commit - (replica?.repairing ? Math.min(match, replica.last) : match));
}

export interface GroupRow {
  readonly group: string;
  /** The voting members. */
  readonly replicas: readonly string[];
  readonly learners: readonly string[];
  readonly leader: string | null;
  readonly term: number | null;
  readonly commit: number | null;
  readonly applied: number | null;
  /** Always null, because all Raft groups share one write-ahead log. */
  readonly bytes: null;
  /** Describes the changes in progress in the group; null if there are none. */
  readonly doing: string | null;
}

/** Returns a row for each Raft group, from its leader's state or else from its most up-to-date replica. */
export function groupRows(status: ClusterStatus, groups: readonly string[]): GroupRow[] {
  return groups.map((group) => {
    const replicas = replicasOf(status, group);
    const leader = findLeader(status, group);
    const newest = findNewestReplica(status, group);
    return {
      group,
      replicas: newest?.voters ?? [],
      learners: newest?.learners ?? [],
      leader: findLeaderId(status, group),
      term: newest?.term ?? null,
      commit: newest?.commit ?? null,
      applied: newest?.applied ?? null,
      bytes: null,
      doing: describeActivity(replicas, leader?.state) || null,
    };
  });
}

export function memberQuorum({ members }: ClusterStatus): { up: number; needed: number; of: number } {
  const of = members.length;
  return { up: members.filter(isUp).length, needed: majorityOf(of), of };
}

/** Describes a group's changes in progress: `n4 catching up (83%), n2 leaving`, `n3 resyncing`; '' if none. */
export function describeActivity(
  replicas: readonly { readonly id: string; readonly state: GroupState }[],
  leader: GroupState | undefined,
): string {
  const resyncing = replicas.filter(({ state }) => state.repairing).map(({ id }) => `${id} resyncing`);
  const installing = replicas
    .filter(({ state }) => state.installing)
    .map(({ id, state }) => {
      const [failure, transfer] = [describeSnapshotFailure(state), describeTransfer(id, replicas)];
      return failure === '' ? `${id} receiving a snapshot${transfer && ` (${transfer})`}` : `${id}: ${failure}`;
    });
  const stopped = replicas.filter(({ state }) => state.stopped !== undefined).map(({ id }) => `${id} is stopped`);
  return [
    ...(leader === undefined ? [] : describeMembershipChange(leader)),
    ...installing,
    ...resyncing,
    ...stopped,
  ].join(', ');
}

function describeMembershipChange({ aim, voters, match, commit, outgoing }: GroupState): string[] {
  if (aim === null) return [];
  const joining = aim.filter((id) => !voters.includes(id));
  const leaving = voters.filter((id) => !aim.includes(id));
  // The group is in joint consensus, or the change affects only learners.
  if (joining.length + leaving.length === 0) return ['membership changing'];
  // Cap the percentage, because the replica can already have uncommitted entries.
  const percentCaughtUp = (id: string) => {
    const snapshot = outgoing?.find(({ to }) => to === id);
    if (snapshot !== undefined) return Math.min(99, Math.floor((100 * snapshot.bytes) / (snapshot.store_bytes || 1)));
    return commit === 0 ? 100 : Math.floor((100 * Math.min(ownValue(match, id) ?? 0, commit)) / commit);
  };
  return [
    ...joining.map((id) => `${id} catching up (${percentCaughtUp(id)}%)`),
    ...leaving.map((id) => `${id} leaving`),
  ];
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
