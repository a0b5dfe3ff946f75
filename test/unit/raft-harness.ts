/** One replica by itself, for tests: the test plays its peers, its clock and its disk by hand. Nothing happens unless it is told to. */
import { expect } from 'chai';
import { RaftGroup } from '../../node/raft/group.js';
import { decodeEntryBatch, type EntryBatch, encodeEntryBatch, lastIndexOf } from '../../node/raft/run.js';
import type { RaftCheckpoint, RaftSnapshot } from '../../node/raft/snapshots.js';
import type { IndexedConfiguration, LogWrite, ReadIndexResult } from '../../node/raft/state.js';
import {
  type AppendReply,
  type AppendRequest,
  type Configuration,
  DEFAULT_RAFT_SETTINGS,
  type GroupMessage,
  type HardState,
  NOOP_ENTRY,
  type NodeId,
  type OutgoingMessage,
  type Proposal,
  type RaftSettings,
  type VoteReply,
  type VoteRequest,
} from '../../node/raft/types.js';
import { seededRandom } from '../simulation/time.js';

/** The group of all tests. */
export const GROUP = 'g';
/** Kind of the entries that tests propose. */
const TEXT_ENTRY_KIND = 16;

export interface RaftHarnessOptions {
  readonly id?: NodeId;
  readonly members?: readonly NodeId[];
  readonly configuration?: Configuration;
  readonly settings?: Partial<RaftSettings>;
  readonly hardState?: HardState;
  /** Terms of the entries that are on its disk, one run each. */
  readonly log?: readonly number[];
  /** Or the runs themselves. */
  readonly runs?: readonly EntryBatch[];
  /** Configurations in those. */
  readonly configurations?: readonly IndexedConfiguration[];
  /** What it starts from. */
  readonly start?: RaftCheckpoint;
  readonly repairing?: boolean;
  readonly seed?: number;
}

export class RaftHarness {
  readonly id: NodeId;
  readonly raft: RaftGroup;
  now = 10_000;
  /** What left it and has not been looked at, in order. */
  sent: OutgoingMessage[] = [];
  reads: ReadIndexResult[] = [];
  /** Runs that it wants read from its disk. */
  loads: EntryBatch[] = [];
  /** Followers that it wants sent a snapshot. */
  snapshots: NodeId[] = [];
  /** How often it said that it is whole again. */
  repaired = 0;
  /** How often it said that its role, term, leader or configuration is another one. */
  changed = 0;
  /** Saves that were begun and are not durable yet. */
  readonly saving: LogWrite[] = [];
  #round = 0;

  constructor(options: RaftHarnessOptions = {}) {
    const members = options.members ?? ['n1', 'n2', 'n3'];
    this.id = options.id ?? 'n1';
    const runs = options.runs ?? logOf(options.log ?? []);
    const lastTerm = runs.at(-1)?.term ?? 0;
    this.raft = new RaftGroup({
      group: GROUP,
      self: this.id,
      configuration: options.configuration ?? { voters: members, outgoing: [], learners: [] },
      settings: { ...DEFAULT_RAFT_SETTINGS, ...options.settings },
      random: seededRandom(options.seed ?? 1),
      hardState: options.hardState ?? { term: lastTerm, vote: '' },
      batches: runs.map((entryBatch) => ({ ...entryBatch, bytes: null, location: entryBatch.bytes })),
      configurations: options.configurations ?? [],
      checkpoint: options.start ?? null,
      repairing: options.repairing ?? false,
      now: this.now,
    });
    this.#collectOutput();
  }

  // --- what happens to it ---

  receive(from: NodeId, message: GroupMessage): this {
    this.raft.receive(from, message, this.#round + 1, this.now);
    return this.#collectOutput();
  }

  /** A heartbeat of `from`. Returns what the answer says of this group. */
  heartbeat(from: NodeId, term: number, commit = 0, time = 0): number | null {
    const stray = this.raft.onHeartbeat(from, term, commit, time, this.now);
    this.#collectOutput();
    return stray;
  }

  link(...peers: NodeId[]): this {
    for (const peer of peers) this.raft.onConnected(peer, this.now);
    return this.#collectOutput();
  }

  unlink(peer: NodeId): this {
    this.raft.onDisconnected(peer, this.now);
    return this.#collectOutput();
  }

  /** Lets time pass; timers that run out do so at their time. */
  advance(ms: number): this {
    const end = this.now + ms;
    while (this.raft.deadline() <= end) {
      this.now = Math.max(this.now, this.raft.deadline());
      this.raft.tick(this.now);
      this.#collectOutput();
    }
    this.now = end;
    return this;
  }

  /** Lets the election timer run out. */
  timeOut(): this {
    return this.advance(this.raft.deadline() - this.now);
  }

  propose(...payloads: string[]): number | string {
    const result = this.raft.propose(payloads.map(textEntry), this.now);
    this.#collectOutput();
    return result;
  }

  /** Asks for a read; its result comes to `reads`. */
  read(context: number): this {
    this.raft.requestReadIndex(context, this.#round + 1, this.now);
    return this.#collectOutput();
  }

  /** Cluster time as it knows it. */
  get time(): number {
    return this.raft.clusterTimeAt(this.now);
  }

  /** Says what the group is to become. */
  setTarget(voters: readonly NodeId[], learners: readonly NodeId[] = []): this {
    this.raft.setTargetMembers({ voters, learners }, this.now);
    return this.#collectOutput();
  }

  /** Whom it would hand over to. */
  get transferTarget(): NodeId {
    return this.raft.bestTransferTarget(this.now);
  }

  transfer(to: NodeId): boolean {
    const started = this.raft.transferLeadership(to, this.now);
    this.#collectOutput();
    return started;
  }

  /** Sends a heartbeat round to all of `peers`; returns its number and what it told each. */
  beat(...peers: NodeId[]): { round: number; rows: ReturnType<RaftGroup['heartbeatFor']>[] } {
    this.#round++;
    return { round: this.#round, rows: peers.map((peer) => this.raft.heartbeatFor(peer, this.#round, this.now)) };
  }

  /** `from` answers a round, the last one if nothing is said, sent just now. */
  replyToRound(from: NodeId, options: { round?: number; sentAt?: number; stray?: number } = {}): this {
    const { round = this.#round, sentAt = this.now, stray = null } = options;
    this.raft.onHeartbeatReply(from, round, sentAt, stray, this.now);
    return this.#collectOutput();
  }

  // --- its disk ---

  /** Begins a save, if there is anything to save. */
  startSave(): this {
    const save = this.raft.takeWrite(this.now);
    if (save !== null) this.saving.push(save);
    return this;
  }

  /** The oldest save becomes durable. */
  finishSave(): this {
    const save = this.saving.shift();
    if (save === undefined) throw new Error('no write is pending');
    for (const entryBatch of save.batches) entryBatch.location = entryBatch.bytes;
    this.raft.onWriteDurable(save.sequence, this.now);
    return this.#collectOutput();
  }

  /** Everything becomes durable. */
  sync(): this {
    for (this.startSave(); this.saving.length > 0; this.startSave()) this.finishSave();
    return this;
  }

  /** Reads from disk what it asked for, all or as many as said. */
  load(count = this.loads.length): this {
    for (const entryBatch of this.loads.splice(0, count)) {
      this.raft.onBatchLoaded(entryBatch, entryBatch.location as Buffer, this.now);
      this.#collectOutput();
    }
    return this;
  }

  /** A snapshot as of `index`, whose last entry is of `term`, counts. */
  install(index: number, term: number, overrides: Partial<RaftSnapshot> = {}): boolean {
    const { configuration } = this.raft.view();
    const installed = this.raft.installSnapshot(
      { index, term, time: 0, configuration, leaderTerm: term, ...overrides },
      this.now,
    );
    this.#collectOutput();
    return installed;
  }

  /** What it wanted sent to `peer` is there. */
  snapshotSent(peer: NodeId, index: number): this {
    this.raft.onSnapshotSent(peer, index, this.now);
    return this.#collectOutput();
  }

  snapshotFailed(peer: NodeId): this {
    this.raft.onSnapshotFailed(peer, this.now);
    return this.#collectOutput();
  }

  /** A checkpoint as of what is applied is flushed, and the log up to `index` goes. */
  compact(index: number): this {
    this.raft.compact(index, Math.max(index, this.raft.view().snapshot));
    return this.#collectOutput();
  }

  repairTerm(term: number): this {
    this.raft.enterRepairTerm(term, this.now);
    return this.#collectOutput();
  }

  repairDone(): this {
    this.raft.endRepair();
    return this.#collectOutput();
  }

  /** Everything that is committed has been applied. */
  apply(): this {
    this.raft.onApplied(this.raft.commit);
    return this;
  }

  // --- what came of it ---

  /** Takes what was sent of one kind, to one peer or to all. */
  take<K extends GroupMessage['kind']>(kind: K, to?: NodeId): Extract<GroupMessage, { kind: K }>[] {
    const matches = (item: OutgoingMessage) => item.message.kind === kind && (to === undefined || item.to === to);
    const taken = this.sent.filter(matches);
    this.sent = this.sent.filter((item) => !matches(item));
    return taken.map(({ message }) => message as Extract<GroupMessage, { kind: K }>);
  }

  /** The one message of a kind to a peer. */
  takeOne<K extends GroupMessage['kind']>(kind: K, to?: NodeId): Extract<GroupMessage, { kind: K }> {
    const taken = this.take(kind, to);
    expect(taken, `sent ${kind} messages`).to.have.length(1);
    return taken[0] as Extract<GroupMessage, { kind: K }>;
  }

  /** The terms of its log's entries, from the first that is there on. */
  get terms(): number[] {
    const { first, last } = this.raft.log;
    return Array.from({ length: last - first + 1 }, (_, i) => this.raft.log.termAt(first + i) ?? 0);
  }

  get role(): string {
    return this.raft.view().role;
  }

  #collectOutput(): this {
    const { messages, reads, loads, snapshots, repaired, changed } = this.raft.takeOutbox();
    this.snapshots.push(...snapshots);
    if (repaired) this.repaired++;
    if (changed) this.changed++;
    this.sent.push(...messages);
    this.reads.push(...reads);
    this.loads.push(...loads);
    this.raft.checkInvariants();
    return this;
  }
}

/** A replica that leads its next term, its no-op on its disk but on no other; nothing it sent until then is kept. */
export function newLeader(options: RaftHarnessOptions = {}): RaftHarness {
  const core = new RaftHarness(options);
  const peers = peersOf(core);
  core.link(...peers).timeOut();
  for (const peer of peers) core.receive(peer, grantVote(core.raft.term + 1, true));
  core.sync();
  for (const peer of peers) core.receive(peer, grantVote(core.raft.term));
  expect(core.role).to.equal('leader');
  core.sync();
  core.sent = [];
  return core;
}

/** A leader whose no-op everyone holds and knows to be committed. */
export function settledLeader(options: RaftHarnessOptions = {}): RaftHarness {
  const core = newLeader(options);
  for (const peer of peersOf(core)) core.receive(peer, ack(core.raft.term, core.raft.log.last));
  core.apply();
  core.sent = [];
  return core;
}

/** A follower of `from` that has heard from it just now. */
export function follower(from: NodeId, options: RaftHarnessOptions = {}): RaftHarness {
  const core = new RaftHarness(options);
  core.link(...peersOf(core));
  core.heartbeat(from, core.raft.term === 0 ? 1 : core.raft.term);
  core.sync();
  core.sent = [];
  return core;
}

/** Makes an entry of a word. */
export function textEntry(text: string): Proposal {
  return { kind: TEXT_ENTRY_KIND, payload: Buffer.from(text) };
}

/** A checkpoint of the usual three as of an entry. */
export function checkpoint(index: number, term: number, overrides: Partial<RaftCheckpoint> = {}): RaftCheckpoint {
  return {
    index,
    term,
    time: 0,
    configuration: { voters: ['n1', 'n2', 'n3'], outgoing: [], learners: [] },
    ...overrides,
  };
}

/** A run of words. */
export function entryBatch(term: number, first: number, payloads: readonly string[], time = 0): EntryBatch {
  return encodeEntryBatch(GROUP, term, first, time, payloads.map(textEntry));
}

/** One run for each entry of these terms. */
export function logOf(terms: readonly number[], first = 1): EntryBatch[] {
  return terms.map((term, i) =>
    encodeEntryBatch(GROUP, term, first + i, 0, [{ kind: NOOP_ENTRY, payload: Buffer.from(`${first + i}`) }]),
  );
}

/** An append of runs that follow (`previousIndex`, `previousTerm`). */
export function append(
  term: number,
  previousIndex: number,
  previousTerm: number,
  runs: readonly EntryBatch[] = [],
  commit = 0,
): AppendRequest {
  const bytes = runs.map((item) => item.bytes ?? Buffer.alloc(0));
  return { kind: 'append', group: GROUP, term, previousIndex, previousTerm, commit, runs: bytes };
}

export function ack(term: number, match: number): AppendReply {
  return appendReply(term, false, match, 0, 0);
}

export function reject(term: number, match: number, hintIndex: number, hintTerm: number): AppendReply {
  return appendReply(term, true, match, hintIndex, hintTerm);
}

/** The same answer of a replica under repair. */
export function repairing(reply: AppendReply): AppendReply {
  return { ...reply, repairing: true };
}

export function voteRequest(
  term: number,
  lastIndex: number,
  lastTerm: number,
  flags: { pre?: boolean; transfer?: boolean } = {},
): VoteRequest {
  const { pre = false, transfer = false } = flags;
  return { kind: 'vote_request', group: GROUP, term, pre, lastIndex, lastTerm, transfer };
}

export function grantVote(term: number, pre = false): VoteReply {
  return { kind: 'vote_reply', group: GROUP, term, pre, granted: true };
}

export function refuseVote(term: number, pre = false): VoteReply {
  return { kind: 'vote_reply', group: GROUP, term, pre, granted: false };
}

/** Index of the last entry of an append, or of what it follows. */
export function lastIndexIn(message: AppendRequest): number {
  const last = message.runs.at(-1);
  return last === undefined ? message.previousIndex : lastIndexOf(decodeEntryBatch(last));
}

function peersOf(core: RaftHarness): NodeId[] {
  const { voters, outgoing, learners } = core.raft.view().configuration;
  return [...new Set([...voters, ...outgoing, ...learners])].filter((id) => id !== core.id);
}

function appendReply(term: number, rejected: boolean, match: number, hintIndex: number, hintTerm: number): AppendReply {
  return { kind: 'append_reply', group: GROUP, term, rejected, match, hintIndex, hintTerm, repairing: false };
}
