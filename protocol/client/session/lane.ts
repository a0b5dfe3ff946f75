/**
 * The lane of a session in one group: what becomes of each command that the pipeline sends, and what the caller is told. A command that is sent again keeps
 * its number, and the group answers a repeated number from its record. So each command runs once or not at all, whatever happens on the way.
 */
import type { TimerHeap } from '../../alarms.js';
import { ConcordError, type ErrorCode } from '../../errors.js';
import { COORDINATION_GROUP } from '../../groups.js';
import type { MessageOf } from '../../messages.js';
import { hashedPart } from '../../shards.js';
import type { Link, NodeResponse } from '../links/link.js';
import type { LinkPool } from '../links/links.js';
import { cancelledError } from './abort.js';
import type { ResolvedOptions } from './arguments.js';
import { UnconfirmedOutcomes } from './arrivals.js';
import { type AbandonReason, Call, type CallOwner, type CommandSpec } from './call.js';
import { abandonedCallError, formatCallError, withheldDetails } from './ending.js';
import type { HopTracer } from './hops.js';
import { CommandPipeline } from './pipeline.js';
import type { Session } from './session.js';
import { decodeReply, errorFromFailure, isPermanent, isSequenceUnused, retryActionFor } from './treatment.js';
import type { CallResponse } from './types.js';

/** Commands that are pending in one lane. */
const PENDING_COMMANDS_MAX = 16_384;

/** A lane. It lives as long as the client; each session starts its numbers anew. */
export class Lane implements CallOwner {
  readonly group: string;
  readonly #session: Session;
  readonly #links: LinkPool;
  readonly #timers: TimerHeap;
  readonly #pipeline: CommandPipeline;
  readonly #outcomes: UnconfirmedOutcomes;
  /** The group has been told that every number up to this one is answered. */
  #confirmedUpTo = 0;
  /** Submits what gathers for one command. */
  #submitBatch: (() => void) | undefined;
  /** The queue that `#gathered` is for. */
  #batchQueue = '';
  /** The listeners of `beforeNext`, by the hashed part of their queue's name. */
  readonly #nextCommandListeners = new Map<string, Set<() => void>>();
  /** Calls that were lent a message while nobody could be sure of the session: somebody else may have the message by now. */
  readonly #withheld = new Map<Call, () => void>();

  constructor(group: string, session: Session) {
    this.group = group;
    this.#session = session;
    this.#links = session.queries.links;
    this.#timers = session.queries.timers;
    this.#pipeline = new CommandPipeline(group, session, (call, error) => this.#rejectCall(call, error));
    this.#outcomes = new UnconfirmedOutcomes(this.#timers, {
      submit: (spec, onDone) => this.submitInternal(spec, Number.POSITIVE_INFINITY, onDone),
      confirmationOf: (sequence) =>
        sequence <= this.#confirmedUpTo ? 'yes' : this.#pipeline.window.isEmpty ? 'no' : 'soon',
    });
  }

  /** How many calls have not been sent. While no session is open these are all calls. */
  get unsentCount(): number {
    return this.#pipeline.sendQueue.size;
  }

  /**
   * Runs `task` exactly once, after all tasks that were submitted before. Rejects with OVERLOADED when too many wait. Steadfast tasks are always taken:
   * services bound how many there are.
   */
  submit(spec: CommandSpec, { timeout_ms, signal, node }: ResolvedOptions): Promise<unknown> {
    this.#flushBatch();
    this.#notifyNextCommand(spec.name);
    const canReject = spec.mustRun !== true;
    if (canReject && signal?.aborted === true)
      return Promise.reject(cancelledError('the call was cancelled before it was sent'));
    if (
      canReject &&
      (this.#pipeline.sendQueue.isFull(spec.body.length) || this.#pipeline.pending.size >= PENDING_COMMANDS_MAX)
    )
      return Promise.reject(
        new ConcordError('OVERLOADED', `this client has too many pending commands for Raft group ${this.group}`),
      );
    const call = this.#enqueue(spec, timeout_ms, { node, isInternal: false });
    const promise = call.createPromise(signal);
    this.#trySend(spec.tracer);
    return promise;
  }

  /** Several calls of a program are to be one command. `submit` is called once the program waits for something, or before the next command of this lane. */
  startBatch(queue: string, submit: () => void): void {
    this.#flushBatch();
    this.#notifyNextCommand(queue);
    this.#submitBatch = submit;
    this.#batchQueue = queue;
    queueMicrotask(() => this.#flushBatch());
  }

  /**
   * Reserves the present position in the order of a queue's commands: calls `listener` once, before the next command to
   * that queue or to one with the same part in braces. Returns a function that cancels the reservation.
   */
  beforeNextCommand(queue: string, listener: () => void): () => void {
    const shardKey = hashedPart(queue);
    if (this.#submitBatch !== undefined && hashedPart(this.#batchQueue) === shardKey) this.#flushBatch();
    const listeners = this.#nextCommandListeners.get(shardKey) ?? new Set();
    this.#nextCommandListeners.set(shardKey, listeners.add(listener));
    return () => {
      if (listeners.delete(listener) && listeners.size === 0) this.#nextCommandListeners.delete(shardKey);
    };
  }

  #notifyNextCommand(queue: string): void {
    if (this.#nextCommandListeners.size === 0) return;
    const shardKey = hashedPart(queue);
    const listeners = this.#nextCommandListeners.get(shardKey);
    if (listeners === undefined) return;
    this.#nextCommandListeners.delete(shardKey);
    const due = [...listeners];
    listeners.clear();
    for (const listener of due) listener();
  }

  #flushBatch(): void {
    const submit = this.#submitBatch;
    this.#submitBatch = undefined;
    submit?.();
  }

  /** Runs a task of the library itself, which follows redirects whatever the program chose. `ended` hears whether it was executed. */
  submitInternal(
    spec: CommandSpec,
    timeout_ms: number,
    onDone: (executed: boolean, error?: ConcordError) => void,
  ): void {
    const call = this.#enqueue(spec, timeout_ms, { node: '', isInternal: true });
    call.setCallbacks(
      () => onDone(true),
      // No code of the program runs in such a task, so nothing else can be thrown.
      (error) => onDone(false, error as ConcordError),
    );
    this.#trySend();
  }

  /** A session is open: sends the calls that wait. */
  beginSession(session: number): void {
    this.#pipeline.sessionId = session;
    this.wake();
  }

  /**
   * The session has ended. Calls that have surely not run go on in the next session, in their order, unless a call before them may have run. All other
   * calls fail.
   */
  endSession(message: string): void {
    const numbered = this.#pipeline.window.clear();
    const waiting = this.#pipeline.sendQueue.clear();
    const isAnyInDoubt = numbered.some((call) => !call.isSettled && !call.isInternal && !call.isDefinite);
    const carriedOver = new Set(
      [...numbered, ...waiting].filter((call) => call.spansSessions || (!isAnyInDoubt && call.canChangeSession)),
    );
    this.#fail(
      [...numbered, ...waiting].filter((call) => !carriedOver.has(call)),
      'SESSION_EXPIRED',
      message,
    );
    for (const call of carriedOver) {
      call.resetForNextSession();
      this.#pipeline.sendQueue.push(call);
    }
  }

  /** No session follows: every call fails. The errors are definite where the command has surely not run. */
  failAll(code: ErrorCode, message: string): void {
    this.#fail([...this.#pipeline.sendQueue.clear(), ...this.#pipeline.window.clear()], code, message);
  }

  /** These calls fail, and all pending ones. The lane begins anew. */
  #fail(failed: readonly Call[], code: ErrorCode, message: string): void {
    const calls = [...failed, ...this.#pipeline.pending.values()];
    this.#pipeline.reset();
    this.#outcomes.clear();
    this.#withheld.clear();
    this.#confirmedUpTo = 0;
    for (const call of calls) {
      call.reject(
        new ConcordError(code, formatCallError(call, message), {
          definite: call.isDefinite,
          details: withheldDetails(call),
        }),
      );
      if (call.correlation !== 0) call.link?.forget(call.correlation);
      call.correlation = 0;
      this.#timers.clear(call);
      call.finish();
    }
  }

  /** The cluster refuses to open a session: calls that wait for one fail. */
  rejectUnsent(error: ConcordError): void {
    for (const call of this.#pipeline.sendQueue.clear()) {
      this.#timers.clear(call);
      call.reject(error);
      call.finish();
    }
  }

  /** Gives up every call that waits in a line of the cluster, or that would give its caller something. The others go on until they are answered. */
  abandonAcquisitions(reason: AbandonReason): void {
    this.#flushBatch();
    const { sendQueue, window, pending } = this.#pipeline;
    const numbered = Array.from({ length: window.next - window.first }, (_, i) => window.at(window.first + i));
    for (const call of [...sendQueue.toArray(), ...numbered, ...pending.values()])
      if (call !== undefined && (call.releasesLateResult || call.stage === 'pending')) this.abandon(call, reason);
  }

  /** Ends a pause after refusals: what they were about may be over. */
  skipBackoff(): void {
    this.#pipeline.route.cancelBackoff();
    this.#pipeline.sendReady();
  }

  /** A leader, a link or the session may have changed. */
  wake(): void {
    if (this.#withheld.size > 0 && this.#session.hasValidLease())
      for (const deliver of [...this.#withheld.values()]) deliver();
    this.#pipeline.wake();
  }

  /** The outcome of a pending command, for the first time or again. */
  onOutcome(outcome: MessageOf<'outcome'>, link: Link): void {
    if (outcome.session !== this.#pipeline.sessionId) return;
    const call = this.#pipeline.pending.get(outcome.lane) ?? this.#pipeline.window.at(outcome.lane);
    if (call === undefined) {
      if (outcome.lane < this.#pipeline.window.next) this.#outcomes.add(outcome.lane);
      return;
    }
    // The `lane.void` that is on its way gives back the message.
    if (call.isVoided && call.reservesMessages && outcome.ok) return;
    this.#pipeline.abandonAttempt(call);
    call.isInDoubt = true;
    call.tracer?.recordOutcome(call.hop, outcome);
    this.#onExecuted(call, outcome, link);
    this.#pipeline.sendReady();
  }

  /** Confirms what callers have received. Resolves when the group has answered this and all commands before, or when it cannot be reached. */
  drain(): Promise<void> {
    const { route, sessionId, sendQueue, window } = this.#pipeline;
    const hasCalls = !window.isEmpty || sendQueue.size > 0;
    const isReachable = hasCalls
      ? this.#links.firstAvailable() !== undefined
      : sessionId > 0 && route.leader !== undefined;
    return isReachable ? new Promise((resolve) => this.#outcomes.flush(hasCalls, resolve)) : Promise.resolve();
  }

  onResponse(call: Call, response: NodeResponse, link: Link): void {
    call.tracer?.recordResponse(call.hop, response);
    this.#pipeline.clearBarrier(call);
    if (response.kind === 'reply' || response.kind === 'pending')
      this.#confirmedUpTo = Math.max(this.#confirmedUpTo, call.confirmedUpTo);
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

  onLost(call: Call): void {
    call.tracer?.recordLoss(call.hop);
    call.isInDoubt = true;
    this.#pipeline.clearBarrier(call);
    this.#pipeline.scheduleResend(call);
  }

  abandon(call: Call, reason: AbandonReason): void {
    this.#timers.clear(call);
    this.#withheld.delete(call);
    if (!call.isSettled) {
      // While no session is open, everything waits for the group that opens sessions.
      const blocker = this.#links.sendBlockerFor(this.#pipeline.sessionId === 0 ? COORDINATION_GROUP : this.group);
      call.reject(abandonedCallError(call, reason, this.#timers.now() - call.started_ms, blocker));
    }
    if (call.mustRun && reason !== 'CLOSED') return;
    switch (call.stage) {
      case 'waiting':
        this.#pipeline.sendQueue.drop(call);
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
    this.#pipeline.sendQueue.push(call);
    return call;
  }

  #trySend(tracer?: HopTracer): void {
    if (this.#pipeline.sessionId === 0) this.#session.ensureOpen(tracer);
    else this.#pipeline.sendReady();
  }

  /** A reply, or the outcome of a pending command: the command ran, or the state machine refused it. */
  #onExecuted(call: Call, reply: MessageOf<'reply'> | MessageOf<'outcome'>, link: Link): void {
    const { node } = link;
    const { term, index } = reply;
    const value = decodeReply(reply, node);
    if (value instanceof ConcordError && isSequenceUnused(value.code)) {
      this.#onFailure(call, value, link);
      return;
    }
    this.#pipeline.route.recordSuccess(link, term);
    // That may have been the first news of a leader, for which all calls are sent again, also this one. An answer to that attempt would come when the call is
    // done, and a refusal would free a number that is used. It leaves no doubt: the group answers it from its record.
    const { isInDoubt } = call;
    this.#pipeline.abandonAttempt(call);
    call.isInDoubt = isInDoubt;
    const hasMessages = call.reservesMessages && !(value instanceof ConcordError) && !isEmptyResult(value);
    if (hasMessages && call.isVoided) {
      // This answers the command and not the `lane.void` after it, which has yet to give the message back.
      this.#pipeline.scheduleResend(call);
      return;
    }
    const response = { value, node, group: this.group, term, index, ms: this.#timers.now() - call.started_ms };
    if (hasMessages) {
      this.#onMessagesReserved(call, response);
      return;
    }
    this.#complete(call);
    if (!(value instanceof ConcordError)) {
      call.resolve(response);
    } else if (value.code === 'VOID' && call.rejection !== undefined) {
      // The number is used up by the `lane.void`: so the command did not run.
      const { code, message, details } = call.rejection;
      call.reject(new ConcordError(code, message, { definite: true, details }));
    } else {
      call.reject(value);
    }
    call.finish();
  }

  /**
   * Gives the caller what is lent, if nobody else can have it. Messages that a program acknowledges are confirmed first: while no confirmation can be sent,
   * they count as not received, and are asked for again. Messages of a dequeue are the caller's for good, so the session has to be sure.
   */
  #onMessagesReserved(call: Call, response: CallResponse): void {
    if (call.confirmsEagerly) {
      if (this.#pipeline.canSendNow) this.#deliver(call, response);
      else this.#pipeline.scheduleResend(call);
      return;
    }
    if (this.#session.hasValidLease()) {
      this.#deliver(call, response);
      return;
    }
    call.isInDoubt = true;
    call.withheldMessage ??= call.peekResult(response);
    this.#withheld.set(call, () => this.#deliver(call, response));
    // Has the cluster asked whether the session lives.
    this.#session.canSend();
  }

  /** Gives the caller the message. If the caller does not take it, it goes back. */
  #deliver(call: Call, response: CallResponse): void {
    this.#withheld.delete(call);
    const { stage } = call;
    // The program may close the client when it gets the message: this call is done then.
    call.stage = 'done';
    const isDelivered = call.resolve(response);
    call.stage = stage;
    if (!isDelivered) {
      this.#timers.clear(call);
      this.#pipeline.voidCall(call);
      return;
    }
    const hasWaited = stage === 'pending' || call.isInDoubt;
    this.#complete(call);
    if (call.confirmsEagerly) {
      this.#outcomes.confirmNow(call.sequence, !hasWaited && call.sequence <= this.#pipeline.window.confirmedUpTo);
      this.#pipeline.route.leader?.flush();
    } else this.#outcomes.addDelivery(call.sequence);
    call.finish();
  }

  #onPending(call: Call, response: MessageOf<'pending'>, link: Link): void {
    if (call.stage === 'numbered') {
      this.#pipeline.window.remove(call);
      call.stage = 'pending';
      this.#pipeline.pending.set(call.sequence, call);
    } else if (call.isVoided) {
      this.#pipeline.route.backOff();
    }
    if (call.isVoided) this.#pipeline.scheduleResend(call);
    this.#pipeline.route.recordSuccess(link, response.term);
  }

  #onFailure(call: Call, error: ConcordError, link: Link): void {
    // After the end of the session a node cannot know whether an earlier attempt has run. This lane knows of each attempt.
    if (!error.definite && error.code !== 'SESSION_EXPIRED') call.isInDoubt = true;
    switch (retryActionFor(error.code)) {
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
        if (!this.#session.follow && !call.isLibraryOwned) {
          this.#rejectCall(call, error);
          return;
        }
        this.#pipeline.scheduleResend(call);
        if (this.#links.leaderLink(this.group) !== undefined) this.#pipeline.route.scheduleRetry();
        else if (error.code === 'MOVED') this.#pipeline.route.probeNextNode();
        else this.#pipeline.route.backOff();
        return;
      case 'again':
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
   * The caller gets `error`: at once if the command has surely not run. The number goes to another command if it was the last one and is surely free;
   * otherwise a `lane.void` uses it up. A `lane.void` itself is sent again, and so is a steadfast command, unless
   * the rejection is permanent.
   */
  #rejectCall(call: Call, error: ConcordError): void {
    this.#pipeline.scheduleResend(call);
    if (call.isVoided || (call.mustRun && !isPermanent(error.code, call.operation))) {
      this.#pipeline.route.backOff();
      return;
    }
    if (!call.isDefinite) {
      call.rejection = error;
      this.#pipeline.window.voidCall(call);
      return;
    }
    this.#timers.clear(call);
    call.reject(error);
    if (call.stage === 'waiting') this.#pipeline.sendQueue.drop(call);
    else if (this.#pipeline.window.retract(call)) call.finish();
    else this.#pipeline.window.voidCall(call);
  }

  /** Nothing more comes for this call. */
  #complete(call: Call): void {
    if (call.stage === 'pending') this.#pipeline.pending.delete(call.sequence);
    else this.#pipeline.window.remove(call);
    // A lost answer may have said that the command is pending. Then this was its outcome, which the group keeps until it is confirmed.
    if ((call.stage === 'pending' || call.isInDoubt) && !call.confirmsEagerly) this.#outcomes.add(call.sequence);
    call.stage = 'done';
    this.#timers.clear(call);
  }
}

/** True for the answer of an empty queue to `queue.take` or `queue.consume`. */
function isEmptyResult(value: unknown): boolean {
  return value === null || (Array.isArray(value) && value.length === 0);
}
