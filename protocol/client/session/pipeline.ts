/**
 * Sends the commands of a lane to the leader of its group: in the order of their numbers, and many without waiting for answers. When the connection or the
 * leader is lost, it sends them again in the same order.
 */
import { CallbackTimer, type TimerHeap } from '../../alarms.js';
import { ConcordError } from '../../errors.js';
import type { Link } from '../links/link.js';
import type { Call } from './call.js';
import { LeaderRoute } from './route.js';
import type { Session } from './session.js';
import { SendQueue } from './waiting.js';
import { SendWindow } from './window.js';

/** Bytes of command bodies that one lane may have under way: far fewer than may wait to be sent on one connection. */
const IN_FLIGHT_BYTES_MAX = 8 << 20;
/** Time that a node which may not be the leader has to answer, ms: until then the whole lane waits. */
const BARRIER_TIMEOUT_MS = 250;

/** A pipeline. Its lane deals with the answers. */
export class CommandPipeline {
  readonly route: LeaderRoute;
  readonly sendQueue = new SendQueue();
  readonly window = new SendWindow();
  /** Calls that were answered PENDING, by number. */
  readonly pending = new Map<number, Call>();
  /** The session of the commands; 0 while none is open, and then nothing is sent. */
  sessionId = 0;
  readonly #group: string;
  readonly #clientSession: Session;
  readonly #timers: TimerHeap;
  readonly #rejectCall: (call: Call, error: ConcordError) => void;
  /** Calls to be sent again out of order: pending ones, and a `lane.void` for each call that was given up and may be lent a message. */
  readonly #resends = new Set<Call>();
  /** The number to be sent next: all numbers below are sent or answered. */
  #cursor = 1;
  /** A call that was sent to a node which may not lead. Until it is answered nothing else is sent. */
  #barrier: Call | undefined;
  readonly #barrierTimer = new CallbackTimer(() => this.#onBarrierTimeout());
  /** A link has room again. */
  readonly #onDrain = () => this.wake();

  /** `refuse` is called for a call that cannot be sent to the node that its caller wants. */
  constructor(group: string, session: Session, rejectCall: (call: Call, error: ConcordError) => void) {
    this.#group = group;
    this.#clientSession = session;
    this.#timers = session.queries.timers;
    this.#rejectCall = rejectCall;
    this.route = new LeaderRoute(group, session, () => this.wake());
  }

  /** A leader or a link may have changed, or a pause is over. */
  wake(): void {
    if (this.route.refreshLeader()) {
      this.#cursor = this.window.first;
      for (const call of this.pending.values()) this.#resends.add(call);
      this.#barrier = undefined;
    }
    this.sendReady();
  }

  /** Sends all that may be sent. */
  sendReady(): void {
    if (this.sessionId === 0 || this.#barrier !== undefined || this.route.isBackingOff) return;
    if (this.#nextCall() === undefined) return;
    const now_ms = this.#timers.now();
    if (!this.#clientSession.canSend(now_ms)) return;
    for (let call = this.#nextCall(); call !== undefined; call = this.#nextCall()) {
      const link = this.route.chooseLink(call);
      if (link !== undefined) {
        if (!link.hasCapacity(this.#onDrain)) return;
        this.#send(call, link, now_ms);
        if (link === this.route.leader) continue;
        this.#barrier = call;
        this.#timers.set(this.#barrierTimer, BARRIER_TIMEOUT_MS);
        return;
      }
      if (this.#clientSession.follow || call.isLibraryOwned) {
        if (call.tracer !== undefined) call.tracer.leaderlessGroup = this.#group;
        this.route.backOff();
        return;
      }
      const node = call.node || 'any node';
      this.#rejectCall(call, new ConcordError('UNREACHABLE', `no connection to ${node}`));
    }
  }

  /** True when the way to the leader is free: a command would be sent at once. */
  get canSendNow(): boolean {
    const { leader, isBackingOff } = this.route;
    return this.#barrier === undefined && !isBackingOff && leader?.isUp === true && this.#clientSession.canSend();
  }

  /** Ignores the answer to the last attempt, if it has not come yet. */
  abandonAttempt(call: Call): void {
    if (call.correlation === 0) return;
    call.link?.forget(call.correlation);
    call.correlation = 0;
    call.isInDoubt = true;
    this.clearBarrier(call);
  }

  /** Has a call sent again. */
  scheduleResend(call: Call): void {
    if (call.stage === 'pending') this.#resends.add(call);
    else if (call.stage === 'numbered') this.#cursor = Math.min(this.#cursor, call.sequence);
  }

  /** The caller has given up: a `lane.void` takes the place of the call. */
  voidCall(call: Call): void {
    if (call.stage === 'pending') {
      call.convertToVoid();
      this.#resends.add(call);
      return;
    }
    this.window.voidCall(call);
    // The whole lane waits for the answer to this call.
    if (this.#barrier === call) {
      this.abandonAttempt(call);
      this.scheduleResend(call);
    } else if (call.reservesMessages) this.#resends.add(call); // Give the message back at once, before the answer comes.
  }

  /** An attempt was answered or lost: the lane does not wait for it any more. */
  clearBarrier(call: Call): void {
    if (this.#barrier === call) this.#barrier = undefined;
  }

  /** The session has ended, and with it all numbers and pending calls. */
  reset(): void {
    this.pending.clear();
    this.#resends.clear();
    this.route.cancelBackoff();
    this.sessionId = 0;
    this.#cursor = 1;
    this.#barrier = undefined;
  }

  /** The node that was asked says nothing: the call goes to the leader, and all calls behind it. */
  #onBarrierTimeout(): void {
    const call = this.#barrier;
    if (call === undefined) return;
    const node = call.link?.node ?? '';
    this.abandonAttempt(call);
    call.node = '';
    if (this.#clientSession.follow || call.isLibraryOwned) this.scheduleResend(call);
    else
      this.#rejectCall(
        call,
        new ConcordError('UNREACHABLE', `no response from ${node} within ${BARRIER_TIMEOUT_MS} ms`),
      );
    this.sendReady();
  }

  /** The next call to be sent: first those in `#again`, then numbers in order, then calls without a number. */
  #nextCall(): Call | undefined {
    for (const call of this.#resends) {
      if (call.stage === 'pending' || (call.stage === 'numbered' && call.sequence < this.#cursor)) return call;
      this.#resends.delete(call);
    }
    for (; this.#cursor < this.window.next; this.#cursor++) {
      const call = this.window.at(this.#cursor);
      if (call !== undefined) return call;
    }
    const call = this.sendQueue.peek();
    if (call === undefined || this.window.isFull) return undefined;
    const bytes = this.window.bytes;
    return bytes > 0 && bytes + call.body.length > IN_FLIGHT_BYTES_MAX ? undefined : call;
  }

  #send(call: Call, link: Link, now_ms: number): void {
    if (call.stage === 'waiting') {
      this.sendQueue.shift();
      this.window.add(call);
    }
    if (!this.#resends.delete(call)) this.#cursor = call.sequence + 1;
    this.abandonAttempt(call);
    call.confirmedUpTo = this.window.confirmedUpTo;
    const user = this.#clientSession.queries.links.identity?.user ?? '';
    const envelope = call.encodeAttempt(this.#group, this.sessionId, call.confirmedUpTo, now_ms, user);
    call.link = link;
    call.correlation = link.register(call);
    call.hop = call.tracer?.recordSend(link, call.correlation, this.#group);
    link.send({ kind: 'command', correlation: call.correlation, envelope });
  }
}
