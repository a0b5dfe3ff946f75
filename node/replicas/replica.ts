/**
 * One replica of a group as a whole: its consensus core, its state machine, and the clients that wait for commands and reads. When its node does not lead, it
 * only answers NOT_LEADER: the caller knows who leads (requests/redirects.ts).
 */
import { encode } from '../../protocol/codec.js';
import { ConcordError } from '../../protocol/errors.js';
import { clipText } from '../../protocol/fields.js';
import { LIMITS } from '../../protocol/limits.js';
import type { Message, MessageOf } from '../../protocol/messages.js';
import type { ReplicaStop } from '../../protocol/node-state.js';
import { CACHE_SERVICE } from '../../protocol/services/cache.js';
import type { ReplicaCounts } from '../counts/replica-counts.js';
import type { SlowestItems } from '../counts/slowest.js';
import { REQUEST_OUTCOMES } from '../counts/tally.js';
import type { Client } from '../network/client.js';
import type { RaftGroup } from '../raft/group.js';
import { type EntryBatch, forEachEntry, lastIndexOf } from '../raft/run.js';
import type { Proposal } from '../raft/types.js';
import { ENTRY_KINDS, encodeTickEntry } from '../services/entry.js';
import { explainEntry, operationNameOf } from '../services/explain.js';
import type { ApplyResult, GroupMachine } from '../services/group-machine.js';
import type { LogPosition, Outcome, ProposedCommand } from '../services/machine.js';
import { RULES_V4 } from '../services/rules.js';
import { readArgument } from '../services/values.js';
import { SessionConnections } from './attached.js';
import { type ClockReading, TimestampProposer } from './date-teller.js';
import { type LeaderLoad, ProposalBatcher } from './gathering.js';
import { IndexQueue } from './in-order.js';
import { PENDING_READS_MAX, PendingReads, type PendingReadsHost, type ReadCallback } from './pending-reads.js';
import { isForegroundOperation, longestWaits, type SlowCommand } from './slow-command.js';
import { createReplicaStop, isContainable, replicaStoppedError } from './stop.js';
import { CacheNotifier } from './watchers.js';

/** Entries that are applied in one turn. The rest waits for the next turn, so that heartbeats get through during a long replay. */
const APPLY_ENTRIES_MAX = 4096;
/** Entries that are applied between two looks at the clock. */
const ENTRIES_PER_CLOCK_CHECK = 256;
/** Bytes of runs that are read from disk at once to be applied. A single run may be larger, and the log limits their number. */
const LOAD_BYTES_MAX = 1 << 20;
/**
 * Least delay before an entry is proposed only because time has passed, ms: cluster time advances in steps, and a leader that transfers its leadership takes no
 * proposals.
 */
const TICK_MS_MIN = 10;
/** How the outcomes of commands are counted. */
const OUTCOME_COUNTERS = {
  result: REQUEST_OUTCOMES.done,
  refusal: REQUEST_OUTCOMES.refused,
  pending: REQUEST_OUTCOMES.pending,
} as const;
const LINE_WATCH = CACHE_SERVICE.operations['line.watch'].number;
/** The version of entries that introduced dates. */
const TIMESTAMPS_VERSION = 3;
/** Entries of lower kinds belong to the core. */
const FIRST_APPLICATION_KIND = 16;

/** The client that waits for a proposal. `session` is 0 when the command has none. */
export interface CommandWaiter {
  readonly client: Client;
  readonly correlation: number;
  readonly session: number;
  readonly operation: number;
  /** When the command arrived, monotonic ms. */
  readonly arrivedAt: number;
  /** Tells the client that its command was not proposed; or, if the error is indefinite, that the outcome is unknown. */
  reject(error: ConcordError): void;
}

interface QueuedProposal {
  readonly proposal: Proposal;
  readonly waiter: CommandWaiter | null;
}

/** What a replica reports to the modules in integrity/, and asks of them. */
export interface IntegrityHooks {
  /** The replica has stopped. `error` is the exception, if there was one. */
  onStopped(replica: Replica, error: unknown): void;
  /** Reports an exception that has not changed any state. */
  reportException(action: string, error: unknown): void;
  /** True if an operator has skipped that entry. */
  isSkipped(group: string, position: LogPosition): boolean;
  /** The replica has just applied a digest entry. */
  onDigestEntryApplied(replica: Replica, position: LogPosition): void;
  /** Fault injection: see `GroupMachine.afterOperation`. */
  readonly afterOperation?: ((operation: number) => void) | undefined;
}

/** What a replica needs from its node. */
export interface ReplicaHost extends PendingReadsHost {
  /** Reads a run's bytes from its place on disk. `done` is not called if that part of the log was removed. */
  readBatch(location: unknown, done: (bytes: Buffer) => void): void;
  wake(): void;
  /** The date by the clocks of a majority of the voters, ms since 1970; 0 when it is not known, undefined when it may be known in a moment. */
  wall(raft: RaftGroup): number | undefined;
  /** How much later than `wall` the true time can be, ms. Default: 0. */
  spread?(raft: RaftGroup): number;
  /** A member that is not known to understand entries of that version, or ''. */
  findOutdated(raft: RaftGroup, version: number): string;
  /** An entry has been applied. */
  onApplied(replica: Replica, applied: ApplyResult): void;
  /** Events for stopped replicas and comparisons. */
  readonly integrity?: IntegrityHooks | undefined;
  readonly self: string;
  /** How long a message to a member and its answer take together, ms. */
  roundTripTime(member: string): number;
  /** Those of all groups of the node. */
  readonly slowest: SlowestItems<SlowCommand>;
}

export class Replica {
  readonly raft: RaftGroup;
  #machine: GroupMachine;
  readonly counts: ReplicaCounts;
  readonly reads: PendingReads;
  readonly #host: ReplicaHost;
  #hasCaughtUp = false;
  #applied: number;
  /** Bytes of the runs that were applied since this node was started. */
  appliedBytes = 0;
  /** True while the state machine gets another state: then the replica applies and answers nothing. */
  #isLoadingState = false;
  /** Set while the replica applies no new entries, answers no reads and accepts no proposals. */
  #stop: ReplicaStop | null = null;
  /** The last entry that a discarded state had. Until the machine has replayed up to it, its state must not be used. */
  #replayTo = 0;
  /** No entry is applied before this monotonic time, ms; 0 if there is no pause. */
  #pausedUntil = 0;
  /** Runs that are being read from disk to be applied. */
  #loadingBatches = new Set<EntryBatch>();
  /** While true, proposals stay queued and no entry lets time pass (leader/revoker.ts). */
  holdsProposals = false;
  #queue: QueuedProposal[] = [];
  #queuedBytes = 0;
  /** By index, the client that waits for the entry. All were proposed since this node has led. */
  readonly #waiters = new IndexQueue<CommandWaiter>();
  readonly #connections = new SessionConnections();
  readonly #cacheNotifier: CacheNotifier;
  #isTickInFlight = false;
  readonly #timestamps = new TimestampProposer();
  readonly #batcher = new ProposalBatcher();
  #wasLeader = false;

  /** `applied`: the last entry that the machine has applied, or will have got from a checkpoint. */
  constructor(raft: RaftGroup, machine: GroupMachine, applied: number, counts: ReplicaCounts, host: ReplicaHost) {
    this.raft = raft;
    this.#cacheNotifier = new CacheNotifier(raft.id);
    this.#applied = applied;
    this.#machine = machine;
    this.counts = counts;
    this.#host = host;
    this.reads = new PendingReads(this, host);
    this.#injectFaults();
  }

  /** Index of the last applied entry. */
  get applied(): number {
    return Math.max(this.#applied, this.#replayTo);
  }

  /** True when the replica has had an event that the end of the turn has to deal with. */
  get hasWork(): boolean {
    const hasRequests = this.#queue.length > 0 || this.reads.hasNew;
    return hasRequests || this.raft.isDirty || this.#applied < this.#applyLimit;
  }

  /** Commands that were proposed and not answered. */
  get commandsWaiting(): number {
    return this.#waiters.size;
  }

  get readsWaiting(): number {
    return this.reads.size;
  }

  /** Cluster time now, ms. */
  get time(): number {
    return this.raft.clusterTimeAt(this.#host.now());
  }

  get machine(): GroupMachine {
    return this.#machine;
  }

  /**
   * A member that could not follow the log if it had entries of that version, or ''. While a cluster is updated node by node, nodes of the older release would
   * stop at the first entry that they do not know, and the group with them. When the group's state already needs the newer version, older nodes cannot follow
   * anyway: then refusing would only delay the others.
   */
  findOutdated(version: number): string {
    const member = version === 1 ? '' : this.#host.findOutdated(this.raft, version);
    return member === '' || this.#machine.rowsVersion > version ? '' : member;
  }

  /** `machine` is about to get the state as of another entry. */
  suspend(machine: GroupMachine): void {
    this.#isLoadingState = true;
    this.#machine = machine;
    this.#injectFaults();
    // What is being read for the old machine may have been removed from the log: then it never arrives.
    this.#loadingBatches = new Set();
  }

  get suspended(): boolean {
    return this.#isLoadingState || this.#applied < this.#replayTo;
  }

  /** True once this replica has applied everything that was committed before its process started. */
  get hasCaughtUp(): boolean {
    const { leader, knownCommit, term, log } = this.raft;
    // A new leader's commit index can be too low until an entry of its own term is committed.
    this.#hasCaughtUp ||= leader !== '' && this.#applied >= knownCommit && log.termAt(this.#applied) === term;
    return this.#hasCaughtUp;
  }

  /** The entry as of which the state may be read; 0 while it is being replaced. */
  get readableIndex(): number {
    return this.suspended ? 0 : this.#applied;
  }

  /** The state machine has the state as of `index`. */
  resume(index: number): void {
    this.#isLoadingState = false;
    this.#applied = index;
    this.#host.wake();
  }

  /** Why the replica is stopped; null if it is not. */
  get stopped(): ReplicaStop | null {
    return this.#stop;
  }

  /** Stops the state machine and fails all requests. The consensus core continues to replicate and to vote. */
  stop(stop: ReplicaStop, error?: unknown): void {
    this.#stop = stop;
    this.#replayTo = this.applied;
    const definiteError = replicaStoppedError(this.raft.id, stop, true);
    for (const { waiter } of this.#queue.splice(0)) if (waiter !== null) this.#rejectWaiter(waiter, definiteError);
    this.#queuedBytes = 0;
    this.#failAllWaiters(replicaStoppedError(this.raft.id, stop, false));
    this.reads.failAll(definiteError);
    this.#host.integrity?.onStopped(this, error);
    this.#host.wake();
  }

  /** Stops the replica because of an exception outside of an entry. Rethrows errors that must stop the node. */
  fail(cause: 'rows' | 'state', error: unknown): void {
    if (!isContainable(error)) throw error;
    this.suspend(this.#machine);
    this.stop(
      createReplicaStop(cause, { index: this.applied, term: this.raft.log.termAt(this.applied) ?? 0 }, error),
      error,
    );
  }

  /** Ends a stop, because the state was replaced or the entry is skipped. */
  restart(): void {
    this.#stop = null;
    this.#host.wake();
  }

  /** Applies no entries until that monotonic time, ms. 0 ends the pause. */
  pause(until: number): void {
    this.#pausedUntil = until;
    this.#host.wake();
  }

  /** The last entry that may be applied now. */
  get #applyLimit(): number {
    return this.#stop === null ? this.raft.commit : this.#replayTo;
  }

  /** True while the state is complete and follows the log. */
  get #isRunning(): boolean {
    return this.#stop === null && !this.suspended;
  }

  #injectFaults(): void {
    const inject = this.#host.integrity?.afterOperation;
    if (inject === undefined) return;
    // Entries that are replayed were applied before the fault was injected.
    this.#machine.afterOperation = (operation) => this.suspended || inject(operation);
  }

  /** Queues a proposal for the end of the turn. */
  propose(proposal: Proposal, waiter: CommandWaiter | null): void {
    if (this.#stop !== null) {
      if (waiter !== null) this.#rejectWaiter(waiter, replicaStoppedError(this.raft.id, this.#stop, true));
      return;
    }
    this.#queue.push({ proposal, waiter });
    this.#queuedBytes += proposal.payload.length;
    if (waiter !== null && waiter.session !== 0) this.#connections.add(waiter.session, waiter.client);
    this.#host.wake();
  }

  /** Queues proposals before all others. */
  proposeFirst(proposals: readonly Proposal[]): void {
    this.#queue.unshift(...proposals.map((proposal) => ({ proposal, waiter: null })));
    for (const { payload } of proposals) this.#queuedBytes += payload.length;
  }

  /** A command has been proposed. Caches that hold lines which it needs are told before it is committed, so that they give them back meanwhile. */
  recallLinesEarly(command: ProposedCommand): void {
    if (this.raft.isLeader && this.#isRunning) this.#cacheNotifier.notify(this.#machine.predictNotices(command));
  }

  /**
   * Calls `done` when a read that arrived now may be answered; or with OVERLOADED, DEADLINE or NOT_LEADER when it could not be confirmed. When it is not
   * urgent, the heartbeats that are due anyway confirm it.
   */
  confirmRead(deadline: number, done: ReadCallback, isUrgent = true): void {
    const { id, isLeader } = this.raft;
    if (this.reads.size >= PENDING_READS_MAX)
      done(new ConcordError('OVERLOADED', `too many reads are waiting in Raft group ${id}: retry shortly`));
    else if (this.#stop !== null) done(replicaStoppedError(id, this.#stop, true));
    // A read is sent to the leader if no other node can answer it. Any other read is faster on another replica.
    else if (this.suspended && !isLeader)
      done(new ConcordError('NO_LEADER', `this node has not loaded the state of Raft group ${id} yet`));
    else {
      this.reads.add(deadline, done, isUrgent);
      this.#host.wake();
    }
  }

  /** Answers a read from applied state. False when the state machine refused the read. */
  serveRead(client: Client, request: MessageOf<'read'>): boolean {
    const wall = this.#host.wall(this.raft) ?? 0;
    const spread = this.#host.spread?.(this.raft) ?? 0;
    const outcome = this.#machine.read(request.operation, request.body, request.name, this.time, wall, spread);
    client.respond(this.#createReply(request.correlation, this.#applied, this.raft.term, outcome));
    if (outcome.form !== 'result') return false;
    if (request.operation === LINE_WATCH) this.#registerCache(client, request.body);
    return true;
  }

  /**
   * Has the reads of this turn confirmed, and proposes everything that was queued in it as one batch. Adds an entry if only the passing of time makes something
   * due.
   */
  flush(): void {
    this.reads.requestIndex();
    if (this.holdsProposals || this.#isWaitingForClocks()) return;
    const isTickDue = this.#isTickDue();
    if (this.#queue.length === 0 && !isTickDue) return;
    const now = this.#host.now();
    if (!isTickDue && this.#batcher.shouldWait(this.#leaderLoad(), now)) return;
    this.#batcher.onProposed(now);
    const queue = this.#queue;
    this.#queue = [];
    this.#queuedBytes = 0;
    const timestamp = this.#timestampForBatch(isTickDue);
    if (timestamp !== undefined) {
      const version = this.findOutdated(RULES_V4) === '' ? RULES_V4 : TIMESTAMPS_VERSION;
      const proposal = toProposal(this.#timestamps.encodeEntry(timestamp, version), version);
      const kind = queue[0] !== undefined && isRevocation(queue[0]) ? ENTRY_KINDS.deferredDate : proposal.kind;
      queue.unshift({ proposal: { ...proposal, kind }, waiter: null });
    } else if (isTickDue) queue.push({ proposal: toProposal(encodeTickEntry()), waiter: null });
    this.#isTickInFlight ||= isTickDue;
    const first = this.raft.propose(
      queue.map(({ proposal }) => proposal),
      now,
    );
    if (typeof first === 'number') {
      if (timestamp !== undefined) this.#timestamps.onProposed(timestamp);
      this.counts.proposalSizes.record(queue.length);
      queue.forEach(({ proposal, waiter }, i) => {
        this.counts.proposedBytes += proposal.payload.length;
        if (waiter !== null) this.#waiters.add(first + i, waiter);
      });
      return;
    }
    this.#isTickInFlight = false;
    this.counts.rejectedProposals += queue.length;
    const error =
      first === 'too much uncommitted'
        ? new ConcordError('OVERLOADED', `Raft group ${this.raft.id} has too much uncommitted data: retry shortly`)
        : first === 'handing over'
          ? new ConcordError('NO_LEADER', `Raft group ${this.raft.id} is transferring leadership`)
          : new ConcordError('NOT_LEADER');
    for (const { waiter } of queue) if (waiter !== null) this.#rejectWaiter(waiter, error);
    // No client retries a revocation, and later commands must not overtake it.
    if (this.raft.isLeader) this.proposeFirst(queue.filter(isRevocation).map(({ proposal }) => proposal));
  }

  #leaderLoad(): LeaderLoad {
    const { log } = this.raft;
    const inFlight = this.#waiters.size;
    const isSyncing = inFlight > 0 && log.durable < log.last;
    return { commands: this.#queue.length, bytes: this.#queuedBytes, inFlight, isSyncing };
  }

  /** Role, term or leader have changed. When this node has lost its leadership, clients that wait are told at once. */
  onRaftStateChange(): void {
    const leads = this.raft.isLeader;
    if (this.#wasLeader && !leads) this.#failAllWaiters(new ConcordError('NOT_LEADER', undefined, { definite: false }));
    this.#wasLeader = leads;
  }

  #failAllWaiters(error: ConcordError): void {
    for (const waiter of this.#waiters.clear()) this.#rejectWaiter(waiter, error);
    this.#connections.clear();
    this.#cacheNotifier.clear();
    this.#isTickInFlight = false;
  }

  /** Monotonic time at which this replica wants a turn: for the deadline of a read, or because cluster time makes something due. */
  deadline(): number {
    let { deadline } = this.reads;
    if (this.raft.isLeader && !this.#isTickInFlight && this.#isRunning) {
      const due = this.#nextTickAt();
      if (due < Number.POSITIVE_INFINITY)
        deadline = Math.min(deadline, this.#host.now() + Math.max(TICK_MS_MIN, due - this.time));
    }
    if (this.#queue.length > 0) deadline = Math.min(deadline, this.#batcher.waitUntil, this.#host.now() + TICK_MS_MIN);
    return this.#pausedUntil > this.#host.now() ? Math.min(deadline, this.#pausedUntil) : deadline;
  }

  /** A connection is closed: nothing more is sent to it. */
  detach(client: Client): void {
    this.#connections.detach(client);
    this.#cacheNotifier.detach(client);
  }

  /** Applies nothing in this turn. Entries that arrive meanwhile are read back when they can be applied. */
  deferApply(): void {
    this.raft.evictUnapplied();
  }

  /** Applies committed entries until `until`, monotonic ms. Returns true when more are left for another turn. */
  apply(until: number): boolean {
    if (this.#isLoadingState) {
      this.deferApply();
      return false;
    }
    let budget = APPLY_ENTRIES_MAX;
    const now = this.#applied < this.#applyLimit ? this.#host.now() : 0;
    if (now >= this.#pausedUntil) this.#pausedUntil = 0;
    while (this.#canApply() && budget > 0 && this.#host.now() < until) {
      const batch = this.raft.log.batchAt(this.#applied + 1);
      if (batch === undefined) break;
      if (batch.bytes === null) {
        this.#loadFrom(this.#applied + 1);
        break;
      }
      const from = this.#applied + 1;
      const to = Math.min(this.#applyLimit, lastIndexOf(batch), from + Math.min(budget, ENTRIES_PER_CLOCK_CHECK) - 1);
      const { term } = batch;
      forEachEntry(batch.bytes, from, to, (index, entry, time, version) => {
        // The previous entry may have stopped or paused the replica.
        if (!this.#isLoadingState && this.#pausedUntil === 0)
          this.#applyEntry(entry, { index, term, time, version }, now);
      });
      const count = this.#applied - from + 1;
      budget -= count;
      this.counts.appliedEntries += count;
      this.appliedBytes += (batch.size * count) / batch.count;
    }
    this.raft.onApplied(this.#applied);
    if (this.#stop !== null && this.#applied === this.#replayTo) this.deferApply();
    if (!this.suspended) this.reads.release(this.#applied);
    return this.#canApply();
  }

  #canApply(): boolean {
    return (
      this.#applied < this.#applyLimit &&
      this.#loadingBatches.size === 0 &&
      !this.#isLoadingState &&
      this.#pausedUntil === 0
    );
  }

  // Reads the run at `index`, and the next ones that are not in memory either: so a log of many small runs is soon applied.
  #loadFrom(index: number): void {
    const { missing } = this.raft.log.slice(index, LOAD_BYTES_MAX, 1);
    const loading = new Set(missing);
    this.#loadingBatches = loading;
    for (const batch of missing)
      this.#host.readBatch(batch.location, (bytes) => {
        loading.delete(batch);
        this.raft.cacheBatch(batch, bytes);
        if (loading.size === 0) this.#host.wake();
      });
  }

  #applyEntry(entry: Buffer, position: LogPosition, now: number): void {
    if ((entry[0] ?? 0) < FIRST_APPLICATION_KIND) {
      this.#applied = position.index;
      return;
    }
    const applied = this.#execute(entry, position);
    if (applied === undefined) return;
    this.#applied = position.index;
    // A replayed entry has had all its effects outside of the state machine.
    if (position.index <= this.#replayTo) return;
    this.#isTickInFlight = false;
    if (entry[0] === ENTRY_KINDS.digest) this.#host.integrity?.onDigestEntryApplied(this, position);
    // Tell the client that waited for a lock first: it can go on, while the other one only learns that the lock was given back.
    if (this.#wasLeader)
      for (const settled of applied.settled) {
        this.#pushOutcome(settled.session, settled.lane, position, settled.outcome);
        this.#countFenced(settled.outcome);
      }
    const waiter = applied.outcome && this.#waiters.take(position.index);
    if (applied.outcome !== undefined && waiter !== undefined) {
      waiter.client.respond(this.#createReply(waiter.correlation, position.index, position.term, applied.outcome));
      this.#batcher.onResponse(now);
      this.counts.commands.increment(waiter.operation, OUTCOME_COUNTERS[applied.outcome.form]);
      this.#countFenced(applied.outcome);
      this.counts.commandLatency.recordMs(now - waiter.arrivedAt);
      if (applied.outcome.form !== 'pending' && this.#host.slowest.isSlowEnough(now - waiter.arrivedAt, now))
        this.#recordSlowCommand(waiter, entry, position.index, now);
    }
    if (this.#wasLeader) this.#cacheNotifier.notify(applied.notices);
    this.#host.onApplied(this, applied);
    for (const session of applied.ended) {
      this.#connections.delete(session);
      this.#cacheNotifier.delete(session);
    }
    waiter?.client.flushIfIdle();
  }

  /** Applies an entry to the state machine. Returns undefined if that threw, which stops the replica. */
  #execute(entry: Buffer, position: LogPosition): ApplyResult | undefined {
    const isSkipped = this.#host.integrity?.isSkipped(this.raft.id, position) === true;
    try {
      return isSkipped ? this.#machine.skipEntry(entry, position) : this.#machine.applyEntry(entry, position);
    } catch (error) {
      // Skipping cannot cure an entry that is skipped already, and must not undo one that has succeeded before.
      if (isSkipped || position.index <= this.#replayTo || !isContainable(error)) this.fail('state', error);
      else {
        this.suspend(this.#machine);
        this.stop(createReplicaStop('entry', position, error, operationNameOf(entry)), error);
      }
      return undefined;
    }
  }

  #recordSlowCommand(
    { operation, session, arrivedAt }: CommandWaiter,
    entry: Buffer,
    index: number,
    now: number,
  ): void {
    if (!isForegroundOperation(operation)) return;
    const { self, slowest } = this.#host;
    const { id: group } = this.raft;
    const waits = longestWaits(self, { arrivedAt, respondedAt: now }, this.raft.entryTimes(index), (id) =>
      this.#host.roundTripTime(id),
    );
    const { command } = explainEntry(entry);
    slowest.add(now - arrivedAt, { command, group, index, session, at: now, ms: now - arrivedAt, waits }, now);
  }

  #registerCache(client: Client, body: Buffer): void {
    const [session] = readArgument('line.watch', body) ?? [];
    if (session !== undefined) this.#cacheNotifier.watch(session, client, this.#machine.noticesOf(session));
  }

  #countFenced(outcome: Outcome): void {
    if (outcome.form === 'refusal' && outcome.code === 'FENCED') this.counts.fencedCommands++;
  }

  #rejectWaiter(waiter: CommandWaiter, error: ConcordError): void {
    this.counts.commands.increment(
      waiter.operation,
      error.definite ? REQUEST_OUTCOMES.failed : REQUEST_OUTCOMES.unknown,
    );
    waiter.reject(error);
  }

  #pushOutcome(session: number, lane: number, position: LogPosition, outcome: Outcome): void {
    const client = this.#connections.get(session);
    if (client === undefined || outcome.form === 'pending') return;
    const { ok, result } = encodeOutcome(outcome);
    client.push({
      kind: 'outcome',
      group: this.raft.id,
      session,
      lane,
      term: position.term,
      index: position.index,
      ok,
      result,
    });
  }

  #createReply(correlation: number, index: number, term: number, outcome: Outcome): Message {
    if (outcome.form === 'pending') return { kind: 'pending', correlation, group: this.raft.id, term, index };
    const { ok, result } = encodeOutcome(outcome);
    return { kind: 'reply', correlation, group: this.raft.id, term, index, ok, result };
  }

  /** On a leader: the cluster time at which an entry is wanted, ms, or Infinity. */
  #nextTickAt(): number {
    const { time } = this;
    const machine = this.#machine;
    const { wall, spread } = this.#sampleClock();
    // An entry is wanted at once in two cases. Without a first date, dates do not count stops. And when clocks were set, dates follow them until an entry says
    // so.
    const needsTimestamp = machine.timeline.hasTimestamp
      ? this.#timestamps.isUrgent(machine.timeline.spread)
      : machine.hasWallClockDeadline && this.findOutdated(TIMESTAMPS_VERSION) === '';
    try {
      return needsTimestamp ? time : Math.min(machine.deadline(time, wall, spread), machine.idleDeadline());
    } catch (error) {
      this.fail('state', error);
      return Number.POSITIVE_INFINITY;
    }
  }

  /** True when time alone has made something due, and no proposed entry covers it. */
  #isTickDue(): boolean {
    if (!this.raft.isEstablishedLeader || this.#isTickInFlight || !this.#isRunning || this.#applied < this.raft.commit)
      return false;
    return this.#nextTickAt() <= this.time;
  }

  /** On a leader: the date according to the clocks of a majority, ms since 1970; 0 when it is not known. */
  get wall(): number {
    return this.#sampleClock().wall;
  }

  /** On a leader: the present date and cluster time. */
  #sampleClock(): ClockReading {
    const { raft, time } = this;
    const clocks = { wall: this.#host.wall(raft) ?? 0, spread: this.#host.spread?.(raft) ?? 0, time };
    return this.#timestamps.sample(raft.term, clocks, this.#host.now());
  }

  /** True while this leader has proposed nothing yet, and would know in a moment how long the cluster was stopped. */
  #isWaitingForClocks(): boolean {
    const { raft } = this;
    if (!raft.isLeader || !this.#timestamps.isFirstInTerm(raft.term) || this.#host.wall(raft) !== undefined)
      return false;
    return this.findOutdated(TIMESTAMPS_VERSION) === '';
  }

  /** The date that has to be told before a batch, so that its dates are right; undefined when none is needed. */
  #timestampForBatch(isTickDue: boolean): ClockReading | undefined {
    if (!this.raft.isLeader) return undefined;
    const reading = this.#sampleClock();
    // The date entry also carries the switch to the newest rules.
    const isSwitchDue = this.#machine.rules.version < RULES_V4 && this.findOutdated(RULES_V4) === '';
    if (!isTickDue && !isSwitchDue && !this.#timestamps.isEntryNeeded(reading)) return undefined;
    if (this.findOutdated(TIMESTAMPS_VERSION) === '') return reading;
    this.#timestamps.onEntryOmitted();
    return undefined;
  }
}

/** Turns an entry's bytes into a proposal: the kind byte comes first in the log too. `version`: the version of entries that introduced this entry. */
export function toProposal(entry: Buffer, version = 1): Proposal {
  return { kind: entry[0] ?? 0, payload: entry.subarray(1), version };
}

function isRevocation({ proposal }: QueuedProposal): boolean {
  return proposal.kind === ENTRY_KINDS.revoke;
}

function encodeOutcome(outcome: Exclude<Outcome, { form: 'pending' }>): { ok: boolean; result: Buffer } {
  if (outcome.form === 'result') return { ok: true, result: outcome.bytes };
  return {
    ok: false,
    result: encode([outcome.code, clipText(outcome.message, LIMITS.message_length_max), outcome.details]),
  };
}
