/** Drives a single Raft replica in tests. The test supplies the peers' messages, the clock and the disk completions. */
import { expect } from 'chai';
import { decodeEntryBatch, type EntryBatch, encodeEntryBatch, lastIndexOf } from '../../../node/raft/entry-batch.js';
import { RaftGroup } from '../../../node/raft/group.js';
import type { RaftCheckpoint, RaftSnapshot } from '../../../node/raft/snapshots.js';
import type { IndexedConfiguration, LogWrite, ReadIndexResult } from '../../../node/raft/state.js';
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
} from '../../../node/raft/types.js';
import { seededRandom } from '../../simulation/environment/time.js';

/** Name of the Raft group in these tests. */
export const GROUP = 'g';
const TEXT_ENTRY_KIND = 16;

export interface RaftHarnessOptions {
  readonly id?: NodeId;
  readonly members?: readonly NodeId[];
  readonly configuration?: Configuration;
  readonly settings?: Partial<RaftSettings>;
  readonly hardState?: HardState;
  /** Terms of the entries on the replica's disk. Each entry forms its own entry batch. */
  readonly logTerms?: readonly number[];
  /** The entry batches on the replica's disk. Overrides `log`. */
  readonly batches?: readonly EntryBatch[];
  /** The configuration entries in the replica's initial log. */
  readonly configurations?: readonly IndexedConfiguration[];
  readonly checkpoint?: RaftCheckpoint;
  readonly repairing?: boolean;
  readonly seed?: number;
}

export class RaftHarness {
  readonly id: NodeId;
  readonly raft: RaftGroup;
  now = 10_000;
  /** Messages that the replica has sent and the test has not yet taken, in order. */
  sent: OutgoingMessage[] = [];
  reads: ReadIndexResult[] = [];
  /** Entry batches that the replica has requested from its disk. */
  requestedLoads: EntryBatch[] = [];
  /** Followers for which the replica has requested a snapshot transfer. */
  snapshotRecipients: NodeId[] = [];
  /** Number of times that the replica reported a completed repair. */
  repairCount = 0;
  /** Number of times that the replica reported a change of role, term, leader or configuration. */
  stateChangeCount = 0;
  /** Writes that have started but are not yet durable. */
  readonly pendingWrites: LogWrite[] = [];
  readonly peersBehind = new Set<NodeId>();
  #round = 0;

  constructor(options: RaftHarnessOptions = {}) {
    const members = options.members ?? ['n1', 'n2', 'n3'];
    this.id = options.id ?? 'n1';
    const runs = options.batches ?? logOf(options.logTerms ?? []);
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
      checkpoint: options.checkpoint ?? null,
      isPeerBehind: (peer) => this.peersBehind.has(peer),
      repairing: options.repairing ?? false,
      now: this.now,
    });
    this.#collectOutput();
  }

  // --- inputs ---

  receive(from: NodeId, message: GroupMessage): this {
    this.raft.receive(from, message, this.#round + 1, this.now);
    return this.#collectOutput();
  }

  /**
   * Delivers a heartbeat from `from`. Returns null if the replica follows that node, or else the term that it replies
   * with.
   */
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

  /** Advances the clock by `ms`, and fires each timer at its deadline. */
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

  /** Advances the clock until the election timer fires. */
  timeOut(): this {
    return this.advance(this.raft.deadline() - this.now);
  }

  propose(...payloads: string[]): number | string {
    const result = this.raft.propose(payloads.map(textEntry), this.now);
    this.#collectOutput();
    return result;
  }

  /** Requests a read index. The result appears in `reads`. */
  read(context: number): this {
    this.raft.requestReadIndex(context, this.#round + 1, this.now);
    return this.#collectOutput();
  }

  /** Cluster time according to this replica. */
  get time(): number {
    return this.raft.clusterTimeAt(this.now);
  }

  /** Sets the target membership of the Raft group. */
  setTarget(voters: readonly NodeId[], learners: readonly NodeId[] = []): this {
    this.raft.setTargetMembers({ voters, learners }, this.now);
    return this.#collectOutput();
  }

  /** The node that this leader would choose for a leadership transfer. */
  get transferTarget(): NodeId {
    return this.raft.bestTransferTarget(this.now);
  }

  transfer(to: NodeId): boolean {
    const started = this.raft.transferLeadership(to, this.now);
    this.#collectOutput();
    return started;
  }

  /**
   * Starts a heartbeat round to `peers`. Returns the round number and this Raft group's part of each peer's heartbeat.
   */
  startRound(...peers: NodeId[]): { round: number; rows: ReturnType<RaftGroup['heartbeatFor']>[] } {
    this.#round++;
    return { round: this.#round, rows: peers.map((peer) => this.raft.heartbeatFor(peer, this.#round, this.now)) };
  }

  /**
   * Delivers a heartbeat reply from `from`. By default, the reply is for the latest round and that round counts as sent
   * now.
   */
  replyToHeartbeat(from: NodeId, options: { round?: number; sentAt?: number; stray?: number } = {}): this {
    const { round = this.#round, sentAt = this.now, stray = null } = options;
    this.raft.onHeartbeatReply(from, round, sentAt, stray, this.now);
    return this.#collectOutput();
  }

  // --- disk ---

  /** Starts a write if the replica has anything to persist. */
  startWrite(): this {
    const save = this.raft.takeWrite(this.now);
    if (save !== null) this.pendingWrites.push(save);
    return this;
  }

  /** Makes the oldest pending write durable. */
  finishWrite(): this {
    const save = this.pendingWrites.shift();
    if (save === undefined) throw new Error('no write is pending');
    for (const entryBatch of save.batches) entryBatch.location = entryBatch.bytes;
    this.raft.onWriteDurable(save.sequence, this.now);
    return this.#collectOutput();
  }

  completeAllWrites(): this {
    for (this.startWrite(); this.pendingWrites.length > 0; this.startWrite()) this.finishWrite();
    return this;
  }

  /** Completes the first `count` disk reads that the replica requested (default: all). */
  completeLoads(count = this.requestedLoads.length): this {
    for (const entryBatch of this.requestedLoads.splice(0, count)) {
      this.raft.onBatchLoaded(entryBatch, entryBatch.location as Buffer, this.now);
      this.#collectOutput();
    }
    return this;
  }

  /** Installs a snapshot whose last entry has `index` and `term`. Returns whether the replica accepted it. */
  installSnapshot(index: number, term: number, overrides: Partial<RaftSnapshot> = {}): boolean {
    const { configuration } = this.raft.view();
    const installed = this.raft.installSnapshot(
      { index, term, time: 0, configuration, leaderTerm: term, ...overrides },
      this.now,
    );
    this.#collectOutput();
    return installed;
  }

  /** Reports that the snapshot transfer to `peer` succeeded. */
  snapshotSent(peer: NodeId, index: number): this {
    this.raft.onSnapshotSent(peer, index, this.now);
    return this.#collectOutput();
  }

  snapshotFailed(peer: NodeId): this {
    this.raft.onSnapshotFailed(peer, this.now);
    return this.#collectOutput();
  }

  /** Compacts the log up to `index`, as if a checkpoint that covers it had been flushed. */
  compact(index: number): this {
    this.raft.compact(index, Math.max(index, this.raft.view().checkpointIndex));
    return this.#collectOutput();
  }

  enterRepairTerm(term: number): this {
    this.raft.enterRepairTerm(term, this.now);
    return this.#collectOutput();
  }

  endRepair(): this {
    this.raft.endRepair();
    return this.#collectOutput();
  }

  /** Marks all committed entries as applied. */
  apply(): this {
    this.raft.onApplied(this.raft.commit);
    return this;
  }

  // --- outputs ---

  /** Removes and returns the sent messages of `kind`, optionally only those to the peer `to`. */
  take<K extends GroupMessage['kind']>(kind: K, to?: NodeId): Extract<GroupMessage, { kind: K }>[] {
    const matches = (item: OutgoingMessage) => item.message.kind === kind && (to === undefined || item.to === to);
    const taken = this.sent.filter(matches);
    this.sent = this.sent.filter((item) => !matches(item));
    return taken.map(({ message }) => message as Extract<GroupMessage, { kind: K }>);
  }

  /** Removes and returns the sent message of `kind`, and asserts that there is exactly one. */
  takeOne<K extends GroupMessage['kind']>(kind: K, to?: NodeId): Extract<GroupMessage, { kind: K }> {
    const taken = this.take(kind, to);
    expect(taken, `sent ${kind} messages`).to.have.length(1);
    return taken[0] as Extract<GroupMessage, { kind: K }>;
  }

  /** The terms of the log's entries, starting at the first entry that is not compacted. */
  get logTerms(): number[] {
    const { first, last } = this.raft.log;
    return Array.from({ length: last - first + 1 }, (_, i) => this.raft.log.termAt(first + i) ?? 0);
  }

  get role(): string {
    return this.raft.view().role;
  }

  #collectOutput(): this {
    const { messages, readResults, batchesToLoad, snapshotTargets, isRepairComplete, hasStateChanged } =
      this.raft.takeOutbox();
    this.snapshotRecipients.push(...snapshotTargets);
    if (isRepairComplete) this.repairCount++;
    if (hasStateChanged) this.stateChangeCount++;
    this.sent.push(...messages);
    this.reads.push(...readResults);
    this.requestedLoads.push(...batchesToLoad);
    this.raft.checkInvariants();
    return this;
  }
}

/** Creates a newly elected leader whose no-op entry is only on its own disk. Its sent messages are cleared. */
export function newLeader(options: RaftHarnessOptions = {}): RaftHarness {
  const core = new RaftHarness(options);
  const peers = peersOf(core);
  core.link(...peers).timeOut();
  for (const peer of peers) core.receive(peer, grantVote(core.raft.term + 1, true));
  core.completeAllWrites();
  for (const peer of peers) core.receive(peer, grantVote(core.raft.term));
  expect(core.role).to.equal('leader');
  core.completeAllWrites();
  core.sent = [];
  return core;
}

/** Creates a leader whose no-op entry is committed, applied and acknowledged by every peer. */
export function settledLeader(options: RaftHarnessOptions = {}): RaftHarness {
  const core = newLeader(options);
  for (const peer of peersOf(core)) core.receive(peer, ack(core.raft.term, core.raft.log.last));
  core.apply();
  core.sent = [];
  return core;
}

/** Creates a follower that has just received a heartbeat from the leader `from`. */
export function createFollower(from: NodeId, options: RaftHarnessOptions = {}): RaftHarness {
  const core = new RaftHarness(options);
  core.link(...peersOf(core));
  core.heartbeat(from, core.raft.term === 0 ? 1 : core.raft.term);
  core.completeAllWrites();
  core.sent = [];
  return core;
}

/** Creates a proposal whose payload is `text`. */
export function textEntry(text: string): Proposal {
  return { kind: TEXT_ENTRY_KIND, payload: Buffer.from(text) };
}

/** Creates a checkpoint at `index` and `term`, with the voters n1, n2 and n3 by default. */
export function checkpoint(index: number, term: number, overrides: Partial<RaftCheckpoint> = {}): RaftCheckpoint {
  return {
    index,
    term,
    time: 0,
    configuration: { voters: ['n1', 'n2', 'n3'], outgoing: [], learners: [] },
    ...overrides,
  };
}

/** Creates an entry batch that starts at index `first`, with one entry per string. */
export function entryBatch(term: number, first: number, payloads: readonly string[], time = 0): EntryBatch {
  return encodeEntryBatch(GROUP, term, first, time, payloads.map(textEntry));
}

/** Creates a log with one single-entry batch for each of `terms`. */
export function logOf(terms: readonly number[], first = 1): EntryBatch[] {
  return terms.map((term, i) =>
    encodeEntryBatch(GROUP, term, first + i, 0, [{ kind: NOOP_ENTRY, payload: Buffer.from(`${first + i}`) }]),
  );
}

/** Creates an append whose entry batches follow the entry (`previousIndex`, `previousTerm`). */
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

export function markRepairing(reply: AppendReply): AppendReply {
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

/** Returns the index of an append's last entry, or its `previousIndex` if it is empty. */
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
