/** The result of the admin request `messages`. Times are in ms, on the monotonic clock of the responding node. */
import type { Ballot, GroupState } from './node-state.js';

export const RAFT_MESSAGE_LIMITS = {
  /** A node records a Raft group's messages for this long after each request. */
  lease_ms: 3000,
  /** The records that a node keeps per Raft group, and thus the maximum in one response. */
  records_max: 256,
  /** Above this rate, a node omits successful appends and their replies, which would displace an election. */
  appends_per_second_max: 60,
} as const;

type RequestKind = 'pre-vote' | 'vote' | 'append' | 'heartbeat' | 'snapshot';

/** The fields of a message that its sender and its receiver both know. They include nothing of an entry's contents. */
export interface RaftMessage {
  readonly kind: RequestKind | `${RequestKind} reply` | 'timeout-now';
  /** 0 if the message has no term. */
  readonly term: number;
  /**
   * A candidate's last index, the index before an append's entries, the index that an append's reply acknowledges or
   * rejects, a snapshot's last index, or a heartbeat's round. Otherwise 0.
   */
  readonly index: number;
  /** The number of entries in an append. Otherwise 0. */
  readonly count: number;
  /** The answer in a reply. Otherwise ''. */
  readonly answer: '' | 'yes' | 'no' | 'installed';
}

export interface ElectionTimer {
  readonly at: number;
  readonly role: GroupState['role'];
  readonly ownTerm: number;
  /** The time from `at` until the election timeout. Null if the replica leads, or cannot campaign. */
  readonly timeout_ms: number | null;
}

/** A message, with the replica's role, term and timer just after the node has sent or handled it. */
export interface RaftMessageRecord extends RaftMessage, ElectionTimer {
  /** `unsent`: the node dropped the message, because it had no connection to `peer`. */
  readonly event: 'sent' | 'unsent' | 'received';
  readonly peer: string;
  /** Why the receiver refused a request. For an append, `log` means that it lacks the preceding entry. */
  readonly refusal?: NonNullable<Ballot['refusal']> | 'ignored';
  /** Present if the message changed the receiver's role, term or leader. */
  readonly formerRole?: GroupState['role'];
  /** Present if the message advanced the receiver's commit index. */
  readonly commit?: number;
}

/** The moment from which a node omits appends, until their rate is within `appends_per_second_max` again. */
export interface OmissionRecord {
  readonly event: 'omitting';
  readonly at: number;
}

/** The latest heartbeat that a replica has accepted, and how many it has accepted from that leader in that term. */
export interface HeartbeatCount {
  readonly at: number;
  readonly from: string;
  readonly term: number;
  readonly count: number;
}

export interface RaftMessageReport {
  /** When the node began to record. A different value means that the numbers of the records have restarted at 0. */
  readonly since: number;
  /** The number of the first of `records`. It exceeds the requested number if the node has dropped records. */
  readonly first: number;
  readonly records: readonly (RaftMessageRecord | OmissionRecord)[];
  /** The replica's timer at the time of the response. */
  readonly timer: ElectionTimer;
  readonly election_ms: number;
  readonly heartbeat_ms: number;
  readonly heartbeat: HeartbeatCount | null;
}
