/** The state of a replica, for code outside of the core. */
import { isVoter } from './quorum.js';
import { configurationOf, type RaftState } from './state.js';
import type { Configuration, GroupId, Members, NodeId, Role } from './types.js';

export interface RaftView {
  readonly group: GroupId;
  readonly role: Role;
  readonly term: number;
  readonly leader: NodeId;
  readonly commit: number;
  /** Index of the newest checkpoint that is known to be flushed, 0 when there is none. */
  readonly snapshot: number;
  /** Index of the first entry in the log, or of the next one when it is empty. */
  readonly first: number;
  readonly last: number;
  readonly durable: number;
  readonly configuration: Configuration;
  /** On a leader that changes the members: the members that the group is to get, else null. */
  readonly aim: Members | null;
  /** Future voters that have no vote yet, because they are being caught up. */
  readonly awaited: readonly NodeId[];
  /** True while the replica has no vote because it has lost data (repair.ts). */
  readonly repairing: boolean;
}

export function raftViewOf(s: RaftState): RaftView {
  const configuration = configurationOf(s);
  const aim = s.membership?.target ?? null;
  return {
    group: s.group,
    role: s.role,
    term: s.term,
    leader: s.leader,
    commit: s.commit,
    snapshot: s.checkpointIndex,
    first: s.log.first,
    last: s.log.last,
    durable: s.log.durable,
    configuration,
    aim,
    awaited: aim?.voters.filter((id) => !isVoter(configuration, id)) ?? [],
    repairing: s.repair !== null,
  };
}

/** On a leader: the highest durable index of every member, itself included. */
export function matchIndexesOf(s: RaftState): Record<NodeId, number> {
  const matches: Record<NodeId, number> = {};
  if (s.role !== 'leader') return matches;
  matches[s.self] = s.log.durable;
  for (const [id, progress] of s.progress) if (!progress.isLeaving) matches[id] = progress.match;
  return matches;
}

/** What became of an entry here, monotonic ms. null: not yet, not by this replica, or nobody remembers. */
export interface EntryTimes {
  /** It came into the log. */
  readonly appended: number | null;
  /** It was durable on this disk. */
  readonly saved: number | null;
  /** A leader knew that a majority had it. */
  readonly committed: number | null;
  /** On a leader, of each other member: when the entry left for it, and when it answered that it has it on its disk. */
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

/** Queues of the core that others can fill. Each has a limit. */
export interface RaftQueueDepths {
  /** Reads that wait: on a leader for a majority, elsewhere for the leader. */
  readonly reads: number;
  /** Messages that wait until what they promise is durable. */
  readonly held: number;
  /** The most appends that are on their way to a single member. */
  readonly appends: number;
}

export function queueDepthsOf(s: RaftState): RaftQueueDepths {
  let appends = 0;
  for (const { appendsInFlight } of s.progress.values()) appends = Math.max(appends, appendsInFlight);
  return { reads: s.reads.length + s.forwardedReads.size, held: s.heldMessages.size, appends };
}
