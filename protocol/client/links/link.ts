/** A link to one cluster member: a connection that reconnects automatically, and the requests in flight on it. */

import { ConcordError } from '../../errors.js';
import { LIMITS } from '../../limits.js';
import type { Env } from '../../platform/env.js';
import { CallbackTimer, type TimerHeap } from '../../platform/timer-heap.js';
import type { BudgetVisitor } from '../../util/budget-visitor.js';
import { type CloseReason, type Connection, type ConnectionHandlers, dial } from '../../wire/connection.js';
import type { OutgoingMessage } from '../../wire/message-codec.js';
import type { MessageOf, WireMessage } from '../../wire/messages.js';
import { Dialer, type DialOwner, type DialRoute } from './dialer.js';
import { DirectPathMonitor } from './direct-path-monitor.js';
import { type PathTest, PathTester } from './path-tester.js';
import { type FlowName, type GateHost, RequestGate } from './request-gate.js';
import { RequestTable } from './request-table.js';
import { IDLE_CHECK_INTERVAL_MS, SilenceDetector } from './silence-detector.js';

/** During an election, the only node that still reports a leader can be the leader that has failed. */
const ELECTION_GRACE_MS = 1000;
/** If an idle check runs this late, this process was paused, so the silence does not count against the node. */
const PAUSE_THRESHOLD_MS = 500;

/** Above this many unsent bytes, new requests wait, because a node disconnects a client that buffers too much. */
const SEND_BUFFER_BYTES_MAX = LIMITS.outgoing_bytes_pause;

export type NodeResponse = MessageOf<'reply'> | MessageOf<'failure'> | MessageOf<'pending'> | MessageOf<'answer'>;

/** Messages that a node sends without a request. */
export type PushMessage =
  | MessageOf<'leaders'>
  | MessageOf<'avoided'>
  | MessageOf<'outcome'>
  | MessageOf<'wakeup'>
  | MessageOf<'status'>
  | MessageOf<'recalls'>;

/** A request on a link. Each send ends in `onResponse` or `onLost`, unless the sender calls `Link.forget`. */
export interface LinkRequest {
  /** True if no other node could report the request's outcome, so that `Link.retire` waits for its response. */
  readonly isAtMostOnce?: boolean;
  /** True if the request cannot be resent, so that the link does not leave a working path while it is in flight. */
  readonly failsIfLost?: boolean;
  /** Defined for a query, whose flow can have only a limited number of requests in flight. */
  readonly flow?: FlowName;
  onResponse(response: NodeResponse, link: Link): void;
  /** Defined only for a subscription, which receives any number of pages before its response. */
  onPage?(page: MessageOf<'subscription_page'>, link: Link): void;
  /** The command has had to wait for space in the leader's log. Its response follows. */
  onDelayed?(): void;
  /** The connection closed. The request may have run, unless `flushCount` is unchanged since the request was sent. */
  onLost(link: Link, flushCount: number): void;
}

export interface LinkOwner extends DialOwner {
  connectedLink(node: string): Link | undefined;
  /** Called when the link pings its node because a query has had no response. */
  onLinkQuiet(link: Link): void;
  /** Called when `Link.isSilent` becomes true. */
  onLinkSilent(link: Link): void;
  /** True if the links must be probed after this process has not run for `pause_ms`. */
  needsProbeAfter(pause_ms: number): boolean;
  /** Validates a node's handshake response. Returns the error with which to refuse the node, or undefined. */
  checkWelcome(welcome: MessageOf<'welcome'>): ConcordError | undefined;
  /** Called after the handshake. Returns false if the node already has a connection, which closes the new link. */
  onLinkUp(link: Link, welcome: MessageOf<'welcome'>): boolean;
  /** Called when a connection is lost or cannot be established, after the requests on it have been notified. */
  onLinkDown(link: Link, wasUp: boolean, reason: CloseReason): void;
  onPush(link: Link, push: PushMessage): void;
}

export class Link implements ConnectionHandlers<MessageOf<'welcome'>> {
  /** The node id, or '' until the node's welcome or a member list provides it. */
  node: string;
  readonly isSeed: boolean;
  readonly dialer: Readonly<Dialer>;
  cluster = '';
  /** The ID of the node's data directory, from the last welcome. '' before the first welcome. */
  incarnation = '';
  /** True if the node's handshake response is out of date. The link reconnects once no request is in flight. */
  isHandshakeStale = false;
  /** The instance ID of the node's process, from the last welcome. */
  instanceId = '';
  /** The newest log entry version that the node supports, from the last welcome. */
  entryVersion = 0;
  /** True if the node has reported that it is shutting down, so new requests may be lost with the connection. */
  isStopping = false;
  readonly #timers: TimerHeap;
  readonly #owner: LinkOwner;
  readonly #directPath: DirectPathMonitor;
  readonly #idleTimer = new CallbackTimer(() => this.#checkIdle());
  readonly #requests = new RequestTable<LinkRequest>();
  readonly #gateHost: GateHost = {
    isBlocked: () => this.#isBlocked(),
    reserve: (bytes) => this.send({ kind: 'reserve', bytes }),
  };
  /** Each connection has its own gate. */
  #gate: RequestGate | undefined;
  #silence: SilenceDetector | undefined;
  #pathTester: PathTester | undefined;
  /** True from a stall until the direct path has carried large packets. A handshake proves nothing: it is small. */
  #isPathSuspect = false;
  #isUp = false;
  #isClosed = false;
  #lacksCoordinator: boolean | undefined;
  #electionGraceEnd_ms = Number.NEGATIVE_INFINITY;

  constructor(
    env: Env,
    timers: TimerHeap,
    owner: LinkOwner,
    address: string,
    options: { node: string; isSeed: boolean },
  ) {
    this.#timers = timers;
    this.#owner = owner;
    this.node = options.node;
    this.isSeed = options.isSeed;
    this.dialer = new Dialer(env, timers, owner, this, address);
    this.#directPath = new DirectPathMonitor(env, timers, {
      dial: (handlers) => dial(env, this.address, owner.buildHello(''), handlers),
      isSameNode: ({ id, incarnation }) => id === this.node && incarnation === this.incarnation,
      tryReturn: () => this.#tryReturnToDirectPath(),
    });
  }

  get address(): string {
    return this.dialer.address;
  }

  /** Why the last connection failed or closed, or undefined after a successful handshake. */
  get lastFailure(): CloseReason | undefined {
    return this.dialer.lastFailure;
  }

  get #connection(): Connection | undefined {
    return this.dialer.connection;
  }

  get isUp(): boolean {
    return this.#isUp;
  }

  /** True if a large message has recently been moving slowly, in either direction. */
  get isSlow(): boolean {
    return this.#connection?.isSlow === true;
  }

  /** When a large message was last seen moving slowly, in either direction. */
  get lastSlowProgress_ms(): number {
    return this.#connection?.lastSlowProgress_ms ?? Number.NEGATIVE_INFINITY;
  }

  /** The bytes that the current connection has received. */
  get receivedBytes(): number {
    return this.#connection?.receivedBytes ?? 0;
  }

  /** The duration of the fastest handshake, or 0 before the first. */
  get handshake_ms(): number {
    return this.dialer.bestHandshake_ms ?? 0;
  }

  get isRelayed(): boolean {
    return this.dialer.isRelayed;
  }

  get isSilent(): boolean {
    return this.#silence?.isSilent === true;
  }

  /** True while requests wait for the result of a test of the direct path. */
  get isTestingPath(): boolean {
    return this.#pathTester?.runningTest === 'large packets';
  }

  /** True if the link has just left a path, so that its requests may soon reach the same node on another. */
  get isRerouting(): boolean {
    return !this.#isUp && this.#timers.now() < this.dialer.reroutingEnd_ms;
  }

  get dialRoute(): DialRoute {
    return this.dialer.route;
  }

  /** Updates the member's address. A direct connection stays open, and a relayed one closes once it is idle. */
  setAddress(address: string): void {
    if (address === this.address) return;
    if (this.#isUp && this.isRelayed) this.isHandshakeStale = true;
    this.dialer.setAddress(address);
  }

  /** How often the current connection has flushed messages to the operating system. */
  get flushCount(): number {
    return this.#connection?.writeCount ?? 0;
  }

  /** Returns a correlation id whose response will be passed to `request`. The link must be up. */
  register(request: LinkRequest): number {
    if (request.flow !== undefined) this.#countInFlight(request.flow, 1);
    return this.#requests.add(request);
  }

  forget(correlation: number): void {
    this.#take(correlation);
    if (this.#isClosed) this.#stopIfIdle();
  }

  #take(correlation: number): LinkRequest | undefined {
    const request = this.#requests.take(correlation);
    if (request?.flow !== undefined) this.#countInFlight(request.flow, -1);
    return request;
  }

  visitBudgets(visit: BudgetVisitor): void {
    this.#gate?.visitBudgets(visit);
  }

  #countInFlight(flow: FlowName, change: 1 | -1): void {
    this.#gate?.countInFlight(flow, change);
    this.#silence?.countInFlight(change);
  }

  /** Finds out whether the node `isSilent`, although no query waits for it on this link. */
  ping(): void {
    this.#silence?.ping();
  }

  /**
   * Holds back requests until the direct path has carried large packets in both directions, and otherwise changes to a
   * relay. Without a relay there is no test, because it would stall a path that still carries small requests.
   */
  testSuspectPath(): void {
    if (!this.#isUp || this.isRelayed || this.#isProbing || !this.#isPathSuspect) return;
    if (this.dialer.preferredRelay !== '') this.#pathTester?.start('large packets');
  }

  #onPathTestPassed(test: PathTest): void {
    if (test === 'large packets') this.#isPathSuspect = false;
    this.#gate?.serve();
  }

  #onPathTestFailed(test: PathTest): void {
    if (test === 'large packets') this.leavePath('the direct connection does not carry large packets', 'relay');
    else this.drop('the node did not respond after this process was paused');
  }

  suspectPath(): void {
    this.#isPathSuspect = true;
    this.testSuspectPath();
  }

  /** The requests in flight are resent as after any reconnect. A slow transfer would have to start again. */
  #tryReturnToDirectPath(): boolean {
    if (this.isSlow || !this.#requests.every(({ failsIfLost }) => failsIfLost !== true)) return false;
    this.#isPathSuspect = false;
    this.dialer.returnToDirectPath();
    return true;
  }

  /** Closes the connection. With the `nextPath` 'relay', the next attempt skips the direct path. */
  leavePath(reason: string, nextPath: 'any' | 'relay'): void {
    this.#isPathSuspect = true;
    this.dialer.leavePath(reason, nextPath);
  }

  /**
   * Returns true if a request of `bytes` can be sent now. Otherwise calls `wake` in the request's turn, unless the
   * connection closes.
   */
  admit(flow: FlowName, bytes: number, wake: () => void): boolean {
    return this.#gate?.admit(flow, bytes, wake) ?? true;
  }

  #isBlocked(): boolean {
    // A process that wakes can make calls before its overdue timers fire.
    this.#probeIfPaused();
    return !this.#isUp || this.#isProbing || (this.#connection?.pendingBytes ?? 0) >= SEND_BUFFER_BYTES_MAX;
  }

  get #isProbing(): boolean {
    return this.#pathTester?.runningTest !== undefined;
  }

  /**
   * A firewall can have dropped the connection of a frozen process without notice. A command that was written to it
   * would be in doubt, and could not be resent in the next session.
   */
  #probeIfPaused(): void {
    const pause_ms = this.#timers.now() - this.#idleTimer.at_ms;
    if (pause_ms <= PAUSE_THRESHOLD_MS || !this.#isUp || this.#isProbing) return;
    if (this.#owner.needsProbeAfter(pause_ms)) this.#pathTester?.start('reachability');
  }

  /** True if the node knows no leader of the coordination group, which its cache and its files need. */
  get isCutOff(): boolean {
    return this.#lacksCoordinator === true && this.#timers.now() >= this.#electionGraceEnd_ms;
  }

  /** Records the leader of the coordination group that the node reports; '' if it knows none. */
  recordCoordinator(leader: string): void {
    if (this.#lacksCoordinator === false) this.#electionGraceEnd_ms = this.#timers.now() + ELECTION_GRACE_MS;
    this.#lacksCoordinator = leader === '';
  }

  /** Queues a message for the next flush. Does nothing if the link is not up. `bytes` is as passed to `admit`. */
  send(message: OutgoingMessage, bytes = 0): void {
    if (this.#connection?.send(message) && 'correlation' in message) this.#gate?.onSent(message.correlation, bytes);
  }

  flush(): void {
    this.#connection?.flush();
  }

  /** Closes the connection and notifies its requests of the loss. The link reconnects after a backoff. */
  drop(reason: string): void {
    const connection = this.#connection;
    if (connection === undefined) return;
    const error = new ConcordError('UNREACHABLE', reason);
    this.onClose(connection, { by: 'us', error, message: reason });
    connection.destroy(error);
  }

  /** Flushes queued messages and closes the link permanently. Requests in flight are reported as lost. */
  stop(): void {
    this.#isClosed = true;
    this.dialer.stop();
    const connection = this.#connection;
    // Flush first, so that queued requests count as sent and are not also retried on another node.
    connection?.flush();
    if (connection !== undefined) this.onClose(connection, { by: 'us', error: null, message: 'closed by the client' });
    connection?.end();
  }

  /** Like `stop`, but the connection stays open until the at-most-once requests on it have their responses. */
  retire(): void {
    this.#isClosed = true;
    this.#isUp = false;
    this.dialer.stop();
    this.#directPath.stop();
    this.flush();
    const { flushCount } = this;
    for (const request of this.#requests.takeWhere(({ isAtMostOnce }) => isAtMostOnce !== true))
      request.onLost(this, flushCount);
    this.#stopIfIdle();
  }

  #stopIfIdle(): void {
    if (this.#requests.size === 0) this.stop();
  }

  #checkWelcome(welcome: MessageOf<'welcome'>): ConcordError | undefined {
    // A seed address can lead to any node. A member's address leads to another member after the address was reused.
    const mustMatch = this.isRelayed || (!this.isSeed && this.#owner.connectedLink(welcome.id) !== undefined);
    if (!mustMatch || welcome.id === this.node) return this.#owner.checkWelcome(welcome);
    return new ConcordError('WRONG_NODE', `expected node ${this.node}, but reached node ${welcome.id}`);
  }

  /** From here on, the public methods are callbacks that only the link's `Connection` calls. */
  onReady(connection: Connection, welcome: MessageOf<'welcome'>): void {
    const handshake_ms = this.dialer.onWelcome(connection, () => this.#checkWelcome(welcome));
    if (handshake_ms === undefined) return;
    this.cluster = welcome.cluster;
    this.incarnation = welcome.incarnation;
    this.isHandshakeStale = false;
    this.node = welcome.id;
    this.#gate = new RequestGate(this.#gateHost, LIMITS.share_bytes_min);
    this.#pathTester = new PathTester(this.#timers, connection, handshake_ms, {
      send: (message) => this.send(message),
      onPassed: (test) => this.#onPathTestPassed(test),
      onFailed: (test) => this.#onPathTestFailed(test),
    });
    this.#silence = new SilenceDetector(this.#timers, connection, this.handshake_ms, {
      isAwaitingResponse: () => this.#isProbing || !this.#hasOnlySubscriptions,
      ping: () => this.send({ kind: 'ping', correlation: 0 }),
      onQuiet: () => this.#owner.onLinkQuiet(this),
      onSilent: () => this.#owner.onLinkSilent(this),
    });
    this.instanceId = welcome.features.find((feature) => feature.startsWith('life:')) ?? '';
    this.entryVersion = entryVersionOf(welcome);
    this.isStopping = false;
    this.#isUp = true;
    this.#timers.setAligned(this.#idleTimer, IDLE_CHECK_INTERVAL_MS);
    this.#isPathSuspect ||= this.#owner.isRelayedElsewhere(this.node);
    this.testSuspectPath();
    if (this.isRelayed) this.#directPath.start();
    if (this.#owner.onLinkUp(this, welcome)) return;
    this.#isUp = false;
    this.stop();
  }

  onWelcomeLate(connection: Connection, reason: CloseReason): void {
    if (connection !== this.#connection) return;
    this.#owner.onLinkDown(this, false, this.dialer.onWelcomeLate(reason));
  }

  onMessage(connection: Connection, message: WireMessage): void {
    if (connection !== this.#connection) return;
    this.#silence?.onMessage();
    switch (message.kind) {
      case 'reply':
      case 'failure':
      case 'pending':
      case 'answer': {
        this.#silence?.onResponse();
        if (message.kind === 'failure' && message.code === 'STOPPING') this.isStopping = true;
        this.#gate?.onResponse(message.correlation);
        this.#take(message.correlation)?.onResponse(message, this);
        this.#gate?.serve();
        if (this.#isClosed) this.#stopIfIdle();
        return;
      }
      case 'subscription_page':
        this.#requests.get(message.correlation)?.onPage?.(message, this);
        return;
      case 'delayed':
        this.#requests.get(message.correlation)?.onDelayed?.();
        return;
      case 'capacity':
        this.#gate?.onCapacity(message.share, message.reserved);
        return;
      case 'pong':
        this.#silence?.onResponse();
        this.#pathTester?.onPong(message.correlation);
        return;
      case 'leaders':
      case 'avoided':
      case 'outcome':
      case 'wakeup':
      case 'status':
      case 'recalls':
        if (!this.#isClosed) this.#owner.onPush(this, message);
        return;
      default:
    }
  }

  onDrain(connection: Connection): void {
    if (connection === this.#connection) this.#gate?.serve();
  }

  onClose(connection: Connection, reason: CloseReason): void {
    if (connection !== this.#connection) return;
    this.#gate = undefined;
    this.#silence?.stop();
    this.#silence = undefined;
    this.#pathTester?.stop();
    this.#pathTester = undefined;
    this.#directPath.stop();
    const wasUp = this.#isUp;
    const failure = this.dialer.onClose(reason, wasUp);
    if (failure === undefined) return;
    this.#isUp = false;
    this.#timers.clear(this.#idleTimer);
    for (const request of this.#requests.clear()) request.onLost(this, connection.writeCount);
    this.#owner.onLinkDown(this, wasUp, failure);
  }

  get #hasOnlySubscriptions(): boolean {
    return this.#requests.every((request) => request.onPage !== undefined);
  }

  #checkIdle(): void {
    // Subscriptions may never end, and they resume on the next connection.
    if (this.isHandshakeStale && this.#hasOnlySubscriptions) {
      this.drop('reconnecting to refresh the cluster information');
      return;
    }
    this.#probeIfPaused();
    const wasPaused = this.#timers.now() - this.#idleTimer.at_ms > PAUSE_THRESHOLD_MS;
    const failure = this.#silence?.checkIdle(wasPaused);
    if (failure === undefined) this.#timers.setAligned(this.#idleTimer, IDLE_CHECK_INTERVAL_MS);
    else this.leavePath(failure, 'any');
  }
}

/** Returns the newest log entry version that a node supports, or 0 if its welcome states none. */
export function entryVersionOf({ features }: Pick<MessageOf<'welcome'>, 'features'>): number {
  return Number(features.find((feature) => feature.startsWith('entries:'))?.slice('entries:'.length) ?? 0);
}
