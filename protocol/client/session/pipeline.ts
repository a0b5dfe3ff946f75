/**
 * Sends the commands of a lane to the leader of its group: in the order of their numbers, and many without waiting for answers. When the connection or the
 * leader is lost, it sends them again in the same order.
 */
import { CallbackTimer, type TimerHeap } from '../../alarms.js';
import { ConcordError } from '../../errors.js';
import type { Link } from '../links/link.js';
import type { Call } from './call.js';
import { Route } from './route.js';
import type { Session } from './session.js';
import { Waiting } from './waiting.js';
import { Window } from './window.js';

/** Bytes of command bodies that one lane may have under way: far fewer than may wait to be sent on one connection. */
const UNDER_WAY_BYTES_MAX = 8 << 20;
/** Time that a node which may not be the leader has to answer, ms: until then the whole lane waits. */
const BARRIER_MS = 250;

/** A pipeline. Its lane deals with the answers. */
export class Pipeline {
  readonly route: Route;
  readonly waiting = new Waiting();
  readonly window = new Window();
  /** Calls that were answered PENDING, by number. */
  readonly pending = new Map<number, Call>();
  /** The session of the commands; 0 while none is open, and then nothing is sent. */
  session = 0;
  readonly #group: string;
  readonly #session: Session;
  readonly #alarms: TimerHeap;
  readonly #refuse: (call: Call, error: ConcordError) => void;
  /** Calls to be sent again out of order: pending ones, and a `lane.void` for each call that was given up and may be lent a message. */
  readonly #again = new Set<Call>();
  /** The number to be sent next: all numbers below are sent or answered. */
  #cursor = 1;
  /** A call that was sent to a node which may not lead. Until it is answered nothing else is sent. */
  #barrier: Call | undefined;
  readonly #barrierLate = new CallbackTimer(() => this.#passBarrier());
  /** A link has room again. */
  readonly #room = () => this.wake();

  /** `refuse` is called for a call that cannot be sent to the node that its caller wants. */
  constructor(group: string, session: Session, refuse: (call: Call, error: ConcordError) => void) {
    this.#group = group;
    this.#session = session;
    this.#alarms = session.questions.alarms;
    this.#refuse = refuse;
    this.route = new Route(group, session, () => this.wake());
  }

  /** A leader or a link may have changed, or a pause is over. */
  wake(): void {
    if (this.route.refresh()) {
      this.#cursor = this.window.first;
      for (const call of this.pending.values()) this.#again.add(call);
      this.#barrier = undefined;
    }
    this.pump();
  }

  /** Sends all that may be sent. */
  pump(): void {
    if (this.session === 0 || this.#barrier !== undefined || this.route.paused) return;
    if (this.#upcoming() === undefined) return;
    const now_ms = this.#alarms.now();
    if (!this.#session.ready(now_ms)) return;
    for (let call = this.#upcoming(); call !== undefined; call = this.#upcoming()) {
      const link = this.route.choose(call);
      if (link !== undefined) {
        if (!link.hasCapacity(this.#room)) return;
        this.#send(call, link, now_ms);
        if (link === this.route.leader) continue;
        this.#barrier = call;
        this.#alarms.set(this.#barrierLate, BARRIER_MS);
        return;
      }
      if (this.#session.follow || call.own) {
        if (call.hops !== undefined) call.hops.leaderless = this.#group;
        this.route.pause();
        return;
      }
      const node = call.node || 'any node';
      this.#refuse(call, new ConcordError('UNREACHABLE', `no connection to ${node}`));
    }
  }

  /** True when the way to the leader is free: a command would be sent at once. */
  get isOpen(): boolean {
    const { leader, paused } = this.route;
    return this.#barrier === undefined && !paused && leader?.isUp === true && this.#session.ready();
  }

  /** Ignores the answer to the last attempt, if it has not come yet. */
  withdraw(call: Call): void {
    if (call.correlation === 0) return;
    call.link?.forget(call.correlation);
    call.correlation = 0;
    call.doubt = true;
    this.release(call);
  }

  /** Has a call sent again. */
  rewind(call: Call): void {
    if (call.stage === 'pending') this.#again.add(call);
    else if (call.stage === 'numbered') this.#cursor = Math.min(this.#cursor, call.number);
  }

  /** The caller has given up: a `lane.void` takes the place of the call. */
  giveUp(call: Call): void {
    if (call.stage === 'pending') {
      call.giveUp();
      this.#again.add(call);
      return;
    }
    this.window.giveUp(call);
    // The whole lane waits for the answer to this call.
    if (this.#barrier === call) {
      this.withdraw(call);
      this.rewind(call);
    } else if (call.borrows) this.#again.add(call); // Give the message back at once, before the answer comes.
  }

  /** An attempt was answered or lost: the lane does not wait for it any more. */
  release(call: Call): void {
    if (this.#barrier === call) this.#barrier = undefined;
  }

  /** The session has ended, and with it all numbers and pending calls. */
  reset(): void {
    this.pending.clear();
    this.#again.clear();
    this.route.stop();
    this.session = 0;
    this.#cursor = 1;
    this.#barrier = undefined;
  }

  /** The node that was asked says nothing: the call goes to the leader, and all calls behind it. */
  #passBarrier(): void {
    const call = this.#barrier;
    if (call === undefined) return;
    const node = call.link?.node ?? '';
    this.withdraw(call);
    call.node = '';
    if (this.#session.follow || call.own) this.rewind(call);
    else this.#refuse(call, new ConcordError('UNREACHABLE', `no response from ${node} within ${BARRIER_MS} ms`));
    this.pump();
  }

  /** The next call to be sent: first those in `#again`, then numbers in order, then calls without a number. */
  #upcoming(): Call | undefined {
    for (const call of this.#again) {
      if (call.stage === 'pending' || (call.stage === 'numbered' && call.number < this.#cursor)) return call;
      this.#again.delete(call);
    }
    for (; this.#cursor < this.window.next; this.#cursor++) {
      const call = this.window.at(this.#cursor);
      if (call !== undefined) return call;
    }
    const call = this.waiting.peek();
    if (call === undefined || this.window.full) return undefined;
    const bytes = this.window.bytes;
    return bytes > 0 && bytes + call.body.length > UNDER_WAY_BYTES_MAX ? undefined : call;
  }

  #send(call: Call, link: Link, now_ms: number): void {
    if (call.stage === 'waiting') {
      this.waiting.shift();
      this.window.add(call);
    }
    if (!this.#again.delete(call)) this.#cursor = call.number + 1;
    this.withdraw(call);
    call.confirms = this.window.confirmed;
    const user = this.#session.questions.links.identity?.user ?? '';
    const envelope = call.envelope(this.#group, this.session, call.confirms, now_ms, user);
    call.link = link;
    call.correlation = link.register(call);
    call.hop = call.hops?.sent(link, call.correlation, this.#group);
    link.send({ kind: 'command', correlation: call.correlation, envelope });
  }
}
