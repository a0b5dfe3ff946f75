/** The state of one replica of one group, and the small changes that all parts of the core make to it. */
import type { LogStart, RaftLog } from './log.js';
import type { FollowerProgress } from './progress.js';
import { allMembers, isVoter } from './quorum.js';
import type { EntryBatch } from './run.js';
import type { IndexTimeline } from './steps.js';
import {
  type Configuration,
  type GroupId,
  type HardState,
  invariant,
  type Members,
  type NodeId,
  type OutgoingMessage,
  type PeerMessage,
  type RaftSettings,
  type Role,
} from './types.js';

/** A source of random numbers that is passed in, so that runs can be repeated. */
export interface RandomSource {
  /** 0 to 2^32 - 1. */
  uint32(): number;
}

/**
 * The progress of a repair (repair.ts). Asking: the replica takes part in nothing. Filling: it follows without a vote. Full: it holds again everything that it
 * can have promised.
 */
export interface RepairState {
  phase: 'asking' | 'filling' | 'full';
  /** The term in which the leader was asked for a read index; 0: not yet. Only a question in the present term counts. */
  requestTerm: number;
  /** When the leader was last asked. */
  requestedAt: number;
  /** The log has to be durable and verified up to this index; Infinity until the leader has answered. */
  target: number;
}

/** What is to be made durable together: the hard state first, then a new start of the log, then runs. */
export interface LogWrite {
  readonly sequence: number;
  readonly hardState: HardState | null;
  /** The log begins anew behind this entry. Later entries on disk stay only if the log there has this very entry. */
  readonly start: LogStart | null;
  readonly batches: readonly EntryBatch[];
}

/** A save under way. `last` becomes less when entries of the save are cut from the log, because they may be overwritten on disk. */
export interface PendingLogWrite {
  readonly sequence: number;
  /** The term that is on disk after this save. */
  readonly term: number;
  last: number;
  readonly startedAt: number;
}

/** A message that may leave only when save `sequence` is durable, and only while the replica is still in `term`. */
export interface HeldMessage {
  readonly sequence: number;
  readonly term: number;
  readonly outgoing: OutgoingMessage;
}

/** A read that waits until a quorum has confirmed this leader. */
export interface UnconfirmedRead {
  /** The node that asked; '' for this one. */
  readonly from: NodeId;
  readonly context: number;
  /** The commit index when the read arrived; -1 until this leader has committed an entry in its term. */
  index: number;
  /** The heartbeat round whose answers confirm the read, because it is sent after the read arrived. */
  readonly round: number;
  /** A round is sent for its sake, if none is due. */
  readonly isUrgent: boolean;
}

/** The result of a read. When `refused`, ask again; otherwise apply entries up to `index`, then answer. */
export interface ReadIndexResult {
  readonly context: number;
  readonly index: number;
  readonly refused: boolean;
}

/** A running transfer of leadership. */
export interface LeadershipTransfer {
  readonly to: NodeId;
  readonly deadline: number;
  /** True once TimeoutNow was sent: from then on, leadership alone proves nothing. */
  isTimeoutNowSent: boolean;
}

/** What the core gives out. `take` empties it. */
export interface RaftOutbox {
  messages: OutgoingMessage[];
  reads: ReadIndexResult[];
  /** Runs to be read from disk for a follower. */
  loads: EntryBatch[];
  /** Followers that need purged entries: each is to be sent a snapshot. */
  snapshots: NodeId[];
  /** A repair is complete: record that, then call `repairDone`. */
  repaired: boolean;
  /** True when the role, term, leader or configuration has changed, or the configuration has been committed. */
  changed: boolean;
  /** Why this replica gave up leadership, for the event log. */
  stepDownReason: string;
}

export interface IndexedConfiguration {
  readonly index: number;
  readonly configuration: Configuration;
}

/** The state of a change of members, on a leader (membership.ts). */
export interface MembershipChange {
  /** The members that the group is to get; null when it has them, or no change is wanted. */
  target: Members | null;
  /** New voters are caught up in rounds: `goal` is the end of the log when the round began, `since` the time of that. */
  catchUpIndex: number;
  roundStartedAt: number;
  /** When a leader that is to leave the group may next try to transfer leadership. */
  nextTransferAt: number;
}

/** Fields in the order of the paper's figure 2, followed by additional ones. */
export interface RaftState {
  readonly group: GroupId;
  readonly self: NodeId;
  readonly settings: RaftSettings;
  readonly random: RandomSource;
  /** The member that stands for election first in a group that has never had a leader, or ''. */
  readonly firstCandidate: NodeId;
  /** The number of this group among all: by it the groups of a lost leader get different successors. */
  readonly groupNumber: number;
  /** Bytes of entries that all groups of this node have on their way to a peer. */
  readonly bytesInFlightTo: (to: NodeId) => number;
  readonly log: RaftLog;

  term: number;
  vote: NodeId;
  commit: number;
  /** Index of the last applied entry, as the node told it. Used only for invariants and memory. */
  applied: number;
  /** Index of the newest checkpoint that is known to be flushed. */
  checkpointIndex: number;

  role: Role;
  /** '' while unknown. */
  leader: NodeId;
  /** When entries came into this log, were durable here, and were committed by this leader. */
  readonly appendTimes: IndexTimeline;
  readonly durableTimes: IndexTimeline;
  readonly commitTimes: IndexTimeline;
  /** Newest last. The last one is in force, committed or not (paper section 6). */
  readonly configurations: IndexedConfiguration[];

  /** Monotonic ms of the current event. */
  now: number;
  /** Cluster time, ms. On a leader it advances by elapsed time; elsewhere it is the latest time heard in the term of the last entry. */
  time: number;
  /** The term in which `time` was heard. */
  timeTerm: number;
  timeUpdatedAt: number;

  // Follower.
  /** When to look for a new leader. Infinity on leaders. Replicas without a vote ignore it. */
  electionAt: number;
  /** When the current leader was last heard: until `election_ms` later, no vote is given to others (thesis 4.2.3). */
  leaderContactAt: number;
  /** Highest index up to which a leader of this term has verified this log. */
  verified: number;
  /** Highest commit index that it has heard of since its start, whether the entries are here or not; 0 until then. */
  knownCommit: number;
  /** True while the leader waits for an acknowledgement of entries that are not durable yet. */
  ackOwed: boolean;

  /** Contexts of reads that were passed on to the leader, with the time of the last attempt, oldest first. */
  readonly forwardedReads: Map<number, number>;

  // Candidate.
  readonly votes: Map<NodeId, boolean>;
  /** Elections lost in a row: the next ones are spread over a longer time. */
  electionAttempts: number;
  isTransferTarget: boolean;
  /** Peers whose link is up. */
  readonly connectedPeers: Set<NodeId>;
  /** When peers last refused a pre-vote. A peer that keeps refusing hears a leader that this replica does not hear. */
  readonly preVoteRefusedAt: Map<NodeId, number>;
  /** When peers last asked for a pre-vote while this replica heard the leader: so those peers do not hear it. */
  readonly cutOffAt: Map<NodeId, number>;

  // Leader.
  readonly progress: Map<NodeId, FollowerProgress>;
  /** Index of the no-op that began this leader's term. */
  termStart: number;
  transfer: LeadershipTransfer | null;
  /** null unless this replica leads. */
  membership: MembershipChange | null;
  uncommittedBytes: number;
  /** When the last proposal came, and how many before it had followed each other within `thrift_ms`. */
  proposedAt: number;
  proposalStreak: number;
  quorumCheckAt: number;
  reads: UnconfirmedRead[];

  // Storage.
  /** True when the hard state differs from that of the last save. */
  isHardStateDirty: boolean;
  /** Number of the save with the newest hard state. */
  hardStateSequence: number;
  /** The term on disk. */
  durableTerm: number;
  /** The new start of the log, if it is not being saved yet. */
  unsavedStart: LogStart | null;
  unsaved: EntryBatch[];
  writeSequence: number;
  durableSequence: number;
  readonly pendingWrites: PendingLogWrite[];
  /** How long the last save took, ms. */
  lastWrite_ms: number;
  /** By receiver and kind: only the newest message of each kind counts. */
  readonly heldMessages: Map<string, HeldMessage>;
  /** Runs that are being read from disk for followers. */
  readonly loadingBatches: Set<EntryBatch>;
  /** null when the replica is whole. */
  repair: RepairState | null;

  readonly out: RaftOutbox;
}

/** The configuration in force, and its index: the last one in the log. */
export function activeConfiguration(s: RaftState): IndexedConfiguration {
  const last = s.configurations.at(-1);
  invariant(last !== undefined, 'a Raft group must have a configuration');
  return last;
}

/** The configuration in force. */
export function configurationOf(s: RaftState): Configuration {
  return activeConfiguration(s).configuration;
}

/** Another configuration is in force: this replica may have gained or lost its vote. */
export function onConfigurationChanged(s: RaftState): void {
  const hasVote = isVoter(configurationOf(s), s.self);
  invariant(hasVote || s.role !== 'leader', 'a leader must transfer leadership before it stops being a voter');
  if (!hasVote) s.role = 'learner';
  else if (s.role === 'learner') s.role = 'follower';
  s.out.changed = true;
}

/** All other members of the group. */
export function otherMembers(s: RaftState): NodeId[] {
  return allMembers(configurationOf(s)).filter((id) => id !== s.self);
}

/** Sends without waiting for a save. */
export function send(s: RaftState, to: NodeId, message: PeerMessage): void {
  s.out.messages.push({ to, message });
}

/** Election timeouts that the first candidate of a new group gets before others stand, even on slow disks. */
const HEAD_START_TIMEOUTS = 5;

/** Restarts the election timer with a new random timeout (paper 5.2). */
export function resetElectionTimer(s: RaftState): void {
  const { election_ms } = s.settings;
  s.electionAt = s.now + election_ms * (shouldYieldElection(s) ? HEAD_START_TIMEOUTS : 1) + randomDelay(s, election_ms);
}

/** True when another member may stand first: so votes are not split when all nodes begin at once, and the groups of a new cluster get different leaders. */
export function shouldYieldElection({ term, firstCandidate, self, connectedPeers }: RaftState): boolean {
  return term === 0 && firstCandidate !== self && connectedPeers.has(firstCandidate);
}

/** A random number of milliseconds below `ms`. */
export function randomDelay(s: RaftState, ms: number): number {
  return (s.random.uint32() / 0x1_0000_0000) * ms;
}

/**
 * Makes this replica a follower in `term`, or a learner when it has no vote. Learners take entries and never stand for election. A vote is forgotten only when
 * the term is new.
 */
export function becomeFollower(s: RaftState, term: number, leader: NodeId, reason: string): void {
  invariant(term >= s.term, 'the term must never decrease');
  const wasLeader = s.role === 'leader';
  const role: Role = isVoter(configurationOf(s), s.self) ? 'follower' : 'learner';
  if (term > s.term || role !== s.role || leader !== s.leader) s.out.changed = true;
  if (wasLeader) {
    s.out.stepDownReason = reason;
    stepDown(s);
  }
  if (term > s.term) enterTerm(s, term, '');
  if (leader !== s.leader) rejectForwardedReads(s);
  s.role = role;
  s.leader = leader;
  s.votes.clear();
  s.isTransferTarget = false;
  if (leader !== '') s.leaderContactAt = s.now;
  resetElectionTimer(s);
}

/**
 * Enters a new term, in which this replica has voted for `vote`, or not yet (''). Entries that were verified in the last term were verified by another leader,
 * so they count no longer.
 */
export function enterTerm(s: RaftState, term: number, vote: NodeId): void {
  s.term = term;
  s.vote = vote;
  s.isHardStateDirty = true;
  s.verified = 0;
  s.ackOwed = false;
}

/** Forgets the present leader. */
export function clearLeader(s: RaftState): void {
  if (s.leader === '') return;
  s.leader = '';
  s.out.changed = true;
  rejectForwardedReads(s);
}

// Refuses reads that were passed on to the last leader: the node asks again.
function rejectForwardedReads(s: RaftState): void {
  for (const context of s.forwardedReads.keys()) s.out.reads.push({ context, index: 0, refused: true });
  s.forwardedReads.clear();
}

function stepDown(s: RaftState): void {
  for (const read of s.reads.splice(0)) completeRead(s, read, true);
  s.progress.clear();
  s.out.snapshots = [];
  s.transfer = null;
  s.membership = null;
  s.uncommittedBytes = 0;
}

/** Tells the node that asked for a read that it may be answered at its index, or that it was not confirmed. */
export function completeRead(
  s: RaftState,
  read: Pick<UnconfirmedRead, 'from' | 'context' | 'index'>,
  refused: boolean,
): void {
  const { context } = read;
  const index = refused ? 0 : read.index;
  if (read.from === '') s.out.reads.push({ context, index, refused });
  else send(s, read.from, { kind: 'read_index_reply', group: s.group, term: s.term, context, index, refused });
}

/** A leader looks at its clock at least this often, so that its cluster time does not fall behind. */
export const CLUSTER_TIME_STEP_MS_MAX = 500;

/**
 * The cluster time now. On a leader it advances by elapsed time, but at most 500 ms a step: so it may be late, but is never early. Between two entries of a
 * log, never more cluster time passes than real time, so nothing expires too soon.
 */
export function clusterTime(s: RaftState): number {
  if (s.role === 'leader') {
    const elapsed = Math.floor(s.now - s.timeUpdatedAt);
    s.time += Math.min(elapsed, CLUSTER_TIME_STEP_MS_MAX);
    s.timeUpdatedAt += elapsed;
  }
  return s.time;
}

/**
 * The leader of `term`, which is now the term of the last entry, has told its time. A new leader goes on from there and from no other time: all its entries
 * were in the log of that leader, and none of them has a later time. What another leader told may be later, because the leader after it need not have heard
 * that, and may have begun at an earlier time.
 */
export function adoptLeaderTime(s: RaftState, term: number, time: number): void {
  s.time = term === s.timeTerm ? Math.max(s.time, time) : time;
  s.timeTerm = term;
}
