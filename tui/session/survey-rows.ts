/** What a survey found, as rows: `nodes`, `groups`, and the numbers of `status`. */

import type { GroupState } from '../../protocol/node-state.js';
import { ownValue } from '../../protocol/records.js';
import { majorityOf } from '../../protocol/replication.js';
import {
  type ClusterStatus,
  clusterMapOf,
  disconnectedPeers,
  findLeader,
  findLeaderId,
  isUp,
  replicasOf,
} from './survey.js';

/** One row of `nodes`. */
export interface NodeRow {
  readonly id: string;
  readonly address: string;
  readonly state: string;
  /** Its part in the group; `none` without a replica of it. */
  readonly role: string | null;
  readonly term: number | null;
  readonly commit: number | null;
  readonly applied: number | null;
  readonly lag: number | null;
  readonly leads: number | null;
  readonly missing: readonly string[] | null;
  readonly since: number | null;
  readonly zone: string | null;
}

/** A row for each member, showing its part in `group`. */
export function nodeRows(status: ClusterStatus, group: string): NodeRow[] {
  const leader = findLeader(status, group);
  const { zoneOf } = clusterMapOf(status);
  return status.members.map(({ id, address, condition, state }) => {
    const replica = state?.groups[group];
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
      missing: state === null ? null : disconnectedPeers(id, state),
      since: replica?.since_ms ?? null,
      zone: zoneOf(id) || null,
    };
  });
}

/** True when that member was told to leave the cluster. */
export function isLeaving({ members }: ClusterStatus, id: string): boolean {
  return members.some(({ state }) => state?.members.some((member) => member.id === id && member.leaving) === true);
}

function roleOf({ repairing, installing, role }: GroupState): string {
  return repairing ? 'repairing' : installing ? 'installing' : role;
}

/** Committed entries that the leader has not seen on `id`: known of nodes that are down, too. */
function lagOf(id: string, leader: { id: string; state: GroupState }, replica: GroupState | undefined): number | null {
  if (id === leader.id) return 0;
  const match = ownValue(leader.state.match, id);
  if (match === undefined) return null;
  // What one under repair acknowledged before may be lost, and the leader may not know yet.
  return Math.max(0, leader.state.commit - (replica?.repairing ? Math.min(match, replica.last) : match));
}

/** One row of `groups`. */
export interface GroupRow {
  readonly group: string;
  /** Members that vote. */
  readonly replicas: readonly string[];
  /** Members that get all entries and have no vote. */
  readonly learners: readonly string[];
  readonly leader: string | null;
  readonly term: number | null;
  readonly commit: number | null;
  readonly applied: number | null;
  /** Groups share one log, of which no part is theirs alone. */
  readonly bytes: null;
  /** What is under way in it, null for nothing. */
  readonly doing: string | null;
}

/** A row for each of `groups`: as its leader tells, or else the newest that any replica tells. */
export function groupRows(status: ClusterStatus, groups: readonly string[]): GroupRow[] {
  return groups.map((group) => {
    const replicas = replicasOf(status, group);
    const leader = findLeader(status, group);
    const states = replicas.map(({ state }) => state);
    const newest = leader?.state ?? states.sort((a, b) => b.term - a.term || b.commit - a.commit)[0];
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

/** {up, needed, of}: members that are up, that a majority needs, and that there are. */
export function memberQuorum({ members }: ClusterStatus): { up: number; needed: number; of: number } {
  const of = members.length;
  return { up: members.filter(isUp).length, needed: majorityOf(of), of };
}

/** `n4 catching up (83%), n2 leaving`, `n3 resyncing`; '' for nothing. `leader`: as its leader tells, if there is one. */
export function describeActivity(
  replicas: readonly { readonly id: string; readonly state: GroupState }[],
  leader: GroupState | undefined,
): string {
  const resyncing = replicas.filter(({ state }) => state.repairing).map(({ id }) => `${id} resyncing`);
  const installing = replicas.filter(({ state }) => state.installing).map(({ id }) => `${id} receiving a snapshot`);
  const stopped = replicas.filter(({ state }) => state.stopped !== undefined).map(({ id }) => `${id} is stopped`);
  return [
    ...(leader === undefined ? [] : describeMembershipChange(leader)),
    ...installing,
    ...resyncing,
    ...stopped,
  ].join(', ');
}

function describeMembershipChange({ aim, voters, match, commit }: GroupState): string[] {
  if (aim === null) return [];
  const joining = aim.filter((id) => !voters.includes(id));
  const leaving = voters.filter((id) => !aim.includes(id));
  // The step between both sets, or one that concerns learners only.
  if (joining.length + leaving.length === 0) return ['membership changing'];
  // It may have entries already that are not committed yet.
  const percentCaughtUp = (id: string) =>
    commit === 0 ? 100 : Math.floor((100 * Math.min(ownValue(match, id) ?? 0, commit)) / commit);
  return [
    ...joining.map((id) => `${id} catching up (${percentCaughtUp(id)}%)`),
    ...leaving.map((id) => `${id} leaving`),
  ];
}
