/** Establishes a link's connection: decides when to dial, and whether directly or through a relay. */

import type { ConcordError } from '../../errors.js';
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
/** After a stall, a link to a living node is up again within this time, directly or through a relay. */
const REROUTE_MS = 1000;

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
  drop(reason: string): void;
}

/** An address to dial, and the member to be relayed to ('' for a direct connection). */
export interface DialRoute {
  readonly address: string;
  readonly to: string;
}

interface Hedge {
  readonly connection: Connection;
  readonly route: DialRoute;
  readonly openedAt_ms: number;
}

/** A connection attempt. It keeps its state when it continues through a relay or with its hedged attempt. */
class Attempt {
  readonly kind = 'dialing';
  readonly dialedAt_ms: number;
  readonly isRestartable: boolean;
  connection: Connection;
  openedAt_ms: number;
  isOverdue = false;
  hedge: Hedge | undefined;
  hedgeCount = 0;
  hasHedged = false;
  hedgeBackoffEnd_ms = 0;
  /** True if a hedged attempt is due, but waits until the client needs the member. */
  isHedgeDeferred = false;
  next: 'backoff' | 'stopped' = 'backoff';

  constructor(now_ms: number, connection: Connection, isRestartable: boolean) {
    this.dialedAt_ms = now_ms;
    this.openedAt_ms = now_ms;
    this.connection = connection;
    this.isRestartable = isRestartable;
  }

  /** When the attempt reached the network. Infinity while it waits for its turn in this process. */
  get startedAt_ms(): number {
    return Math.max(this.dialedAt_ms, this.connection.dialQueueEnd_ms);
  }
}

/** `docs/internals.md` describes the states. `next` is the state that follows when the connection closes. */
type DialState =
  | { readonly kind: 'backoff' | 'postponed' | 'redialing' | 'stopped' }
  | { readonly kind: 'refreshing'; wait?: Timer }
  | Attempt
  | { readonly kind: 'connected'; connection: Connection; since_ms: number; next: 'backoff' | 'redialing' | 'stopped' };

export class Dialer {
  address: string;
  route: DialRoute;
  lastFailure: CloseReason | undefined;
  /** The shortest handshake, which is at least two round trips. Undefined before the first one. */
  bestHandshake_ms: number | undefined;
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
  #state: DialState = { kind: 'backoff' };
  #wasRelayed = false;
  /** Why the direct connection failed. Set only if the current or last connection goes through a relay. */
  #directFailure: CloseReason | undefined;
  /** If true, the next connection attempt begins with a relay. */
  #skipsDirectAttempt = false;
  #demandEnd_ms = Number.NEGATIVE_INFINITY;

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

  /** The established connection, or else the main attempt. */
  get connection(): Connection | undefined {
    return 'connection' in this.#state ? this.#state.connection : undefined;
  }

  /** True from the start of a connection attempt until it succeeds, fails or is overdue. */
  get isConnecting(): boolean {
    const state = this.#state;
    return state.kind === 'dialing' ? !state.isOverdue : state.kind === 'refreshing' || state.kind === 'redialing';
  }

  get isRelayed(): boolean {
    return this.#directFailure !== undefined;
  }

  /** The address of the relay that the link would try first, or '' if there is none. */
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
    if (this.#shouldPostpone()) this.#wait('postponed');
    else this.connect();
  }

  #wait(kind: 'backoff' | 'postponed' | 'redialing', elapsed_ms = 0): void {
    this.#state = { kind };
    this.#timers.set(this.#redialTimer, this.#backoff.nextDelayMs() - elapsed_ms);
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

  /** Called when a request can be served only by this link's member. */
  demand(): void {
    const state = this.#state;
    this.#demandEnd_ms = this.#timers.now() + DEMAND_VALID_MS;
    if (state.kind === 'postponed' && !this.#shouldPostpone()) this.connect();
    if (state.kind === 'dialing' && state.isHedgeDeferred) this.#startHedge();
  }

  /** An attempt that began while the member was down is probably lost, and its timeout would choose a relay. */
  onMemberReturned(): void {
    this.#relayPause.reset();
    if (this.#state.kind === 'dialing') this.reconnectNow();
  }

  connect(): void {
    this.#connect(true);
  }

  #connect(isRestartable: boolean): void {
    const { kind } = this.#state;
    if (kind !== 'backoff' && kind !== 'postponed' && kind !== 'redialing') return;
    this.#timers.clear(this.#redialTimer);
    const state: DialState = { kind: 'refreshing' };
    this.#state = state;
    const onRefreshed = (error: Error | null) => {
      if (this.#state !== state) return;
      if (error === null) this.#dial(isRestartable);
      else this.#wait('backoff');
    };
    const source = this.#env.network.identity?.source;
    if (source === undefined) onRefreshed(null);
    else state.wait = source.refresh(onRefreshed);
  }

  #dial(isRestartable: boolean): void {
    this.#directFailure = undefined;
    this.#directPause.begin();
    this.#relays.onDialStarted();
    const failure = this.#skipsDirectAttempt ? this.lastFailure : undefined;
    this.#skipsDirectAttempt = false;
    if (failure === undefined || !this.#tryRouteThroughRelay(failure)) this.route = { address: this.address, to: '' };
    this.#state = new Attempt(this.#timers.now(), this.#openConnection(), isRestartable);
    if (!this.isRelayed) this.#scheduleDirectCheck();
  }

  /** A stall of this process delays the attempt too, and the timer has used up its grace if that has happened before. */
  #scheduleDirectCheck(): void {
    this.#directTimeoutTimer.skipsGrace = false;
    this.#timers.set(this.#directTimeoutTimer, SUSPECT_CONNECT_TIMEOUT_MS);
  }

  /** Runs repeatedly, because the node's id and a relay can become known at any time during the attempt. */
  #checkDirectAttempt(): void {
    const attempt = this.#state;
    if (attempt.kind !== 'dialing' || this.#isQueuedAtNode || this.isRelayed) return;
    const age_ms = this.#timers.now() - attempt.startedAt_ms;
    const timeout_ms = Math.max(CONNECT_STALLED_MS, this.#directTimeoutMs(attempt));
    if (this.preferredRelay !== '' && age_ms >= timeout_ms && this.#canTryRelay)
      this.#link.drop(`no response within ${Math.round(age_ms / 100) / 10} s`);
    else this.#scheduleDirectCheck();
  }

  #directTimeoutMs({ dialedAt_ms }: Attempt): number {
    const { node } = this.#link;
    if (dialedAt_ms < this.reroutingEnd_ms || this.#owner.isRelayedElsewhere(node))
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
    const attempt = this.#state;
    if (attempt.kind !== 'dialing') {
      this.connect();
      return;
    }
    if (attempt.isHedgeDeferred) this.#startHedge();
    const isLost = attempt.connection.isConnecting && !attempt.connection.isAwaitingWelcome;
    const isStalled = this.#timers.now() >= attempt.startedAt_ms + CONNECT_STALLED_MS;
    if (isLost && isStalled && attempt.isRestartable && !this.isRelayed) this.#restart(attempt, false);
  }

  /** Chooses a relay after the direct connection has failed. Returns false if there is no relay to try. */
  #tryRouteThroughRelay(reason: CloseReason): boolean {
    // A member at its connection limit would also refuse the relayed connection.
    if (this.isRelayed || isNodeFull(reason) || !this.#canTryRelay) return false;
    const address = this.#relays.nextForAttempt();
    if (address === '') return false;
    this.#directFailure = reason;
    this.route = { address, to: this.#link.node };
    return true;
  }

  #openConnection(): Connection {
    const connection = dial(this.#env, this.route.address, this.#owner.buildHello(this.route.to), this.#link);
    const hasTimedOut = this.lastFailure?.error?.code === 'UNREACHABLE';
    this.#timers.set(this.#hedgeTimer, hasTimedOut ? HEDGE_INTERVAL_MS : HEDGE_INITIAL_INTERVAL_MS);
    return connection;
  }

  /**
   * If relays are in use, hedged attempts alternate between the member and a relay, as either can recover first. They
   * also alternate while the direct attempt is queued, in case the address leads to something other than the node.
   */
  #startHedge(): void {
    const attempt = this.#state;
    if (attempt.kind !== 'dialing') return;
    const { hedge } = attempt;
    if (!this.#isQueuedAtNode && hedge?.route.to === '' && hedge.connection.isAwaitingWelcome)
      this.#promoteHedge(attempt, hedge);
    this.#timers.set(this.#hedgeTimer, HEDGE_INTERVAL_MS);
    const now_ms = this.#timers.now();
    // Another attempt would only wait behind one that has not yet left this process.
    if ([attempt, hedge].some((dialed) => dialed !== undefined && dialed.connection.dialQueueEnd_ms > now_ms)) return;
    // Each attempt that reaches a slow node costs it a loop iteration, and delays the clients behind it in its queue.
    const age_ms = now_ms - attempt.dialedAt_ms;
    const isPatient = this.#isQueuedAtNode && age_ms < QUEUED_PATIENCE_MS;
    attempt.isHedgeDeferred = isPatient && this.#need === 'none';
    if (attempt.isHedgeDeferred || this.#isDispensable) return;
    const isWaiting = attempt.connection.isAwaitingWelcome;
    // The queued attempt can have been lost without notice, so a waiting call or a new relay justifies one more at once.
    const canRelay = this.#need === 'certain' && this.preferredRelay !== '';
    const isUrgent = this.#isQueuedAtNode && !attempt.hasHedged && (this.#isDemanded || canRelay);
    if (isUrgent) attempt.hedgeCount = 0;
    const isBackingOff = isWaiting && !isUrgent && now_ms < attempt.hedgeBackoffEnd_ms;
    if (isBackingOff && !this.isRelayed) return;
    const alternates = this.isRelayed || this.#wasRelayed || isWaiting;
    const useRelay = !isBackingOff && (alternates && attempt.hedgeCount++ % 2 === 0 ? !this.isRelayed : this.isRelayed);
    const relay = useRelay && this.#canTryRelay ? this.#relays.nextForHedge() : '';
    const route = relay === '' ? { address: this.address, to: '' } : { address: relay, to: this.#link.node };
    if (isWaiting && (relay !== '' || !this.isRelayed))
      attempt.hedgeBackoffEnd_ms = now_ms + Math.min(2 * age_ms, HEDGE_BACKOFF_MS_MAX);
    // A second direct attempt joins the same queue, unless the address is a load balancer's. Before its first welcome,
    // the client cannot know that.
    const mayBeBalanced = this.#link.incarnation !== '' && !this.#owner.isMemberAddress(this.address);
    if (isPatient && relay === '' && !mayBeBalanced && !isUrgent) return;
    attempt.hasHedged = true;
    attempt.hedge?.connection.destroy();
    const connection = dial(this.#env, route.address, this.#owner.buildHello(route.to), this.#link);
    attempt.hedge = { connection, route, openedAt_ms: now_ms };
  }

  #stopHedging(attempt: Attempt): void {
    this.#timers.clear(this.#hedgeTimer);
    attempt.isHedgeDeferred = false;
    attempt.hedge?.connection.destroy();
    attempt.hedge = undefined;
  }

  /** Replaces the original connection attempt with the hedged attempt, which has got further. */
  #promoteHedge(attempt: Attempt, { connection, route, openedAt_ms }: Hedge): void {
    attempt.hedge = undefined;
    attempt.connection.destroy();
    attempt.connection = connection;
    attempt.openedAt_ms = openedAt_ms;
    this.route = route;
    if (route.to === '') this.#directFailure = undefined;
    else this.#directFailure ??= { by: 'us', error: null, message: 'no response' };
  }

  #restart(attempt: Attempt, isRestartable = true): void {
    this.#state = { kind: attempt.next };
    this.#stopHedging(attempt);
    this.#timers.clear(this.#directTimeoutTimer);
    attempt.connection.destroy();
    this.#connect(isRestartable);
  }

  /**
   * Returns the duration of the handshake in ms, or undefined if the link must not use `connection`. `check` returns
   * the error with which to refuse the node, if any.
   */
  onWelcome(connection: Connection, check: () => ConcordError | undefined): number | undefined {
    const attempt = this.#state;
    if (attempt.kind !== 'dialing') return undefined;
    if (connection === attempt.hedge?.connection) this.#promoteHedge(attempt, attempt.hedge);
    if (connection !== attempt.connection) return undefined;
    this.#stopHedging(attempt);
    // The node may have become ready just after the direct connection failed. The link would stay relayed for a minute.
    const wasStarting = this.#directFailure?.isPortClosed || this.#directFailure?.error?.code === 'NOT_FOUNDED';
    if (wasStarting && !this.#wasRelayed) {
      this.#wasRelayed = true;
      this.#restart(attempt);
      return undefined;
    }
    const rejection = check();
    if (rejection === undefined) return this.#becomeConnected(attempt);
    connection.refuse(rejection.code, rejection.message);
    return undefined;
  }

  #becomeConnected({ connection, openedAt_ms, next }: Attempt): number {
    this.#timers.clear(this.#directTimeoutTimer);
    this.#state = { kind: 'connected', connection, since_ms: this.#timers.now(), next };
    const handshake_ms = this.#state.since_ms - openedAt_ms;
    this.bestHandshake_ms = Math.min(this.bestHandshake_ms ?? Infinity, handshake_ms);
    this.lastFailure = undefined;
    this.#wasRelayed = this.isRelayed;
    this.#relays.onConnected();
    this.#directPause.reset();
    this.#relayPause.reset();
    return handshake_ms;
  }

  /** Returns the failure to report. The attempt continues. */
  onWelcomeLate(reason: CloseReason): CloseReason {
    if (this.#state.kind === 'dialing') this.#state.isOverdue = true;
    this.lastFailure = this.#directFailure ?? reason;
    return this.lastFailure;
  }

  /** Schedules the next attempt and returns the failure to report, or returns undefined if a relay is tried first. */
  onClose(reason: CloseReason, wasUp: boolean): CloseReason | undefined {
    const state = this.#state;
    if (!('connection' in state) || (state.kind === 'dialing' && this.#tryContinue(state, reason))) return undefined;
    const now_ms = this.#timers.now();
    this.lastFailure = wasUp || isNodeFull(reason) ? reason : (this.#directFailure ?? reason);
    if (state.kind === 'connected' && now_ms - state.since_ms >= STABLE_CONNECTION_MS) this.#backoff.reset();
    if (state.next === 'stopped') this.#state = { kind: 'stopped' };
    else this.#wait(state.next, state.kind === 'dialing' ? now_ms - state.dialedAt_ms : 0);
    return this.lastFailure;
  }

  /** Continues the attempt through a relay after its connection has closed. Returns false if the attempt has ended. */
  #tryContinue(attempt: Attempt, reason: CloseReason): boolean {
    this.#timers.clear(this.#directTimeoutTimer);
    this.#stopHedging(attempt);
    if (this.isRelayed && reason.by === 'them') this.#relayPause.begin();
    if (attempt.next === 'stopped' || !this.#tryRouteThroughRelay(reason)) return false;
    attempt.openedAt_ms = this.#timers.now();
    attempt.connection = this.#openConnection();
    return true;
  }

  /** Restarts an attempt in progress, but keeps an established connection. */
  setAddress(address: string): void {
    this.address = address;
    this.#directPause.reset();
    if (this.#state.kind === 'dialing') this.#restart(this.#state);
  }

  /** Closes the connection. If the link is relayed, its relay is from now on tried after all others. */
  leavePath(reason: string, nextPath: 'any' | 'relay'): void {
    this.reroutingEnd_ms = this.#timers.now() + REROUTE_MS;
    this.#skipsDirectAttempt = nextPath === 'relay';
    if (this.isRelayed) this.#relays.abandon(this.route.address);
    this.#link.drop(reason);
  }

  /** Replaces a relayed connection by a direct one. `isConnecting` is true in between, so that requests wait. */
  returnToDirectPath(): void {
    this.reroutingEnd_ms = this.#timers.now() + REROUTE_MS;
    if (this.#state.kind === 'connected' && this.#state.next === 'backoff') this.#state.next = 'redialing';
    this.#link.drop('reconnecting because the direct path works again');
    this.connect();
  }

  /** Prevents further attempts. The link closes the current connection. */
  stop(): void {
    const state = this.#state;
    if (state.kind === 'refreshing') state.wait?.cancel();
    if ('connection' in state) state.next = 'stopped';
    else this.#state = { kind: 'stopped' };
    this.#timers.clear(this.#redialTimer);
  }
}
