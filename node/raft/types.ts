/** Types of the consensus core: members, messages and settings. Field names follow the Raft paper, figure 2. */

/** The name of a node, such as "n1". */
export type NodeId = string;

/** The name of a Raft group, such as "c" or "s0". */
export type GroupId = string;

/** A precandidate checks whether it could win an election before it increments its term (PreVote, thesis 9.6). */
export type Role = 'follower' | 'precandidate' | 'candidate' | 'leader' | 'learner';

/** The members of a Raft group. Learners receive all entries but do not vote. */
export interface Members {
  readonly voters: readonly NodeId[];
  readonly learners: readonly NodeId[];
}

/**
 * If `outgoing` is not empty, the group is in joint consensus and needs a majority of both `voters` and `outgoing`.
 * Members that are only in `outgoing` leave the group when joint consensus ends.
 */
export interface Configuration extends Members {
  readonly outgoing: readonly NodeId[];
}

/** A replica's term and vote. They must be durable before the node sends a vote or an entry of that term. */
export interface HardState {
  readonly term: number;
  /** The candidate that the replica voted for in `term`, or ''. */
  readonly vote: NodeId;
}

/** An entry to propose. Kinds 0-15 are reserved for the consensus core, and the rest belong to the state machine. */
export interface Proposal {
  readonly kind: number;
  readonly payload: Buffer;
  /** The entry version (see `NEWEST_ENTRY_VERSION`) that introduced this kind or encoding. Default: 1. */
  readonly version?: number;
}

/** The entry that every new leader appends. Committing it commits all earlier entries (Raft paper 5.4.2, 8). */
export const NOOP_ENTRY = 0;
export const CONFIGURATION_ENTRY = 1;

/** Raft's RequestVote. With `pre` it is only a pre-vote. `transfer` means that the leader requested the election. */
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
  /** The requested term if this grants a pre-vote, and otherwise the voter's own term. */
  readonly term: number;
  readonly pre: boolean;
  readonly granted: boolean;
}

/** Raft's AppendEntries. `runs` are encoded entry batches that follow the entry at `previousIndex`. */
export interface AppendRequest {
  readonly kind: 'append';
  readonly group: GroupId;
  readonly term: number;
  readonly previousIndex: number;
  readonly previousTerm: number;
  readonly commit: number;
  readonly runs: Buffer[];
}

/** The reply to an append. `match` is the highest durable matching index, or the rejected `previousIndex`. */
export interface AppendReply {
  readonly kind: 'append_reply';
  readonly group: GroupId;
  readonly term: number;
  readonly rejected: boolean;
  readonly match: number;
  /** In a rejection, the follower's last entry that could still match the leader's log. */
  readonly hintIndex: number;
  readonly hintTerm: number;
  /** True while the follower is under repair: it cannot vote, and may have lost entries that it acknowledged. */
  readonly repairing: boolean;
}

/** The leader's request that its transfer target start an election immediately (thesis 3.10). */
export interface TimeoutNow {
  readonly kind: 'timeout_now';
  readonly group: GroupId;
  readonly term: number;
}

/** A follower's request for the index that it must have applied before it serves a read (thesis 6.4). */
export interface ReadIndex {
  readonly kind: 'read_index';
  readonly group: GroupId;
  readonly term: number;
  /** Identifies the request. It is unique per attempt, so that a reply to an earlier attempt is ignored. */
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

export type GroupMessage =
  VoteRequest | VoteReply | AppendRequest | AppendReply | TimeoutNow | ReadIndex | ReadIndexReply;

/** One heartbeat for all Raft groups that the sender leads. Each row is [group, term, commit, cluster time]. */
export interface Heartbeat {
  readonly kind: 'heartbeat';
  readonly round: number;
  readonly groups: [GroupId, number, number, number][];
}

/** `strays` lists the groups in which the replying node does not follow the heartbeat's sender, with its own term. */
export interface HeartbeatReply {
  readonly kind: 'heartbeat_reply';
  readonly round: number;
  readonly strays: [GroupId, number][];
}

export type PeerMessage = GroupMessage | Heartbeat | HeartbeatReply;

export interface OutgoingMessage {
  readonly to: NodeId;
  readonly message: PeerMessage;
}

export interface RaftSettings {
  /** The election timeout is random, between this value and twice this value. */
  readonly election_ms: number;
  readonly heartbeat_ms: number;
  readonly appends_in_flight_max: number;
  /** Maximum bytes in flight to one follower. Later messages queue behind them, so more bytes add latency. */
  readonly append_bytes_in_flight_max: number;
  /** Maximum bytes of entry batches in one append message. A single batch can exceed it. */
  readonly append_bytes_max: number;
  /** Maximum entry batches in one append message. A follower that is catching up can need thousands of small ones. */
  readonly append_runs_max: number;
  /** Maximum bytes of entries in one entry batch. A single entry can exceed it. */
  readonly run_bytes_max: number;
  /** The leader rejects proposals while its uncommitted entries exceed this size. */
  readonly uncommitted_bytes_max: number;
  /** Memory for the entry batches of all groups of a node. Older batches are read from disk if a follower lags. */
  readonly log_cache_bytes_max: number;
  /** Delay before an unacknowledged append is resent to a peer that still answers heartbeats. */
  readonly resend_ms: number;
  /** Maximum time for which entries and reads skip the members that the majority does not need. 0 disables this. */
  readonly thrift_ms: number;
  /** Maximum number of reads per Raft group that wait for a quorum to confirm the leader. */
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

/** An invariant of the consensus core was violated. The process must not continue. */
export class InvariantError extends Error {
  override readonly name = 'InvariantError';
}

/** This replica acknowledged entries that are no longer in its log, so its disk has lost data. */
export class LostEntriesError extends Error {
  override readonly name = 'LostEntriesError';
}

/**
 * Asserts a condition that the Raft algorithm relies on. Also runs in production, so code that runs for every entry
 * batch throws the error itself, instead of formatting a message each time.
 */
export function invariant(condition: boolean, message: string): asserts condition {
  if (!condition) throw new InvariantError(message);
}
