/** The state of one Raft replica, and the basic transitions that the whole consensus core shares. */

import type { EntryBatch } from './entry-batch.js';
import type { RaftHistory } from './history.js';
import type { IndexTimeline } from './index-timeline.js';
import type { FollowerProgress } from './progress.js';
import { allMembers, isVoter } from './quorum.js';
import type { LogStart, RaftLog } from './raft-log.js';
import type { ThriftSchedule } from './thrift-schedule.js';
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

/** An injected source of random numbers, so that simulations are reproducible. */
export interface RandomSource {
  uint32(): number;
}

/**
 * Progress of a replica's resync after data loss. `asking`: it is inactive until it knows the highest term. `filling`:
 * it follows without voting. `full`: it again has every entry that it may have acknowledged.
 */
export interface RaftRepairState {
  phase: 'asking' | 'filling' | 'full';
  /** The term in which `target` was requested from the leader, or 0. Only a request in the current term counts. */
  requestTerm: number;
  requestedAt: number;
  /** The index up to which the log must be durable and verified. Infinity until the leader has replied. */
  targetIndex: number;
}

/** Changes to persist together, in this order: the hard state, a new log start, then entry batches. */
export interface LogWrite {
  readonly sequence: number;
  readonly hardState: HardState | null;
  /** The log's new start. Later entries on disk are kept only if the log on disk has this exact entry. */
  readonly start: LogStart | null;
  readonly batches: readonly EntryBatch[];
}

/** A disk write in progress. `last` decreases if its entries are truncated, as they may be overwritten on disk. */
export interface PendingLogWrite {
  readonly sequence: number;
  /** The term that is durable once this write completes. */
  readonly term: number;
  last: number;
  readonly startedAt: number;
}

/** A message that is sent once disk write `sequence` is durable, provided the replica is still in `term`. */
export interface HeldMessage {
  readonly writeSequence: number;
  readonly term: number;
  readonly outgoing: OutgoingMessage;
}

export interface UnconfirmedRead {
  /** The requesting node, or '' for a local read. */
  readonly from: NodeId;
  readonly context: number;
  /** The commit index when the read arrived, or -1 until the leader can assign one (see `readIndexOf`). */
  index: number;
  /** The first heartbeat round sent after the read arrived. Replies to that round confirm the read. */
  readonly round: number;
  /** If true, the read triggers a heartbeat round instead of waiting for the next regular one. */
  readonly isUrgent: boolean;
}

/** The result of a read index request. If `refused`, retry the read; otherwise serve it once `index` is applied. */
export interface ReadIndexResult {
  readonly context: number;
  readonly index: number;
  readonly refused: boolean;
}

export interface LeadershipTransfer {
  readonly to: NodeId;
  readonly deadline: number;
  /** Once TimeoutNow is sent, another leader can be elected at any moment, so this leader accepts no more reads. */
  isTimeoutNowSent: boolean;
}

export interface RaftOutbox {
  messages: OutgoingMessage[];
  readResults: ReadIndexResult[];
  batchesToLoad: EntryBatch[];
  /** Followers that must be sent a snapshot, because they need compacted entries. */
  snapshotTargets: NodeId[];
  /** True if a repair is complete. The node must persist that fact and then call `endRepair`. */
  isRepairComplete: boolean;
  /** True if the role, term, leader or configuration has changed, or the configuration was committed. */
  hasStateChanged: boolean;
  stepDownReason: string;
}

export interface IndexedConfiguration {
  readonly index: number;
  readonly configuration: Configuration;
}

export interface MembershipChange {
  /** The members that the group should move to, or null if no change is pending. */
  target: Members | null;
  /** The index that new voters must reach in this catch-up round: the log's end when the round began. */
  catchUpIndex: number;
  roundStartedAt: number;
  /** True if the round before the current one took an election timeout or longer. */
  followsSlowRound: boolean;
  /** Earliest time at which a leader that is leaving the group can next try to transfer leadership. */
  nextTransferAt: number;
}

/** The state of one replica. The fields of the Raft paper's figure 2 come first. */
export interface RaftState {
  readonly group: GroupId;
  readonly self: NodeId;
  readonly settings: RaftSettings;
  readonly random: RandomSource;
  /** The member that gets a head start in the group's first election, or ''. */
  readonly firstCandidate: NodeId;
  /** The Raft group's position among all groups, used to spread a failed leader's groups over different successors. */
  readonly groupNumber: number;
  /** Returns the bytes of entries that all groups of this node have in flight to a peer. */
  readonly bytesInFlightTo: (to: NodeId) => number;
  /** Returns true if the group can exceed the window of the link to a peer now (see `LinkTurns`). */
  readonly takeLinkTurn: (to: NodeId) => boolean;
  /** True if a peer could not serve clients as leader, although its log may be complete. */
  readonly isPeerBehind: (peer: NodeId) => boolean;
  /** True if a member, possibly this one, is slow or drained. Safety and elections never depend on it. */
  readonly isAvoided: (member: NodeId) => boolean;
  /** When data last delayed this replica's heartbeats, and the term in which that congestion began. */
  readonly congestion: { seenAt: number; firstTerm: number };
  readonly thrift: ThriftSchedule;
  readonly log: RaftLog;
  readonly history: RaftHistory;

  term: number;
  vote: NodeId;
  commit: number;
  /** Index of the last applied entry, as reported by the node. Used only for invariants and memory management. */
  applied: number;
  checkpointIndex: number;

  role: Role;
  /** The current leader, or '' if unknown. */
  leader: NodeId;
  /** When each index was appended to this log, became durable here, and was committed by this leader. */
  readonly appendTimes: IndexTimeline;
  readonly durableTimes: IndexTimeline;
  readonly commitTimes: IndexTimeline;
  /** Oldest first. The last configuration is active, even if it is uncommitted (Raft paper, section 6). */
  readonly configurations: IndexedConfiguration[];

  /** Time of the current event, in monotonic ms. */
  now: number;
  /** Cluster time in ms. A leader advances it. Other replicas take it from the leader of their last entry's term. */
  time: number;
  /** The term of the leader from which `time` was received. */
  timeSourceTerm: number;
  timeUpdatedAt: number;

  // Follower state.
  /** When the election timer fires. Infinity on a leader, and ignored by non-voters. */
  electionAt: number;
  /** Time of the last contact with the leader. Votes are refused for `election_ms` afterwards (thesis 4.2.3). */
  leaderContactAt: number;
  /** Highest index up to which this log is known to match the log of the current term's leader. */
  leaderMatchIndex: number;
  /** Highest commit index seen since startup, or 0. The local log may not have reached it yet. */
  knownCommit: number;
  /** True while the leader is waiting for an acknowledgement of entries that are not durable yet. */
  owesAckToLeader: boolean;

  /** Maps the context of each read that was forwarded to the leader to its last send time, oldest first. */
  readonly forwardedAtByRead: Map<number, number>;

  // Candidate state.
  readonly votes: Map<NodeId, boolean>;
  /** Consecutive elections without a leader. The retry backoff grows with this count. */
  electionAttempts: number;
  isTransferTarget: boolean;
  readonly connectedPeers: Set<NodeId>;
  /** When each peer last refused a pre-vote. Repeated refusals mean that only this node cannot reach the leader. */
  readonly preVoteRefusedAt: Map<NodeId, number>;
  /** When each peer last requested a pre-vote while this replica was in contact with the leader. */
  readonly cutOffAtByPeer: Map<NodeId, number>;

  // Leader state.
  readonly progress: Map<NodeId, FollowerProgress>;
  termStartIndex: number;
  transfer: LeadershipTransfer | null;
  membership: MembershipChange | null;
  uncommittedBytes: number;
  quorumCheckAt: number;
  reads: UnconfirmedRead[];
  /** While true, new reads get no read index. */
  holdsReads: boolean;

  // Storage state.
  /** True if the term or vote has changed since the last disk write began. */
  isHardStateDirty: boolean;
  /** Sequence number of the disk write that contains the newest term and vote. */
  hardStateSequence: number;
  durableTerm: number;
  /** A new log start that has not been included in a disk write yet. */
  unsavedStart: LogStart | null;
  unsavedBatches: EntryBatch[];
  writeSequence: number;
  durableSequence: number;
  readonly pendingWrites: PendingLogWrite[];
  lastWrite_ms: number;
  /** Messages that wait for a disk write, by recipient and kind, because only the newest of each kind matters. */
  readonly heldMessages: Map<string, HeldMessage>;
  readonly loadingBatches: Set<EntryBatch>;
  /** Null unless the replica is recovering from data loss. */
  repair: RaftRepairState | null;

  out: RaftOutbox;
}

export function createOutbox(): RaftOutbox {
  return {
    messages: [],
    readResults: [],
    batchesToLoad: [],
    snapshotTargets: [],
    isRepairComplete: false,
    hasStateChanged: false,
    stepDownReason: '',
  };
}

export function hasOutput(out: RaftOutbox): boolean {
  const itemCount =
    out.messages.length + out.readResults.length + out.batchesToLoad.length + out.snapshotTargets.length;
  return itemCount > 0 || out.isRepairComplete || out.hasStateChanged;
}

export function activeConfiguration(s: RaftState): IndexedConfiguration {
  const last = s.configurations.at(-1);
  invariant(last !== undefined, 'a Raft group must have a configuration');
  return last;
}

export function configurationOf(s: RaftState): Configuration {
  return activeConfiguration(s).configuration;
}

/** Updates the replica's role, because the new configuration may have given or removed its vote. */
export function onConfigurationChanged(s: RaftState): void {
  const hasVote = isVoter(configurationOf(s), s.self);
  invariant(hasVote || s.role !== 'leader', 'a leader must transfer leadership before it stops being a voter');
  if (!hasVote) s.role = 'learner';
  else if (s.role === 'learner') s.role = 'follower';
  s.out.hasStateChanged = true;
}

export function otherMembers(s: RaftState): NodeId[] {
  return allMembers(configurationOf(s)).filter((id) => id !== s.self);
}

/** Queues a message in the outbox without waiting for a disk write. */
export function send(s: RaftState, to: NodeId, message: PeerMessage): void {
  s.out.messages.push({ to, message });
}

/** A new Raft group's members wait this many election timeouts for its designated first candidate to be elected. */
const HEAD_START_ELECTION_TIMEOUTS = 5;

export function resetElectionTimer(s: RaftState): void {
  const { election_ms } = s.settings;
  s.electionAt =
    s.now + election_ms * (shouldYieldElection(s) ? HEAD_START_ELECTION_TIMEOUTS : 1) + randomDelay(s, election_ms);
}

/**
 * True if another member has the head start in the group's first election. The head start avoids split votes when all
 * nodes start together, and gives the groups of a new cluster different leaders.
 */
export function shouldYieldElection({ term, firstCandidate, self, connectedPeers }: RaftState): boolean {
  return term === 0 && firstCandidate !== self && connectedPeers.has(firstCandidate);
}

export function randomDelay(s: RaftState, ms: number): number {
  return (s.random.uint32() / 0x1_0000_0000) * ms;
}

/** Makes this replica a follower in `term`, or a learner if it is not a voter. Only a new term clears its vote. */
export function becomeFollower(s: RaftState, term: number, leader: NodeId, reason: string): void {
  invariant(term >= s.term, 'the term must never decrease');
  const wasLeader = s.role === 'leader';
  const role: Role = isVoter(configurationOf(s), s.self) ? 'follower' : 'learner';
  if (term > s.term || role !== s.role || leader !== s.leader) s.out.hasStateChanged = true;
  if (wasLeader) {
    s.out.stepDownReason = reason;
    s.history.onSteppedDown(s.term, reason);
    stepDown(s);
  }
  if (term > s.term) enterTerm(s, term, '');
  if (leader !== s.leader) rejectForwardedReads(s);
  s.role = role;
  s.leader = leader;
  s.votes.clear();
  s.isTransferTarget = false;
  if (leader !== '') {
    s.leaderContactAt = s.now;
    s.history.onLeaderKnown(leader);
  }
  resetElectionTimer(s);
}

/** Enters a term with `vote` ('' for none). Resets `verified`, which referred to the previous leader's log. */
export function enterTerm(s: RaftState, term: number, vote: NodeId): void {
  s.term = term;
  s.vote = vote;
  s.isHardStateDirty = true;
  s.leaderMatchIndex = 0;
  s.owesAckToLeader = false;
}

export function clearLeader(s: RaftState): void {
  if (s.leader === '') return;
  s.leader = '';
  s.out.hasStateChanged = true;
  rejectForwardedReads(s);
}

// Rejects the reads that were forwarded to the previous leader, so that the node retries them.
function rejectForwardedReads(s: RaftState): void {
  for (const context of s.forwardedAtByRead.keys()) s.out.readResults.push({ context, index: 0, refused: true });
  s.forwardedAtByRead.clear();
}

function stepDown(s: RaftState): void {
  for (const read of s.reads.splice(0)) completeRead(s, read, true);
  s.progress.clear();
  s.out.snapshotTargets = [];
  s.transfer = null;
  s.membership = null;
  s.uncommittedBytes = 0;
}

/** Returns the read index, or a rejection, to the local node or the follower that requested it. */
export function completeRead(
  s: RaftState,
  read: Pick<UnconfirmedRead, 'from' | 'context' | 'index'>,
  refused: boolean,
): void {
  const { context } = read;
  const index = refused ? 0 : read.index;
  if (read.from === '') s.out.readResults.push({ context, index, refused });
  else send(s, read.from, { kind: 'read_index_reply', group: s.group, term: s.term, context, index, refused });
}

/** Maximum advance of the cluster time per step. A leader reads its clock at least this often to keep up. */
export const CLUSTER_TIME_STEP_MS_MAX = 500;

/**
 * Returns the cluster time. A leader advances it by the elapsed time, at most 500 ms per step, so it can be late but
 * never early. Between two log entries, cluster time never advances more than real time, so nothing expires early.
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
 * Adopts the cluster time of the leader of `term`, which must be the term of the last log entry. A new leader continues
 * only from this time: that leader had all its entries, and none has a later time. Another leader may have announced a
 * later time, because its successor may have missed that and started from an earlier time.
 */
export function adoptLeaderTime(s: RaftState, term: number, time: number): void {
  s.time = term === s.timeSourceTerm ? Math.max(s.time, time) : time;
  s.timeSourceTerm = term;
}
