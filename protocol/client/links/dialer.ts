/** Establishes a link's connection: decides when to dial, and whether directly or through a relay. */

import { Backoff } from '../../platform/backoff.js';
import type { Env, Timer } from '../../platform/env.js';
import { CallbackTimer, type TimerHeap } from '../../platform/timer-heap.js';
import { type CloseReason, type Connection, type ConnectionHandlers, dial } from '../../wire/connection.js';
import { isNodeFull } from '../../wire/failure-cause.js';
import type { MessageOf } from '../../wire/messages.js';
import { DialPause } from './dial-pause.js';
import { RelaySelector } from './relay-selector.js';

/** Reconnect backoff, measured from the start of one connection attempt to the start of the next. */
const REDIAL_MS_MIN = 50;
const REDIAL_MS_MAX = 1500;
/**
 * Interval of extra (hedged) connection attempts while the first is open but unanswered, because TCP's own retries back
 * off. It is longer until an attempt has timed out, so that reconnecting clients do not overload a busy node.
 */
const HEDGE_INTERVAL_MS = 1000;
const HEDGE_INITIAL_INTERVAL_MS = 2000;
/** While a slow node has an attempt in its accept queue, the interval of hedged attempts grows up to this value. */
const HEDGE_BACKOFF_MS_MAX = 10_000;
/** For this long, an attempt in a node's accept queue is hedged only if a needed node may respond on another path. */
const QUEUED_PATIENCE_MS = 10_000;
/** Timeout for a direct TCP connect to a member, if another member could relay to it instead. */
const DIRECT_CONNECT_TIMEOUT_MS = 2000;
/** The minimum of that timeout if the direct path is known to have failed, and the interval at which it is checked. */
const SUSPECT_CONNECT_TIMEOUT_MS = 250;
/** A TCP connect that has had no response for this long may have been lost in the network. */
const CONNECT_STALLED_MS = 100;
/** A connection that lasted this long resets the reconnect backoff. */
const STABLE_CONNECTION_MS = 1000;
/** Timeout for the first TCP connect to a needed member that other nodes reach. Allows for any distance on Earth. */
const FIRST_CONNECT_TIMEOUT_MS = 500;
/** The first pause between attempts to reach a member that is down or at its connection limit. */
const DIRECT_PAUSE_MS_MIN = 2 * REDIAL_MS_MAX;
/** A member counts as needed for this long after a request that only this member can serve. */
const DEMAND_VALID_MS = 10_000;

/** Whether the client needs a member. The need is `possible` while some Raft group has no reachable leader. */
export type MemberNeed = 'none' | 'possible' | 'certain';

export interface DialOwner {
  /** Builds the hello for a new connection. `to` is the member to be relayed to, or '' for a direct connection. */
  buildHello(to: string): MessageOf<'hello'>;
  /** Returns the addresses of the nodes that can relay to the member, best first. */
  listRelays(node: string): readonly string[];
  /** True if another link of the same client reaches the node only through a relay. */
  isRelayedElsewhere(node: string): boolean;
  /** Returns `up` if any connected node reaches the member, and undefined if none reports on it. */
  reportedStateOf(node: string): 'up' | 'down' | undefined;
  needFor(node: string): MemberNeed;
  /** True if the address is a member's own. Any other address can be a load balancer's, and lead to any node. */
  isMemberAddress(address: string): boolean;
}

/** The link, which receives the events of each connection attempt. */
interface DialingLink extends ConnectionHandlers<MessageOf<'welcome'>> {
  readonly node: string;
  readonly incarnation: string;
  readonly isUp: boolean;
  drop(reason: string): void;
}

/** An address to dial, and the member to be relayed to ('' for a direct connection). */
export interface DialRoute {
  readonly address: string;
  readonly to: string;
}

export class Dialer {
  address: string;
  route: DialRoute;
  /** The established connection, or else the main attempt. */
  connection: Connection | undefined;
  isConnecting = false;
  lastFailure: CloseReason | undefined;
  /** The shortest handshake, which is at least two round trips. Undefined before the first one. */
  bestHandshake_ms: number | undefined;
  /** If true, the next connection attempt begins with a relay. */
  skipsDirectAttempt = false;
  /** If true, the link `isConnecting` as soon as its connection closes, so that requests wait instead of failing. */
  redialsAtOnce = false;
  /** A direct attempt that begins before this time follows a change of path, and gets a short timeout. */
  reroutingEnd_ms = Number.NEGATIVE_INFINITY;
  readonly #env: Env;
  readonly #timers: TimerHeap;
  readonly #owner: DialOwner;
  readonly #link: DialingLink;
  readonly #backoff: Backoff;
  readonly #directPause: DialPause;
  readonly #relayPause: DialPause;
  readonly #redialTimer = new CallbackTimer(() => this.#onRedialDue());
  readonly #directTimeoutTimer = new CallbackTimer(() => this.#checkDirectAttempt(), false);
  readonly #hedgeTimer = new CallbackTimer(() => this.#startHedge());
  readonly #relays = new RelaySelector(() => this.#owner.listRelays(this.#link.node));
  #hedge: { readonly connection: Connection; readonly route: DialRoute } | undefined;
  #hedgeCount = 0;
  #hasHedged = false;
  #hedgeBackoffEnd_ms = 0;
  /** True if a hedged attempt is due, but waits until the client needs the member. */
  #isHedgeDeferred = false;
  #wasRelayed = false;
  #openedAt_ms = 0;
  #dialedAt_ms = 0;
  #upSince_ms = 0;
  /** Set while a connection attempt waits for the application's async function to return the secret. */
  #secretRefresh: Timer | undefined;
  /** Why the direct connection failed. Set only while the link goes through a relay. */
  #directFailure: CloseReason | undefined;
  /** The time after which `reconnectNow` restarts the current connection attempt. */
  #stalledAt_ms = 0;
  #demandEnd_ms = Number.NEGATIVE_INFINITY;
  #isPostponed = false;
  #isClosed = false;

  constructor(env: Env, timers: TimerHeap, owner: DialOwner, link: DialingLink, address: string) {
    this.#env = env;
    this.#timers = timers;
    this.#owner = owner;
    this.#link = link;
    this.address = address;
    this.route = { address, to: '' };
    this.#backoff = new Backoff(REDIAL_MS_MIN, REDIAL_MS_MAX, env.random);
    // The pauses draw no random numbers, because the redial timer that ends them has jitter.
    this.#directPause = new DialPause(timers, DIRECT_PAUSE_MS_MIN);
    this.#relayPause = new DialPause(timers, REDIAL_MS_MIN);
  }

  get isRelayed(): boolean {
    return this.#directFailure !== undefined;
  }

  get preferredRelay(): string {
    return this.#relays.preferred;
  }

  /** True if the direct connection attempt waits in the node's accept queue, where it must keep its place. */
  get #isQueuedAtNode(): boolean {
    return !this.isRelayed && this.connection?.isAwaitingWelcome === true;
  }

  /**
   * The timer keeps its short interval while attempts are postponed. The link thus notices any reason to dial as soon
   * as it would have noticed the member's return, and the clients of a returning node do not all dial at once.
   */
  #onRedialDue(): void {
    this.#isPostponed = this.#shouldPostpone();
    if (this.#isPostponed) this.#timers.set(this.#redialTimer, this.#backoff.nextDelayMs());
    else this.connect();
  }

  #shouldPostpone(): boolean {
    if (isNodeFull(this.#directFailure ?? this.lastFailure)) return !this.#directPause.isOver(this.#need !== 'none');
    return this.#isDispensable && !this.#directPause.isOver(false);
  }

  get #isDemanded(): boolean {
    return this.#timers.now() < this.#demandEnd_ms;
  }

  get #need(): MemberNeed {
    return this.#isDemanded ? 'certain' : this.#owner.needFor(this.#link.node);
  }

  /** True if the client can wait until another node reports the member's return. */
  get #isDispensable(): boolean {
    return this.#owner.reportedStateOf(this.#link.node) === 'down' && this.#need === 'none';
  }

  /** A relay attempt costs a working node a handshake, so the attempts become rare while the relays refuse them. */
  get #canTryRelay(): boolean {
    const need = this.#need;
    return need === 'certain' || this.#relayPause.isOver(need === 'possible');
  }

  demand(): void {
    this.#demandEnd_ms = this.#timers.now() + DEMAND_VALID_MS;
    if (this.#isPostponed && !this.#shouldPostpone()) this.connect();
    if (this.#isHedgeDeferred) this.#startHedge();
  }

  /** An attempt that began while the member was down is probably lost, and its timeout would choose a relay. */
  onMemberReturned(): void {
    this.#relayPause.reset();
    if (this.connection !== undefined) this.reconnectNow();
  }

  connect(): void {
    if (this.#isClosed || this.connection !== undefined || this.#secretRefresh !== undefined) return;
    this.#timers.clear(this.#redialTimer);
    this.isConnecting = true;
    this.#isPostponed = false;
    const source = this.#env.network.identity?.source;
    if (source === undefined) {
      this.#dial();
      return;
    }
    let isDone = false;
    const wait = source.refresh((error) => {
      isDone = true;
      this.#secretRefresh = undefined;
      this.isConnecting = error === null;
      if (error === null) this.#dial();
      else this.#timers.set(this.#redialTimer, this.#backoff.nextDelayMs());
    });
    if (!isDone) this.#secretRefresh = wait;
  }

  #dial(): void {
    this.#directFailure = undefined;
    this.#dialedAt_ms = this.#timers.now();
    this.#stalledAt_ms = this.#dialedAt_ms + CONNECT_STALLED_MS;
    this.#directPause.begin();
    this.#hedgeCount = 0;
    this.#hasHedged = false;
    this.#relays.onDialStarted();
    this.#hedgeBackoffEnd_ms = 0;
    const failure = this.skipsDirectAttempt ? this.lastFailure : undefined;
    this.skipsDirectAttempt = false;
    if (failure !== undefined && this.#tryRelay(failure)) return;
    this.#openConnection(this.address, '');
    this.#scheduleDirectCheck();
  }

  /** A stall of this process delays the attempt too, and the timer has used up its grace if that has happened before. */
  #scheduleDirectCheck(): void {
    this.#directTimeoutTimer.skipsGrace = false;
    this.#timers.set(this.#directTimeoutTimer, SUSPECT_CONNECT_TIMEOUT_MS);
  }

  /** Runs repeatedly, because the node's id and a relay can become known at any time during the attempt. */
  #checkDirectAttempt(): void {
    if (this.#isQueuedAtNode || this.isRelayed) return;
    const age_ms = this.#timers.now() - this.#dialedAt_ms;
    if (this.preferredRelay !== '' && age_ms >= this.#directTimeoutMs() && this.#canTryRelay)
      this.#link.drop(`no response within ${Math.round(age_ms / 100) / 10} s`);
    else this.#scheduleDirectCheck();
  }

  #directTimeoutMs(): number {
    const { node } = this.#link;
    if (this.#dialedAt_ms < this.reroutingEnd_ms || this.#owner.isRelayedElsewhere(node))
      return Math.min(DIRECT_CONNECT_TIMEOUT_MS, this.bestHandshake_ms ?? 0);
    // The member runs, so its address is probably stale, as in a DNS cache after its pod was replaced.
    if (this.#owner.reportedStateOf(node) === 'up' && this.#need === 'certain')
      return Math.min(DIRECT_CONNECT_TIMEOUT_MS, this.bestHandshake_ms ?? FIRST_CONNECT_TIMEOUT_MS);
    return DIRECT_CONNECT_TIMEOUT_MS;
  }

  /**
   * Skips the backoff, because other nodes report that the member is up. Restarts an attempt that may have been lost,
   * because TCP would retry only after a second or more. Restarts only once, to give a distant member enough time.
   */
  reconnectNow(): void {
    if (this.#isHedgeDeferred) this.#startHedge();
    const connection = this.connection;
    const isLost = connection?.isConnecting === true && !connection.isAwaitingWelcome;
    if (!isLost || this.isRelayed || this.#timers.now() < this.#stalledAt_ms) {
      this.connect();
      return;
    }
    this.#restartAttempt();
    this.#stalledAt_ms = Number.POSITIVE_INFINITY;
  }

  /** Dials a relay after the direct connection has failed. Returns false if there is no relay to try. */
  #tryRelay(reason: CloseReason): boolean {
    // A member at its connection limit would also refuse the relayed connection.
    if (this.#isClosed || this.isRelayed || isNodeFull(reason) || !this.#canTryRelay) return false;
    const address = this.#relays.nextForAttempt();
    if (address === '') return false;
    this.#directFailure = reason;
    this.#openConnection(address, this.#link.node);
    return true;
  }

  #openConnection(address: string, to: string): void {
    this.route = { address, to };
    this.#openedAt_ms = this.#timers.now();
    this.connection = dial(this.#env, address, this.#owner.buildHello(to), this.#link);
    this.#timers.set(
      this.#hedgeTimer,
      this.lastFailure?.error?.code === 'UNREACHABLE' ? HEDGE_INTERVAL_MS : HEDGE_INITIAL_INTERVAL_MS,
    );
  }

  /**
   * If relays are in use, hedged attempts alternate between the member and a relay, as either can recover first. They
   * also alternate while the direct attempt is queued, in case the address leads to something other than the node.
   */
  #startHedge(): void {
    const hedge = this.#hedge;
    if (!this.#isQueuedAtNode && hedge?.route.to === '' && hedge.connection.isAwaitingWelcome)
      this.#promoteHedge(hedge.connection, hedge.route);
    this.#timers.set(this.#hedgeTimer, HEDGE_INTERVAL_MS);
    // Each attempt that reaches a slow node costs it a loop iteration, and delays the clients behind it in its queue.
    const now_ms = this.#timers.now();
    const age_ms = now_ms - this.#dialedAt_ms;
    const isPatient = this.#isQueuedAtNode && age_ms < QUEUED_PATIENCE_MS;
    this.#isHedgeDeferred = isPatient && this.#need === 'none';
    if (this.#isHedgeDeferred || this.#isDispensable) return;
    const isWaiting = this.connection?.isAwaitingWelcome === true;
    // The queued attempt can have been lost without notice, so a waiting call or a new relay justifies one more at once.
    const canRelay = this.#need === 'certain' && this.preferredRelay !== '';
    const isUrgent = this.#isQueuedAtNode && !this.#hasHedged && (this.#isDemanded || canRelay);
    if (isUrgent) this.#hedgeCount = 0;
    const isBackingOff = isWaiting && !isUrgent && now_ms < this.#hedgeBackoffEnd_ms;
    if (isBackingOff && !this.isRelayed) return;
    const alternates = this.isRelayed || this.#wasRelayed || isWaiting;
    const useRelay = !isBackingOff && (alternates && this.#hedgeCount++ % 2 === 0 ? !this.isRelayed : this.isRelayed);
    const relay = useRelay && this.#canTryRelay ? this.#relays.nextForHedge() : '';
    const route = relay === '' ? { address: this.address, to: '' } : { address: relay, to: this.#link.node };
    if (isWaiting && (relay !== '' || !this.isRelayed))
      this.#hedgeBackoffEnd_ms = now_ms + Math.min(2 * age_ms, HEDGE_BACKOFF_MS_MAX);
    // A second direct attempt joins the same queue, unless the address is a load balancer's. Before its first welcome,
    // the client cannot know that.
    const mayBeBalanced = this.#link.incarnation !== '' && !this.#owner.isMemberAddress(this.address);
    if (isPatient && relay === '' && !mayBeBalanced && !isUrgent) return;
    this.#hasHedged = true;
    this.#hedge?.connection.destroy();
    this.#hedge = { connection: dial(this.#env, route.address, this.#owner.buildHello(route.to), this.#link), route };
  }

  #stopHedging(): void {
    this.#timers.clear(this.#hedgeTimer);
    this.#isHedgeDeferred = false;
    this.#hedge?.connection.destroy();
    this.#hedge = undefined;
  }

  /** Replaces the original connection attempt with the hedged attempt, which has got further. */
  #promoteHedge(connection: Connection, route: DialRoute): void {
    this.#hedge = undefined;
    this.connection?.destroy();
    this.connection = connection;
    this.route = route;
    if (route.to === '') this.#directFailure = undefined;
    else this.#directFailure ??= { by: 'us', error: null, message: 'no response' };
  }

  #restartAttempt(): void {
    const attempt = this.connection;
    this.connection = undefined;
    this.#stopHedging();
    this.#timers.clear(this.#directTimeoutTimer);
    attempt?.destroy();
    this.connect();
  }

  /** Called when `connection` has its welcome. Returns false if the link must not use that connection. */
  acceptAttempt(connection: Connection): boolean {
    if (connection === this.#hedge?.connection) this.#promoteHedge(connection, this.#hedge.route);
    if (connection !== this.connection) return false;
    this.#stopHedging();
    // The node may have become ready just after the direct connection failed. The link would stay relayed for a minute.
    const wasStarting = this.#directFailure?.isPortClosed || this.#directFailure?.error?.code === 'NOT_FOUNDED';
    if (wasStarting && !this.#wasRelayed) {
      this.#wasRelayed = true;
      this.#restartAttempt();
      return false;
    }
    return true;
  }

  /** Called when the link has accepted the welcome. Returns the duration of the handshake in ms. */
  onConnected(): number {
    this.#timers.clear(this.#directTimeoutTimer);
    this.#upSince_ms = this.#timers.now();
    const handshake_ms = this.#upSince_ms - this.#openedAt_ms;
    this.bestHandshake_ms = Math.min(this.bestHandshake_ms ?? Infinity, handshake_ms);
    this.lastFailure = undefined;
    this.isConnecting = false;
    this.#wasRelayed = this.isRelayed;
    this.#relays.onConnected();
    this.#directPause.reset();
    this.#relayPause.reset();
    return handshake_ms;
  }

  /** Returns the failure to report. The attempt continues. */
  onWelcomeLate(reason: CloseReason): CloseReason {
    this.isConnecting = false;
    this.lastFailure = this.#directFailure ?? reason;
    return this.lastFailure;
  }

  /** Schedules the next attempt and returns the failure to report, or returns undefined if a relay is tried first. */
  onClose(reason: CloseReason, wasUp: boolean): CloseReason | undefined {
    this.connection = undefined;
    this.#timers.clear(this.#directTimeoutTimer);
    this.#stopHedging();
    if (!wasUp && this.isRelayed && reason.by === 'them') this.#relayPause.begin();
    if (!wasUp && this.#tryRelay(reason)) return undefined;
    this.isConnecting = this.redialsAtOnce;
    this.redialsAtOnce = false;
    this.lastFailure = wasUp || isNodeFull(reason) ? reason : (this.#directFailure ?? reason);
    if (wasUp && this.#timers.now() - this.#upSince_ms >= STABLE_CONNECTION_MS) this.#backoff.reset();
    const elapsed_ms = wasUp ? 0 : this.#timers.now() - this.#dialedAt_ms;
    if (!this.#isClosed) this.#timers.set(this.#redialTimer, this.#backoff.nextDelayMs() - elapsed_ms);
    return this.lastFailure;
  }

  /** Restarts an attempt in progress, but keeps an established connection. */
  setAddress(address: string): void {
    this.address = address;
    this.#directPause.reset();
    if (!this.#link.isUp && this.connection !== undefined) this.#restartAttempt();
  }

  /** If the link is relayed, its relay is from now on tried after all others. */
  abandonRelay(): void {
    if (this.isRelayed) this.#relays.abandon(this.route.address);
  }

  /** Prevents further attempts. The link closes the current connection. */
  stop(): void {
    this.#isClosed = true;
    this.#secretRefresh?.cancel();
    this.#timers.clear(this.#redialTimer);
  }
}
