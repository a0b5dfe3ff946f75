/**
 * The schema of all protocol messages. A message is one MessagePack array: its number, then its fields in the order
 * declared here. The receiver validates each message against this schema before use. See also docs/reference.md.
 */
import {
  any,
  bytes,
  type Field,
  FieldError,
  type FieldValue,
  flag,
  list,
  oneOf,
  text,
  tuple,
  u32,
  u53,
} from '../encoding/fields.js';
import { LIMITS } from '../limits.js';
import { FILE_DURABILITY_LEVELS, FILE_SERVICE, HASH_FIELD, VOUCHER_BYTES } from '../schema/services/files.js';

/** Sent in every hello. Peers and clients with another protocol version are refused. */
export const PROTOCOL_VERSION = 1;

/** Who may send a message: `both` (either side), `client`, `node` (to a client) or `peer` (node to node). */
export type SenderRole = 'both' | 'client' | 'node' | 'peer';

interface MessageSchema<F extends Record<string, Field<unknown>>> {
  readonly number: number;
  readonly sender: SenderRole;
  readonly fields: F;
}

function message<const F extends Record<string, Field<unknown>>>(
  number: number,
  sender: SenderRole,
  fields: F,
): MessageSchema<F> {
  return { number, sender, fields };
}

export const SKIPPED_ENTRIES_MAX = 512;
export const OVERDUE_SESSIONS_MAX = 10_000;
/** With this many IDs, `waits_verify` is still a light request. */
export const VERIFIED_WAITS_MAX = 256;
export const CUT_CLIENTS_MAX = 256;
export const VOUCHER_KEY_BYTES = 44;
/** At this limit, nodes drop the oldest key. Only a node that has no key creates one. */
export const VOUCHER_KEYS_MAX = 64;
/** The chunks of the largest file, including its index. */
const FILE_CHUNKS_MAX = FILE_SERVICE.limits.file_bytes_max.value / FILE_SERVICE.limits.chunk_bytes_max.value + 1;

const id = text(LIMITS.id_length_max);
const group = text(LIMITS.group_length_max);
const correlation = u32;
const key = text(LIMITS.name_length_max);
const members = list(tuple(id, text(LIMITS.address_length_max)), LIMITS.members_max);

/** All protocol messages. A message number is never reused. */
export const MESSAGES = {
  // Handshake and liveness messages, which either side can send.
  /**
   * Identifies the sender. `role` is 'client' or 'peer', and a `cluster` of '' accepts any cluster. Peers also set
   * `incarnation`, `bootstrapped`, `address`, `recorded` (the incarnation that they have stored for the receiver) and
   * `as_of` (the log index in `c` of their member list). A client that cannot reach a member names it in `to` and
   * connects to another member, which proxies the connection.
   */
  hello: message(1, 'both', {
    protocol: u32,
    cluster: text(LIMITS.name_length_max),
    role: text(16),
    id: text(LIMITS.name_length_max),
    incarnation: text(LIMITS.incarnation_length_max),
    bootstrapped: flag,
    address: text(LIMITS.address_length_max),
    features: list(text(64), 64),
    auth: bytes(1024),
    recorded: text(LIMITS.incarnation_length_max),
    as_of: u53,
    to: id,
  }),
  /** The response to a hello. `recorded` is the incarnation that the sender has stored for the peer, or ''. */
  welcome: message(2, 'both', {
    protocol: u32,
    cluster: text(LIMITS.name_length_max),
    id,
    incarnation: text(LIMITS.incarnation_length_max),
    bootstrapped: flag,
    address: text(LIMITS.address_length_max),
    features: list(text(64), 64),
    frame_bytes_max: u32,
    recorded: text(LIMITS.incarnation_length_max),
  }),
  /** The reason why the sender closes the connection. It is the last message on the connection. */
  refused: message(3, 'both', { code: text(32), message: text(LIMITS.message_length_max), details: any }),
  ping: message(4, 'both', { correlation }),
  pong: message(5, 'both', { correlation }),

  // Messages from a client to a node.
  /** Runs a command. The envelope's bytes are passed unchanged to the Raft log and the followers. */
  command: message(10, 'client', { correlation, envelope: bytes(LIMITS.envelope_bytes_max) }),
  /** A linearizable read, which any node can serve. `operation` and `body` are as declared in `OPERATIONS`. */
  read: message(11, 'client', {
    correlation,
    deadline_ms: u32,
    group,
    name: text(LIMITS.name_length_max),
    fence: text(LIMITS.fence_length_max),
    operation: u32,
    body: bytes(LIMITS.body_bytes_max),
  }),
  /** Renews a session. Only the leader of the coordination group `c` serves it. */
  keepalive: message(12, 'client', { correlation, session: u53 }),
  /** An admin request to this node. `word` is its name: `status`, `log`, `transfer`, `sessions`, `metrics`, ... */
  admin: message(13, 'client', { correlation, deadline_ms: u32, word: text(32), argument: any }),
  /** Subscribes to `status` messages, at most one per `interval_ms`. An interval of 0 unsubscribes. */
  subscribe: message(14, 'client', { correlation, interval_ms: u32 }),
  /**
   * Reads a key through this node's cache. The reply is [value or null, version, MESI state, 'hit' or 'miss']. `flags`
   * is a sum of `READ_FLAGS`.
   */
  cache_read: message(15, 'client', { correlation, deadline_ms: u32, key, flags: u32 }),
  /**
   * Writes a key in this node's cache. The reply is [version, state]. `change` is the argument of `line.write` or
   * `line.update`. It can also be [operation name, argument] of `line.increment` or `line.expire`. For those, and for a
   * key that no cache can own, the reply is the result of the operation.
   * `session` is an ID that the client chooses, not a real session. `number` is the write's sequence
   * number: a retry to the same process over another connection within 45 s is deduplicated. The client no longer waits
   * for writes up to `confirmed`, so the node forgets them and does not execute late copies. `cache` is the session of
   * the cache that must execute the write, or 0 for the node's current cache.
   */
  cache_write: message(16, 'client', {
    correlation,
    deadline_ms: u32,
    cache: u53,
    session: u53,
    number: u53,
    confirmed: u53,
    key,
    change: bytes(LIMITS.body_bytes_max),
  }),
  /**
   * Asks which of these file chunks the node has on disk. The response is [cluster time, [one flag per chunk], cluster
   * time of the last `file.purge` (since 0.9.0)]. The node keeps those chunks for at least an hour of cluster time, or
   * until the next purge, so that a new file can use them.
   */
  chunks_have: message(17, 'client', {
    correlation,
    hashes: list(HASH_FIELD, FILE_SERVICE.limits.hashes_per_message_max.value),
  }),
  /** Stores a chunk, and returns the cluster time at which it was on disk. `spread`: replicate it to all members. */
  chunk_write: message(18, 'client', {
    correlation,
    hash: HASH_FIELD,
    data: bytes(FILE_SERVICE.limits.chunk_bytes_max.value),
    spread: flag,
  }),
  /** Returns a verified chunk, or NO_COPY. `fetch`: if the local copy is missing or corrupt, query other nodes. */
  chunk_read: message(19, 'client', { correlation, deadline_ms: u32, hash: HASH_FIELD, fetch: flag }),
  /**
   * Replicates the file with this root and size until enough nodes store it durably. The response has the arguments for
   * `file.put`: [[nodes that have the file], cluster time from which they are guaranteed to keep it].
   */
  chunks_spread: message(28, 'client', {
    correlation,
    deadline_ms: u32,
    root: HASH_FIELD,
    size: u53,
    wanted: oneOf(...FILE_DURABILITY_LEVELS),
  }),
  /**
   * Appends bytes to a file, or creates the file. Appends to one file are queued: each waits until the previous one is
   * committed. `least` is the newest file version that the sender has seen. The response has the arguments for
   * `file.put`: [previous version, root, size, sha256, hash state, nodes, staged_at]. It is nil if the new hash
   * requires all of the file's bytes; the client must then put the whole file.
   */
  file_append: message(29, 'client', {
    correlation,
    deadline_ms: u32,
    path: text(FILE_SERVICE.limits.path_bytes_max.value),
    data: bytes(FILE_SERVICE.limits.chunk_bytes_max.value),
    least: u53,
    wanted: oneOf(...FILE_DURABILITY_LEVELS),
  }),
  /**
   * Stores all contents of a small file, as `chunk_write` and `chunks_spread` do together, and with the response of
   * `chunks_spread`. The sender needs write permission on `path`. Only for nodes with the feature `small_files`.
   */
  file_stage: message(39, 'client', {
    correlation,
    deadline_ms: u32,
    path: text(FILE_SERVICE.limits.path_bytes_max.value),
    data: bytes(FILE_SERVICE.limits.small_file_bytes_max.value),
    wanted: oneOf(...FILE_DURABILITY_LEVELS),
  }),
  /** Stores a chunk made of the first `kept` bytes of chunk `before` plus `data`. NO_COPY if `before` is missing. */
  chunk_grow: message(30, 'client', {
    correlation,
    hash: HASH_FIELD,
    before: HASH_FIELD,
    kept: u32,
    data: bytes(FILE_SERVICE.limits.chunk_bytes_max.value),
  }),
  /**
   * Returns a chunk as this node stores it: [base chunk or nil, length of the prefix from the base, remaining bytes],
   * or NO_COPY. A node that was down uses it to fetch only the appended part of a file.
   */
  chunk_piece: message(31, 'client', { correlation, hash: HASH_FIELD }),
  /**
   * Returns the vouchers for the root of a file version and for `count` of its chunks from position `first`, each after
   * its hash. Send this and the next two messages only after a failure with the detail `needs_voucher`.
   */
  file_open: message(83, 'client', {
    correlation,
    path: text(FILE_SERVICE.limits.path_bytes_max.value),
    version: u53,
    root: HASH_FIELD,
    first: u32,
    count: u32,
  }),
  /** Like `chunk_read` with `fetch`, for a user who needs vouchers. */
  file_chunk: message(84, 'client', {
    correlation,
    deadline_ms: u32,
    path: text(FILE_SERVICE.limits.path_bytes_max.value),
    hash: HASH_FIELD,
    voucher: bytes(VOUCHER_BYTES),
  }),
  /**
   * Like `chunks_spread`, for a user who needs vouchers. `vouchers` has that of the root and those of the chunks in its
   * index, or only the voucher of an earlier staging. The response ends with the voucher for `file.put`.
   */
  file_spread: message(85, 'client', {
    correlation,
    deadline_ms: u32,
    path: text(FILE_SERVICE.limits.path_bytes_max.value),
    root: HASH_FIELD,
    size: u53,
    wanted: oneOf(...FILE_DURABILITY_LEVELS),
    vouchers: bytes(FILE_CHUNKS_MAX * VOUCHER_BYTES),
  }),
  /** Exchanges the keys that sign vouchers. Only nodes can send it, and only under rules 11 or later. */
  chunk_keys: message(86, 'client', { correlation, keys: bytes(VOUCHER_KEYS_MAX * VOUCHER_KEY_BYTES) }),
  /**
   * Opens a subscription at a Raft group's leader. The leader sends `subscription_page` messages, until a `reply` or a
   * `failure` ends the subscription. `cluster` is the full name of the cluster from which the cursor in `body` came, or
   * ''. Only for nodes with the feature `subscriptions`.
   */
  subscription_open: message(32, 'client', {
    correlation,
    cluster: text(LIMITS.name_length_max),
    group,
    name: text(LIMITS.name_length_max),
    operation: u32,
    body: bytes(LIMITS.light_bytes_max),
  }),
  /** Closes the subscription with this correlation ID, if it is still open. There is no response. */
  subscription_close: message(33, 'client', { correlation }),
  /**
   * Returns the first of `ids` for which the node would push nothing to this connection, or nil. The IDs are sequence
   * numbers of pending commands, correlation IDs of subscriptions, or [0] for a cache's recalls. Only for nodes with
   * the feature `waits`.
   */
  waits_verify: message(37, 'client', {
    correlation,
    group,
    session: u53,
    type: oneOf('command', 'subscription', 'recalls'),
    ids: list(u53, VERIFIED_WAITS_MAX),
  }),
  /** Reports that `waits_verify` has found a lost wait. The node counts a repair, and closes the connection. */
  waits_lost: message(38, 'client', {}),

  // Messages from a node to a client.
  /** The leader of each Raft group ('' if none), sent after the welcome and on every change. `shards` is constant. */
  leaders: message(20, 'node', {
    members,
    groups: list(tuple(group, u53, text(LIMITS.id_length_max)), LIMITS.groups_max),
    shards: u32,
    map: u53,
  }),
  /**
   * The members that are slow or drained as of cluster map version `map`, and those that the sender finds `down`. Sent
   * before the first `leaders` and on every change, only to clients with the feature `avoided:1`.
   */
  avoided: message(82, 'node', { members: list(id, LIMITS.members_max), map: u53, down: list(id, LIMITS.members_max) }),
  /** A command or read was executed. If not `ok`, `result` is the state machine's error: [code, message, details]. */
  reply: message(21, 'node', {
    correlation,
    group,
    term: u53,
    index: u53,
    ok: flag,
    result: bytes(LIMITS.frame_bytes_max),
  }),
  /** A command or read was not executed. If `definite` is false, it may have been executed. */
  failure: message(22, 'node', {
    correlation,
    code: text(32),
    message: text(LIMITS.message_length_max),
    definite: flag,
    details: any,
  }),
  /** The command has joined a wait queue. An `outcome` message follows. */
  pending: message(23, 'node', { correlation, group, term: u53, index: u53 }),
  /** The command has had to wait, because the leader's log is full. Sent only to clients with the feature `flow:1`. */
  delayed: message(35, 'node', { correlation }),
  /** Returns the rest of the previous reservation, and asks for `bytes` of requests unless that is 0. Needs `reserve:1`. */
  reserve: message(80, 'client', { bytes: u32 }),
  /**
   * The connection can have `share` bytes of requests in flight. If `reserved` is not 0, it is the response to `reserve`.
   * Sent only to clients with the feature `reserve:1`.
   */
  capacity: message(81, 'node', { share: u32, reserved: u32 }),
  /** The result of a `pending` command. The node resends it until the session confirms it. */
  outcome: message(24, 'node', {
    group,
    session: u53,
    lane: u53,
    term: u53,
    index: u53,
    ok: flag,
    result: bytes(LIMITS.frame_bytes_max),
  }),
  /** A job will probably end this waiting `bullmq.work`. Sent only to clients with the feature `wakeup:1`. */
  wakeup: message(36, 'node', { group, session: u53, lane: u53, others: flag }),
  /** The response to `keepalive`, `admin`, `subscribe` and `waits_verify`. */
  answer: message(25, 'node', { correlation, value: any }),
  /** The next result of a subscription, which stays open. */
  subscription_page: message(34, 'node', { correlation, result: bytes(LIMITS.frame_bytes_max) }),
  /** The node's state: all of it if `whole` is true, otherwise the changes since the previous `status`. */
  status: message(26, 'node', { sequence: u53, whole: flag, state: any }),
  /**
   * Sent to a cache after its `line.watch`. `recalls` has the cache lines that others wait for, as [key, grant, 0 to
   * write or 1 to read]. `orphans` has those that it must recover as a backup replica, as [ended owner session, key].
   */
  recalls: message(27, 'node', {
    group,
    session: u53,
    recalls: list(tuple(key, u53, u32), LIMITS.recalls_max),
    orphans: list(tuple(u53, key), LIMITS.recalls_max),
  }),

  // Messages between peers. node/raft documents the Raft messages.
  vote_request: message(40, 'peer', {
    group,
    term: u53,
    pre: flag,
    lastIndex: u53,
    lastTerm: u53,
    transfer: flag,
  }),
  vote_reply: message(41, 'peer', { group, term: u53, pre: flag, granted: flag }),
  append: message(42, 'peer', {
    group,
    term: u53,
    previousIndex: u53,
    previousTerm: u53,
    commit: u53,
    runs: list(bytes(LIMITS.frame_bytes_max), LIMITS.runs_per_append_max),
  }),
  append_reply: message(43, 'peer', {
    group,
    term: u53,
    rejected: flag,
    match: u53,
    hintIndex: u53,
    hintTerm: u53,
    repairing: flag,
  }),
  /** One heartbeat for all Raft groups that the sender leads, with [group, term, commit, cluster time] for each. */
  heartbeat: message(44, 'peer', { round: u53, groups: list(tuple(group, u53, u53, u53), LIMITS.groups_max) }),
  /** `strays` has [group, own term] for each Raft group in which the sender is not a follower in that term. */
  heartbeat_reply: message(45, 'peer', { round: u53, strays: list(tuple(group, u53), LIMITS.groups_max) }),
  timeout_now: message(46, 'peer', { group, term: u53 }),
  read_index: message(47, 'peer', { group, term: u53, context: u53 }),
  read_index_reply: message(48, 'peer', { group, term: u53, context: u53, index: u53, refused: flag }),
  /** Updates the sender's hello or welcome, after it has connected to every member or has become a member. */
  introduction: message(49, 'peer', {
    cluster: text(LIMITS.name_length_max),
    incarnation: text(LIMITS.incarnation_length_max),
    bootstrapped: flag,
    recorded: text(LIMITS.incarnation_length_max),
  }),

  // Snapshot transfer, for a member that needs entries which the leader's log no longer has.
  /** The leader offers a snapshot as of `index`. A repeated offer causes lost messages to be resent. */
  snapshot_offer: message(50, 'peer', { group, term: u53, transfer: u53, index: u53, indexTerm: u53 }),
  /** A snapshot chunk of packed rows, numbered from 1. Only the last chunk has `head`, the checkpoint metadata. */
  snapshot_rows: message(51, 'peer', {
    group,
    transfer: u53,
    sequence: u53,
    rows: bytes(LIMITS.frame_bytes_max),
    head: bytes(LIMITS.head_bytes_max),
  }),
  /** Acknowledges `received` snapshot chunks. `again`: resend the later ones. `state`: see `SNAPSHOT_STATE`. */
  snapshot_ack: message(52, 'peer', { group, transfer: u53, received: u53, again: flag, state: u32 }),

  // Term recovery, for a member that has lost data, including its votes.
  /** Requests the receiver's term in each Raft group. */
  terms_ask: message(53, 'peer', {}),
  /** The highest term that the sender may have used in each Raft group, and removed members, which need not respond. */
  terms: message(54, 'peer', {
    groups: list(tuple(group, u53), LIMITS.groups_max),
    removed: list(id, LIMITS.member_names_max),
  }),

  /** To the leader of `c`: [shard, placement epoch] for each shard of the sender that has reached its placement. */
  settled: message(55, 'peer', { shards: list(tuple(group, u53), LIMITS.shards_max) }),

  /** Whether the sender's disk is nearly full, so that other nodes should lead. Sent on change and on connect. */
  room: message(56, 'peer', { lacking: flag }),

  /** Requests the receiver's wall-clock time; `sent` is echoed. Only for peers that support entries of version 3. */
  clock_ask: message(57, 'peer', { sent: u53 }),
  /** The response to `clock_ask`. `wall` is the sender's wall-clock time in Unix ms. */
  clock: message(58, 'peer', { sent: u53, wall: u53 }),

  /** Whether the sender is catching up or cannot write, so other nodes should lead. Needs entries of version 3. */
  behind: message(59, 'peer', { is: flag }),

  // Messages between the cache that owns a cache line and its backup replica, which holds unflushed writes.
  /** A key's newest write: [value or null, version, TTL in ms or 0]. The shard has all versions up to `flushed`. */
  record: message(60, 'peer', {
    owner: u53,
    backup: u53,
    flushed: u53,
    key,
    record: bytes(LIMITS.envelope_bytes_max),
  }),
  /** The backup replica acknowledges that it holds this version of the key. */
  kept: message(61, 'peer', { owner: u53, backup: u53, key, version: u53 }),
  /** Asks whether an acknowledged, unflushed cache write needs the stopping sender. Repeated until none does. */
  stopping: message(62, 'peer', {}),
  /** The response to `stopping`: whether an unflushed cache write still depends on the stopping node. */
  needed: message(63, 'peer', { needed: flag }),

  // Stopped replicas and comparisons (`IntegrityManager`). Sent only to members that support entries of version 4.
  /** The sender's replica is stopped, and requests a `replica_state`. */
  replica_stopped: message(64, 'peer', { group }),
  /** `applied`: the index up to which the sender's state is usable. `failed`: the entry that threw. 0 means none. */
  replica_state: message(65, 'peer', { group, applied: u53, stopped: flag, failed: u53 }),
  /** Requests a snapshot as of `index` or later from any replica. The `snapshot_offer` that follows has term 0. */
  rebuild_request: message(66, 'peer', { group, index: u53 }),
  /** The leader of `term` instructs a diverged replica to rebuild its state from one of `sources`. */
  rebuild: message(67, 'peer', { group, term: u53, sources: list(id, LIMITS.members_max) }),
  /** The log entries that an operator has skipped, each as [group, index, term]. */
  skipped: message(68, 'peer', { entries: list(tuple(group, u53, u53), SKIPPED_ENTRIES_MAX) }),
  /** The sender's state digest as of entry `index`, as [table, hash] pairs. Version 0: it could not be computed. */
  digest: message(69, 'peer', { group, index: u53, version: u32, tables: list(tuple(text(64), text(64)), 256) }),

  /**
   * To the leader of `c`, if it supports entries of version 4: the sessions that are late in returning a recalled cache
   * line to a shard that the sender leads. Replaces the sender's previous list, and is repeated while it is not empty.
   */
  overdue: message(70, 'peer', { sessions: list(u53, OVERDUE_SESSIONS_MAX) }),
  /** The addresses of the sender's peers. Sent on connect, so moved members find each other without a quorum. */
  addresses: message(71, 'peer', { members }),

  /**
   * How far the sender has drawn on its disk reserve (`level`: 0 to 3), and for each shard the total bytes of job history
   * that it should have dropped. Sent on change and on connect. Needs entries of version 6.
   */
  pressure: message(72, 'peer', {
    level: u32,
    reserve_bytes: u53,
    targets: list(tuple(group, u53), LIMITS.shards_max),
  }),
  /**
   * What the sender's disk space allows for keys. `level`: 0 (all writes), 1 (growth only through the log), 2 (growth
   * must wait), 3 (no growth) or 4 (no writes). Sent on change and on connect. Needs entries of version 8.
   */
  key_pressure: message(73, 'peer', { level: u32 }),
  /**
   * The size that evictable keys can reach on the sender, in bytes: in total, and in each shard that has such keys.
   * Sent on change and on connect, once the sender has had such keys or no space for them. Needs entries of version 9.
   */
  eviction_budget: message(74, 'peer', { bytes_max: u53, shards: list(tuple(group, u53), LIMITS.shards_max) }),
  /**
   * The sender's round-trip time to each peer, as [peer, median, 90th percentile] in microseconds, and its load. Sent
   * on a material change and on connect. Needs entries of version 9.
   */
  latency: message(75, 'peer', {
    peers: list(tuple(id, u32, u32), LIMITS.members_max),
    cpu_percent: u32,
    bytes_per_s: u53,
  }),
  /**
   * The sender and each member to which it has a link, as [member, IP address and port]. The address is '' if it is
   * unknown, or if the member advertises no host name. Sent on change and on connect. Needs entries of version 9.
   */
  direct_addresses: message(76, 'peer', { members }),
  /** Large packets have stalled between the sender and a member. Needs entries of version 10. */
  path_stalled: message(77, 'peer', { member: id }),
  /** The clients that injected partitions cut off from the sender, if any. Sent on connect. Needs entries of version 11. */
  cut_clients: message(79, 'peer', { clients: list(text(LIMITS.name_length_max), CUT_CLIENTS_MAX) }),
} as const;

/** A snapshot's state at its receiver. `declined`: it is useless or cannot continue, so the leader offers another. */
export const SNAPSHOT_STATE = { coming: 0, installed: 1, declined: 2 } as const;

export type MessageName = keyof typeof MESSAGES;

export type MessageOf<N extends MessageName> = { readonly kind: N } & {
  readonly [F in keyof (typeof MESSAGES)[N]['fields']]: FieldValue<(typeof MESSAGES)[N]['fields'][F]>;
};

export type WireMessage = { [N in MessageName]: MessageOf<N> }[MessageName];

interface MessageLayout {
  readonly name: MessageName;
  readonly number: number;
  readonly fieldNames: readonly string[];
  readonly fieldTypes: readonly Field<unknown>[];
}

const LAYOUTS_BY_NAME = new Map<string, MessageLayout>();
const LAYOUTS_BY_NUMBER: (MessageLayout | undefined)[] = [];
for (const [name, schema] of Object.entries(MESSAGES)) {
  const layout: MessageLayout = {
    name: name as MessageName,
    number: schema.number,
    fieldNames: Object.keys(schema.fields),
    fieldTypes: Object.values(schema.fields),
  };
  LAYOUTS_BY_NAME.set(name, layout);
  LAYOUTS_BY_NUMBER[schema.number] = layout;
}

export function messageToArray(message: WireMessage): unknown[] {
  const layout = LAYOUTS_BY_NAME.get(message.kind);
  if (layout === undefined) throw new FieldError(`unknown message kind ${message.kind}`);
  const items: unknown[] = [layout.number];
  for (const name of layout.fieldNames) items.push((message as unknown as Record<string, unknown>)[name]);
  return items;
}

/** Validates a decoded array as a message. @throws FieldError naming the invalid message and field */
export function messageFromArray(value: unknown): WireMessage {
  if (!Array.isArray(value) || typeof value[0] !== 'number')
    throw new FieldError('a message must be an array that starts with its message number');
  const layout = LAYOUTS_BY_NUMBER[value[0]];
  if (layout === undefined) throw new FieldError(`unknown message number ${value[0]}`);
  if (value.length !== layout.fieldTypes.length + 1)
    throw new FieldError(
      `message ${layout.name} must have ${layout.fieldTypes.length} fields, got ${value.length - 1}`,
    );
  const result: Record<string, unknown> = { kind: layout.name };
  for (let i = 0; i < layout.fieldTypes.length; i++) {
    const name = layout.fieldNames[i] ?? '';
    try {
      result[name] = layout.fieldTypes[i]?.check(value[i + 1]);
    } catch (error) {
      throw new FieldError(`${layout.name}.${name}: ${(error as Error).message}`);
    }
  }
  return result as unknown as WireMessage;
}

/** The size of a request, as the limits on request bytes count it. */
export function payloadBytesOf(message: WireMessage): number {
  switch (message.kind) {
    case 'command':
      return message.envelope.length;
    case 'read':
      return message.body.length;
    case 'cache_write':
      return message.change.length;
    case 'chunk_write':
    case 'chunk_grow':
    case 'file_append':
    case 'file_stage':
      return message.data.length;
    case 'file_spread':
      return message.vouchers.length;
    default:
      return 0;
  }
}

/** A feature of `hello` that asks a node to state its log entry version in `welcome`. */
export const FEATURE_VERSIONS = 'versions:1';
/** A feature of `hello` that asks a node for `delayed` messages. */
export const FEATURE_FLOW = 'flow:1';
/** In a client's `hello` and in `welcome`: the sender supports `reserve` and `capacity`. */
export const FEATURE_RESERVE = 'reserve:1';
/** In a client's hello: the client understands `wakeup`. */
export const FEATURE_WAKEUP = 'wakeup:1';
/** In a client's hello: the client understands `avoided`. */
export const FEATURE_AVOIDED = 'avoided:1';
/** In a client's hello: the client downloads the job bodies and results that are stored in chunks. */
export const FEATURE_CHUNKED_VALUES = 'chunked_values:1';
/** In `hello`: the client polls for purges during an upload, and then uses the upload's chunks again. */
export const FEATURE_CHUNK_RENEWAL = 'chunk_renewal:1';
/** In `welcome`: a keepalive thread can keep this connection. In a proxied `hello`: the proxy allows that too. */
export const FEATURE_KEEPALIVE_REUSE = 'keepalive:reuse';
