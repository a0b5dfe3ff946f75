/**
 * A lane is a session's sequence of commands to one Raft group. It handles their responses and settles the calls. A
 * retry keeps its sequence number and gets the cached response, so each command runs at most once.
 */

import { toOwned } from '../../../encoding/owned-bytes.js';
import { ConcordError, type ErrorCode, type ErrorDetails } from '../../../errors.js';
import type { TimerHeap } from '../../../platform/timer-heap.js';
import { KEY_BATCH } from '../../../schema/batch-kinds.js';
import { traitsOf } from '../../../schema/operations.js';
import { COORDINATION_GROUP } from '../../../schema/routing.js';
import { isMemberSequence, toBatchSequence } from '../../../schema/services/key-batches.js';
import { VOID_COMMAND } from '../../../schema/services/queues/queue-batches.js';
import { hashedPart } from '../../../schema/shards.js';
import type { BudgetVisitor } from '../../../util/budget-visitor.js';
import type { MessageOf } from '../../../wire/messages.js';
import type { Link, NodeResponse } from '../../links/link.js';
import type { LinkPool } from '../../links/links.js';
import { cancelledError } from '../abort.js';
import type { ResolvedOptions } from '../arguments.js';
import { BatchCall } from '../calls/batch-call.js';
import { type AbandonReason, Call, type CommandSpec, kindOf, subjectOf } from '../calls/call.js';
import {
  abandonedCallError,
  callError,
  rejectAsOverloaded,
  withheldDetails,
  withSubject,
} from '../calls/call-errors.js';
import type { HopTracer } from '../calls/hop-tracer.js';
import {
  decodeReply,
  errorFromFailure,
  isPermanentError,
  isSequenceUnused,
  retryActionFor,
} from '../calls/retry-policy.js';
import type { Session } from '../session.js';
import type { CallResponse } from '../types.js';
import { type BatchingLane, CommandBatcher } from './command-batcher.js';
import { DeferredWrites } from './deferred-writes.js';
import { canReturnUserData, IdleConfirmation } from './idle-confirmation.js';
import type { IterationEnd } from './iteration-end.js';
import { CommandPipeline } from './pipeline.js';
import { QUEUED_BYTES_MAX, QUEUED_CALLS_MAX } from './send-queue.js';
import { buildConfirmation, UnconfirmedOutcomes } from './unconfirmed-outcomes.js';
import { UnsequencedCommands, type UnsequencedSpec } from './unsequenced-commands.js';
import { awaitPushes, type Wait } from './wait-verifier.js';
import type { WriteRound } from './write-round.js';

/** Maximum number of a lane's commands that can be in the cluster's wait queues. */
const PENDING_COMMANDS_MAX = 16_384;
/** A call with more than this time left, which is the default timeout, counts as waiting. */
const LONG_WAIT_MS = 5000;

/** Stands for an abandoned write that its batch has left waiting in the cluster, so that the wait is cancelled. */
const CANCELLED_MEMBER: CommandSpec = { ...VOID_COMMAND, fence: '', toResult: () => null };

/** A lane lives as long as the client. Its sequence numbers restart with each session. */
export class Lane implements BatchingLane {
  readonly group: string;
  readonly #session: Session;
  readonly #links: LinkPool;
  readonly #timers: TimerHeap;
  readonly #pipeline: CommandPipeline;
  readonly #unconfirmed: UnconfirmedOutcomes;
  readonly #unsequenced: UnsequencedCommands;
  readonly #idleConfirmation: IdleConfirmation;
  /** The Raft group has received confirmation of the responses to all sequence numbers up to this one. */
  #confirmedUpTo = 0;
  readonly #batcher: CommandBatcher;
  readonly #deferredWrites = new DeferredWrites();
  #submitBatch: (() => void) | undefined;
  #batchQueueName = '';
  /** The listeners of `beforeNextCommand`, by shard key: the part of a queue's name that selects the shard. */
  readonly #listenersByShardKey = new Map<string, Set<() => void>>();
  /** Calls whose message is held back, because the session may have expired and the message been redelivered. */
  readonly #withheldDeliveries = new Map<Call, () => void>();

  constructor(group: string, session: Session, iterationEnd: IterationEnd, writeRound: WriteRound) {
    this.group = group;
    this.#session = session;
    this.#links = session.queries.links;
    this.#timers = session.queries.timers;
    this.#pipeline = new CommandPipeline(
      group,
      session,
      (call, error) => this.#rejectCall(call, error),
      () => this.#unconfirmed.size,
    );
    this.#unsequenced = new UnsequencedCommands(group, this.#links, this.#timers, this.#pipeline);
    this.#batcher = new CommandBatcher(this, this.#pipeline, session, iterationEnd, writeRound);
    this.#unconfirmed = new UnconfirmedOutcomes(this.#timers, {
      submit: (spec, onDone) => this.submitInternal(spec, Number.POSITIVE_INFINITY, onDone),
      confirmationOf: (sequence) =>
        sequence <= this.#confirmedUpTo ? 'yes' : this.#pipeline.window.isEmpty ? 'no' : 'soon',
    });
    this.#idleConfirmation = new IdleConfirmation(this.#timers, {
      hasConfirmed: (sequence) => sequence <= Math.max(this.#confirmedUpTo, this.#unsequenced.confirmedUpTo),
      isBusy: () => !this.#pipeline.window.isEmpty,
      // A numbered confirmation would leave a cached response of its own.
      confirm: () => this.#unsequenced.send(buildConfirmation([])),
    });
  }

  get unsentCount(): number {
    return this.#pipeline.sendQueue.size;
  }

  estimateBacklog_ms(bytes: number): number {
    return this.#pipeline.estimateBacklog_ms(bytes);
  }

  /**
   * Runs a command exactly once, after all earlier commands. Rejects with OVERLOADED if too many are queued. A
   * `mustRun` command is always accepted, because the services limit how many of those exist.
   */
  submit(spec: CommandSpec, { timeout_ms, signal, node }: ResolvedOptions): Promise<unknown> {
    this.flushBefore(spec.name);
    const canReject = spec.mustRun !== true;
    if (canReject && signal?.aborted === true)
      return Promise.reject(cancelledError('the call was cancelled before it was sent'));
    const limit = canReject ? this.#findReachedLimit(spec) : undefined;
    if (limit !== undefined) {
      const problem = `this client has reached its limit of ${limit} for Raft group ${this.group}`;
      return rejectAsOverloaded(this.#timers, withSubject(subjectOf(spec), problem));
    }
    const call = this.#enqueue(spec, timeout_ms, { node, isInternal: false });
    const promise = call.createPromise(signal);
    if (call.stage !== 'batched') this.trySend(spec.tracer);
    return promise;
  }

  #findReachedLimit(spec: CommandSpec): string | undefined {
    const { sendQueue, pendingBySequence } = this.#pipeline;
    if (sendQueue.isFull(kindOf(spec), spec.body.length))
      return `${QUEUED_CALLS_MAX} unsent commands or ${QUEUED_BYTES_MAX >> 20} MiB`;
    return pendingBySequence.size >= PENDING_COMMANDS_MAX ? `${PENDING_COMMANDS_MAX} waiting commands` : undefined;
  }

  /** Starts a batch of calls that become one command. Calls `submit` in a microtask, or before the next command. */
  startBatch(queue: string, submit: () => void): void {
    this.flushBefore(queue);
    this.#submitBatch = submit;
    this.#batchQueueName = queue;
    queueMicrotask(() => this.#flushBatch());
  }

  /** Calls `listener` once, before the next command to a queue with the same shard key. Returns a cancel function. */
  beforeNextCommand(queue: string, listener: () => void): () => void {
    const shardKey = hashedPart(queue);
    if (this.#submitBatch !== undefined && hashedPart(this.#batchQueueName) === shardKey) this.#flushBatch();
    const listeners = this.#listenersByShardKey.get(shardKey) ?? new Set();
    this.#listenersByShardKey.set(shardKey, listeners.add(listener));
    return () => {
      if (listeners.delete(listener) && listeners.size === 0) this.#listenersByShardKey.delete(shardKey);
    };
  }

  /** Submits the collected calls that must precede a new command to `queue`. */
  flushBefore(queue: string): void {
    this.#flushBatch();
    this.#notifyNextCommand(queue);
  }

  #notifyNextCommand(queue: string): void {
    if (this.#listenersByShardKey.size === 0) return;
    const shardKey = hashedPart(queue);
    const listeners = this.#listenersByShardKey.get(shardKey);
    if (listeners === undefined) return;
    this.#listenersByShardKey.delete(shardKey);
    const due = [...listeners];
    listeners.clear();
    for (const listener of due) listener();
  }

  #flushBatch(): void {
    const submit = this.#submitBatch;
    this.#submitBatch = undefined;
    submit?.();
  }

  /** Runs a command on the library's own behalf. The command follows redirects even if `follow` is false. */
  submitInternal(spec: CommandSpec, timeout_ms: number, done: (executed: boolean, error?: ConcordError) => void): void {
    const call = this.#enqueue(spec, timeout_ms, { node: '', isInternal: true });
    call.setCallbacks(
      () => done(true),
      // An internal command runs no application code, so the error is always a `ConcordError`.
      (error) => done(false, error as ConcordError),
    );
    if (call.stage !== 'batched') this.trySend();
  }

  /** True if a command would be written to the leader's socket now, in a session that is not known to have ended. */
  get canSendNow(): boolean {
    return this.#pipeline.sessionId !== 0 && this.#pipeline.canSendNow;
  }

  /** Writes an idempotent command to the leader's socket now, and resends it until it is committed. */
  sendUnsequenced(spec: UnsequencedSpec): void {
    // A handler is about to start and may block the event loop, so earlier calls must not wait for the iteration's end.
    if (this.#batcher.close()) this.trySend();
    this.#unsequenced.send(spec);
    this.flush();
  }

  /** Writes the commands that were sent so far to the leader's socket, instead of at the end of the loop iteration. */
  flush(): void {
    this.#pipeline.route.leader?.flush();
  }

  beginSession(session: number): void {
    this.#pipeline.sessionId = session;
    this.wake();
  }

  /**
   * Handles the end of the session. Calls that definitely did not run continue in order in the next session, unless an
   * earlier call may have run. Calls with `spansSessions` always continue. All other calls fail.
   */
  endSession(message: string): void {
    this.#batcher.close();
    const numbered = this.#batcher.unpack(this.#pipeline.window.clear());
    const waiting = this.#batcher.unpack(this.#pipeline.sendQueue.clear());
    const isAnyInDoubt = numbered.some((call) => !call.isSettled && !call.isInternal && !call.isDefinite);
    const carriedOver = new Set(
      [...numbered, ...waiting].filter((call) => call.spansSessions || (!isAnyInDoubt && call.canChangeSession)),
    );
    this.#failAndReset(
      [...numbered, ...waiting].filter((call) => !carriedOver.has(call)),
      'SESSION_EXPIRED',
      message,
    );
    for (const call of carriedOver) {
      call.resetForNextSession();
      this.#pipeline.sendQueue.push(call);
    }
  }

  /** Fails every call because no session follows. An error is definite if its command certainly did not run. */
  failAll(code: ErrorCode, message: string): void {
    this.#batcher.close();
    const calls = [...this.#pipeline.sendQueue.clear(), ...this.#pipeline.window.clear()];
    this.#failAndReset(this.#batcher.unpack(calls), code, message);
  }

  #failAndReset(failed: readonly Call[], code: ErrorCode, message: string): void {
    const calls = [...failed, ...this.#pipeline.pendingBySequence.values()];
    this.#pipeline.reset();
    this.#unconfirmed.clear();
    this.#unsequenced.clear();
    this.#idleConfirmation.clear();
    this.#withheldDeliveries.clear();
    this.#deferredWrites.clear();
    this.#confirmedUpTo = 0;
    for (const call of calls) {
      call.reject(callError(code, call, message, withheldDetails(call)));
      this.#timers.clear(call);
      call.finish();
    }
  }

  /** Fails all unsent calls, because the cluster has rejected the request to open a session. */
  rejectUnsent(error: ConcordError): void {
    for (const call of this.#batcher.unpack(this.#pipeline.sendQueue.clear())) {
      this.#timers.clear(call);
      call.reject(error);
      call.finish();
    }
  }

  /**
   * Abandons each call that is in a wait queue or would acquire a message, lock or permit. Other calls continue, and
   * so do deferred writes. Returns true if a caller was still waiting for an abandoned call.
   */
  abandonAcquisitions(reason: AbandonReason): boolean {
    this.#flushBatch();
    let hasCaller = false;
    for (const call of this.#listCalls()) {
      if (call === undefined || !(call.releasesLateResult || call.stage === 'pending')) continue;
      if (this.#deferredWrites.has(call)) continue;
      hasCaller ||= !call.isSettled && !call.isInternal;
      this.abandon(call, reason);
    }
    return hasCaller;
  }

  /** Fails the application's calls that are far from their timeout, because the cluster refuses the client. */
  failLongWaits({ code, message, details }: ConcordError): void {
    const horizon_ms = this.#timers.now() + LONG_WAIT_MS;
    this.#failCalls((call) => call.at_ms > horizon_ms && call.at_ms < Number.POSITIVE_INFINITY, code, message, details);
  }

  /** Fails the application's calls that began by `time_ms`, when the client closed. Returns true if any did. */
  failCallsUpTo(time_ms: number): boolean {
    return this.#failCalls((call) => !call.isInternal && call.started_ms <= time_ms, 'CLOSED', 'the client was closed');
  }

  /** A `mustRun` command continues without its caller. */
  #failCalls(shouldFail: (call: Call) => boolean, code: ErrorCode, message: string, details?: ErrorDetails): boolean {
    let hasFailedCall = false;
    for (const call of this.#listCalls().flatMap((item) => (item instanceof BatchCall ? item.members : (item ?? [])))) {
      if (call.isSettled || !shouldFail(call)) continue;
      call.reject(callError(code, call, message, details));
      this.abandon(call, 'CANCELLED');
      hasFailedCall = true;
    }
    return hasFailedCall;
  }

  #listCalls(): (Call | undefined)[] {
    const { sendQueue, window, pendingBySequence } = this.#pipeline;
    const numbered = Array.from({ length: window.next - window.first }, (_, i) => window.at(window.first + i));
    return [...sendQueue.toArray(), ...numbered, ...pendingBySequence.values()];
  }

  visitBudgets(visit: BudgetVisitor): void {
    this.#pipeline.visitBudgets(visit);
  }

  /** Ends the backoff and resends immediately, because the cause of the rejections may be gone. */
  skipBackoff(): void {
    this.#pipeline.route.cancelBackoff();
    this.#pipeline.sendReady();
  }

  /** Resumes sending after a leader, a link or the session may have changed. */
  wake(): void {
    if (this.#withheldDeliveries.size > 0 && this.#session.hasValidLease())
      for (const deliver of [...this.#withheldDeliveries.values()]) deliver();
    this.#pipeline.wake();
    this.#unsequenced.resend();
  }

  /** Handles the outcome of a pending command. The outcome can be a duplicate. */
  onOutcome(outcome: MessageOf<'outcome'>, link: Link): void {
    if (outcome.session !== this.#pipeline.sessionId) return;
    const call = this.#pipeline.pendingBySequence.get(outcome.lane) ?? this.#pipeline.window.at(outcome.lane);
    if (call === undefined) {
      const { window } = this.#pipeline;
      const sequence = isMemberSequence(outcome.lane) ? toBatchSequence(outcome.lane) : outcome.lane;
      const unansweredBatch = window.at(sequence);
      // The command asks for its outcome again after the batch's response, so the Raft group must keep the outcome.
      if (unansweredBatch !== undefined) unansweredBatch.markInDoubt();
      else if (sequence < window.next) this.#unconfirmed.add(outcome.lane);
      return;
    }
    // Ignore the delivery to an abandoned call, because the `lane.void` command in flight will requeue the message.
    if (call.isVoided && call.reservesMessages && outcome.ok) return;
    this.#pipeline.abandonAttempt(call);
    call.markInDoubt();
    call.tracer?.recordOutcome(call.hop, outcome);
    this.#onExecuted(call, outcome, link);
    this.#pipeline.sendReady();
  }

  onWakeup({ session, lane, others }: MessageOf<'wakeup'>): void {
    if (session === this.#pipeline.sessionId) this.#pipeline.pendingBySequence.get(lane)?.onWakeup?.(others);
  }

  *listWaits(): Iterable<Wait> {
    const { pendingBySequence, route, sessionId: session } = this.#pipeline;
    const { leader: link } = route;
    if (link === undefined) return;
    for (const [id, call] of pendingBySequence) {
      const { lastAttempt } = call;
      const isUnchanged = () =>
        route.isStillLeader(link) && call.lastAttempt === lastAttempt && this.#awaitsOutcome(call);
      yield { link, group: this.group, session, type: 'command', id, isUnchanged };
    }
  }

  /** True if only a pushed outcome, or the call's timeout, can advance the call. */
  #awaitsOutcome(call: Call): boolean {
    if (call.stage !== 'pending' || call.isInFlight) return false;
    return !this.#pipeline.isResendDue(call) && !this.#withheldDeliveries.has(call);
  }

  /**
   * Confirms received results. Resolves when all commands have responses and all deferred writes have outcomes, or if
   * the Raft group is unreachable.
   */
  drain(): Promise<void> {
    if (this.#batcher.close()) this.trySend();
    const { route, sessionId, sendQueue, window } = this.#pipeline;
    const hasCalls = !window.isEmpty || sendQueue.size > 0;
    const isReachable = hasCalls
      ? this.#links.firstAvailable() !== undefined
      : sessionId > 0 && route.leader !== undefined;
    if (!isReachable) return Promise.resolve();
    return new Promise((resolve) => this.#unconfirmed.flush(hasCalls, () => this.#deferredWrites.whenEmpty(resolve)));
  }

  onResponse(call: Call, response: NodeResponse, link: Link): void {
    call.tracer?.recordResponse(call.hop, response);
    this.#pipeline.clearBarrier(call);
    if (response.kind === 'reply' || response.kind === 'pending') {
      this.#confirmedUpTo = Math.max(this.#confirmedUpTo, call.confirmedUpTo);
      this.#pipeline.recordResponseTime(call);
    }
    switch (response.kind) {
      case 'reply':
        this.#onExecuted(call, response, link);
        break;
      case 'pending':
        this.#onPending(call, response, link);
        break;
      case 'failure':
        this.#onFailure(call, errorFromFailure(response), link);
        break;
      case 'answer':
        this.onLost(call);
        this.#pipeline.route.backOff();
        break;
      default:
        response satisfies never;
    }
    this.#pipeline.sendReady();
  }

  #recordReplySize({ operation, sequence, reservesMessages }: Call, { result }: MessageOf<'reply'>): void {
    // A delivery stays in its queue, and is not cached.
    if (reservesMessages) return;
    const { responses } = this.#pipeline.window;
    responses.onReply(operation, result.length);
    if (responses.needsConfirmation) this.#unconfirmed.addDelivery(sequence);
  }

  onLost(call: Call): void {
    call.tracer?.recordLoss(call.hop);
    call.markInDoubt();
    this.#pipeline.clearBarrier(call);
    this.#pipeline.scheduleResend(call);
  }

  abandon(call: Call, reason: AbandonReason): void {
    if (call.isResolving) return;
    this.#timers.clear(call);
    this.#withheldDeliveries.delete(call);
    if (!call.isSettled) {
      // While no session is open, every call is waiting for the coordination group, which opens sessions.
      const blocker =
        this.#links.sendBlockerFor(this.#pipeline.sessionId === 0 ? COORDINATION_GROUP : this.group) ??
        this.#pipeline.overloadBlockerFor(call) ??
        this.#links.refusalBlockerFor(this.group) ??
        this.#links.separationBlockerFor(this.group);
      call.reject(abandonedCallError(call, reason, this.#timers.now() - call.started_ms, blocker));
    }
    if (call.mustRun && reason !== 'CLOSED') return;
    switch (call.stage) {
      case 'waiting':
        this.#pipeline.sendQueue.drop(call);
        return;
      case 'batched':
        if (call.batch === undefined) call.finish();
        else if (call.batch.withdraw(call)) this.abandon(call.batch, reason);
        return;
      case 'numbered':
      case 'pending':
        this.#pipeline.voidCall(call);
        break;
      case 'done':
        return;
      default:
        call.stage satisfies never;
    }
    this.#pipeline.sendReady();
  }

  #enqueue(spec: CommandSpec, timeout_ms: number, options: { node: string; isInternal: boolean }): Call {
    const call = new Call(this, spec, this.#timers.now(), options);
    if (timeout_ms !== Number.POSITIVE_INFINITY) this.#timers.set(call, timeout_ms, call.started_ms);
    if (this.#batcher.tryAdd(call, spec)) return call;
    this.#batcher.close();
    this.#pipeline.sendQueue.push(call);
    return call;
  }

  trySend(tracer?: HopTracer): void {
    if (this.#pipeline.sessionId === 0) this.#session.ensureOpen(tracer);
    else this.#pipeline.sendReady();
  }

  /** Handles a reply or a pending command's outcome: either the command ran, or the state machine rejected it. */
  #onExecuted(call: Call, reply: MessageOf<'reply'> | MessageOf<'outcome'>, link: Link): void {
    const { node } = link;
    const { term, index } = reply;
    const value = decodeReply(reply, node);
    const isRejected = value instanceof ConcordError;
    if (isRejected && isSequenceUnused(value.code)) {
      this.#onFailure(call, value, link);
      return;
    }
    const now_ms = this.#timers.now();
    // The outcome of a batch's pending command is always confirmed explicitly.
    if (reply.kind === 'reply' && !isMemberSequence(call.sequence)) {
      this.#recordReplySize(call, reply);
      if (isRejected || mayHaveUserData(call.operation, value)) this.#idleConfirmation.onReply(call.sequence, now_ms);
    }
    if (call instanceof BatchCall && !isRejected) this.#adoptPendingMembers(call, value, link);
    this.#pipeline.recordSuccess(call, link, term);
    // Recording the success may have revealed a new leader and resent all calls, including this one. Abandon that
    // attempt, because a late rejection of it would free a sequence number that is already used. The extra attempt does
    // not put the call in doubt, because the Raft group deduplicates it.
    call.forgetAttempt();
    this.#pipeline.clearBarrier(call);
    const hasMessages = call.reservesMessages && !isRejected && !isEmptyResult(value);
    if (hasMessages && call.isVoided) {
      // This response belongs to the original command. The `lane.void` after it must still requeue the message.
      this.#pipeline.scheduleRepeat(call);
      return;
    }
    const response = { value, node, group: this.group, term, index, ms: now_ms - call.started_ms };
    if (hasMessages) {
      this.#onMessagesReserved(call, response);
      return;
    }
    // A worker's next command follows its empty wait immediately, and the leader logs both in one entry.
    const isEmptyWait =
      call.stage === 'pending' && traitsOf(call.operation).isWorkLoop === true && isEmptyResult(value);
    this.#complete(call, isEmptyWait);
    if (isEmptyWait) this.#unsequenced.send(buildConfirmation([call.sequence]));
    if (!isRejected) {
      call.resolve(response);
    } else if (value.code === 'VOID' && call.rejection !== undefined) {
      // The `lane.void` consumed the sequence number, so the original command did not run.
      const { code, message, details } = call.rejection;
      call.reject(new ConcordError(code, message, { definite: true, details }));
    } else {
      call.reject(value);
    }
    call.finish();
  }

  /**
   * Passes reserved messages to the caller only if no other worker can have them. Messages that need an ack are
   * confirmed first, and are requested again if no confirmation can be sent. A dequeue is final, so it requires a valid
   * session lease.
   */
  #onMessagesReserved(call: Call, response: CallResponse): void {
    if (call.confirmsEagerly) {
      if (this.#canConfirmNow(call)) this.#deliver(call, response);
      else {
        this.#pipeline.scheduleRepeat(call);
        // Without a backoff, the command would repeat in a tight loop until the confirmation can be sent.
        this.#pipeline.route.backOff();
      }
      return;
    }
    if (this.#session.hasValidLease()) {
      this.#deliver(call, response);
      return;
    }
    call.markInDoubt();
    call.withheldMessage ??= call.peekResult(response);
    this.#withheldDeliveries.set(call, () => this.#deliver(call, response));
    // `canSend` is called for its side effect: it asks the cluster whether the session is still alive.
    this.#session.canSend();
  }

  /** Resolves the call with its message. If the caller does not get the message, it is requeued. */
  #deliver(call: Call, response: CallResponse): void {
    this.#withheldDeliveries.delete(call);
    const isDelivered = call.resolve(response);
    const { stage } = call;
    // The application may have ended the session when it received the message.
    if (stage === 'done') return;
    if (!isDelivered) {
      this.#timers.clear(call);
      this.#pipeline.voidCall(call);
      return;
    }
    const hasWaited = stage === 'pending' || call.isInDoubt;
    this.#complete(call, call.confirmsEagerly);
    if (call.confirmsEagerly) this.#confirmNow(call, hasWaited);
    else this.#unconfirmed.addDelivery(call.sequence);
    call.finish();
  }

  /**
   * An unsequenced confirmation does not wait for a backoff. Repeating its command instead would log the results in it
   * again, which can sustain the overload that has caused the backoff.
   */
  #canConfirmNow({ operation }: Call): boolean {
    return traitsOf(operation).isWorkLoop ? this.#pipeline.canSendAfterBackoff : this.#pipeline.canSendNow;
  }

  #confirmNow({ operation, sequence }: Call, hasWaited: boolean): void {
    // Any command confirms the responses up to `confirmedUpTo`, except those of commands that had to wait.
    const sequences = hasWaited || sequence > this.#pipeline.window.confirmedUpTo ? [sequence] : [];
    // A Raft group that has run `queue.work` also supports unsequenced commands.
    if (traitsOf(operation).isWorkLoop) this.sendUnsequenced(buildConfirmation(sequences));
    else {
      this.#unconfirmed.confirmNow(sequences);
      this.flush();
    }
  }

  #onPending(call: Call, response: MessageOf<'pending'>, link: Link): void {
    if (call.stage === 'numbered') {
      this.#pipeline.markPending(call);
      this.#deferredWrites.onPending(call);
      call.body = toOwned(call.body);
    } else if (call.isVoided) {
      this.#pipeline.route.backOff();
    }
    if (call.isVoided) this.#pipeline.scheduleResend(call);
    this.#pipeline.recordSuccess(call, link, response.term);
    this.#reportWait(call, link);
  }

  /** From here on, each write of a batch that waits for its key is like a pending command that was sent alone. */
  #adoptPendingMembers(batch: BatchCall, result: unknown, link: Link): void {
    for (const [sequence, member] of batch.takePendingMembers(result)) {
      const call = member ?? new Call(this, CANCELLED_MEMBER, this.#timers.now(), { node: '', isInternal: true });
      call.body = toOwned(call.body);
      this.#pipeline.addPendingMember(call, sequence, batch);
      this.#deferredWrites.onPending(call);
      if (member === undefined) this.#pipeline.voidCall(call);
      else this.#reportWait(call, link);
    }
  }

  #reportWait(call: Call, link: Link): void {
    call.onPending?.();
    const { onCommandWait } = this.#session;
    if (onCommandWait === undefined || traitsOf(call.operation).isHousekeeping) return;
    const wait = {
      link,
      group: this.group,
      session: this.#pipeline.sessionId,
      type: 'command',
      id: call.sequence,
    } as const;
    onCommandWait(() => awaitPushes(wait).then(() => call.stage === 'pending' && !call.isSettled));
  }

  #onFailure(call: Call, error: ConcordError, link: Link): void {
    // After a session ends, a node cannot know whether an earlier attempt ran, but the lane has tracked every attempt.
    if (!error.definite && error.code !== 'SESSION_EXPIRED') call.markInDoubt();
    switch (this.#batcher.shouldResend(call, error) ? 'again' : retryActionFor(error.code)) {
      case 'ended':
        this.#pipeline.scheduleResend(call);
        this.#session.markEnded(this.#pipeline.sessionId);
        return;
      case 'forgotten':
        this.#complete(call);
        call.reject(error);
        call.finish();
        return;
      case 'elsewhere':
        this.#links.recordRedirect(this.group, link, error);
        call.node = '';
        if (!this.#session.followsRedirects && !call.isSentInternally) {
          this.#rejectCall(call, error);
          return;
        }
        this.#pipeline.scheduleResend(call);
        if (this.#links.leaderLink(this.group) !== undefined) this.#pipeline.route.scheduleRetry();
        else if (error.code === 'MOVED') this.#pipeline.route.probeNextNode();
        else this.#pipeline.route.backOff();
        return;
      case 'again':
        this.#pipeline.recordRefusal(call);
        this.#pipeline.scheduleResend(call);
        if (error.code === 'LANE_GAP') this.#pipeline.route.scheduleRetry();
        else this.#pipeline.route.backOff();
        return;
      case 'answer':
        this.#rejectCall(call, error);
        return;
    }
  }

  /**
   * Fails the call, immediately if the command definitely did not run. Its sequence number is reused if it is the
   * latest and certainly unused; otherwise a `lane.void` consumes it. A rejected `lane.void` is retried instead, and so
   * is a `mustRun` command unless the rejection is permanent.
   */
  #rejectCall(call: Call, error: ConcordError): void {
    this.#pipeline.scheduleResend(call);
    if (call.isVoided || (call.mustRun && !isPermanentError(error.code))) {
      this.#pipeline.route.backOff();
      return;
    }
    if (!call.isDefinite) {
      call.rejection = error;
      call.convertToNoop();
      return;
    }
    this.#timers.clear(call);
    call.reject(error);
    if (call.stage === 'waiting') this.#pipeline.sendQueue.drop(call);
    else if (this.#pipeline.window.retract(call)) call.finish();
    else call.convertToNoop();
  }

  /** `confirmsNow` is true if the caller sends the response's confirmation itself. */
  #complete(call: Call, confirmsNow = false): void {
    if (call.stage === 'pending') this.#pipeline.pendingBySequence.delete(call.sequence);
    else this.#pipeline.window.remove(call);
    this.#deferredWrites.delete(call);
    // If the call waited or lost a response, the Raft group may keep its outcome until the client confirms receipt.
    if ((call.stage === 'pending' || call.isInDoubt) && !confirmsNow) this.#unconfirmed.add(call.sequence);
    call.markDone();
    this.#timers.clear(call);
  }
}

function mayHaveUserData(operation: number, result: unknown): boolean {
  // The results of a batch of writes are numbers, but its errors can contain values.
  const data = operation === KEY_BATCH.operation && Array.isArray(result) ? result[1] : result;
  return canReturnUserData(operation) && !isEmptyResult(data);
}

/** True for the result of `queue.take` or `queue.consume` on an empty queue, and for the time that `bullmq.work` returns. */
function isEmptyResult(value: unknown): boolean {
  return value === null || typeof value === 'number' || (Array.isArray(value) && value.length === 0);
}
