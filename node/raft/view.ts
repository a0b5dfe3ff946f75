/** Read-only views of a replica's state, for code outside the consensus core. */
import type { RaftHistoryView } from './history.js';
import { isVoter } from './quorum.js';
import type { LogStart } from './raft-log.js';
import { configurationOf, type RaftState } from './state.js';
import type { Configuration, GroupId, Members, NodeId, Role } from './types.js';

export interface RaftView {
  readonly group: GroupId;
  readonly role: Role;
  readonly term: number;
  readonly leader: NodeId;
  readonly commit: number;
  /** Index of the newest checkpoint that is known to be flushed, or 0 if there is none. */
  readonly checkpointIndex: number;
  /** Index of the first log entry, or of the next entry if the log is empty. */
  readonly first: number;
  readonly last: number;
  readonly durable: number;
  readonly configuration: Configuration;
  /** The target members if this replica is leading a membership change, and otherwise null. */
  readonly targetMembers: Members | null;
  /** Target voters that cannot vote yet, because they are still catching up. */
  readonly votersCatchingUp: readonly NodeId[];
  readonly repairing: boolean;
}

export function raftViewOf(s: RaftState): RaftView {
  const configuration = configurationOf(s);
  const targetMembers = s.membership?.target ?? null;
  return {
    group: s.group,
    role: s.role,
    term: s.term,
    leader: s.leader,
    commit: s.commit,
    checkpointIndex: s.checkpointIndex,
    first: s.log.first,
    last: s.log.last,
    durable: s.log.durable,
    configuration,
    targetMembers,
    votersCatchingUp: targetMembers?.voters.filter((id) => !isVoter(configuration, id)) ?? [],
    repairing: s.repair !== null,
  };
}

/** The newest terms of the log that a history lists. Older ones are far from where logs can still differ. */
const HISTORY_TERMS_MAX = 8;

export interface HistoryView extends RaftHistoryView {
  readonly vote: NodeId;
  /** The first known index of each of the log's newest terms, oldest first. */
  readonly terms: readonly LogStart[];
}

/** Does not change while entries are appended in one term, so a status subscriber rarely needs an update. */
export function historyViewOf({ history, vote, log }: RaftState): HistoryView {
  const terms: LogStart[] = [];
  const oldest = Math.max(1, log.start.index);
  for (let last = log.last; last >= oldest && terms.length < HISTORY_TERMS_MAX;) {
    const term = log.termAt(last) ?? 0;
    let index = oldest;
    while (index < last) {
      const middle = Math.floor((index + last) / 2);
      if (log.termAt(middle) === term) last = middle;
      else index = middle + 1;
    }
    terms.unshift({ index, term });
    last = index - 1;
  }
  return { ...history.view, vote, terms };
}

/** On a leader, returns the highest durable index of each member, including the leader. */
export function matchIndexesOf(s: RaftState): Record<NodeId, number> {
  const matches: Record<NodeId, number> = {};
  if (s.role !== 'leader') return matches;
  matches[s.self] = s.log.durable;
  for (const [id, progress] of s.progress) if (!progress.isLeaving) matches[id] = progress.match;
  return matches;
}

/** When a log entry reached each stage, in monotonic ms. Null if not yet, not on this replica, or no longer known. */
export interface EntryTimes {
  readonly appended: number | null;
  /** When the log entry became durable on this node. */
  readonly saved: number | null;
  /** When this replica, as the leader, learned that a majority had the entry. */
  readonly committed: number | null;
  /** On a leader, when the entry was sent to each other member, and when that member acknowledged it as durable. */
  readonly members: readonly (readonly [id: NodeId, sentAt: number | null, ackedAt: number | null])[];
}

export function entryTimesOf(s: RaftState, index: number): EntryTimes {
  const members = [...s.progress].map(
    ([id, { sendTimes, ackTimes }]) => [id, sendTimes.timeOf(index), ackTimes.timeOf(index)] as const,
  );
  return {
    appended: s.appendTimes.timeOf(index),
    saved: s.durableTimes.timeOf(index),
    committed: s.commitTimes.timeOf(index),
    members,
  };
}

/** Depths of the consensus core's queues that clients or peers can fill. Each queue has a limit. */
export interface RaftQueueDepths {
  /** Reads that are waiting for a quorum (on the leader) or for the leader (on other replicas). */
  readonly pendingReads: number;
  /** Votes and acknowledgements that are waiting for a disk write. */
  readonly heldMessages: number;
  readonly appendsInFlight: number;
}

export function queueDepthsOf(s: RaftState): RaftQueueDepths {
  let appends = 0;
  for (const { appendsInFlight } of s.progress.values()) appends = Math.max(appends, appendsInFlight);
  return {
    pendingReads: s.reads.length + s.forwardedAtByRead.size,
    heldMessages: s.heldMessages.size,
    appendsInFlight: appends,
  };
}
