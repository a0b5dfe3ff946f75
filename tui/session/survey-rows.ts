/** What a survey found, as rows: `nodes`, `groups`, and the numbers of `status`. */

import type { GroupState } from '../../protocol/node-state.js';
import { ownValue } from '../../protocol/records.js';
import { majorityOf } from '../../protocol/replication.js';
import { absentFor, clusterMapIn, isUp, leaderIdIn, leaderIn, replicasIn, type Survey } from './survey.js';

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
export function nodeRows(found: Survey, group: string): NodeRow[] {
  const leader = leaderIn(found, group);
  const { zoneOf } = clusterMapIn(found);
  return found.members.map(({ id, address, condition, state }) => {
    const own = state?.groups[group];
    return {
      id,
      address,
      state: condition === 'up' && isLeaving(found, id) ? 'leaving' : condition,
      role: own === undefined ? (state === null ? null : 'none') : roleOf(own),
      term: own?.term ?? null,
      commit: own?.commit ?? null,
      applied: own?.applied ?? null,
      lag: leader === undefined ? null : lagOf(id, leader, own),
      leads: state?.leads ?? null,
      missing: state === null ? null : absentFor(id, state),
      since: own?.since_ms ?? null,
      zone: zoneOf(id) || null,
    };
  });
}

/** True when that member was told to leave the cluster. */
export function isLeaving({ members }: Survey, id: string): boolean {
  return members.some(({ state }) => state?.members.some((member) => member.id === id && member.leaving) === true);
}

function roleOf({ repairing, installing, role }: GroupState): string {
  return repairing ? 'repairing' : installing ? 'installing' : role;
}

/** Committed entries that the leader has not seen on `id`: known of nodes that are down, too. */
function lagOf(id: string, leader: { id: string; state: GroupState }, own: GroupState | undefined): number | null {
  if (id === leader.id) return 0;
  const match = ownValue(leader.state.match, id);
  if (match === undefined) return null;
  // What one under repair acknowledged before may be lost, and the leader may not know yet.
  return Math.max(0, leader.state.commit - (own?.repairing ? Math.min(match, own.last) : match));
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
export function groupRows(found: Survey, groups: readonly string[]): GroupRow[] {
  return groups.map((group) => {
    const replicas = replicasIn(found, group);
    const leader = leaderIn(found, group);
    const states = replicas.map(({ state }) => state);
    const newest = leader?.state ?? states.sort((a, b) => b.term - a.term || b.commit - a.commit)[0];
    return {
      group,
      replicas: newest?.voters ?? [],
      learners: newest?.learners ?? [],
      leader: leaderIdIn(found, group),
      term: newest?.term ?? null,
      commit: newest?.commit ?? null,
      applied: newest?.applied ?? null,
      bytes: null,
      doing: underWay(replicas, leader?.state) || null,
    };
  });
}

/** {up, needed, of}: members that are up, that a majority needs, and that there are. */
export function quorumOf({ members }: Survey): { up: number; needed: number; of: number } {
  const of = members.length;
  return { up: members.filter(isUp).length, needed: majorityOf(of), of };
}

/** `n4 catching up (83%), n2 leaving`, `n3 resyncing`; '' for nothing. `leader`: as its leader tells, if there is one. */
export function underWay(
  replicas: readonly { readonly id: string; readonly state: GroupState }[],
  leader: GroupState | undefined,
): string {
  const refilled = replicas.filter(({ state }) => state.repairing).map(({ id }) => `${id} resyncing`);
  const installing = replicas.filter(({ state }) => state.installing).map(({ id }) => `${id} receiving a snapshot`);
  const stopped = replicas.filter(({ state }) => state.stopped !== undefined).map(({ id }) => `${id} is stopped`);
  return [...(leader === undefined ? [] : changes(leader)), ...installing, ...refilled, ...stopped].join(', ');
}

function changes({ aim, voters, match, commit }: GroupState): string[] {
  if (aim === null) return [];
  const coming = aim.filter((id) => !voters.includes(id));
  const going = voters.filter((id) => !aim.includes(id));
  // The step between both sets, or one that concerns learners only.
  if (coming.length + going.length === 0) return ['membership changing'];
  // It may have entries already that are not committed yet.
  const caughtUp = (id: string) =>
    commit === 0 ? 100 : Math.floor((100 * Math.min(ownValue(match, id) ?? 0, commit)) / commit);
  return [...coming.map((id) => `${id} catching up (${caughtUp(id)}%)`), ...going.map((id) => `${id} leaving`)];
}
