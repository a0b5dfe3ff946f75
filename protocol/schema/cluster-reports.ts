/** Combines the status reports of a cluster's members. The CLI, the TUI, the gateway and `setup` all use it. Pure. */
import { assessFiles, type FileSafety } from './file-safety.js';
import type { GroupState, NodeState } from './node-state.js';
import type { ZoneLookup } from './primitives/replication.js';
import { COORDINATION_GROUP } from './routing.js';

export interface MemberReport {
  readonly id: string;
  /** Set if the node is unreachable from this client, but other members exchange heartbeats with it. */
  readonly isUpViaPeers?: true;
  /** The state that the node reported; null if it did not respond. */
  readonly state: (Partial<NodeState> & Pick<NodeState, 'groups'>) | null;
}

export interface ClusterReports {
  /** All Raft groups, including those that no node reported. */
  readonly groups: readonly string[];
  readonly members: readonly MemberReport[];
}

/** True if the member responded, or if other members report that it works. */
export function isUp({ state, isUpViaPeers }: MemberReport): boolean {
  return state !== null || isUpViaPeers === true;
}

/**
 * True if the member can be relied on during a further failure. One that did not respond may be unable to write, and
 * one with an expired certificate cannot replace a link that breaks.
 */
export function isDependable({ state }: MemberReport): boolean {
  return state !== null && state.certificate_expired !== true;
}

/** Returns why a node's disk completes no writes, or null if it does. */
export function diskFailureOf(
  state: Partial<Pick<NodeState, 'stall' | 'space'>> | null | undefined,
): 'stalled' | 'full' | null {
  if (state?.stall != null) return 'stalled';
  return state?.space === 'full' ? 'full' : null;
}

export function replicasOf({ members }: ClusterReports, group: string): { id: string; state: GroupState }[] {
  return members.flatMap(({ id, state }) => {
    const replica = state?.groups[group];
    return replica === undefined ? [] : [{ id, state: replica }];
  });
}

/** Finds the replica that claims to lead a Raft group in the highest term, even if it is cut off. */
export function findLeader(status: ClusterReports, group: string): { id: string; state: GroupState } | undefined {
  return replicasOf(status, group)
    .filter(({ state }) => state.role === 'leader')
    .sort((a, b) => b.state.term - a.state.term)[0];
}

/** Returns the state of a Raft group's leader, or else that of its most up-to-date replica. */
export function findNewestReplica(status: ClusterReports, group: string): GroupState | undefined {
  const states = replicasOf(status, group).map(({ state }) => state);
  return findLeader(status, group)?.state ?? states.sort((a, b) => b.term - a.term || b.commit - a.commit)[0];
}

/** Returns the replication factor (null if unreported) and zones, from the node with the newest cluster map. */
export function clusterMapOf({ members }: ClusterReports): {
  readonly replicas: number | null;
  readonly zoneOf: ZoneLookup;
} {
  const applied = (state: Pick<NodeState, 'groups'>) => state.groups[COORDINATION_GROUP]?.applied ?? 0;
  const [newest] = members
    .flatMap(({ state }) => (state?.replicas === undefined ? [] : [state]))
    .sort((a, b) => applied(b) - applied(a));
  const zones = new Map(newest?.members?.map(({ id, zone }) => [id, zone]));
  return { replicas: newest?.replicas ?? null, zoneOf: (id) => zones.get(id) ?? '' };
}

export function isLeaving({ members }: ClusterReports, id: string): boolean {
  return members.some(({ state }) => state?.members?.some((member) => member.id === id && member.leaving) === true);
}

export function stayingMembers(status: ClusterReports): string[] {
  return status.members.map(({ id }) => id).filter((id) => !isLeaving(status, id));
}

/** Returns null if no node counts the copies of files, as in releases up to 0.8.0. */
export function fileSafetyOf({ members: reports }: ClusterReports): FileSafety | null {
  const states = reports.flatMap(({ state }) => (state?.file_copies === undefined ? [] : [state]));
  if (states.length === 0) return null;
  const applied = ({ groups }: Pick<NodeState, 'groups'>) => groups[COORDINATION_GROUP]?.applied ?? 0;
  const [newest] = states.filter(({ file_copies }) => file_copies?.census).sort((a, b) => applied(b) - applied(a));
  const members = (newest?.members ?? []).map(({ id, leaving }) => {
    const report = reports.find((other) => other.id === id);
    const isNodeUp = report !== undefined && isUp(report);
    const state = report?.state;
    // A leaving member stays until others have its files, but only while it is up.
    const isReliable = state?.file_copies?.confirmed !== false && (isNodeUp || !leaving);
    return { id, isUp: isNodeUp && state?.stall == null, isReliable, isDependable: isNodeUp && isDependable(report) };
  });
  const zones = new Map(newest?.members?.map(({ id, zone }) => [id, zone]));
  // Until a node has counted the copies, any file may have only one.
  const census = newest?.file_copies?.census ?? { groups: [], unlisted: { copies: 1, domains: 1 } };
  return assessFiles(census, members, (id) => zones.get(id) ?? '');
}
