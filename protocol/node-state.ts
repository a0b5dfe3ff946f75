/** The state of a node as it pushes it to whoever watches the cluster. */
import type { Cause, LineState } from './services/cache.js';
import type { LockMode } from './services/locks.js';
import type { Wait } from './waits.js';

/** The state of one replica of a group. */
export interface GroupState {
  readonly role: 'leader' | 'follower' | 'candidate' | 'precandidate' | 'learner';
  readonly term: number;
  /** '' while there is none. */
  readonly leader: string;
  readonly commit: number;
  readonly applied: number;
  /** Index of the first entry that the log still has, or would have. A checkpoint holds what came before. */
  readonly first: number;
  readonly last: number;
  /** Index of the newest flushed checkpoint; 0 while there is none. */
  readonly checkpoint: number;
  /** Part of its data was damaged. It has no vote until it has got back all that it may have acknowledged. */
  readonly repairing: boolean;
  /** It is getting a snapshot, because the others have no more the entries that it needs. Nothing can be read from it until then. */
  readonly installing: boolean;
  /** The last snapshot that it has got since its node was started. */
  readonly installed: Installed | null;
  /** On a leader: the members that it is sending a snapshot. */
  readonly sending: readonly string[];
  /** On a leader: the highest index known to be durable on each member. */
  readonly match: Readonly<Record<string, number>>;
  /** How long it has been in this role, ms. */
  readonly since_ms: number;
  readonly voters: readonly string[];
  /** Members that get all entries and have no vote. */
  readonly learners: readonly string[];
  /** On a leader that changes who votes: the voters to come. null while nothing changes. */
  readonly aim: readonly string[] | null;
  /** Present while the replica applies no entries because of a software fault. */
  readonly stopped?: ReplicaStop;
  /** Present while the last comparisons that this replica took part in found a difference. */
  readonly differs?: ReplicaDifference;
}

/** Why a replica applies no entries. It keeps its log and its vote. */
export interface ReplicaStop {
  /**
   * `entry`: applying an entry threw. `rows`: a stored row has a valid checksum but does not decode. `state`: other
   * code that uses the state threw, for example a checkpoint. `differs`: the state differs from that of the majority.
   */
  readonly cause: 'entry' | 'rows' | 'state' | 'differs';
  /** The entry that threw. For other causes, the last entry that the state had. */
  readonly index: number;
  readonly term: number;
  /** The operation in the entry that threw, or the entry's kind if it is not a command. '' for other causes. */
  readonly operation: string;
  /** The message of the exception. */
  readonly error: string;
}

/** A difference between the replicas of a Raft group. */
export interface ReplicaDifference {
  /** The entry as of which the replicas were compared. */
  readonly index: number;
  /** Replicas that differ from the majority. If no majority agrees, all replicas that were compared. */
  readonly nodes: readonly string[];
  /** The majority of voters that agree; empty if there is none. */
  readonly majority: readonly string[];
  /** The tables that differ. */
  readonly tables: readonly string[];
}

/** The result of one comparison of a Raft group's replicas. `nodes` is empty if all compared replicas are equal. */
export interface ComparisonResult extends ReplicaDifference {
  /** Replicas that took part. */
  readonly compared: readonly string[];
  /** Replicas that did not take part: they were down, stopped or busy, or have another digest version. */
  readonly absent: readonly string[];
}

/** A snapshot that a replica got. */
export interface Installed {
  /** The last entry that the snapshot covers. */
  readonly index: number;
  /** Bytes of the rows in it. */
  readonly bytes: number;
  /** Time from its offer until it was in use. */
  readonly ms: number;
}

/** What was wrong with the data of a node, found when it was opened. */
export interface Damage {
  readonly part: 'log' | 'base';
  /** The name under which the damaged data was kept in the data folder; '' when there was nothing to keep. */
  readonly aside: string;
}

/** The repair of a node, which gets its data back from the others. */
export interface RepairState {
  /** Members that have to answer before the repair can begin. */
  readonly unheard: readonly string[];
  /** The damage that this process has found; empty when an earlier process has found it. */
  readonly damaged: readonly Damage[];
}

/** A fault that is in force on a node because somebody has ordered it. Fields that do not belong to its kind are null. */
export interface Fault {
  /** `slow` without a peer is the disk. */
  readonly fault: 'partition' | 'slow' | 'lose' | 'fill' | 'throw';
  /** The member at the other end of the link. */
  readonly peer: string | null;
  /** partition: the direction in which messages are dropped, as this node sees it. */
  readonly way: 'both' | 'out' | 'in' | null;
  /** slow: delay of each message that this node sends to the peer, or shortest time of a sync of the disk, ms. */
  readonly ms: number | null;
  /** lose: share of the messages to the peer that are lost. */
  readonly percent: number | null;
  /** throw: the operation that throws. Absent for other faults. */
  readonly operation?: string;
}

/** A member of the cluster, as the node sees it. */
export interface MemberState {
  readonly id: string;
  readonly address: string;
  /** The node has a link to it, or is this member itself. */
  readonly connected: boolean;
  /** It was told to leave, and still has replicas that have to move. */
  readonly leaving: boolean;
  /** The member's zone on the cluster map. Absent if it has none. */
  readonly zone?: string;
  /** Why the node has no link to the member. Absent while connected, before the first failure, and in release 0.2.0. */
  readonly unreachable?: LinkFailure;
}

/** Why a node cannot connect to a member. */
export interface LinkFailure {
  /**
   * `dns`: the host name does not resolve. `refused`: no process listens at the address. `timeout`: the address does
   * not respond, or an open link went silent. `certificate`: the TLS handshake failed. `wrong_cluster`, `wrong_node`: a
   * node of another cluster, or another member, listens at the address. `rejected`: one node rejected the other's
   * hello for another reason. `network`: any other socket error, such as no route or a reset.
   */
  readonly cause:
    | 'dns'
    | 'refused'
    | 'timeout'
    | 'certificate'
    | 'wrong_cluster'
    | 'wrong_node'
    | 'rejected'
    | 'network';
  /** The address that the node dialled. */
  readonly address: string;
  /** The error in one line, for example `getaddrinfo ENOTFOUND n2.example`. */
  readonly message: string;
}

/** The last change of a line in the cache of a node. */
export interface CacheLine {
  readonly key: string;
  readonly state: LineState;
  readonly version: number;
  /** Why it changed: `read` or `write` here, `share` or `invalidate` when another cache read or wrote the key, and so on. */
  readonly cause: Cause;
  readonly since_ms: number;
}

/** The cache of a node. */
export interface CacheState {
  /** How many lines have the states M, E and S; and how many keys are remembered of lines that other caches have taken away. */
  readonly modified: number;
  readonly exclusive: number;
  readonly shared: number;
  readonly invalid: number;
  readonly hits: number;
  readonly misses: number;
  /** The 30 lines that changed last, newest first. */
  readonly changes: readonly CacheLine[];
}

/** A queue as the leader of its shard tells of it. */
export interface QueueState {
  readonly name: string;
  readonly ready: number;
  /** Includes the blocked messages, as in release 0.2.0. */
  readonly delayed: number;
  /** Messages that wait behind their message group. Left out if there are none. */
  readonly blocked?: number;
  readonly taken: number;
  readonly dead: number;
  /** How many messages have ever come into the queue, and how many have left it. */
  readonly came: number;
  readonly left: number;
  /** How many clients have messages of the queue or wait for some, and the names of the first three. */
  readonly workers: number;
  readonly clients: readonly string[];
  /** How far up to three jobs are that are under way, as they have said last, in percent. Missing where none has. */
  readonly progress?: readonly number[];
}

/** A client that holds a lock or waits for it. */
export interface LockClient {
  readonly session: number;
  readonly client: string;
}

/** A lock as the leader of `c` tells of it. */
export interface LockState {
  readonly name: string;
  /** The strongest mode in which the lock is held; null while nobody holds it. */
  readonly mode: LockMode | null;
  /** For how long the lock has been held, ms. */
  readonly since_ms: number;
  /** How many clients hold it, and the first three. */
  readonly held: number;
  readonly holders: readonly LockClient[];
  /** How many clients wait, and the first three in line. */
  readonly waiting: number;
  readonly queue: readonly LockClient[];
}

/** A file as the leader of `c` tells of it. */
export interface RecentFile {
  readonly path: string;
  /** Greater than that of any change before, of whatever file. */
  readonly version: number;
  readonly size: number;
  /** Nodes that have all of it, and those that do not have it yet. */
  readonly on: readonly string[];
  readonly missing: readonly string[];
}

/** State of one node. */
export interface NodeState {
  readonly node: string;
  readonly cluster: string;
  readonly address: string;
  readonly pid: number;
  readonly version: string;
  readonly started_ms: number;
  readonly leads: number;
  readonly members: readonly MemberState[];
  /** On the leader of `c`: the members that answered a heartbeat within `election_ms`. Absent in release 0.2.0. */
  readonly responsive?: readonly string[];
  /** How many shards the cluster has; 0 before it is known. */
  readonly shards: number;
  /** The replication factor. Absent before the node knows the cluster map, and from releases up to 0.2.0. */
  readonly replicas?: number;
  /** The groups of which this node has a replica. */
  readonly groups: Readonly<Record<string, GroupState>>;
  readonly sessions: number;
  readonly clients: number;
  readonly space: 'ok' | 'low' | 'full';
  /** Bytes on disk. */
  readonly bytes: { readonly log: number; readonly base: number };
  /** null while nothing is being repaired. */
  readonly repair: RepairState | null;
  /** Missing from nodes without a cache. */
  readonly cache?: CacheState;
  /** Up to eight queues that were used last, of the shards that this node leads. Missing from nodes without work queues. */
  readonly queues?: readonly QueueState[];
  /** On the leader of `c`: up to eight locks that somebody waits for or got last. Missing from nodes of earlier releases. */
  readonly locks?: readonly LockState[];
  /** On the leader of `c`: up to eight files that were put last. Missing as `locks`. */
  readonly files?: readonly RecentFile[];
  /** Commands and reads that this node has answered since its start, also from its cache. Missing as `locks`. */
  readonly served?: number;
  /** null while all clocks agree, as far as this node knows. Missing as `locks`. */
  readonly clocks?: WrongClocks | null;
  /** When its certificate ends, ms since 1970, if that is within a week; else null. Missing as `locks`. */
  readonly certificate_ends?: number | null;
  /** The 20 commands that took longest within the last hour, of those that this node has led, the slowest first. Missing as `locks`. */
  readonly slowest?: readonly SlowState[];
  /** The present faults. Missing from nodes that take none. */
  readonly faults?: readonly Fault[];
}

/** A command that took long, from its arrival at the leader to the answer. Time that it stood in a line does not count. */
export interface SlowState {
  /** As `log` shows it. */
  readonly command: string;
  /** Who has sent it; '' when its session has ended. */
  readonly client: string;
  readonly group: string;
  readonly index: number;
  readonly ms: number;
  /** Since its answer. */
  readonly since_ms: number;
  /** What the leader waited for, the longest first. */
  readonly waits: readonly SlowWait[];
}

/** A part of the time of a slow command. */
export interface SlowWait extends Pick<Wait, 'what' | 'where' | 'who'> {
  readonly ms: number;
}

/** Members whose wall clocks are wrong by a minute or more. */
export interface WrongClocks {
  /** A majority agrees what time it is. false: the other clocks are compared with that of this node. */
  readonly agreed: boolean;
  /** By member: how far its clock is ahead; less than 0 when it is behind. */
  readonly ahead_ms: Readonly<Record<string, number>>;
}

/** What has changed in the state of a node: fields, and whole groups. A group is null when the node has no replica of it any more. */
export type NodeStateDelta = Partial<Omit<NodeState, 'groups'>> & {
  readonly groups?: Readonly<Record<string, GroupState | null>>;
};
