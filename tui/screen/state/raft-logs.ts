/** Reconstructs each node's log of the displayed Raft group from its status, and finds where the logs conflict. Pure. */
import type { ReplicaHistory } from '../../../protocol/schema/node-state.js';
import type { NodeView, ReplicaView, ScreenState } from './screen-state.js';
import { focusedGroup, isLive, sortedNodes } from './selectors.js';

export interface NodeLog {
  readonly node: NodeView;
  readonly replica: ReplicaView;
  /** Undefined for a recording of release 0.5.0 or earlier. */
  readonly history: ReplicaHistory | undefined;
  /** The first index at which the log conflicts with the newest leader's, or null if it does not. */
  readonly conflict: number | null;
}

type ReportedLog = Omit<NodeLog, 'conflict'>;

/** Returns the last reported log of each node that has a replica of the Raft group, in the order of the nodes. */
export function selectNodeLogs(state: ScreenState, group = focusedGroup(state)): NodeLog[] {
  const reported = sortedNodes(state).flatMap((node): ReportedLog[] => {
    const replica = node.groups[group];
    return replica === undefined ? [] : [{ node, replica, history: node.told.histories?.[group] }];
  });
  const raised = reported.map((log) => (log.replica.role === 'leader' ? withFollowersProgress(log, reported) : log));
  const leader = findNewestLeader(raised);
  const logs = raised.map((log) => (leader && isLive(state, log.node) ? withAcknowledgedEntries(log, leader) : log));
  return logs.map((log) => ({ ...log, conflict: leader === undefined ? null : findConflict(log, leader) }));
}

/**
 * Nodes report at different moments, so a follower could appear to be ahead of its leader. An entry of the leader's
 * term, and the commit index that covers it, can only have come from that leader.
 */
function withFollowersProgress(leader: ReportedLog, logs: readonly ReportedLog[]): ReportedLog {
  const { term } = leader.replica;
  const followers = logs.filter((log) => log.replica.term === term && termAt(log, log.replica.last) === term);
  const highest = (index: 'last' | 'commit') =>
    Math.max(...[leader, ...followers].map(({ replica }) => replica[index]));
  return { ...leader, replica: { ...leader.replica, last: highest('last'), commit: highest('commit') } };
}

/** If the leader has reported later, its commit index could appear to lack a majority. It knows what its followers have. */
function withAcknowledgedEntries(log: ReportedLog, leader: ReportedLog): ReportedLog {
  const { replica } = log;
  const last = leader.replica.match[log.node.id] ?? 0;
  const followsLeader = replica.term === leader.replica.term && termAt(log, replica.last) === replica.term;
  return followsLeader && !replica.repairing && last > replica.last ? { ...log, replica: { ...replica, last } } : log;
}

/** Returns the log of the leader with the highest term. A cut-off leader of an earlier term can coexist with it. */
export function findNewestLeader<T extends ReportedLog>(logs: readonly T[]): T | undefined {
  return logs.filter(({ replica }) => replica.role === 'leader').sort((a, b) => b.replica.term - a.replica.term)[0];
}

/** Returns the term of a log entry. Undefined if the log ends before it, or the node has not reported its term. */
export function termAt({ replica, history }: ReportedLog, index: number): number | undefined {
  return index > replica.last ? undefined : history?.terms.findLast((start) => start.index <= index)?.term;
}

/** A restarted node has forgotten its commit index, but another node can have committed the same entries. */
export function countUncommitted(log: NodeLog, logs: readonly NodeLog[]): number {
  const { commit, last } = log.replica;
  const sharedEnd = log.conflict === null ? last : log.conflict - 1;
  const commits = logs.map((other) => {
    const index = Math.min(other.replica.commit, sharedEnd);
    const term = termAt(log, index);
    return term !== undefined && term === termAt(other, index) ? index : 0;
  });
  return last - Math.max(commit, ...commits);
}

function findConflict(log: ReportedLog, leader: ReportedLog): number | null {
  // Nodes report at different moments, so a node that has reached a later term can know a later leader.
  if (log.replica.term > leader.replica.term) return null;
  const { commit } = log.replica;
  const termStarts = [log, leader].flatMap(({ history }) => history?.terms.map(({ index }) => index) ?? []);
  const candidates = [commit + 1, ...termStarts.filter((index) => index > commit)].sort((a, b) => a - b);
  const conflicts = (index: number) => {
    const own = termAt(log, index);
    const leaders = index > leader.replica.last ? leader.replica.term : termAt(leader, index);
    return own !== undefined && leaders !== undefined && own !== leaders;
  };
  return candidates.find(conflicts) ?? null;
}
