/** Pipelines a lane's commands to the leader in sequence order, and resends them after a reconnect or failover. */

import { ConcordError } from '../../errors.js';
import { CallbackTimer, type TimerHeap } from '../../platform/timer-heap.js';
import type { Link } from '../links/link.js';
import { BatchCall } from './batch-call.js';
import type { Call } from './call.js';
import { LeaderRoute } from './leader-route.js';
import { SendQueue } from './send-queue.js';
import { SendWindow } from './send-window.js';
import type { Session } from './session.js';

/** Limit on a lane's command bodies in flight. It is far below the limit of a connection's send buffer. */
const IN_FLIGHT_BYTES_MAX = 8 << 20;
/** How long the whole lane waits for a response from a node that may not be the leader. */
const LEADER_PROBE_TIMEOUT_MS = 250;

export class CommandPipeline {
  readonly route: LeaderRoute;
  readonly sendQueue = new SendQueue();
  readonly window = new SendWindow();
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
  #nextSequenceToSend = 1;
  /** A call that was sent to a node that may not be the leader. Nothing else is sent until its response arrives. */
  #leaderProbe: Call | undefined;
  /** A batch that the cluster may not support. New calls wait for its response, so its members can be resent in order. */
  #trialBatch: Call | undefined;
  readonly #barrierTimer = new CallbackTimer(() => this.#onBarrierTimeout());
  readonly #onDrain = () => this.wake();

  /** `rejectCall` is called for a call that cannot be sent to the node that its caller chose. */
  constructor(group: string, session: Session, rejectCall: (call: Call, error: ConcordError) => void) {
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
      const link = this.route.chooseLink(call);
      if (link !== undefined) {
        if (!link.hasCapacity(this.#onDrain)) return;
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
    if (this.#trialBatch?.stage === 'numbered') return false;
    return this.#leaderProbe === undefined && this.route.leader?.isUp === true && this.#clientSession.canSend();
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

  scheduleResend(call: Call): void {
    if (call.stage === 'pending') this.#resends.add(call);
    else if (call.stage === 'numbered') this.#nextSequenceToSend = Math.min(this.#nextSequenceToSend, call.sequence);
  }

  /** Replaces an abandoned call with the no-op command `lane.void`, which consumes its sequence number. */
  voidCall(call: Call): void {
    if (call.stage === 'pending') {
      call.convertToNoop();
      this.#resends.add(call);
      return;
    }
    this.window.voidCall(call);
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
      if (call !== undefined) return call;
    }
    const call = this.sendQueue.peek();
    if (call === undefined || this.window.isFull || this.#trialBatch?.stage === 'numbered') return undefined;
    const bytes = this.window.bytes;
    return bytes > 0 && bytes + call.body.length > IN_FLIGHT_BYTES_MAX ? undefined : call;
  }

  #send(call: Call, link: Link, now_ms: number): void {
    if (call.stage === 'waiting') {
      this.sendQueue.removePeeked();
      this.window.add(call);
      if (call instanceof BatchCall && call.isTrial) this.#trialBatch = call;
    }
    if (!this.#resends.delete(call)) this.#nextSequenceToSend = call.sequence + 1;
    this.abandonAttempt(call);
    call.confirmedUpTo = this.window.confirmedUpTo;
    const user = this.#clientSession.queries.links.identity?.user ?? '';
    const envelope = call.encodeAttempt(this.#group, this.sessionId, call.confirmedUpTo, now_ms, user);
    const correlation = call.beginAttempt(link, call);
    call.hop = call.tracer?.recordSend(link, correlation, this.#group, call.hop);
    link.send({ kind: 'command', correlation, envelope });
  }
}
