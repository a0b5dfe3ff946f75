/** Pipelines a lane's commands to the leader in sequence order, and resends them after a reconnect or failover. */

import { totalLength } from '../../../encoding/writer.js';
import { ConcordError } from '../../../errors.js';
import { LIMITS } from '../../../limits.js';
import { CallbackTimer, type TimerHeap } from '../../../platform/timer-heap.js';
import type { BudgetVisitor } from '../../../util/budget-visitor.js';
import type { Link } from '../../links/link.js';
import type { SendBlocker } from '../../links/links.js';
import type { Call, CallKind } from '../calls/call.js';
import { callError } from '../calls/call-errors.js';
import type { Session } from '../session.js';
import { BatchPacer } from './batch-pacer.js';
import { FlowWindow } from './flow-window.js';
import { LeaderRoute } from './leader-route.js';
import { SendQueue } from './send-queue.js';
import { SendWindow } from './send-window.js';

/** A lane is overloaded once calls have waited for its windows for this long without a break. */
const OVERLOAD_AFTER_MS = 500;
/** An overloaded lane sends a call only if the call has this multiple of the current latency left. */
const LATENCY_MARGIN = 1.5;
/** If the latency is close to the timeout, the lane sends the calls that have this part of the newest call's time. */
const NEWEST_TIME_FRACTION = 0.9;
/** The window measures the shard's capacity only while it limits the lane, and for this long afterwards. */
const CAPACITY_MEMORY_MS = 10_000;
const OVERLOAD: SendBlocker = {
  code: 'OVERLOADED',
  message: 'this client makes calls faster than the cluster can store them: lower the rate, or raise `timeout_ms`',
  details: {},
};
/** How long the whole lane waits for a response from a node that may not be the leader. */
const LEADER_PROBE_TIMEOUT_MS = 250;

export class CommandPipeline {
  readonly route: LeaderRoute;
  readonly sendQueue = new SendQueue();
  readonly window = new SendWindow();
  readonly pacer: BatchPacer;
  /** Calls that wait in the cluster, for example for a lock, and get their outcome later, by sequence number. */
  readonly pendingBySequence = new Map<number, Call>();
  /** The current session id, or 0 if no session is open, in which case nothing is sent. */
  sessionId = 0;
  readonly #group: string;
  readonly #clientSession: Session;
  readonly #timers: TimerHeap;
  readonly #rejectCall: (call: Call, error: ConcordError) => void;
  /** Calls to resend out of order: pending calls, and the `lane.void` of abandoned calls that may hold a message. */
  readonly #resends = new Set<Call>();
  readonly #flow = new FlowWindow();
  /** Since when the send queue has had calls that wait for a window, or Infinity. */
  #limitedSince_ms = Number.POSITIVE_INFINITY;
  /** True if the link, and not a window, has last held up a call. The flow window is then untested. */
  #isLimitedByLink = false;
  readonly #newestSentByKind = new Map<CallKind, Call>();
  #overloadedAt_ms = Number.NEGATIVE_INFINITY;
  /** When a call was last failed because it was too late. */
  #shedAt_ms = Number.NEGATIVE_INFINITY;
  #nextSequenceToSend = 1;
  /** A call that was sent to a node that may not be the leader. Nothing else is sent until its response arrives. */
  #leaderProbe: Call | undefined;
  readonly #barrierTimer = new CallbackTimer(() => this.#onBarrierTimeout());
  readonly #onDrain = () => this.wake();

  /** `rejectCall` is called for a call that cannot be sent in time, or to the node that its caller chose. */
  constructor(
    group: string,
    session: Session,
    rejectCall: (call: Call, error: ConcordError) => void,
    countUnconfirmed: () => number,
  ) {
    this.pacer = new BatchPacer(() => this.pendingBySequence.size + countUnconfirmed());
    this.#group = group;
    this.#clientSession = session;
    this.#timers = session.queries.timers;
    this.#rejectCall = rejectCall;
    this.route = new LeaderRoute(group, session, () => this.wake());
  }

  /** Resumes sending after a backoff, or after a leader or link may have changed. A new leader gets all calls again. */
  wake(): void {
    if (this.route.refreshLeader()) {
      this.#nextSequenceToSend = this.window.first;
      for (let sequence = this.window.first; sequence < this.window.next; sequence++)
        this.window.at(sequence)?.abandonAttempt();
      for (const call of this.pendingBySequence.values()) this.#resends.add(call);
      this.#leaderProbe = undefined;
    }
    this.sendReady();
  }

  /** Sends as many calls as the window, the link and the session allow. */
  sendReady(): void {
    if (this.sessionId === 0 || this.#leaderProbe !== undefined || this.route.isBackingOff) return;
    if (this.#nextCall() === undefined) return;
    const now_ms = this.#timers.now();
    if (!this.#clientSession.canSend(now_ms)) return;
    for (let call = this.#nextCall(); call !== undefined; call = this.#nextCall()) {
      if (this.#isTooLate(call, now_ms)) {
        this.#shedAt_ms = now_ms;
        this.#rejectCall(call, callError(OVERLOAD.code, { subject: call.subject, isDefinite: true }, OVERLOAD.message));
        continue;
      }
      if (this.pacer.mustSplit(call)) {
        const members = call.unpack(false);
        this.sendQueue.drop(call);
        this.sendQueue.unshift(members);
        continue;
      }
      const link = this.route.chooseLink(call);
      if (link !== undefined) {
        if (!link.admit(this.#group, call.body.length, this.#onDrain)) {
          // The call's turn may have come, and ended, within `admit`.
          if (call.stage !== 'waiting') return;
          this.#isLimitedByLink = true;
          this.#limitedSince_ms = Math.min(this.#limitedSince_ms, now_ms);
          return;
        }
        this.#send(call, link, now_ms);
        if (link === this.route.leader) continue;
        this.#leaderProbe = call;
        this.#timers.set(this.#barrierTimer, LEADER_PROBE_TIMEOUT_MS);
        return;
      }
      if (this.#clientSession.followsRedirects || call.isSentInternally) {
        if (call.tracer !== undefined) call.tracer.leaderlessGroup = this.#group;
        this.route.backOff();
        return;
      }
      if (this.#clientSession.queries.links.isConnectingTo(call.node)) {
        this.route.backOff();
        return;
      }
      const node = call.node || 'any node';
      this.#rejectCall(call, new ConcordError('UNREACHABLE', `no connection to ${node}`));
    }
  }

  get canSendNow(): boolean {
    return !this.route.isBackingOff && this.canSendAfterBackoff;
  }

  get canSendAfterBackoff(): boolean {
    return this.#leaderProbe === undefined && this.route.leader?.isUp === true && this.#clientSession.canSend();
  }

  visitBudgets(visit: BudgetVisitor): void {
    visit('unsent bytes of a lane', this.sendQueue.bytes);
    visit('bytes in flight of a lane', this.#flow.bytesInFlight);
  }

  /** Returns why a call is still unsent, if the cluster has been working on this lane's other commands meanwhile. */
  overloadBlockerFor({ started_ms }: Call): SendBlocker | undefined {
    return this.#isOverloaded && this.#flow.lastResponse_ms > started_ms ? OVERLOAD : undefined;
  }

  /**
   * Estimates how long the unsent calls and further `bytes` would take. Returns 0 unless the lane was overloaded
   * lately.
   */
  estimateBacklog_ms(bytes: number): number {
    const isKnown = this.#timers.now() - this.#overloadedAt_ms < CAPACITY_MEMORY_MS;
    return isKnown ? this.#flow.timeFor(this.sendQueue.bytes + bytes) : 0;
  }

  /** Records that the call's command has run, according to the node at `link`. */
  recordSuccess({ lastAttempt }: Call, link: Link, term: number): void {
    if (lastAttempt !== undefined && this.#flow.isAfterRefusal(lastAttempt)) this.route.resetBackoff();
    this.route.recordSuccess(link, term);
  }

  /**
   * Adapts the window to a response. The outcome of a pending command does not count, because it has waited by design.
   */
  recordResponseTime({ lastAttempt }: Call): void {
    const isLimiting = this.#limitedSince_ms < Number.POSITIVE_INFINITY && !this.#isLimitedByLink;
    if (this.#isOverloaded) this.#overloadedAt_ms = this.#timers.now();
    if (lastAttempt !== undefined) this.#flow.onExecuted(lastAttempt, this.#timers.now(), isLimiting);
  }

  recordRefusal({ lastAttempt }: Call): void {
    if (lastAttempt !== undefined) this.#flow.onRefused(lastAttempt);
  }

  /** Ignores the response to the call's attempt in flight, if there is one, and marks the call as in doubt. */
  abandonAttempt(call: Call): void {
    call.abandonAttempt();
    this.clearBarrier(call);
  }

  /** Moves a call that waits in the cluster out of the window. */
  markPending(call: Call): void {
    this.window.remove(call);
    call.markPending();
    this.pendingBySequence.set(call.sequence, call);
    // A resend that is still due must not be lost: a new leader pushes outcomes only to clients that it has heard from.
    if (call.sequence >= this.#nextSequenceToSend) this.#resends.add(call);
  }

  /** Lets a command of a batch that has run wait in the cluster, under its own sequence number. */
  addPendingMember(call: Call, sequence: number, batch: Call): void {
    call.assignSequence(sequence);
    call.markPending();
    this.pendingBySequence.set(sequence, call);
    // The outcome may have been pushed before the client knew of the wait, or to an earlier connection.
    if (batch.isInDoubt || batch.sequence >= this.#nextSequenceToSend) this.#resends.add(call);
  }

  /** Resends a call that has used its sequence number, so that the later calls need no resend. */
  scheduleRepeat(call: Call): void {
    this.#resends.add(call);
  }

  /** Resends a call that may not have run, and all later ones, because they cannot run without it. */
  scheduleResend(call: Call): void {
    if (call.stage === 'pending') this.#resends.add(call);
    else if (call.stage === 'numbered') this.#nextSequenceToSend = Math.min(this.#nextSequenceToSend, call.sequence);
  }

  /** True if a pending call is about to be sent again. */
  isResendDue(call: Call): boolean {
    return this.#resends.has(call);
  }

  /** Replaces an abandoned call with the no-op command `lane.void`, which consumes its sequence number. */
  voidCall(call: Call): void {
    call.convertToNoop();
    if (call.stage === 'pending') {
      this.#resends.add(call);
      return;
    }
    // The whole lane is blocked until this call gets a response, so resend it now.
    if (this.#leaderProbe === call) {
      this.abandonAttempt(call);
      this.scheduleResend(call);
    } else if (call.reservesMessages) this.#resends.add(call); // Requeue the message without waiting for a response.
  }

  clearBarrier(call: Call): void {
    if (this.#leaderProbe === call) this.#leaderProbe = undefined;
  }

  /** Drops all pending calls and restarts the sequence numbers, after the session has ended. */
  reset(): void {
    this.pendingBySequence.clear();
    this.#resends.clear();
    this.route.cancelBackoff();
    this.sessionId = 0;
    this.#nextSequenceToSend = 1;
    this.#leaderProbe = undefined;
  }

  /** Resends the call that blocks the lane to the leader, because the node that received it did not respond in time. */
  #onBarrierTimeout(): void {
    const call = this.#leaderProbe;
    if (call === undefined) return;
    const node = call.link?.node ?? '';
    this.abandonAttempt(call);
    call.node = '';
    if (this.#clientSession.followsRedirects || call.isSentInternally) this.scheduleResend(call);
    else
      this.#rejectCall(
        call,
        new ConcordError('UNREACHABLE', `no response from ${node} within ${LEADER_PROBE_TIMEOUT_MS} ms`),
      );
    this.sendReady();
  }

  /** Returns the next call to send: out-of-order resends first, then numbered calls in order, then new calls. */
  #nextCall(): Call | undefined {
    for (const call of this.#resends) {
      if (call.stage === 'pending' || (call.stage === 'numbered' && call.sequence < this.#nextSequenceToSend))
        return call;
      this.#resends.delete(call);
    }
    for (; this.#nextSequenceToSend < this.window.next; this.#nextSequenceToSend++) {
      const call = this.window.at(this.#nextSequenceToSend);
      // An attempt in flight behind a refused one will fail too, and only its response shows that it did not run.
      if (call !== undefined) return call.isInFlight || !this.#fitsFlow(call) ? undefined : call;
    }
    return this.#nextNewCall();
  }

  #nextNewCall(): Call | undefined {
    const call = this.#isOverloaded ? this.sendQueue.peekFairly() : this.sendQueue.peek();
    if (call !== undefined && !this.window.isFull && this.pacer.hasRoomFor(call) && this.#fitsFlow(call)) return call;
    this.#isLimitedByLink = false;
    if (call === undefined) this.#limitedSince_ms = Number.POSITIVE_INFINITY;
    else if (this.#limitedSince_ms === Number.POSITIVE_INFINITY) this.#limitedSince_ms = this.#timers.now();
    return undefined;
  }

  #fitsFlow(call: Call): boolean {
    if (!this.window.responses.hasRoomFor(call)) return false;
    const { isUrgent, body, kind, stage } = call;
    if (this.#flow.isOpen || (isUrgent && body.length <= LIMITS.light_bytes_max)) return true;
    // A kind with nothing in flight would wait once for the window, and again behind the other kinds on the leader.
    return stage === 'waiting' && this.#isOverloaded && this.#newestSentByKind.get(kind)?.stage !== 'numbered';
  }

  get #isOverloaded(): boolean {
    const since_ms = this.#limitedSince_ms;
    return since_ms < Number.POSITIVE_INFINITY && this.#timers.now() - since_ms >= OVERLOAD_AFTER_MS;
  }

  /**
   * True for a call that would time out in flight, if a newer call would not. Under a lasting overload, every call gets
   * its turn just before its timeout. The cluster would then work at full speed while no caller gets a result.
   */
  #isTooLate(call: Call, now_ms: number): boolean {
    if (call.stage !== 'waiting' || !this.#isOverloaded || call.isUrgent || !call.isDefinite) return false;
    const { latency_ms } = this.#flow;
    const { started_ms, at_ms } = this.sendQueue.newest ?? call;
    // A single burst gets all of its time, because no newer call needs the capacity.
    const hasBurstEnded =
      started_ms - this.#limitedSince_ms < OVERLOAD_AFTER_MS ||
      now_ms - started_ms > Math.max(OVERLOAD_AFTER_MS, latency_ms);
    if (hasBurstEnded && this.#shedAt_ms < this.#limitedSince_ms) return false;
    return call.at_ms - now_ms < Math.min(LATENCY_MARGIN * latency_ms, NEWEST_TIME_FRACTION * (at_ms - now_ms));
  }

  #send(call: Call, link: Link, now_ms: number): void {
    if (call.stage === 'waiting') {
      this.pacer.onSending(call);
      this.window.add(call);
      this.#newestSentByKind.set(call.kind, call);
      this.sendQueue.remove(call);
    }
    this.window.responses.onSent(call);
    if (!this.#resends.delete(call)) this.#nextSequenceToSend = call.sequence + 1;
    this.abandonAttempt(call);
    call.confirmedUpTo = this.window.confirmedUpTo;
    const user = this.#clientSession.queries.links.identity?.user ?? '';
    const envelope = call.encodeAttempt(this.#group, this.sessionId, call.confirmedUpTo, now_ms, user);
    const isWhole = Buffer.isBuffer(envelope);
    const bytes = isWhole ? envelope.length : totalLength(envelope);
    const correlation = call.beginAttempt(this.#flow.beginAttempt(bytes, now_ms), link, call);
    call.hop = call.tracer?.recordSend(link, correlation, this.#group, call.hop);
    if (isWhole) link.send({ kind: 'command', correlation, envelope }, call.body.length);
    else link.send({ kind: 'command_in_parts', correlation, parts: envelope }, call.body.length);
  }
}
