/**
 * The catalogue of messages. A message travels as one MessagePack array: its number, then its fields in the order given here.
 * Whoever receives one checks it against this catalogue before looking at it. The text form is in docs/reference.md.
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
} from './fields.js';
import { LIMITS } from './limits.js';
import { FILE_DURABILITY_LEVELS, FILE_SERVICE, HASH_FIELD } from './services/files.js';

/** Version of the protocol, carried in every hello. Peers and clients of another version are refused. */
export const PROTOCOL_VERSION = 1;

/** Who may send a message: `both` before or after hello by anyone, `client`, `node` (to a client), or `peer` (node to node). */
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

/** Skipped log entries that a node remembers. */
export const SKIPPED_ENTRIES_MAX = 512;
/** Maximum number of sessions in an `overdue` message. */
export const OVERDUE_SESSIONS_MAX = 10_000;

const id = text(LIMITS.id_length_max);
const group = text(LIMITS.group_length_max);
const correlation = u32;
const key = text(LIMITS.name_length_max);
const members = list(tuple(id, text(LIMITS.address_length_max)), LIMITS.members_max);

/** Every message. Numbers are never used twice. */
export const MESSAGES = {
  // Both sides, first thing on a connection.
  /** Who I am. `role` is 'client' or 'peer'; `cluster` may be '' (any). Peers fill in incarnation, bootstrapped,
   * address, in `recorded` the incarnation that they remember of the node that they call, and in `as_of` the index of `c` as of which they know
   * the members. A client that cannot reach a member names it in `to` and calls another one, which leads it there. */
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
  /** The answer to a hello. `recorded` is the incarnation that the answering node remembers of the peer that asks, or ''. */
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
  /** Why this connection is closed: the last message on it. */
  refused: message(3, 'both', { code: text(32), message: text(LIMITS.message_length_max), details: any }),
  /** Is anybody there? */
  ping: message(4, 'both', { correlation }),
  pong: message(5, 'both', { correlation }),

  // Client to node.
  /** Run a command: the bytes are an envelope (envelope.ts), passed along unchanged to log and followers. */
  command: message(10, 'client', { correlation, envelope: bytes(LIMITS.envelope_bytes_max) }),
  /** A linearizable read: `operation` and `body` as in operations.ts. Any node serves it. */
  read: message(11, 'client', {
    correlation,
    deadline_ms: u32,
    group,
    name: text(LIMITS.name_length_max),
    fence: text(LIMITS.fence_length_max),
    operation: u32,
    body: bytes(LIMITS.body_bytes_max),
  }),
  /** Keep this session alive; only the leader of `c` answers. */
  keepalive: message(12, 'client', { correlation, session: u53 }),
  /** A question to or an order for this very node, by name: `status`, `log`, `transfer`, `sessions`, `metrics`, ... */
  admin: message(13, 'client', { correlation, deadline_ms: u32, word: text(32), argument: any }),
  /** Push `status` messages on this connection, at most one every `interval_ms`. 0 stops. */
  subscribe: message(14, 'client', { correlation, interval_ms: u32 }),
  /**
   * The value of a key by the cache of this node. The reply holds [value or null, version, state M E S or I, 'hit' or
   * 'miss']. `flags` is a sum: 1 replaces the value with empty bytes; 2 makes the reply nil if the node does not hold
   * the line. Nodes of release 0.2.0 ignore the flags.
   */
  cache_read: message(15, 'client', { correlation, deadline_ms: u32, key, flags: u32 }),
  /**
   * Writes a key in the cache of this node: `change` is the argument of `line.write` or `line.update`. `session` is a number by which the client calls itself, and no session
   * that anybody would have to look for. `number` counts its writes: sent again to the same process, over another connection and within 45 s, one is done once.
   * The client waits for none up to `confirmed` any more: these are forgotten, and copies that still come are not done. `cache`: the session of the cache that
   * has to do it; 0 for whatever it has. The reply holds [version, state].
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
   * Which of these chunks of files does this node have on its disk? The answer is [cluster time, [a flag each]]: it keeps those for an hour of
   * cluster time at least, for a file that is about to be put.
   */
  chunks_have: message(17, 'client', {
    correlation,
    hashes: list(HASH_FIELD, FILE_SERVICE.limits.hashes_per_message_max.value),
  }),
  /** Keep this chunk. The answer is the cluster time at which it was on the disk. `spread`: the other members are sent it as well, by this node. */
  chunk_write: message(18, 'client', {
    correlation,
    hash: HASH_FIELD,
    data: bytes(FILE_SERVICE.limits.chunk_bytes_max.value),
    spread: flag,
  }),
  /**
   * The bytes of a chunk, checked. `fetch`: a node that lacks it, or finds it damaged, gets it from another one first. NO_COPY when nobody who was
   * asked has it.
   */
  chunk_read: message(19, 'client', { correlation, deadline_ms: u32, hash: HASH_FIELD, fetch: flag }),
  /**
   * See to it that enough nodes have all bytes of the file of that root and size, durably. The answer is [[those that have them], the cluster time
   * since which they are sure to keep them]: what `file.put` wants.
   */
  chunks_spread: message(28, 'client', {
    correlation,
    deadline_ms: u32,
    root: HASH_FIELD,
    size: u53,
    wanted: oneOf(...FILE_DURABILITY_LEVELS),
  }),
  /**
   * Add these bytes to the end of a file, or begin one with them, as soon as it is the sender's turn: who appends to the same file waits until the one
   * before has put it. `least`: the newest change to files that the sender has heard of. The answer is what `file.put` wants, [version that it had,
   * root, size, sha256, hash state, nodes, staged_at]; or nil, when it takes all bytes of the file to tell its hash: then it is put as a whole.
   */
  file_append: message(29, 'client', {
    correlation,
    deadline_ms: u32,
    path: text(FILE_SERVICE.limits.path_bytes_max.value),
    data: bytes(FILE_SERVICE.limits.chunk_bytes_max.value),
    least: u53,
    wanted: oneOf(...FILE_DURABILITY_LEVELS),
  }),
  /** As `chunk_write`, of a chunk that begins as the first `kept` bytes of the chunk `before`, and goes on with `data`. NO_COPY: it lacks that one. */
  chunk_grow: message(30, 'client', {
    correlation,
    hash: HASH_FIELD,
    before: HASH_FIELD,
    kept: u32,
    data: bytes(FILE_SERVICE.limits.chunk_bytes_max.value),
  }),
  /**
   * What this node has on its disk of a chunk: [the chunk that it begins as or nil, how many bytes of that, the bytes behind them]. NO_COPY when it has
   * nothing. So a node that was away gets of a file that has grown what is new.
   */
  chunk_piece: message(31, 'client', { correlation, hash: HASH_FIELD }),

  // Node to client.
  /** Who leads what, pushed after the welcome and at every change. `leader` is '' while there is none. `shards` never changes. */
  leaders: message(20, 'node', {
    members,
    groups: list(tuple(group, u53, text(LIMITS.id_length_max)), LIMITS.groups_max),
    shards: u32,
    map: u53,
  }),
  /** A command or read was executed. If not `ok`, `result` holds [code, message, details]: a refusal by the state machine. */
  reply: message(21, 'node', {
    correlation,
    group,
    term: u53,
    index: u53,
    ok: flag,
    result: bytes(LIMITS.frame_bytes_max),
  }),
  /** A command or read was not executed, or (not definite) nobody knows. */
  failure: message(22, 'node', {
    correlation,
    code: text(32),
    message: text(LIMITS.message_length_max),
    definite: flag,
    details: any,
  }),
  /** The command was executed as far as taking its place in a queue; an `outcome` follows. */
  pending: message(23, 'node', { correlation, group, term: u53, index: u53 }),
  /** What became of a command that was pending. Sent again until the session confirms it. */
  outcome: message(24, 'node', {
    group,
    session: u53,
    lane: u53,
    term: u53,
    index: u53,
    ok: flag,
    result: bytes(LIMITS.frame_bytes_max),
  }),
  /** The answer to `keepalive`, `admin` and `subscribe`. */
  answer: message(25, 'node', { correlation, value: any }),
  /** State of this node: a map of what changed since the last one, all of it when `whole`. */
  status: message(26, 'node', { sequence: u53, whole: flag, state: any }),
  /**
   * To a cache, after its `line.watch`: lines that others wait for, [key, grant, 0 to write it or 1 to read it] each; and lines for which it has to
   * answer as backup, [session of the owner that is gone, key] each.
   */
  recalls: message(27, 'node', {
    group,
    session: u53,
    recalls: list(tuple(key, u53, u32), LIMITS.recalls_max),
    orphans: list(tuple(u53, key), LIMITS.recalls_max),
  }),

  // Peer to peer (node/raft explains them).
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
  /** One heartbeat for all groups that the sender leads: [group, term, commit, cluster time] each. */
  heartbeat: message(44, 'peer', { round: u53, groups: list(tuple(group, u53, u53, u53), LIMITS.groups_max) }),
  /** Echoes the round and names the groups that the sender does not follow in that term, each with its own term. */
  heartbeat_reply: message(45, 'peer', { round: u53, strays: list(tuple(group, u53), LIMITS.groups_max) }),
  timeout_now: message(46, 'peer', { group, term: u53 }),
  read_index: message(47, 'peer', { group, term: u53, context: u53 }),
  read_index_reply: message(48, 'peer', { group, term: u53, context: u53, index: u53, refused: flag }),
  /** What hello or welcome said, anew: this node has met every member since, or has become one itself. */
  introduction: message(49, 'peer', {
    cluster: text(LIMITS.name_length_max),
    incarnation: text(LIMITS.incarnation_length_max),
    bootstrapped: flag,
    recorded: text(LIMITS.incarnation_length_max),
  }),

  // The state of a group for a member that needs entries which the leader's log no longer has.
  /** The leader has the state as of that entry for the receiver, or still has it: what was lost on the way is sent again. */
  snapshot_offer: message(50, 'peer', { group, term: u53, transfer: u53, index: u53, indexTerm: u53 }),
  /** Rows of it, packed (node/world/packed-rows.ts), counted from 1. With the last ones comes the head of the checkpoint, else ''. */
  snapshot_rows: message(51, 'peer', {
    group,
    transfer: u53,
    sequence: u53,
    rows: bytes(LIMITS.frame_bytes_max),
    head: bytes(LIMITS.head_bytes_max),
  }),
  /** How many messages of rows have come. `again`: send those behind them again. `state` as in SNAPSHOT_STATE. */
  snapshot_ack: message(52, 'peer', { group, transfer: u53, received: u53, again: flag, state: u32 }),

  // For a member that has lost part of what it had, its votes among it.
  /** In which terms are your groups? */
  terms_ask: message(53, 'peer', {}),
  /** The greatest term of each that this node may have spoken in; and members that were removed: nobody has to wait for them. */
  terms: message(54, 'peer', {
    groups: list(tuple(group, u53), LIMITS.groups_max),
    removed: list(id, LIMITS.member_names_max),
  }),

  /** To the leader of `c`: shards that the sender leads have come to where the map wanted them at that epoch. */
  settled: message(55, 'peer', { shards: list(tuple(group, u53), LIMITS.shards_max) }),

  /** Whether the disk of the sender is nearly full: then others lead better. Told when it changes, and to whoever has just connected. */
  room: message(56, 'peer', { lacking: flag }),

  /** What does the clock of the receiver say? `sent` is the sender's own, and comes back. Only to who understands entries of version 3. */
  clock_ask: message(57, 'peer', { sent: u53 }),
  /** It says `wall`, ms since 1970. */
  clock: message(58, 'peer', { sent: u53, wall: u53 }),

  /** Whether the sender is still catching up after its start: then others lead better. Told to who understands entries of version 3. */
  behind: message(59, 'peer', { is: flag }),

  // From the cache that owns a line to the one that keeps what the shard does not have yet.
  /** The newest value of a key, [value or null, version, time to live in ms or 0]. The row has all versions up to `flushed`. */
  record: message(60, 'peer', {
    owner: u53,
    backup: u53,
    flushed: u53,
    key,
    record: bytes(LIMITS.envelope_bytes_max),
  }),
  /** The backup has that version. */
  kept: message(61, 'peer', { owner: u53, backup: u53, key, version: u53 }),
  /** The sender is about to end: does anything need it that a cache has acknowledged and the log does not have? Asked again until the answer is no. */
  stopping: message(62, 'peer', {}),
  /** That answer. */
  needed: message(63, 'peer', { needed: flag }),

  // Stopped replicas and comparisons (node/integrity). Sent only to members that support entries of version 4.
  /** The sender's replica is stopped, and asks for a `replica_state`. */
  replica_stopped: message(64, 'peer', { group }),
  /** The index up to which the sender has usable state (0: none), whether it is stopped, and the entry that threw (0: none). */
  replica_state: message(65, 'peer', { group, applied: u53, stopped: flag, failed: u53 }),
  /** Requests a snapshot as of `index` or later from any replica. The `snapshot_offer` that follows has term 0. */
  rebuild_request: message(66, 'peer', { group, index: u53 }),
  /** The leader of `term` instructs a replica that differs to rebuild its state from one of `sources`. */
  rebuild: message(67, 'peer', { group, term: u53, sources: list(id, LIMITS.members_max) }),
  /** Entries that an operator has skipped: [group, index, term] each. */
  skipped: message(68, 'peer', { entries: list(tuple(group, u53, u53), SKIPPED_ENTRIES_MAX) }),
  /** The sender's digest as of entry `index`: [table, hash] each. Version 0 means that it could not compute one. */
  digest: message(69, 'peer', { group, index: u53, version: u32, tables: list(tuple(text(64), text(64)), 256) }),

  /**
   * To the leader of `c`, if it supports entries of version 4: the sessions that are late in returning a recalled cache
   * line to a shard that the sender leads. Replaces the sender's previous list, and is repeated while it is not empty.
   */
  overdue: message(70, 'peer', { sessions: list(u53, OVERDUE_SESSIONS_MAX) }),
  /**
   * The members that the sender is connected to, with the addresses that they announced. Sent when a link comes up, so
   * that members that have moved find each other without a quorum.
   */
  addresses: message(71, 'peer', { members }),
} as const;

/** What becomes of a snapshot at its receiver: it comes in; it is in force; it is of no use or cannot go on, offer another. */
export const SNAPSHOT_STATE = { coming: 0, installed: 1, declined: 2 } as const;

/** The name of a message. */
export type MessageName = keyof typeof MESSAGES;

/** The fields of the message `N`, with its name as `kind`. */
export type MessageOf<N extends MessageName> = { readonly kind: N } & {
  readonly [F in keyof (typeof MESSAGES)[N]['fields']]: FieldValue<(typeof MESSAGES)[N]['fields'][F]>;
};

/** Any message. */
export type Message = { [N in MessageName]: MessageOf<N> }[MessageName];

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

/** The array that travels for `message`. */
export function messageToArray(message: Message): unknown[] {
  const layout = LAYOUTS_BY_NAME.get(message.kind);
  if (layout === undefined) throw new FieldError(`unknown message kind ${message.kind}`);
  const items: unknown[] = [layout.number];
  for (const name of layout.fieldNames) items.push((message as unknown as Record<string, unknown>)[name]);
  return items;
}

/** The message in a decoded array. @throws FieldError when it is none, naming message and field. */
export function messageFromArray(value: unknown): Message {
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
  return result as unknown as Message;
}
