/** The state that a node pushes to the clients that observe the cluster. */

import type { Cause } from './diagnosis.js';
import type { WaitInterval } from './latency-breakdown.js';
import type { LineChangeCause, LineState } from './services/cache.js';
import type { LockMode } from './services/locks.js';

/** The approximate size of the data in a node's replicas, in bytes. */
export interface StoredData {
  /** The size of all queues. */
  readonly queue_bytes: number;
  /** The size of all cache keys with their values. */
  readonly key_bytes: number;
  /** The size of the contents of all file versions. */
  readonly file_bytes: number;
  /** Up to three queues that store the most, largest first. A backlog below 16 KiB can be overlooked. */
  readonly largest_queues: readonly QueueSize[];
}

/** How much one queue stores. */
export interface QueueSize {
  /** The name of the queue. */
  readonly name: string;
  /** The approximate size of the queue's jobs, results and events on one replica, in bytes. */
  readonly bytes: number;
}

/** The state of one node's replica of a Raft group. */
export interface GroupState {
  /** The replica's Raft role. A `precandidate` is in the pre-vote phase. A `learner` replicates but does not vote. */
  readonly role: 'leader' | 'follower' | 'candidate' | 'precandidate' | 'learner';
  /** The replica's current Raft term. */
  readonly term: number;
  /** The id of the leader, or `''` if the replica knows of none. */
  readonly leader: string;
  /** The commit index: the highest log index that the replica knows to be committed. */
  readonly commit: number;
  /** The highest log index that the replica has applied to its state. */
  readonly applied: number;
  /** The index of the log's first entry, or of the next if the log is empty. A checkpoint covers earlier entries. */
  readonly first: number;
  /** The index of the last entry in the log. */
  readonly last: number;
  /** The log index of the latest flushed checkpoint, or 0 if there is none. */
  readonly checkpoint: number;
  /** True while the replica recovers from corruption. It does not vote until it has all entries it may have acked. */
  readonly repairing: boolean;
  /** True while the replica needs, receives or loads a snapshot in place of compacted entries. It serves no reads. */
  readonly installing: boolean;
  /** The last snapshot that the replica has installed since its node started, or null. */
  readonly installed: InstalledSnapshot | null;
  /** On a leader: the members to which it is sending a snapshot. */
  readonly sending: readonly string[];
  /** Present from a leader's offer of a snapshot until the replica has caught up. Absent up to 0.5.0. */
  readonly incoming?: IncomingSnapshotState;
  /** Present while the replica sends snapshots. Absent up to 0.5.0. */
  readonly outgoing?: readonly OutgoingSnapshotState[];
  /** On a leader: the highest log index known to be durable on each member, by node id. */
  readonly match: Readonly<Record<string, number>>;
  /** How long the replica has had its current role, in milliseconds. */
  readonly since_ms: number;
  /** The ids of the voting members of the Raft group. */
  readonly voters: readonly string[];
  /** Present until a change of `voters` is committed: the previous voters, of which a majority is also needed. */
  readonly previous_voters?: readonly string[];
  /** The ids of the members that receive all entries but do not vote. */
  readonly learners: readonly string[];
  /** On a leader during a membership change: the voters of the target configuration. Otherwise null. */
  readonly aim: readonly string[] | null;
  /** Present while the replica applies no entries because of a software fault. */
  readonly stopped?: ReplicaStop;
  /** Present while the latest replica comparisons that included this replica found a difference. */
  readonly differs?: ReplicaDifference;
}

/** The terms of a replica's log, and its part in elections since its node started. */
export interface ReplicaHistory {
  /** The first known index of each of the newest 8 terms in the log, oldest first. */
  readonly terms: readonly TermStart[];
  /** The member that the replica has voted for in its current term, or `''`. */
  readonly vote: string;
  /** The last election in which the replica was a candidate, or null. */
  readonly campaign: Campaign | null;
  /** The pre-vote round that the replica has started since it last had a leader or was a candidate, or null. */
  readonly pre_vote: Campaign | null;
  /** The replica's last answer to each candidate's vote request and pre-vote request: at most 8, oldest first. */
  readonly ballots: readonly Ballot[];
  /** The last time that the replica stopped being the leader, or null. */
  readonly step_down: StepDown | null;
  /** The last uncommitted entries of the replica that a leader has overwritten, or null. */
  readonly discarded: DiscardedEntries | null;
  /** The last time that the fault `timeout` ended the replica's election timeout. Absent if it never has. */
  readonly forced_timeout?: ForcedTimeout;
}

/** An election timeout that the fault `timeout` has ended. */
export interface ForcedTimeout {
  /** The number of the replica's forced timeouts since its node started, including this one. */
  readonly count: number;
  /** The term that the replica would lead: one more than its term at that time. */
  readonly term: number;
  /**
   * Null if a pre-vote round began. Otherwise the replica was the `leader`, was a `learner`, was `repairing` its data, or
   * was `voting`: its last vote was not yet on disk.
   */
  readonly obstacle: 'leader' | 'learner' | 'repairing' | 'voting' | null;
  /** The voters that have answered a pre-vote request of the replica since then. */
  readonly answered: readonly string[];
}

/** The point in a replica's log from which its entries have one term. */
export interface TermStart {
  /** The index of the term's first entry, or of the last compacted entry if the term began before that. */
  readonly index: number;
  /** The Raft term of the entries. */
  readonly term: number;
}

/** The end of a replica's leadership. */
export interface StepDown {
  /** The term that the replica led. */
  readonly term: number;
  /** Why the replica stepped down, as text. */
  readonly reason: string;
}

/** Uncommitted log entries that a replica has removed, because they conflicted with the leader's log. */
export interface DiscardedEntries {
  /** The index of the first removed entry. */
  readonly first: number;
  /** The index of the last removed entry. */
  readonly last: number;
  /** The term of the leader whose log replaced the entries. */
  readonly term: number;
}

/** A replica's attempt to become the leader. */
export interface Campaign {
  /** The term that the replica wants to lead. */
  readonly term: number;
  /**
   * `bootstrap`: the Raft group is new. `timeout`: the leader's heartbeats stopped. `disconnected`: the connection to
   * the leader closed. `transfer`: the leader requested the campaign. `stepped-down`: the replica was the leader.
   * `retry`: the replica's previous campaign elected no leader. `start`: the replica has had no leader since it started.
   */
  readonly cause: 'bootstrap' | 'timeout' | 'disconnected' | 'transfer' | 'stepped-down' | 'retry' | 'start';
  /** The last leader that the replica knew before the campaign, or `''`. */
  readonly previous_leader: string;
  /** The members that could vote when the campaign began. */
  readonly voters: readonly string[];
  /** The voters that elected the replica, including itself. Empty unless it has won. */
  readonly votes: readonly string[];
  /** True if the replica was elected. */
  readonly won: boolean;
  /** Present if the fault `timeout` started the campaign. `cause` then does not apply. */
  readonly forced?: true;
}

/** A replica's answer to a vote request. */
export interface Ballot {
  /** The member that requested the vote. */
  readonly candidate: string;
  /** The term that the candidate wants to lead. */
  readonly term: number;
  /** True for a pre-vote, which asks whether the candidate could win and changes no term. */
  readonly pre: boolean;
  /**
   * Null if the vote was granted. `leader`: the voter is in contact with a leader. `term`: the candidate's term is
   * outdated. `voted`: the voter has voted for another candidate. `log`: the candidate's log is less up to date than
   * the voter's. `repairing`: the voter is recovering from data loss.
   */
  readonly refusal: 'leader' | 'term' | 'voted' | 'log' | 'repairing' | null;
}

/** Why a replica has stopped applying entries. It keeps its log and its vote. */
export interface ReplicaStop {
  /**
   * `entry`: applying an entry threw. `rows`: a stored row has a valid checksum but does not decode. `state`: other
   * code that uses the state threw, for example a checkpoint. `differs`: the state differs from that of the majority.
   */
  readonly cause: 'entry' | 'rows' | 'state' | 'differs';
  /** The index of the entry that threw. For other causes, the index of the last applied entry. */
  readonly index: number;
  /** The Raft term of the entry at `index`. */
  readonly term: number;
  /** The operation in the entry that threw, or the entry's kind if it is not a command. `''` for other causes. */
  readonly operation: string;
  /** The message of the exception. */
  readonly error: string;
}

/** A difference between the replicas of a Raft group. */
export interface ReplicaDifference {
  /** The log index at which the replicas were compared. */
  readonly index: number;
  /** Replicas that differ from the majority. If no majority agrees, all replicas that were compared. */
  readonly nodes: readonly string[];
  /** The majority of voters that agree; empty if there is none. */
  readonly majority: readonly string[];
  /** The names of the state tables that differ. */
  readonly tables: readonly string[];
}

/** The result of one comparison of a Raft group's replicas. `nodes` is empty if all compared replicas are equal. */
export interface ComparisonResult extends ReplicaDifference {
  /** The replicas that were compared. */
  readonly compared: readonly string[];
  /** The replicas that were not compared: they were down, stopped or busy, or have another digest version. */
  readonly absent: readonly string[];
}

/** A snapshot that a replica needs. */
export interface IncomingSnapshotState {
  /** The leader that has offered the snapshot. */
  readonly from: string;
  /** The size that the current transfer has delivered, in bytes; 0 between transfers. */
  readonly bytes: number;
  /** The number of transfers that have failed. */
  readonly failures: number;
  /**
   * Why the last transfer failed, or null if none did. `space`: the snapshot does not fit on the disk. `unreadable`: it
   * has the format of a newer release. `interrupted`: the sender aborted it, or lost its leadership.
   */
  readonly problem: 'space' | 'unreadable' | 'interrupted' | null;
}

/** A snapshot that a replica is sending. */
export interface OutgoingSnapshotState {
  /** The member that receives the snapshot. */
  readonly to: string;
  /** The size that has been sent, in bytes, including rows that were sent again because they changed. */
  readonly bytes: number;
  /** The size of all Raft groups in the sender's state store, in bytes. The snapshot's state is no larger. */
  readonly store_bytes: number;
  /** The time since the transfer began, in milliseconds. */
  readonly since_ms: number;
}

/** A snapshot that a replica has installed. */
export interface InstalledSnapshot {
  /** The index of the last log entry that the snapshot covers. */
  readonly index: number;
  /** The size of the rows in the snapshot, in bytes. */
  readonly bytes: number;
  /** The time from the leader's offer until the snapshot was in use, in milliseconds. */
  readonly ms: number;
}

/** Corruption that a node found when it opened its data directory. */
export interface DataCorruption {
  /** The corrupt store: `log` (the write-ahead log) or `base` (the state store). */
  readonly part: 'log' | 'base';
  /** The name of the quarantined corrupt data in the data directory, or `''` if there was nothing to keep. */
  readonly aside: string;
}

/** The state of a node that is rebuilding its data from its peers. */
export interface RepairState {
  /** The members that must respond before the rebuild can start. */
  readonly unheard: readonly string[];
  /** The corruption that this process found. Empty if it was found before the node's last restart. */
  readonly damaged: readonly DataCorruption[];
}

/** A write or sync that a node's disk has not finished for at least 8 seconds. */
export interface DiskStall {
  /** The entry of the node's data directory that is being written, such as `log`, `base` or `files`. */
  readonly file: string;
  /** The time since the write or sync began, in milliseconds. */
  readonly since_ms: number;
}

/** An injected fault that is active on a node. Fields that do not apply to its kind are null. */
export interface Fault {
  /**
   * `partition`: drops all messages on a link. `slow`: delays a link, or the disk if `peer` is null. `lose`: drops a
   * share of the messages on a link. `fill`: simulates a full disk. `throw`: makes an operation throw.
   */
  readonly fault: 'partition' | 'slow' | 'lose' | 'fill' | 'throw';
  /** The member at the other end of the affected link, or null if the fault concerns no link to a member. */
  readonly peer: string | null;
  /** For `partition`: the direction in which messages are dropped, as seen from this node. */
  readonly way: 'both' | 'out' | 'in' | null;
  /** For `slow`: the delay of each message sent to the peer, or the minimum duration of a disk sync, in ms. */
  readonly ms: number | null;
  /** For `lose`: the percentage of messages to the peer that are dropped. */
  readonly percent: number | null;
  /** For `throw`: the operation that throws. Absent for other faults. */
  readonly operation?: string;
  /** For the `partition` of a client: its `clientId`. Absent for other faults. */
  readonly client?: string;
}

/** A cluster member, as the reporting node sees it. */
export interface MemberState {
  /** The member's node id. */
  readonly id: string;
  /** The member's address, as `host:port`. */
  readonly address: string;
  /** True if the reporting node is connected to the member, or is that member. */
  readonly connected: boolean;
  /** True if the member is being removed and still has replicas that must move to other nodes. */
  readonly leaving: boolean;
  /** The member's zone on the cluster map. Absent if it has none. */
  readonly zone?: string;
  /** Why the node has no link to the member. Absent if connected, before the first failure, and in release 0.2.0. */
  readonly unreachable?: LinkFailure;
  /** Why work avoids the member, according to the cluster map. Absent if it is neither drained nor slow. */
  readonly avoided?: Avoidance;
  /** The recent round-trip time from the reporting node. Absent without a link or a measurement, and up to 0.8.0. */
  readonly round_trip?: RoundTrip;
}

/** A summary of recent round-trip times. */
export interface RoundTrip {
  /** The median round-trip time, in milliseconds. */
  readonly median_ms: number;
  /** The 90th percentile of the round-trip time, in milliseconds. */
  readonly tail_ms: number;
}

/** The round-trip time that a slow member needed to reach a majority, when it was found to be slow. */
export interface Slowness extends RoundTrip {
  /** The 90th percentile of the round-trip time among the fastest majority of members, in milliseconds. */
  readonly others_ms: number;
}

/** Why leaderships, cached keys and file transfers avoid a member. The member keeps its replicas and its vote. */
export interface Avoidance {
  /** True if an operator has drained the member. */
  readonly drained: boolean;
  /** The measurements for which the member was found to be slow, or null if it is not slow. */
  readonly slow: Slowness | null;
}

/** Why a node cannot connect to a member. */
export interface LinkFailure {
  /**
   * `dns`: the host name does not resolve. `refused`: no process listens at the address. `timeout`: the address does
   * not respond, or an open link went silent. `certificate`: the TLS handshake failed. `wrong_cluster`, `wrong_node`: a
   * node of another cluster, or another member, listens at the address. `rejected`: one node rejected the other's
   * hello for another reason. `mtu`: small packets pass but large ones are lost, so one node refuses the link.
   * `network`: any other socket error, such as no route or a reset.
   */
  readonly cause:
    | 'dns'
    | 'refused'
    | 'timeout'
    | 'certificate'
    | 'wrong_cluster'
    | 'wrong_node'
    | 'rejected'
    | 'mtu'
    | 'network';
  /** The address that the node dialled. */
  readonly address: string;
  /** The error in one line, for example `getaddrinfo ENOTFOUND n2.example`. */
  readonly message: string;
}

/** The latest state change of one cache line (a cached key) in a node's cache. */
export interface CacheLine {
  /** The cache key. */
  readonly key: string;
  /** The new state: `M` (modified), `E` (exclusive), `S` (shared) or `I` (invalid). */
  readonly state: LineState;
  /** The state before the change. Leaving `M` writes the value back, except at `end`. Absent up to 0.6.0. */
  readonly previous?: LineState;
  /** The key's version in this cache. */
  readonly version: number;
  /**
   * Why the state changed. `read`, `write`: an access through this cache. `share`, `invalidate`: another cache read or
   * wrote the key. `flush`: the value was written to the Raft log. `evict`: the copy was dropped. `expire`: the copy
   * expired. `end`: the cache's session ended.
   */
  readonly cause: LineChangeCause;
  /** True if the cached value is evictable. Otherwise absent, as in releases up to 0.8.0. */
  readonly evictable?: true;
  /** The time since the change, in milliseconds. */
  readonly since_ms: number;
}

/** The latest occurrences of an event on a node. */
export interface RecentItems<T> {
  /** The number of occurrences since the node started. */
  readonly count: number;
  /** Up to 8 of the latest occurrences, oldest first. */
  readonly latest: readonly T[];
}

/** A copy that a node's cache has given up at the request of the key's shard, usually for a write. */
export interface CacheInvalidation {
  /** The cache key. */
  readonly key: string;
  /** The state of the cache line before the invalidation. */
  readonly previous: LineState;
}

/** A copy that a node has dropped from its cache. The key keeps its value. */
export interface CacheEviction {
  /** The cache key. */
  readonly key: string;
  /** The state of the dropped cache line. Only the value of an `M` (modified) cache line is written back. */
  readonly state: LineState;
  /** `capacity`: the cache was full. `request`: a client sent the admin request `evict`. */
  readonly reason: 'capacity' | 'request';
  /** The number of copies dropped since the node started that, like this one, had a write-back or had none. */
  readonly count: number;
}

/** The keys that were written as evictable, in the shards of which one node has a replica. */
export interface EvictableKeysState {
  /** The number of evictable keys. */
  readonly keys: number;
  /** The number of evictable keys that the budget allows. */
  readonly keys_max: number;
  /** The approximate size of the evictable keys and their values, in bytes. */
  readonly bytes: number;
  /** The size that the budget allows, in bytes. */
  readonly bytes_max: number;
  /** The number of keys that were deleted to make room since the node started. */
  readonly evictions: number;
  /** The last key that this node evicted as its shard's leader. Absent before the first, and up to 0.8.0. */
  readonly latest?: {
    /** The deleted key. */
    readonly key: string;
    /** The number of keys that the node has evicted as a leader since it started. */
    readonly count: number;
  };
}

/** A key that a client is loading in `getOrSet()`. */
export interface KeyLoad {
  /** The key, which does not exist yet. */
  readonly key: string;
  /** The session id of the loading client. */
  readonly session: number;
  /** The name of the loading client (its `clientId`). */
  readonly client: string;
  /** The time since the load began, in milliseconds. Null if a replica ran release 0.8.0 at that moment. */
  readonly since_ms: number | null;
  /** The number of requests that wait for the load. Concurrent calls of one client share a request. */
  readonly waiting: number;
}

/** The `getOrSet()` loads in the shards that a node leads. */
export interface KeyLoadsState {
  /** The number of keys that are being loaded. */
  readonly keys: number;
  /** The number of requests that wait for a load. */
  readonly waiting: number;
  /** Up to 8 of the loads that are closest to their timeouts, longest first. */
  readonly longest: readonly KeyLoad[];
}

/** Keys of a shard that reverted to their last flushed values, because both nodes with their `memory` writes failed. */
export interface CacheLoss {
  /** The shard that stores the keys. */
  readonly group: string;
  /** When the first key reverted, in Unix ms. */
  readonly at: number;
  /** The number of keys. It includes keys without an unflushed write, because the shard cannot tell them apart. */
  readonly count: number;
  /** The first three keys. */
  readonly keys: readonly string[];
  /** True if the keys reverted after the reporting node started. */
  readonly since_start: boolean;
}

/** An erasure of purged file contents that is failing or overdue. */
export interface ErasureDelay {
  /** The time since the oldest purge that is not erased yet, in milliseconds. */
  readonly since_ms: number;
  /** Why the last attempt failed, or null if it did not fail. */
  readonly error: string | null;
}

/** Statistics of one node's cache. */
export interface CacheState {
  /** The number of cache lines in state M (modified), which are newer than the Raft log. */
  readonly modified: number;
  /** The number of cache lines in state E (exclusive), of which no other cache has a copy. */
  readonly exclusive: number;
  /** The number of cache lines in state S (shared), of which other caches may have copies. */
  readonly shared: number;
  /** The number of remembered keys whose cache lines were invalidated by another cache. */
  readonly invalid: number;
  /** The number of cache hits since the node started. */
  readonly hits: number;
  /** The number of cache misses since the node started. */
  readonly misses: number;
  /**
   * False while the cache cannot renew its session. It then serves none of its cache lines, and other caches may already
   * hold their keys. Absent up to 0.7.0.
   */
  readonly has_lease?: boolean;
  /** The 30 most recently changed cache lines, newest first. */
  readonly changes: readonly CacheLine[];
  /** The `getOrSet()` loads in the shards that the node leads. Absent up to 0.8.0. */
  readonly loads?: KeyLoadsState;
}

/** The state of a queue, as the leader of its shard reports it. */
export interface QueueState {
  /** The name of the queue. */
  readonly name: string;
  /** The number of messages that can be delivered now. */
  readonly ready: number;
  /** The number of delayed messages. As in release 0.2.0, this includes blocked messages. */
  readonly delayed: number;
  /** The number of messages that wait for an earlier message of their message group. Absent if there are none. */
  readonly blocked?: number;
  /** The number of messages in flight. */
  readonly taken: number;
  /** The number of messages in the dead-letter queue. */
  readonly dead: number;
  /** The total number of messages that have been added to the queue. */
  readonly came: number;
  /** The total number of messages that have left the queue. */
  readonly left: number;
  /** The number of clients that have messages of the queue in flight or are waiting for messages. */
  readonly workers: number;
  /** The names of the first three clients that `workers` counts. */
  readonly clients: readonly string[];
  /** The latest reported progress of up to three running jobs, in percent. Absent if no job has reported any. */
  readonly progress?: readonly number[];
  /** Why the queue's jobs are not running, as `queue.why()` reports it. Absent before release 0.4.0. */
  readonly cause?: Cause;
}

/** A client that holds a lock or is waiting for it. */
export interface LockClient {
  /** The client's session id. */
  readonly session: number;
  /** The client's name (its `clientId`). */
  readonly client: string;
  /** The mode in which the client holds the lock, or waits for it. Absent up to 0.6.0. */
  readonly mode?: LockMode;
}

/** The state of a lock, as the leader of the coordination group `c` reports it. */
export interface LockState {
  /** The name of the lock. */
  readonly name: string;
  /** The strongest mode in which the lock is held, or null if it has no holder. */
  readonly mode: LockMode | null;
  /** The lock's fencing token, which is valid while the lock is held. Absent up to 0.10.0. */
  readonly token?: number;
  /** How long the lock has been held, in milliseconds. */
  readonly since_ms: number;
  /** The number of clients that hold the lock. */
  readonly held: number;
  /** The first three clients that hold the lock. */
  readonly holders: readonly LockClient[];
  /** The number of clients that are waiting for the lock. */
  readonly waiting: number;
  /** The first three clients in the lock's wait queue. */
  readonly queue: readonly LockClient[];
}

/** One lock owner of a deadlock cycle. It waits for the next owner of the cycle, and the last waits for the first. */
export interface DeadlockWait extends Required<LockClient> {
  /** The owner's id within its session. */
  readonly owner: number;
  /** The lock that the owner requested in `mode`. */
  readonly lock: string;
  /** True if the next owner holds the lock, and false if it is ahead in the lock's wait queue. */
  readonly held: boolean;
}

/** A deadlock, which the cluster resolved by rejecting the request of one lock owner: the victim. */
export interface Deadlock {
  /** The number of deadlocks that the node has resolved since it started, including this one. */
  readonly count: number;
  /** The log index in the coordination group `c` at which the deadlock was resolved. */
  readonly index: number;
  /** The first 8 owners of the cycle, starting with the victim. */
  readonly cycle: readonly DeadlockWait[];
  /** The number of owners in the whole cycle. */
  readonly length: number;
}

/** Locks and semaphore permits that a client has lost without releasing them. An election counts as its lock. */
export interface LostHolds extends Omit<LockClient, 'mode'> {
  /** The log index in the coordination group `c` at which the client lost them. */
  readonly index: number;
  /**
   * `expired`: the session expired. `closed`: another session closed it. `hold`: the time of `hold_ms` ran out.
   * `lease`: an HTTP lease expired. `revoked`: a client revoked the lock. `permission`: the user lost the permission.
   */
  readonly cause: 'expired' | 'closed' | 'hold' | 'lease' | 'revoked' | 'permission';
  /** The first 5 locks, each with the fencing token that the client had. */
  readonly locks: readonly Required<Pick<LockState, 'name' | 'token'>>[];
  /** The first 5 semaphores of which the client held permits. */
  readonly semaphores: readonly string[];
  /** True if `locks` or `semaphores` is incomplete. */
  readonly truncated: boolean;
}

/** A file version and the nodes that store it. */
export interface RecentFile {
  /** The file's path, such as `docs/notes.txt`. */
  readonly path: string;
  /** The version number. It is higher than that of every earlier change to any file. */
  readonly version: number;
  /** The file's size, in bytes. */
  readonly size: number;
  /** The ids of the nodes that have a complete copy of the file. */
  readonly on: readonly string[];
  /** The ids of the nodes that do not have a complete copy of the file yet. */
  readonly missing: readonly string[];
}

/** An amount of file contents. */
export interface FileAmount {
  /** The number of versions that are the newest version of an existing file. */
  readonly files: number;
  /** The number of file versions, including earlier versions and those of removed files that can be restored. */
  readonly versions: number;
  /** The total size of the file versions, in bytes. */
  readonly bytes: number;
}

/** The file versions that exactly the same members have. */
export interface FileCopyGroup extends FileAmount {
  /** The ids of the members that have a complete copy. Empty if the versions are lost. */
  readonly on: readonly string[];
}

/** Which members have the contents of the cluster's files, according to the members' reports. Omits empty files. */
export interface FileCensus {
  /** Up to 65 groups of file versions, those with the fewest copies first. */
  readonly groups: readonly FileCopyGroup[];
  /** The lower bounds for the file versions that `groups` omits, or null if it omits none. */
  readonly unlisted: {
    /** The number of members that have a copy. */
    readonly copies: number;
    /** The number of failure domains that have a copy: zones, and nodes without a zone. */
    readonly domains: number;
  } | null;
}

/** The file versions that a node lacks and another member has. `bytes` counts what is left to fetch. */
export interface LackingFiles extends FileAmount {
  /** Null while the node is fetching them. `space`: its disk is too full. `source`: no member supplies them now. */
  readonly obstacle: 'space' | 'source' | null;
}

/** What a node knows about the copies of files. */
export interface FileCopiesState {
  /** The copies on all members, or null while the node is counting them after its start. */
  readonly census: FileCensus | null;
  /** False while the node checks its own copies, or has found a loss that the census does not show yet. */
  readonly confirmed: boolean;
  /** The files that the node lacks. Null if it lacks none, other than uploads of the last 10 seconds. */
  readonly lacking: LackingFiles | null;
  /** True if the node could not read a pack when it started, so that it may have files that it reports as missing. */
  readonly unreadable: boolean;
}

/** A limit on stored data or on connections, of which at least 80 % is used. */
export interface LimitWarning {
  /**
   * The metric that reports the usage, without the prefix `concord_`. It ends in `bytes` if the limit is a size. With
   * `queue_completed_dropped_total`, `held` and `limit` are the jobs that the queue has lost before their retention ended.
   */
  readonly metric: string;
  /** The Raft group that stores the data, or '' for a limit of a node. */
  readonly group: string;
  /** The node that has the limit. Absent for a limit on stored data. */
  readonly node?: string;
  /** The queue that has the limit. Absent if the limit applies to the whole Raft group. */
  readonly queue?: string;
  /** What the limit counts, such as `unfinished jobs`. */
  readonly subject: string;
  /** The current usage. */
  readonly held: number;
  /** The value of the limit. */
  readonly limit: number;
  /** How to reduce the usage or raise the limit. */
  readonly remedy: string;
}

/** The state of one node, as `cluster.observe()` and the admin request `status` report it. */
export interface NodeState {
  /** The node's id. */
  readonly node: string;
  /** The name of the node's cluster. */
  readonly cluster: string;
  /** The node's address, as `host:port`. */
  readonly address: string;
  /** The node's process id. */
  readonly pid: number;
  /** The Concord version that the node runs. */
  readonly version: string;
  /**
   * Present if the user has the permission `monitor` but not `read all`. The state then has no commands and no names of
   * keys, files, locks or workers: the fields that list them are absent or empty.
   */
  readonly restricted?: true;
  /** The node's uptime, in milliseconds. */
  readonly started_ms: number;
  /** True until the node has caught up after its start. Absent afterwards, and in releases up to 0.4.0. */
  readonly starting?: boolean;
  /** The number of clients whose reconnection the node awaits after its start, before it is ready. Absent if none. */
  readonly awaited_clients?: number;
  /** The number of Raft groups that the node leads. */
  readonly leads: number;
  /** All cluster members that the node knows of, including itself. */
  readonly members: readonly MemberState[];
  /** On the coordination group's leader: members with a heartbeat response within `election_ms`. Absent in 0.2.0. */
  readonly responsive?: readonly string[];
  /** The number of shards in the cluster, or 0 if the node does not know it yet. */
  readonly shards: number;
  /** The replication factor. Absent before the node knows the cluster map, and from releases up to 0.2.0. */
  readonly replicas?: number;
  /** The state of each of the node's replicas, by Raft group name. */
  readonly groups: Readonly<Record<string, GroupState>>;
  /** The number of open sessions in the cluster, as far as the node knows. */
  readonly sessions: number;
  /** The number of client applications that are connected to the node. */
  readonly clients: number;
  /**
   * The node's disk space. `ok`: enough. `low`: the node refuses some or all new data. `full`: the node cannot store
   * log entries either.
   */
  readonly space: 'ok' | 'low' | 'full';
  /** The new data for which the node has no disk space. Absent if there is none, and in releases up to 0.7.0. */
  readonly refused?: readonly ('jobs' | 'keys' | 'files')[];
  /** What fills the node's disk. Absent while `space` is `ok`, and in releases up to 0.10.0. */
  readonly stored?: StoredData;
  /** Absent while all disks have space, and in releases up to 0.4.0. */
  readonly pressure?: PressureStatus;
  /** The overdue write if the node's disk is stalled; otherwise null. Absent in releases up to 0.3.0. */
  readonly stall?: DiskStall | null;
  /** The node's disk usage. */
  readonly bytes: {
    /** The size of the write-ahead log, in bytes. */
    readonly log: number;
    /** The size of the state store, in bytes. */
    readonly base: number;
  };
  /** The state of the node's rebuild from its peers, or null if none is in progress. */
  readonly repair: RepairState | null;
  /** Statistics of the node's cache. Absent if the node has no cache. */
  readonly cache?: CacheState;
  /** The use and the budget of evictable keys. Absent up to 0.7.0, and until the node has had such a key. */
  readonly evictable?: EvictableKeysState;
  /** The latest copy that the cache dropped with a write-back and the latest without, oldest first. Absent up to 0.6.0. */
  readonly evictions?: readonly CacheEviction[];
  /** The cache lines that were invalidated on the node. Absent up to 0.10.0. */
  readonly invalidations?: RecentItems<CacheInvalidation>;
  /** The latest loss of `memory` writes in each of the node's shards, if within 24 hours. Absent up to 0.8.0. */
  readonly cache_losses?: readonly CacheLoss[];
  /** Up to 8 most recently used queues of the shards that the node leads. Absent in releases without work queues. */
  readonly queues?: readonly QueueState[];
  /** The number of queues with messages or workers that `queues` omits. Absent before release 0.4.0. */
  readonly unlisted_queues?: number;
  /** On the coordination group's leader: up to 8 contended or recently acquired locks. Absent in older releases. */
  readonly locks?: readonly LockState[];
  /** On the coordination group's leader: the last 4 deadlocks of its term, oldest first. Absent up to 0.6.0. */
  readonly deadlocks?: readonly Deadlock[];
  /** Lost locks and permits. Only the coordination group's leader lists those of its term. Absent up to 0.10.0. */
  readonly lost_holds?: RecentItems<LostHolds>;
  /** On the leader of the coordination group `c`: up to 8 most recently written files. Absent in older releases. */
  readonly files?: readonly RecentFile[];
  /** The copies of files on this node and in the cluster. Absent up to 0.8.0. */
  readonly file_copies?: FileCopiesState;
  /** Null unless the node's erasure of purged file contents is failing or overdue. Absent up to 0.8.0. */
  readonly erasure_delay?: ErasureDelay | null;
  /** The number of commands and reads, including cached ones, served since node start. Absent in older releases. */
  readonly served?: number;
  /** The members whose wall clocks are wrong, or null if the node knows of none. Absent in older releases. */
  readonly clocks?: ClockSkew | null;
  /** When the node's certificate expires, in Unix ms, if within a week; otherwise null. Absent in older releases. */
  readonly certificate_ends?: number | null;
  /** True if `certificate_ends` has passed by the node's clock. Absent without a certificate, and up to 0.10.0. */
  readonly certificate_expired?: boolean;
  /** The subject of the CA certificate that expires at `certificate_ends`, if one does; otherwise ''. Absent up to 0.9.0. */
  readonly expiring_ca?: string;
  /** Up to 16 nearly reached limits of the Raft groups that the node leads, fullest first. Absent up to 0.4.0. */
  readonly near_limits?: readonly LimitWarning[];
  /** The node's nearly reached connection limits, which do not fail `health`. Absent up to 0.8.0. */
  readonly connection_warnings?: readonly LimitWarning[];
  /** The 20 slowest commands served as leader in the last hour, slowest first. Absent in older releases. */
  readonly slowest?: readonly SlowCommand[];
  /** The terms of each replica's log and its part in recent elections, by Raft group. Absent up to 0.5.0. */
  readonly histories?: Readonly<Record<string, ReplicaHistory>>;
  /** The injected faults that are active on the node. Absent if fault injection is disabled. */
  readonly faults?: readonly Fault[];
}

/** A slow command, timed from its arrival at the leader to its response, excluding time in a wait queue. */
export interface SlowCommand {
  /** The command as text, as in the `command` of `concord log --json`. */
  readonly command: string;
  /** The command in the manual's words, as `concord log` prints it. Absent up to 0.6.0. */
  readonly summary?: string;
  /** The name of the client that sent the command, or `''` if its session has ended. */
  readonly client: string;
  /** The Raft group that ran the command. */
  readonly group: string;
  /** The log index of the command's entry. */
  readonly index: number;
  /** The command's latency, in milliseconds. */
  readonly ms: number;
  /** The time since the command's response, in milliseconds. */
  readonly since_ms: number;
  /** What the leader waited for, longest wait first. */
  readonly waits: readonly SlowWait[];
}

/**
 * One part of a slow command's latency. `what`, `where` and `who` mean the same as in `TraceSpan`, except that `who` is
 * `''` if there is no other party.
 */
export interface SlowWait extends Pick<WaitInterval, 'what' | 'where' | 'who'> {
  /** The duration of the wait, in milliseconds. */
  readonly ms: number;
}

/** The members whose wall clocks are wrong by a minute or more. */
export interface ClockSkew {
  /** True if a majority of members agrees on the time. If false, offsets are relative to the reporting node's clock. */
  readonly agreed: boolean;
  /** How far each such member's clock is ahead, in milliseconds, by node id. Negative if the clock is behind. */
  readonly ahead_ms: Readonly<Record<string, number>>;
}

/** The fields of a `NodeState` that have changed since the previous update. A field that is gone is empty or false. */
export type NodeStateDelta = Partial<Omit<NodeState, 'groups'>> & {
  /** The complete state of each Raft group replica that has changed, or null if the node no longer has that replica. */
  readonly groups?: Readonly<Record<string, GroupState | null>>;
};

/** What a lack of disk space does to the queues of a node's shards. */
export interface PressureStatus {
  /** The shards that the node leads, and that have stopped delivering their ready jobs. */
  readonly stopped: readonly string[];
  /** The number of job events, completed jobs and job logs that the node has dropped since the disks filled up. */
  readonly dropped: number;
}
