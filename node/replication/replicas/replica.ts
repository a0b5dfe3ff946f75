/**
 * One replica of a Raft group: its consensus core, its state machine, and the clients that wait for commands and reads.
 * If this node is not the leader, the replica only returns NOT_LEADER, and the caller redirects the client.
 */

import { encode } from '../../../protocol/encoding/codec.js';
import { clipText } from '../../../protocol/encoding/fields.js';
import { ConcordError } from '../../../protocol/errors.js';
import { LIMITS } from '../../../protocol/limits.js';
import { CACHE_SERVICE } from '../../../protocol/schema/services/cache.js';
import type { BudgetVisitor } from '../../../protocol/util/budget-visitor.js';
import type { MessageOf, WireMessage } from '../../../protocol/wire/messages.js';
import { OLDEST_PEER_ENTRY_VERSION } from '../../../protocol/wire/version-floor.js';
import { readArgument } from '../../engine/fast-codec.js';
import { ENTRY_KINDS, encodeTickEntry } from '../../engine/log-entries.js';
import type { LogPosition, Outcome, ProposedCommand, ReadStep } from '../../engine/service.js';
import { isLargeValue, type Requester, sendFailure } from '../../network/client.js';
import { type EntryBatch, forEachEntry, lastIndexOf, NEWEST_ENTRY_VERSION } from '../../raft/entry-batch.js';
import type { RaftGroup } from '../../raft/group.js';
import type { Proposal } from '../../raft/types.js';
import { explainEntry, operationNameOf } from '../../state-machine/explain.js';
import type { ApplyResult, GroupMachine } from '../../state-machine/group-machine.js';
import type { ReplicaCounts } from '../../stats/replica-counts.js';
import { REQUEST_OUTCOMES } from '../../stats/request-counts.js';
import type { SlowestItems } from '../../stats/slowest-items.js';
import { CacheNotifier } from './cache-notifier.js';
import { IndexQueue } from './index-queue.js';
import { backlogBytesMax, LogBacklog } from './log-backlog.js';
import { PENDING_READS_MAX, PendingReads, type PendingReadsHost, type ReadCallback } from './pending-reads.js';
import { type LeaderLoad, ProposalBatcher } from './proposal-batcher.js';
import { SessionConnections } from './session-connections.js';
import { isForegroundOperation, longestWaits, type SlowCommandRecord } from './slow-command.js';
import { createReplicaStop, isConfinedToReplica, replicaStoppedError, type StopReason } from './stop.js';
import { type ClockReading, TimestampProposer } from './timestamp-proposer.js';

/** Limits the entries applied per loop iteration, so that heartbeats are still handled during a long replay. */
const APPLY_ENTRIES_MAX = 4096;
/** A shard's follower applies entries at most this often, unless a read waits or it has `POSTPONED_ENTRIES_MAX`. */
const FOLLOWER_APPLY_INTERVAL_MS = 100;
const POSTPONED_ENTRIES_MAX = 32;
/** Limits the entry batches read from disk in one step to be applied. A single batch can be larger than this. */
const LOAD_BYTES_MAX = 1 << 20;
/** Minimum delay before proposing a tick entry, as cluster time moves in steps and leader transfers block proposals. */
const TICK_DELAY_MS_MIN = 10;
const OUTCOME_COUNTERS = {
  result: REQUEST_OUTCOMES.done,
  rejection: REQUEST_OUTCOMES.refused,
  pending: REQUEST_OUTCOMES.pending,
} as const;
const LINE_WATCH = CACHE_SERVICE.operations['line.watch'].number;
/** Log entry kinds below this number belong to the Raft core. */
const FIRST_STATE_MACHINE_KIND = 16;

/** A client that waits for the outcome of a proposed command. `session` is 0 if the command has no session. */
export interface CommandWaiter {
  readonly client: Requester;
  readonly correlation: number;
  readonly session: number;
  readonly operation: number;
  /** The operations under which the commands of a batch are counted. Default: those in the log entry. */
  readonly batchOperations?: readonly number[] | undefined;
  readonly arrivedAt: number;
  /** Fails the command. If the error is definite, it was not proposed. Otherwise its outcome is unknown. */
  reject(error: ConcordError): void;
  /** Called when the command's log entry has been applied, before the response is sent. */
  readonly onApplied?: (position: LogPosition) => void;
}

interface QueuedProposal {
  readonly proposal: Proposal;
  readonly waiter: CommandWaiter | null;
}

export interface IntegrityHooks {
  /** Called when the replica has stopped. `error` is the exception that caused the stop, if any. */
  onStopped(replica: Replica, error: unknown): void;
  /** Reports an exception that has not changed any state. */
  reportException(action: string, error: unknown): void;
  isSkipped(group: string, position: LogPosition): boolean;
  onDigestEntryApplied(replica: Replica, position: LogPosition): void;
  /** A fault injection hook that the state machine calls after each operation. */
  readonly afterOperation?: ((operation: number) => void) | undefined;
}

export interface ReplicaHost extends PendingReadsHost {
  /** Reads an entry batch from its location on disk. `done` is not called if that part of the log was removed. */
  readBatch(location: unknown, done: (bytes: Buffer) => void): void;
  wake(): void;
  /** Returns the majority's wall-clock time in ms since 1970, 0 if unknown, or undefined if it may be known soon. */
  majorityWallTime(raft: RaftGroup): number | undefined;
  /** Returns how much later than `wall` the true time can be, in ms. Default: 0. */
  uncertainty_ms?(raft: RaftGroup): number;
  /** Returns the time that a temporary cluster has skipped, in ms. Default: 0. */
  skipped_ms?(): number;
  /** True if this node's disk syncs take so long that it pays to delay even a small batch. Default: false. */
  isDiskSlow?(): boolean;
  /** Returns a member that is not known to support log entries of `version`, or '' if there is none. */
  findOutdatedMember(raft: RaftGroup, version: number): string;
  /** `hasClient` is true if a client has waited for the entry on this node. */
  onApplied(replica: Replica, applied: ApplyResult, hasClient: boolean): void;
  /** Called when the replica no longer pushes outcomes and recalls to `clients`, which must request them again. */
  onWaitsDropped?(replica: Replica, clients: Iterable<Requester>): void;
  readonly integrity?: IntegrityHooks | undefined;
  readonly self: string;
  /** Returns the round-trip time to a member, in ms. */
  roundTripTime(member: string): number;
  readonly slowestCommands: SlowestItems<SlowCommandRecord>;
}

export class Replica {
  readonly raft: RaftGroup;
  #machine: GroupMachine;
  readonly counts: ReplicaCounts;
  readonly reads: PendingReads;
  readonly #host: ReplicaHost;
  #hasCaughtUp = false;
  #applied: number;
  /** Total size of the entry batches applied since the node started. */
  appliedBytes = 0;
  /** True while the state is being replaced. The replica then applies no entries and serves no reads. */
  #isLoadingState = false;
  /** Set while the replica is stopped. It then applies no new entries, serves no reads and accepts no proposals. */
  #stopInfo: StopReason | null = null;
  /** The applied index of a discarded state. The new state is unusable until it is replayed to this index. */
  #replayToIndex = 0;
  /** No entry is applied before this monotonic time. 0 if the replica is not paused. */
  #pausedUntil = 0;
  #loadingBatches = new Set<EntryBatch>();
  /** While true, proposals stay queued and no tick is proposed. A new leader sets this while it checks permissions. */
  holdsProposals = false;
  #proposalQueue: QueuedProposal[] = [];
  #queuedBytes = 0;
  readonly backlog = new LogBacklog();
  isWaitingForRound = false;
  /** The client that waits for each log index. All of these entries were proposed in the current leadership. */
  readonly #waiters = new IndexQueue<CommandWaiter>();
  readonly #connections = new SessionConnections();
  readonly #cacheNotifier: CacheNotifier;
  #isTickInFlight = false;
  /** The cached result of `#computeNextTick`, and the applied index for which it is valid (-1 if it is invalid). */
  #nextTickTime = 0;
  #nextTickIndex = -1;
  readonly #timestamps = new TimestampProposer();
  readonly #batcher = new ProposalBatcher();
  #wasLeader = false;
  #lastAppliedAt = Number.NEGATIVE_INFINITY;
  /** When this follower applies the committed entries that it is collecting, in monotonic ms, or Infinity. */
  #applyDueAt = Number.POSITIVE_INFINITY;

  /** `applied` is the last index that the state machine has applied, or will have after loading its checkpoint. */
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

  get applied(): number {
    return Math.max(this.#applied, this.#replayToIndex);
  }

  /** True if the replica has unapplied entries by choice, not because it lags (see `tryPostponeApply`). */
  get isApplyPostponed(): boolean {
    return this.#applyDueAt < Number.POSITIVE_INFINITY;
  }

  get hasWork(): boolean {
    const hasRequests = this.#hasProposals() || this.reads.hasNew;
    const mustApply = !this.isApplyPostponed && this.#applied < this.#applyLimit();
    return hasRequests || this.raft.isDirty || mustApply;
  }

  /** The number of commands that were proposed and have no response yet. */
  get commandsWaiting(): number {
    return this.#waiters.size;
  }

  /** True if this leader must apply some of its proposals before it accepts another command. */
  get isLogFull(): boolean {
    return this.raft.isLeader && this.#queuedBytes + this.backlog.bytes >= this.backlogBytes_max;
  }

  visitBudgets(visit: BudgetVisitor): void {
    visit('bytes of queued proposals', this.#queuedBytes);
    visit('bytes of the log backlog', this.backlog.bytes);
  }

  get backlogBytes_max(): number {
    return backlogBytesMax(this.raft.settings, this.raft.configuration.voters.length);
  }

  get readsWaiting(): number {
    return this.reads.size;
  }

  /** The current cluster time, in ms. */
  get time(): number {
    return this.raft.clusterTimeAt(this.#host.now());
  }

  get machine(): GroupMachine {
    return this.#machine;
  }

  /**
   * Returns a member that could not replicate entries of `version`, or ''. During a rolling upgrade, older nodes would
   * stop at the first entry that they do not support, and could stop the Raft group. If the group's state already needs
   * the newer version, this returns '', because older nodes cannot follow anyway.
   */
  findOutdatedMember(version: number): string {
    // The switch of the rules implies the row version below, and is cheap enough to check for every command.
    if (this.#machine.rules.version >= version) return '';
    const member = this.#host.findOutdatedMember(this.raft, version);
    return member === '' || this.#machine.rowsVersion > version ? '' : member;
  }

  /** Suspends the replica while `machine` is loaded with the state at another log index. */
  suspend(machine: GroupMachine): void {
    this.#isLoadingState = true;
    this.#machine = machine;
    this.#injectFaults();
    // Abandon the old state machine's disk reads, which never complete if their part of the log has been removed.
    this.#loadingBatches = new Set();
  }

  get suspended(): boolean {
    return this.#isLoadingState || this.#applied < this.#replayToIndex;
  }

  /** True once this replica has applied everything that was committed before its process started. */
  get hasCaughtUp(): boolean {
    const { leader, knownCommit, term, log } = this.raft;
    // A new leader's commit index can be too low until an entry of its own term is committed.
    this.#hasCaughtUp ||= leader !== '' && this.#applied >= knownCommit && log.termAt(this.#applied) === term;
    return this.#hasCaughtUp;
  }

  /** The log index at which the state can be read, or 0 while the state is being replaced. */
  get readableIndex(): number {
    return this.suspended ? 0 : this.#applied;
  }

  /** Resumes the replica after the state machine has loaded the state at `index`. */
  resume(index: number): void {
    this.#isLoadingState = false;
    this.#applied = index;
    this.#host.wake();
  }

  get stopped(): StopReason | null {
    return this.#stopInfo;
  }

  /** Stops the state machine and fails all requests. The consensus core continues to replicate and to vote. */
  stop(stop: StopReason, error?: unknown): void {
    this.#stopInfo = stop;
    this.#replayToIndex = this.applied;
    const definiteError = replicaStoppedError(this.raft.id, stop, true);
    for (const { waiter } of this.#proposalQueue.splice(0))
      if (waiter !== null) this.#rejectWaiter(waiter, definiteError);
    this.#queuedBytes = 0;
    this.#failAllWaiters(replicaStoppedError(this.raft.id, stop, false));
    this.reads.failAll(definiteError);
    this.#host.integrity?.onStopped(this, error);
    this.#host.wake();
  }

  /** Stops the replica after an exception outside of a log entry. Rethrows errors that must stop the whole node. */
  fail(cause: 'rows' | 'state', error: unknown): void {
    if (!isConfinedToReplica(error)) throw error;
    this.suspend(this.#machine);
    this.stop(
      createReplicaStop(cause, { index: this.applied, term: this.raft.log.termAt(this.applied) ?? 0 }, error),
      error,
    );
  }

  /** Restarts a stopped replica after its state was replaced or the failed entry was skipped. */
  restart(): void {
    this.#stopInfo = null;
    this.#host.wake();
  }

  /** Applies no entries until the monotonic time `until`. Pass 0 to end the pause. */
  pause(until: number): void {
    this.#pausedUntil = until;
    this.#host.wake();
  }

  #hasProposals(): boolean {
    return this.#proposalQueue.length > 0 && !this.isWaitingForRound;
  }

  #applyLimit(): number {
    return this.#stopInfo === null ? this.raft.commit : this.#replayToIndex;
  }

  #isRunning(): boolean {
    return this.#stopInfo === null && !this.suspended;
  }

  #injectFaults(): void {
    const inject = this.#host.integrity?.afterOperation;
    if (inject === undefined) return;
    // Do not inject faults into replayed entries, which were first applied before the fault was set.
    this.#machine.afterOperation = (operation) => this.suspended || inject(operation);
  }

  /** Queues a proposal until the end of the loop iteration. */
  propose(proposal: Proposal, waiter: CommandWaiter | null): void {
    if (this.#stopInfo !== null) {
      if (waiter !== null) this.#rejectWaiter(waiter, replicaStoppedError(this.raft.id, this.#stopInfo, true));
      return;
    }
    this.#proposalQueue.push({ proposal, waiter });
    this.#queuedBytes += proposal.payload.length;
    if (waiter !== null && waiter.session !== 0) this.#connections.add(waiter.session, waiter.client);
    this.#host.wake();
  }

  proposeFirst(proposals: readonly Proposal[]): void {
    this.#proposalQueue.unshift(...proposals.map((proposal) => ({ proposal, waiter: null })));
    for (const { payload } of proposals) this.#queuedBytes += payload.length;
  }

  /** Recalls the cache lines that a proposed command needs, so that caches relinquish them while it is replicated. */
  recallLinesEarly(command: ProposedCommand): void {
    if (this.raft.isLeader && this.#isRunning()) this.#cacheNotifier.notify(this.#machine.predictNotices(command));
  }

  /** Lets an idle worker fetch the job of a proposed command early. A wrong prediction only costs an empty fetch. */
  wakeWorkerEarly(command: ProposedCommand): void {
    if (!this.raft.isLeader || !this.#isRunning()) return;
    const expected = this.raft.log.last + this.#proposalQueue.length;
    const wakeup = this.#machine.predictWakeup(command, { applied: this.#applied, expected });
    const client = wakeup && this.#connections.get(wakeup.session);
    if (wakeup === undefined || !client?.acceptsWakeups) return;
    client.push({ kind: 'wakeup', group: this.raft.id, ...wakeup });
    if (this.#proposalQueue.length === 1) this.#batcher.expectCommand(this.#host.now());
  }

  /**
   * Calls `done` once a read that arrives now can be served, or with OVERLOADED, DEADLINE or NOT_LEADER if it cannot be
   * confirmed. A read that is not urgent waits for the next regular heartbeat round.
   */
  confirmRead(deadline: number, done: ReadCallback, isUrgent = true): void {
    const { id, isLeader } = this.raft;
    if (this.reads.size >= PENDING_READS_MAX)
      done(new ConcordError('OVERLOADED', `too many reads are waiting in Raft group ${id}: retry shortly`));
    else if (this.#stopInfo !== null) done(replicaStoppedError(id, this.#stopInfo, true));
    // While its state loads, only the leader queues reads, as the last resort. Otherwise another replica is faster.
    else if (this.suspended && !isLeader)
      done(new ConcordError('NO_LEADER', `this node has not loaded the state of Raft group ${id} yet`));
    else {
      this.reads.add(deadline, done, isUrgent);
      this.#host.wake();
    }
  }

  /** Sends the outcome of `readState`. Returns false if the state machine rejected the read. */
  respondToRead(client: Requester, request: MessageOf<'read'>, outcome: Outcome): boolean {
    client.respond(this.createReadReply(request.correlation, outcome));
    if (outcome.form !== 'result') return false;
    if (request.operation === LINE_WATCH) this.#registerCache(client, request.body);
    return true;
  }

  /** Reads the applied state. The result is linearizable only after a read barrier. */
  readState(
    { operation, body, name }: Pick<MessageOf<'read'>, 'operation' | 'body' | 'name'>,
    resume?: ReadStep,
  ): Outcome {
    const wall = this.#addSkippedTime(this.#host.majorityWallTime(this.raft) ?? 0);
    const spread = this.#host.uncertainty_ms?.(this.raft) ?? 0;
    return this.#machine.read(operation, body, name, this.time, wall, spread, resume);
  }

  createReadReply(correlation: number, outcome: Outcome): WireMessage {
    return this.#createReply(correlation, this.#applied, this.raft.term, outcome);
  }

  /**
   * Requests a read index for new reads, and proposes the queued commands as one batch, with a tick if one is due.
   * With `isRoundOpen`, commands wait for a later call (see `ProposalRound`). Returns true if entries were proposed.
   */
  flush(now: number, isRoundOpen = false): boolean {
    this.#holdReadsForSwitch(now);
    this.reads.requestIndex();
    this.isWaitingForRound = isRoundOpen && this.#proposalQueue.length > 0;
    if (this.#proposalQueue.length === 0) {
      this.#nextTickIndex = -1;
      if (!this.raft.isLeader) return false;
    } else if (isRoundOpen) return false;
    if (this.holdsProposals || this.#isWaitingForClocks()) {
      // A deadline in the past would make the main loop spin until the proposals are released.
      this.#batcher.waitUntil = Number.POSITIVE_INFINITY;
      return false;
    }
    const isTickDue = this.#isTickDue();
    if (this.#proposalQueue.length === 0 && !isTickDue) return false;
    if (!isTickDue && this.#batcher.shouldWait(this.#leaderLoad(), now)) return false;
    this.#batcher.onProposed(now);
    const queue = this.#proposalQueue;
    this.#proposalQueue = [];
    this.#queuedBytes = 0;
    const timestamp = this.#timestampForBatch(isTickDue);
    if (timestamp !== undefined) {
      const proposal = toProposal(this.#timestamps.encodeEntry(timestamp), this.#newestSupportedRules());
      const kind = queue[0] !== undefined && isRevocation(queue[0]) ? ENTRY_KINDS.deferredDate : proposal.kind;
      queue.unshift({ proposal: { ...proposal, kind }, waiter: null });
    } else if (isTickDue) queue.push({ proposal: toProposal(encodeTickEntry()), waiter: null });
    this.#isTickInFlight ||= isTickDue;
    const proposals = queue.map(({ proposal }) => proposal);
    const first = this.raft.propose(proposals, now);
    if (typeof first === 'number') {
      this.backlog.add(first, proposals, now);
      if (timestamp !== undefined) this.#timestamps.onProposed(timestamp);
      this.counts.entriesPerProposal.record(queue.length);
      queue.forEach(({ proposal, waiter }, i) => {
        this.counts.proposedBytes += proposal.payload.length;
        if (waiter !== null) this.#waiters.add(first + i, waiter);
      });
      return true;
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
    // Requeue revocations, because no client retries them and later commands must not overtake them.
    if (this.raft.isLeader) this.proposeFirst(queue.filter(isRevocation).map(({ proposal }) => proposal));
    return false;
  }

  #leaderLoad(): LeaderLoad {
    const { log } = this.raft;
    const inFlight = this.#waiters.size;
    const isSyncing = inFlight > 0 && log.durable < log.last;
    return {
      commands: this.#proposalQueue.length,
      bytes: this.#queuedBytes,
      inFlight,
      isSyncing,
      isDiskFast: !this.#host.isDiskSlow?.(),
    };
  }

  /** Handles a change of role, term or leader. If this node has lost leadership, waiting commands fail immediately. */
  onRaftStateChange(): void {
    const leads = this.raft.isLeader;
    if (this.#wasLeader && !leads) this.#failAllWaiters(new ConcordError('NOT_LEADER', undefined, { definite: false }));
    this.#wasLeader = leads;
  }

  #failAllWaiters(error: ConcordError): void {
    for (const waiter of this.#waiters.clear()) this.#rejectWaiter(waiter, error);
    this.backlog.clear();
    const clients = new Set([...this.#connections.clear(), ...this.#cacheNotifier.clear()]);
    if (clients.size > 0) this.#host.onWaitsDropped?.(this, clients);
    this.#isTickInFlight = false;
  }

  /** Returns the monotonic time at which this replica next has work, such as a read timeout or a tick. */
  deadline(now = this.#host.now()): number {
    let deadline = Math.min(this.reads.deadline, this.#applyDueAt);
    // A command in flight can change the deadlines, and no tick could be applied before it.
    if (this.raft.isLeader && !this.#isTickInFlight && this.#waiters.size === 0 && this.#isRunning()) {
      const due = this.#nextTickAt();
      if (due < Number.POSITIVE_INFINITY)
        deadline = Math.min(deadline, now + Math.max(TICK_DELAY_MS_MIN, due - this.raft.clusterTimeAt(now)));
    }
    if (this.#hasProposals()) deadline = Math.min(deadline, this.#batcher.waitUntil, now + TICK_DELAY_MS_MIN);
    return this.#pausedUntil > now ? Math.min(deadline, this.#pausedUntil) : deadline;
  }

  /** True if the command still waits, and `client` is the connection that gets its outcome. */
  willPushOutcome(client: Requester, session: number, lane: number): boolean {
    return this.#connections.has(session, client) && this.#rebuildResponse(session, lane)?.form === 'pending';
  }

  willPushRecalls(client: Requester, session: number): boolean {
    return this.#cacheNotifier.has(session, client);
  }

  /** Stops sending outcomes and recalls to a closed connection. */
  detach(client: Requester): void {
    this.#connections.detach(client);
    this.#cacheNotifier.detach(client);
  }

  /** Applies nothing in this loop iteration. Entries that arrive are read back from disk once they can be applied. */
  deferApply(): void {
    this.raft.evictUnapplied();
  }

  /**
   * Returns true if this follower lets its committed entries wait for more. No client waits for them, and a visit to a
   * state machine costs several times as much as one more entry, because its memory has left the CPU's caches.
   */
  tryPostponeApply(now: number): boolean {
    const backlog = this.raft.commit - this.#applied;
    const dueAt = this.#lastAppliedAt + FOLLOWER_APPLY_INTERVAL_MS;
    const canWait = now < dueAt && backlog > 0 && backlog < POSTPONED_ENTRIES_MAX && this.reads.size === 0;
    const isPostponed = canWait && !this.raft.isLeader && this.#isRunning();
    this.#applyDueAt = isPostponed ? dueAt : Number.POSITIVE_INFINITY;
    return isPostponed;
  }

  /**
   * Applies committed entries, and starts none after the monotonic time `until`, or once their sizes add up to
   * `budgetBytes`. Returns true if more remain.
   */
  apply(until: number, budgetBytes = Number.POSITIVE_INFINITY): boolean {
    if (this.#isLoadingState) {
      this.deferApply();
      return false;
    }
    let budget = APPLY_ENTRIES_MAX;
    let leftBytes = budgetBytes;
    const now = this.#applied < this.#applyLimit() ? this.#host.now() : 0;
    if (now >= this.#pausedUntil) this.#pausedUntil = 0;
    let hasTime = now < until;
    while (this.#canApply() && budget > 0 && leftBytes > 0 && hasTime) {
      const batch = this.raft.log.batchAt(this.#applied + 1);
      if (batch === undefined) break;
      if (batch.bytes === null) {
        this.#loadFrom(this.#applied + 1);
        break;
      }
      const from = this.#applied + 1;
      const to = Math.min(this.#applyLimit(), lastIndexOf(batch), from + budget - 1);
      const { term } = batch;
      forEachEntry(batch.bytes, from, to, (index, entry, time, version) => {
        // Any entry can be slow, whatever its size, because it also runs the work that is due.
        hasTime &&= this.#host.now() < until;
        // The previous entry may have stopped or paused the replica.
        if (!hasTime || leftBytes <= 0 || this.#isLoadingState || this.#pausedUntil !== 0) return;
        leftBytes -= entry.length;
        this.#applyEntry(entry, { index, term, time, version }, now);
      });
      const count = this.#applied - from + 1;
      budget -= count;
      this.counts.appliedEntries += count;
      this.appliedBytes += (batch.size * count) / batch.count;
    }
    if (budget < APPLY_ENTRIES_MAX && this.#applied === this.raft.commit) this.#lastAppliedAt = now;
    this.raft.onApplied(this.#applied);
    this.backlog.onApplied(this.#applied, now);
    if (this.#stopInfo !== null && this.#applied === this.#replayToIndex) this.deferApply();
    if (!this.suspended) this.reads.release(this.#applied);
    this.#holdReadsForSwitch(now);
    return this.#canApply();
  }

  #canApply(): boolean {
    return (
      this.#applied < this.#applyLimit() &&
      this.#loadingBatches.size === 0 &&
      !this.#isLoadingState &&
      this.#pausedUntil === 0
    );
  }

  // Also loads the following batches that are not in memory, so that a log of many small batches is applied quickly.
  #loadFrom(index: number): void {
    const { batchesToLoad } = this.raft.log.slice(index, LOAD_BYTES_MAX, 1);
    const loading = new Set(batchesToLoad);
    this.#loadingBatches = loading;
    for (const batch of batchesToLoad)
      this.#host.readBatch(batch.location, (bytes) => {
        loading.delete(batch);
        this.raft.cacheBatch(batch, bytes);
        if (loading.size === 0) this.#host.wake();
      });
  }

  #applyEntry(entry: Buffer, position: LogPosition, now: number): void {
    if ((entry[0] ?? 0) < FIRST_STATE_MACHINE_KIND) {
      this.#applied = position.index;
      return;
    }
    const applied = this.#execute(entry, position);
    if (applied === undefined) return;
    this.#applied = position.index;
    // A replayed entry has already had all its effects outside the state machine.
    if (position.index <= this.#replayToIndex) return;
    this.#isTickInFlight = false;
    if (entry[0] === ENTRY_KINDS.digest) this.#host.integrity?.onDigestEntryApplied(this, position);
    // Notify a client that was granted a lock first, because it is blocked, unlike the client that released the lock.
    if (this.#wasLeader)
      for (const settled of applied.settled) {
        this.#pushOutcome(settled.session, settled.lane, position, settled.outcome);
        this.#countIfFenced(settled.outcome);
      }
    const waiter = applied.outcome && this.#waiters.take(position.index);
    if (applied.outcome !== undefined && waiter !== undefined) {
      waiter.onApplied?.(position);
      if (mustDeferDelivery(waiter.client, applied.outcome))
        this.#deferReply(waiter, applied.session, applied.lane, position);
      else
        waiter.client.respond(
          this.#createReply(waiter.correlation, position.index, position.term, applied.outcome),
          applied.outcome.form === 'result' && applied.outcome.isUnchanged,
        );
      this.#batcher.onResponse(now);
      const parts = applied.outcome.form === 'result' ? applied.outcome.batch?.parts : undefined;
      if (parts === undefined) this.counts.commands.increment(waiter.operation, OUTCOME_COUNTERS[applied.outcome.form]);
      else
        parts.forEach(({ operation, outcome }, i) => {
          this.counts.commands.increment(waiter.batchOperations?.[i] ?? operation, OUTCOME_COUNTERS[outcome.form]);
        });
      this.#countIfFenced(applied.outcome);
      this.counts.commandLatency.recordMs(now - waiter.arrivedAt);
      if (applied.outcome.form !== 'pending' && this.#host.slowestCommands.isSlowEnough(now - waiter.arrivedAt, now))
        this.#trackSlowCommand(waiter, entry, position.index, now);
    }
    if (this.#wasLeader) this.#cacheNotifier.notify(applied.notices);
    this.#host.onApplied(this, applied, waiter !== undefined);
    for (const session of applied.ended) {
      this.#connections.delete(session);
      this.#cacheNotifier.delete(session);
    }
    waiter?.client.flushIfIdle();
  }

  /** Applies an entry to the state machine. If that throws, stops the replica and returns undefined. */
  #execute(entry: Buffer, position: LogPosition): ApplyResult | undefined {
    const isSkipped = this.#host.integrity?.isSkipped(this.raft.id, position) === true;
    try {
      return isSkipped ? this.#machine.skipEntry(entry, position) : this.#machine.applyEntry(entry, position);
    } catch (error) {
      // Blame the state, not the entry, if the entry was already skipped or has been applied successfully before.
      if (isSkipped || position.index <= this.#replayToIndex || !isConfinedToReplica(error)) this.fail('state', error);
      else {
        this.suspend(this.#machine);
        this.stop(createReplicaStop('entry', position, error, operationNameOf(entry)), error);
      }
      return undefined;
    }
  }

  #trackSlowCommand({ operation, session, arrivedAt }: CommandWaiter, entry: Buffer, index: number, now: number): void {
    if (!isForegroundOperation(operation)) return;
    const { self, slowestCommands } = this.#host;
    const { id: group } = this.raft;
    const waits = longestWaits(self, { arrivedAt, respondedAt: now }, this.raft.entryTimes(index), (id) =>
      this.#host.roundTripTime(id),
    );
    const { command, summary } = explainEntry(entry);
    slowestCommands.add(
      now - arrivedAt,
      { command, summary, group, index, session, at: now, ms: now - arrivedAt, waits },
      now,
    );
  }

  #registerCache(client: Requester, body: Buffer): void {
    const session = readArgument('line.watch', body)?.session;
    if (session !== undefined) this.#cacheNotifier.watch(session, client, this.#machine.noticesOf(session));
  }

  #countIfFenced(outcome: Outcome): void {
    if (outcome.form === 'rejection' && outcome.code === 'FENCED') this.counts.fenceRejections++;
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
    if (mustDeferDelivery(client, outcome)) {
      this.#deferOutcome(client, session, lane, position);
      return;
    }
    const push = () => client.push(this.#createOutcome(session, lane, position, outcome));
    const value = outcome.form === 'result' ? outcome.bytes : outcome.details['value'];
    if (isLargeValue(value)) client.queueLargeValue(value, push);
    else push();
  }

  #deferReply({ client, correlation }: CommandWaiter, session: number, lane: number, position: LogPosition): void {
    client.queueLargeResponse((done) => {
      const outcome = this.#rebuildResponse(session, lane);
      if (outcome === undefined) sendFailure(client, correlation, lostDeliveryError());
      else client.respond(this.#createReply(correlation, position.index, position.term, outcome));
      done();
    }, 'delivery');
  }

  /** If the outcome is gone, the session has ended or the leader has changed, and the client handles that event. */
  #deferOutcome(client: Requester, session: number, lane: number, position: LogPosition): void {
    client.queueLargeResponse((done) => {
      const outcome = this.#rebuildResponse(session, lane);
      if (outcome !== undefined && outcome.form !== 'pending')
        client.push(this.#createOutcome(session, lane, position, outcome));
      done();
    }, 'delivery');
  }

  /** Returns the response that a retry of the command would get, or undefined if this replica no longer has it. */
  #rebuildResponse(session: number, lane: number): Outcome | undefined {
    try {
      return this.#isRunning() ? this.#machine.cachedResponse(session, lane) : undefined;
    } catch (error) {
      this.fail('state', error);
      return undefined;
    }
  }

  #createOutcome(
    session: number,
    lane: number,
    { term, index }: LogPosition,
    outcome: Exclude<Outcome, { form: 'pending' }>,
  ): WireMessage {
    return { kind: 'outcome', group: this.raft.id, session, lane, term, index, ...encodeOutcome(outcome) };
  }

  #createReply(correlation: number, index: number, term: number, outcome: Outcome): WireMessage {
    if (outcome.form === 'pending') return { kind: 'pending', correlation, group: this.raft.id, term, index };
    const { ok, result } = encodeOutcome(outcome);
    return { kind: 'reply', correlation, group: this.raft.id, term, index, ok, result };
  }

  /**
   * On the leader: returns the cluster time in ms at which the next tick is needed, or Infinity. The result also
   * depends on the members' clocks, so only a loop iteration with queued proposals reuses an earlier iteration's
   * result: applying those proposals refreshes it.
   */
  #nextTickAt(): number {
    if (this.#nextTickIndex !== this.#applied) {
      this.#nextTickIndex = this.#applied;
      this.#nextTickTime = this.#computeNextTick();
    }
    return this.#nextTickTime;
  }

  #computeNextTick(): number {
    const machine = this.#machine;
    const { wall, uncertainty_ms, time } = this.#sampleClock();
    if (this.#isSwitchDue()) return time;
    // A timestamp entry is needed immediately in two cases. Until the first one, deadlines do not count outages. After
    // the clocks were set, deadlines follow the jump until an entry records it.
    const needsTimestamp = machine.timeline.hasTimestamp
      ? this.#timestamps.isUrgent(machine.timeline.uncertainty_ms)
      : machine.hasWallClockDeadline;
    try {
      return needsTimestamp ? time : Math.min(machine.deadline(time, wall, uncertainty_ms), machine.idleDeadline());
    } catch (error) {
      this.fail('state', error);
      return Number.POSITIVE_INFINITY;
    }
  }

  /** Returns true if a deadline has passed and no proposed entry will process it. */
  #isTickDue(): boolean {
    if (
      !this.raft.isEstablishedLeader ||
      this.#isTickInFlight ||
      !this.#isRunning() ||
      this.#applied < this.raft.commit
    )
      return false;
    const due = this.#nextTickAt();
    return due < Number.POSITIVE_INFINITY && due <= this.time;
  }

  /** On the leader: the wall-clock time of a majority of the members' clocks in ms since 1970, or 0 if unknown. */
  get wall(): number {
    return this.#sampleClock().wall;
  }

  #sampleClock(): ClockReading {
    const { raft } = this;
    const now = this.#host.now();
    const clocks = {
      wall: this.#host.majorityWallTime(raft) ?? 0,
      uncertainty_ms: this.#host.uncertainty_ms?.(raft) ?? 0,
      time: raft.clusterTimeAt(now),
    };
    // Skipped time is added last, so that it does not count as a jump of the clocks.
    const reading = this.#timestamps.sample(raft.term, clocks, now);
    const wall = this.#addSkippedTime(reading.wall);
    return wall === reading.wall ? reading : { ...reading, wall };
  }

  /** A `wall` of 0 means that the time is unknown. */
  #addSkippedTime(wall: number): number {
    return wall && wall + (this.#host.skipped_ms?.() ?? 0);
  }

  /** Returns true while a new leader delays its first proposal to learn how long the cluster was down. */
  #isWaitingForClocks(): boolean {
    const { raft } = this;
    return (
      raft.isLeader && this.#timestamps.isFirstInTerm(raft.term) && this.#host.majorityWallTime(raft) === undefined
    );
  }

  /** Returns the timestamp that must be logged before the next batch, or undefined if none is needed. */
  #timestampForBatch(isTickDue: boolean): ClockReading | undefined {
    if (!this.raft.isLeader) return undefined;
    const reading = this.#sampleClock();
    return isTickDue || this.#isSwitchDue() || this.#timestamps.isEntryNeeded(reading) ? reading : undefined;
  }

  /** Returns true if all members support newer rules. The next timestamp entry switches the Raft group to them. */
  #isSwitchDue(): boolean {
    const rules = this.#machine.rules.version;
    return rules < NEWEST_ENTRY_VERSION && rules < this.#newestSupportedRules();
  }

  /**
   * Keeps all replicas from serving a read on rules that are about to be replaced. Only the leader decides, because a
   * follower cannot know whether its leader will propose the switch.
   */
  #holdReadsForSwitch(now: number): void {
    this.raft.holdReads(this.raft.isLeader && this.#stopInfo === null && this.#isSwitchDue(), now);
  }

  #newestSupportedRules(): number {
    for (let version = NEWEST_ENTRY_VERSION; version > OLDEST_PEER_ENTRY_VERSION; version--)
      if (this.findOutdatedMember(version) === '') return version;
    return OLDEST_PEER_ENTRY_VERSION;
  }
}

/** Converts an encoded entry, which starts with its kind byte. `version` is the entry version that introduced it. */
export function toProposal(entry: Buffer, version = 1): Proposal {
  return { kind: entry[0] ?? 0, payload: entry.subarray(1), version };
}

/** The state machine can rebuild a delivery from its queue, so a delivery to a slow reader needs no memory. */
function mustDeferDelivery(client: Requester, outcome: Outcome): boolean {
  return (
    outcome.form === 'result' && outcome.isReserved === true && client.mustDefer?.(outcome.bytes, 'delivery') === true
  );
}

function lostDeliveryError(): ConcordError {
  const message = 'the command was executed, but this node no longer has its response: retry the command';
  return new ConcordError('RETRY', message, { definite: false });
}

function isRevocation({ proposal }: QueuedProposal): boolean {
  return proposal.kind === ENTRY_KINDS.revoke;
}

export function encodeOutcome(outcome: Exclude<Outcome, { form: 'pending' }>): { ok: boolean; result: Buffer } {
  if (outcome.form === 'result') return { ok: true, result: outcome.batch?.firstResponse ?? outcome.bytes };
  return {
    ok: false,
    result: encode([outcome.code, clipText(outcome.message, LIMITS.message_length_max), outcome.details]),
  };
}
