/** The types of the consensus core: members, messages and settings. Field names follow the Raft paper, figure 2. */

/** Name of a node: "n1". */
export type NodeId = string;

/** Name of a Raft group: "c", "s0". */
export type GroupId = string;

/** The role of a replica in its group. A precandidate asks whether it could win before it disturbs anyone (thesis 9.6). */
export type Role = 'follower' | 'precandidate' | 'candidate' | 'leader' | 'learner';

/** The members of a group. Learners get all entries but have no vote. */
export interface Members {
  readonly voters: readonly NodeId[];
  readonly learners: readonly NodeId[];
}

/**
 * The configuration of a group. While `outgoing` is not empty, the group is in joint consensus: both halves must agree. Members that are only in `outgoing`
 * leave the group when joint consensus ends.
 */
export interface Configuration extends Members {
  readonly outgoing: readonly NodeId[];
}

/** Has to be durable before a vote or an entry of its term leaves the node. */
export interface HardState {
  readonly term: number;
  /** '' when the replica has voted for nobody in `term`. */
  readonly vote: NodeId;
}

/** An entry to be proposed. Kinds 0-15 belong to the core, the rest to the state machine. */
export interface Proposal {
  readonly kind: number;
  readonly payload: Buffer;
  /** The version of entries (run.ts) that introduced this kind or form; default 1. */
  readonly version?: number;
}

/** Appended by every new leader: once it is committed, all entries before it are (paper 5.4.2, 8). */
export const NOOP_ENTRY = 0;
/** Carries a Configuration. */
export const CONFIGURATION_ENTRY = 1;

/** Asks for a vote; with `pre`, only whether the vote would be granted. `transfer`: the leader itself asked for this election. */
export interface VoteRequest {
  readonly kind: 'vote_request';
  readonly group: GroupId;
  readonly term: number;
  readonly pre: boolean;
  readonly lastIndex: number;
  readonly lastTerm: number;
  readonly transfer: boolean;
}

export interface VoteReply {
  readonly kind: 'vote_reply';
  readonly group: GroupId;
  /** For a granted pre-vote the term that was asked for, else the voter's own term. */
  readonly term: number;
  readonly pre: boolean;
  readonly granted: boolean;
}

/** AppendEntries. `runs` are encoded (run.ts) and continue the log after (previousIndex, previousTerm). */
export interface AppendRequest {
  readonly kind: 'append';
  readonly group: GroupId;
  readonly term: number;
  readonly previousIndex: number;
  readonly previousTerm: number;
  readonly commit: number;
  readonly runs: Buffer[];
}

/** `match`: the log is durable and equal to the leader's up to here; in a rejection, the rejected `previousIndex`. */
export interface AppendReply {
  readonly kind: 'append_reply';
  readonly group: GroupId;
  readonly term: number;
  readonly rejected: boolean;
  readonly match: number;
  /** In a rejection: the follower's last entry that could still agree with the leader. */
  readonly hintIndex: number;
  readonly hintTerm: number;
  /** True while the follower is under repair: it has no vote, and entries that it acknowledged earlier may be lost. */
  readonly repairing: boolean;
}

/** The leader asks its transfer target to start an election at once (thesis 3.10). */
export interface TimeoutNow {
  readonly kind: 'timeout_now';
  readonly group: GroupId;
  readonly term: number;
}

/** A follower asks for the index up to which it must have applied before it answers a read (thesis 6.4). */
export interface ReadIndex {
  readonly kind: 'read_index';
  readonly group: GroupId;
  readonly term: number;
  /** New for every attempt, so that an answer to an older one does not count. */
  readonly context: number;
}

export interface ReadIndexReply {
  readonly kind: 'read_index_reply';
  readonly group: GroupId;
  readonly term: number;
  readonly context: number;
  readonly index: number;
  readonly refused: boolean;
}

/** Messages between replicas of one group. */
export type GroupMessage =
  | VoteRequest
  | VoteReply
  | AppendRequest
  | AppendReply
  | TimeoutNow
  | ReadIndex
  | ReadIndexReply;

/** Heartbeat for all groups that the sender leads: [group, term, commit, cluster time]. */
export interface Heartbeat {
  readonly kind: 'heartbeat';
  readonly round: number;
  readonly groups: [GroupId, number, number, number][];
}

/** `strays`: the groups in which the receiver does not follow the sender in that term, with the receiver's own term. */
export interface HeartbeatReply {
  readonly kind: 'heartbeat_reply';
  readonly round: number;
  readonly strays: [GroupId, number][];
}

/** All messages between the cores of two nodes. */
export type PeerMessage = GroupMessage | Heartbeat | HeartbeatReply;

/** A message on its way. */
export interface OutgoingMessage {
  readonly to: NodeId;
  readonly message: PeerMessage;
}

/** Durations and sizes of the core. */
export interface RaftSettings {
  /** A follower looks for a new leader after silence of a random duration between this and twice this, ms. */
  readonly election_ms: number;
  /** Interval of heartbeats, ms. */
  readonly heartbeat_ms: number;
  /** Most appends on their way to one follower. */
  readonly appends_in_flight_max: number;
  /** Most bytes on their way to one follower. What comes later waits behind them: in the network, in the loop of the follower and for its disk. */
  readonly append_bytes_in_flight_max: number;
  /** Most bytes of runs in one append message. A single run may exceed it. */
  readonly append_bytes_max: number;
  /** Most runs in one append message: there are thousands of small ones when a follower catches up. */
  readonly append_runs_max: number;
  /** Most bytes of entries in one run. A single entry may exceed it. */
  readonly run_bytes_max: number;
  /** Proposals are refused while more bytes than this are proposed but not committed. */
  readonly uncommitted_bytes_max: number;
  /** Most bytes of runs in memory, for all groups of a node together. Older runs are read back from disk when a follower lags. */
  readonly log_cache_bytes_max: number;
  /** Delay before an unanswered append is sent again to a peer that answers heartbeats, ms. */
  readonly resend_ms: number;
  /** Longest time for which entries are kept back from members that no majority needs, ms (thrift.ts). Longer saves them more work; 0: never. */
  readonly thrift_ms: number;
  /** Most reads that wait for confirmation in one group. */
  readonly reads_max: number;
}

export const DEFAULT_RAFT_SETTINGS: RaftSettings = {
  election_ms: 1000,
  heartbeat_ms: 100,
  appends_in_flight_max: 8,
  append_bytes_in_flight_max: 512 << 10,
  append_bytes_max: 512 << 10,
  append_runs_max: 1024,
  run_bytes_max: 256 << 10,
  uncommitted_bytes_max: 32 << 20,
  log_cache_bytes_max: 32 << 20,
  resend_ms: 500,
  thrift_ms: 10,
  reads_max: 65_536,
};

/** An invariant of the core is broken: the process must not go on. */
export class InvariantError extends Error {
  override readonly name = 'InvariantError';
}

/** The leader has acknowledgements of this replica for entries that its log does not have: its disk has lost data. */
export class LostEntriesError extends Error {
  override readonly name = 'LostEntriesError';
}

/** Checks a condition that the algorithm relies on, in production too. */
export function invariant(condition: boolean, message: string): asserts condition {
  if (!condition) throw new InvariantError(message);
}
