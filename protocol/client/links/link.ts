/** The link to one member of the cluster: a connection that is made again whenever it is lost, and the requests on it. */
import { CallbackTimer, type TimerHeap } from '../../alarms.js';
import { type CloseReason, type Connection, type ConnectionHandlers, dial } from '../../connection.js';
import type { Env, Timer } from '../../env.js';
import { ConcordError } from '../../errors.js';
import { LIMITS } from '../../limits.js';
import type { Message, MessageOf } from '../../messages.js';
import { Backoff } from './backoff.js';
import { RequestTable } from './requests.js';

/** Time from the start of one attempt to connect to the start of the next, ms. */
const REDIAL_MS_MIN = 50;
const REDIAL_MS_MAX = 1500;
/**
 * While an attempt gets no response, a hedged attempt starts at this interval, ms, because TCP retries ever more rarely.
 * The first attempt stays, for a node that is merely slow. The longer interval applies until an attempt has timed out,
 * so that clients that reconnect all at once do not multiply the handshakes of a busy node.
 */
const HEDGE_INTERVAL_MS = 1000;
const HEDGE_INITIAL_INTERVAL_MS = 2000;
/** Time that a member has to welcome us, ms, where another member can lead to it instead. */
const DIRECT_TIMEOUT_MS = 2000;
/** A call that the network has not answered after this time, ms, may have been lost on the way. */
const CONNECT_STALLED_MS = 100;
/** After a connection that held for this time the next pause is short again, ms. */
const STABLE_CONNECTION_MS = 1000;
/** How often a link looks whether the node has said anything, ms. */
const IDLE_CHECK_INTERVAL_MS = 1000;
/** Looks in a row without a sign of life after which the connection is dropped, unless `patience` says otherwise. A ping goes out after the first. */
const IDLE_CHECKS_MAX = 3;
/** Factor for the silent looks that are allowed while the connection is slow. */
const SLOW_LINK_IDLE_FACTOR = 3;
/** When a look is late by this time, ms, it was this process that stood still, and not the node. */
const PROCESS_PAUSE_MS = 500;

/** Bytes that may wait to be sent before new requests have to wait: a node cuts the link of a client that has too many. */
const SEND_BUFFER_BYTES_MAX = LIMITS.outgoing_bytes_pause;

/** Questions that earlier releases do not know, and the feature by which a node tells in its welcome that it does. */
const REQUIRED_FEATURES: { readonly [K in Message['kind']]?: 'life' | 'appends' } = {
  cache_read: 'life',
  cache_write: 'life',
  chunks_have: 'life',
  chunk_write: 'life',
  chunk_read: 'life',
  chunks_spread: 'life',
  file_append: 'appends',
  chunk_grow: 'appends',
  chunk_piece: 'appends',
};

/** Messages that answer a request. */
export type NodeResponse = MessageOf<'reply'> | MessageOf<'failure'> | MessageOf<'pending'> | MessageOf<'answer'>;

/** Messages that nodes send unasked. */
export type PushMessage = MessageOf<'leaders'> | MessageOf<'outcome'> | MessageOf<'status'> | MessageOf<'recalls'>;

/** Something asked on a link. Each time it is sent exactly one of its two methods is called, unless the link was told to forget it. */
export interface LinkRequest {
  onResponse(response: NodeResponse, link: Link): void;
  /** The connection was lost, or given up. Nobody knows what became of the request, unless `handed` is still what `Link.handed` was when it was sent. */
  onLost(link: Link, flushCount: number): void;
}

/** What a link tells its owner. */
export interface LinkOwner {
  /** The hello for a new connection. `to`: the member that the node there is to lead us to, or ''. */
  buildHello(to: string): MessageOf<'hello'>;
  /** The address of another member that can lead to the one of this link; '' when there is none. Each attempt gets the next such member. */
  relayAddress(link: Link, attempt: number): string;
  /** Why this client refuses the node that welcomes it, or undefined. */
  checkWelcome(welcome: MessageOf<'welcome'>): ConcordError | undefined;
  /** The node `link.node` has welcomed us. Returns false when there is a connection to it already: then this one is closed. */
  onLinkUp(link: Link, welcome: MessageOf<'welcome'>): boolean;
  /** A connection was lost or could not be made. The requests on it have been told already. */
  onLinkDown(link: Link, wasUp: boolean, reason: CloseReason): void;
  onPush(link: Link, push: PushMessage): void;
}

/** An address to dial, and the member that the node there is to relay to, or ''. */
interface DialRoute {
  readonly address: string;
  readonly to: string;
}

/** A link. It connects until it is closed. */
export class Link implements ConnectionHandlers<MessageOf<'welcome'>> {
  /** Name of the node; '' until the node or a list of members has told it. */
  node: string;
  readonly isSeed: boolean;
  /** Name of the cluster, as the node told it in its welcome. */
  cluster = '';
  /** Names the data of the node that has welcomed us last; '' before. */
  incarnation = '';
  /** What the node said in its welcome holds no more. Once nothing is under way here, another connection brings a new welcome. */
  isOutdated = false;
  /** Names the process that has welcomed us last; '' where that has told no name. */
  instanceId = '';
  /** The node has said that it stops: what is sent to it now may be lost with the connection. */
  isStopping = false;
  /** What the node can do, as it told in its welcome. */
  #features: readonly string[] = [];
  /** Why the last attempt failed, or undefined when it did not. */
  failure: CloseReason | undefined;
  #address: string;
  /** The address that was called last, and the member that the node there was to lead to, or ''. */
  #dialRoute: DialRoute;
  readonly #env: Env;
  readonly #timers: TimerHeap;
  readonly #owner: LinkOwner;
  readonly #backoff: Backoff;
  readonly #redialTimer = new CallbackTimer(() => this.connect());
  readonly #idleTimer = new CallbackTimer(() => this.#checkIdle());
  readonly #directTimer = new CallbackTimer(() => this.drop(`no response within ${DIRECT_TIMEOUT_MS / 1000} s`), false);
  readonly #hedgeTimer = new CallbackTimer(() => this.#startHedge());
  readonly #requests = new RequestTable<LinkRequest>();
  /** To be called once there is room for new requests, in this order. */
  readonly #drainCallbacks = new Set<() => void>();
  #connection: Connection | undefined;
  #hedge: { readonly connection: Connection; readonly route: DialRoute } | undefined;
  #hedgeCount = 0;
  /** True if the last connection went through a relay. */
  #wasRelayed = false;
  #dialed_ms = 0;
  /** Set while an attempt to connect waits for an async function to return the secret. */
  #secretWait: Timer | undefined;
  #isUp = false;
  #isClosed = false;
  /** Why the member itself could not be reached, while another one leads to it; and how often others were asked to. */
  #directFailure: CloseReason | undefined;
  #relayAttempts = 0;
  /** From when on `hurry` gives up the present call. */
  #stalledAt_ms = 0;
  #upSince_ms = 0;
  #hasNewMessage = false;
  /** Bytes received by the last look: part of a long message is a sign of life too. */
  #receivedBytes = 0;
  #idleChecks = 0;
  readonly #idleChecks_max: number;

  /** `patience`: looks in a row without a sign of life after which a connection to a 0.2.0 node is dropped. */
  constructor(
    env: Env,
    timers: TimerHeap,
    owner: LinkOwner,
    address: string,
    options: { node: string; isSeed: boolean; idleChecks_max?: number | undefined },
  ) {
    this.#env = env;
    this.#timers = timers;
    this.#owner = owner;
    this.#address = address;
    this.#dialRoute = { address, to: '' };
    this.node = options.node;
    this.isSeed = options.isSeed;
    this.#idleChecks_max = options.idleChecks_max ?? IDLE_CHECKS_MAX;
    this.#backoff = new Backoff(env.random, REDIAL_MS_MIN, REDIAL_MS_MAX);
  }

  get address(): string {
    return this.#address;
  }

  /** Welcomed, and not lost since. */
  get isUp(): boolean {
    return this.#isUp;
  }

  /** The connection goes through another member, for as long as it lasts. */
  get isRelayed(): boolean {
    return this.#directFailure !== undefined;
  }

  get dialRoute(): DialRoute {
    return this.#dialRoute;
  }

  /** Connects now, unless there is a connection or an attempt to make one. */
  connect(): void {
    if (this.#isClosed || this.#connection !== undefined || this.#secretWait !== undefined) return;
    this.#timers.clear(this.#redialTimer);
    const source = this.#env.network.identity?.source;
    if (source === undefined) {
      this.#dial();
      return;
    }
    let isDone = false;
    const wait = source.refresh((error) => {
      isDone = true;
      this.#secretWait = undefined;
      if (error === null) this.#dial();
      else this.#timers.set(this.#redialTimer, this.#backoff.next());
    });
    if (!isDone) this.#secretWait = wait;
  }

  #dial(): void {
    this.#directFailure = undefined;
    this.#dialed_ms = this.#timers.now();
    this.#stalledAt_ms = this.#dialed_ms + CONNECT_STALLED_MS;
    this.#hedgeCount = 0;
    this.#openConnection(this.#address, '');
    if (this.#owner.relayAddress(this, 0) !== '') this.#timers.set(this.#directTimer, DIRECT_TIMEOUT_MS);
  }

  /**
   * Others have just heard from the member: connects without a pause. A call that may have been lost is made anew, since TCP would repeat it only after a
   * second or more. That happens once, so that the call to a member far away gets its time.
   */
  reconnectNow(): void {
    const connection = this.#connection;
    if (connection?.isConnecting !== true || this.isRelayed || this.#timers.now() < this.#stalledAt_ms) {
      this.connect();
      return;
    }
    this.#restartAttempt();
    this.#stalledAt_ms = Number.POSITIVE_INFINITY;
  }

  /** Calls another member that can lead to this one, which could not be reached. Returns false when there is no other to call. */
  #tryRelay(reason: CloseReason): boolean {
    const address = this.#isClosed || this.isRelayed ? '' : this.#owner.relayAddress(this, this.#relayAttempts);
    if (address === '') return false;
    this.#relayAttempts++;
    this.#directFailure = reason;
    this.#openConnection(address, this.node);
    return true;
  }

  #openConnection(address: string, to: string): void {
    this.#dialRoute = { address, to };
    this.#connection = dial(this.#env, address, this.#owner.buildHello(to), this);
    this.#timers.set(
      this.#hedgeTimer,
      this.failure?.error?.code === 'UNREACHABLE' ? HEDGE_INTERVAL_MS : HEDGE_INITIAL_INTERVAL_MS,
    );
  }

  /** If relays are in use, hedged attempts alternate between the member and a relay: either can be back first. */
  #startHedge(): void {
    this.#stopHedging();
    const useRelay =
      (this.isRelayed || this.#wasRelayed) && this.#hedgeCount++ % 2 === 0 ? !this.isRelayed : this.isRelayed;
    const relay = useRelay ? this.#owner.relayAddress(this, this.#relayAttempts++) : '';
    const route = relay === '' ? { address: this.#address, to: '' } : { address: relay, to: this.node };
    this.#hedge = { connection: dial(this.#env, route.address, this.#owner.buildHello(route.to), this), route };
    this.#timers.set(this.#hedgeTimer, HEDGE_INTERVAL_MS);
  }

  #stopHedging(): void {
    this.#timers.clear(this.#hedgeTimer);
    this.#hedge?.connection.destroy();
    this.#hedge = undefined;
  }

  /** The hedged attempt was welcomed first, and replaces the original attempt. */
  #promoteHedge(connection: Connection, route: DialRoute): void {
    this.#hedge = undefined;
    this.#connection?.destroy();
    this.#connection = connection;
    this.#dialRoute = route;
    if (route.to === '') this.#directFailure = undefined;
    else this.#directFailure ??= { by: 'us', error: null, message: 'no response' };
  }

  /** The member has another address from now on. A direct connection stays, and a relayed one ends once it is idle. */
  setAddress(address: string): void {
    if (address === this.#address) return;
    this.#address = address;
    if (this.#isUp && this.isRelayed) this.isOutdated = true;
    else if (!this.#isUp && this.#connection !== undefined) this.#restartAttempt();
  }

  #restartAttempt(): void {
    const attempt = this.#connection;
    this.#connection = undefined;
    this.#stopHedging();
    this.#timers.clear(this.#directTimer);
    attempt?.destroy();
    this.connect();
  }

  /** As `Connection.handed`. */
  get flushCount(): number {
    return this.#connection?.writeCount ?? 0;
  }

  /** Returns a correlation id: the answer to a message that has it comes to `request`. Only for a link that is up. */
  register(request: LinkRequest): number {
    return this.#requests.add(request);
  }

  /** Nobody waits any more for the answer with this id. */
  forget(correlation: number): void {
    this.#requests.take(correlation);
  }

  /** Whether there is room for a new request. If not, `wake` is called once there is; it is not called when the link is lost. */
  hasCapacity(onDrain: () => void): boolean {
    if (this.#drainCallbacks.size === 0 && (this.#connection?.pendingBytes ?? 0) < SEND_BUFFER_BYTES_MAX) return true;
    this.#drainCallbacks.add(onDrain);
    return false;
  }

  /** True if the node named that feature in its last welcome. */
  hasFeature(name: 'life' | 'appends' | 'batches' | 'receipts'): boolean {
    return this.#features.some((feature) => feature.startsWith(`${name}:`));
  }

  /** Sends a message with the next flush. Does nothing when the link is not up. */
  send(message: Message): void {
    const feature = REQUIRED_FEATURES[message.kind];
    const isSupported = feature === undefined || this.hasFeature(feature);
    if ('correlation' in message && !isSupported) this.#failUnsupported(message);
    else this.#connection?.send(message);
  }

  /** Answers in place of a node that does not know the question: the node would close the connection, and all other requests with it. */
  #failUnsupported({ correlation }: { readonly correlation: number }): void {
    const message = `node ${this.node} runs an older release that does not support this request; upgrade the node`;
    this.#timers.defer(() =>
      this.#requests
        .take(correlation)
        ?.onResponse(
          { kind: 'failure', correlation, code: 'UNKNOWN_COMMAND', message, definite: true, details: {} },
          this,
        ),
    );
  }

  /** Hands messages to the operating system now, as far as it takes them. */
  flush(): void {
    this.#connection?.flush();
  }

  /** Gives up this connection, and tells every request on it. Another connection is made soon. */
  drop(reason: string): void {
    const connection = this.#connection;
    if (connection === undefined) return;
    const error = new ConcordError('UNREACHABLE', reason);
    this.onClose(connection, { by: 'us', error, message: reason });
    connection.destroy(error);
  }

  /** Sends what is queued, closes the connection, and makes no other. Requests under way are lost. */
  stop(): void {
    this.#isClosed = true;
    this.#secretWait?.cancel();
    const connection = this.#connection;
    // What has still to leave is not to be asked elsewhere too.
    connection?.flush();
    if (connection !== undefined) this.onClose(connection, { by: 'us', error: null, message: 'closed by the client' });
    this.#timers.clear(this.#redialTimer);
    connection?.end();
  }

  /** Only the connection calls the methods from here on. */
  onReady(connection: Connection, welcome: MessageOf<'welcome'>): void {
    if (connection === this.#hedge?.connection) this.#promoteHedge(connection, this.#hedge.route);
    if (connection !== this.#connection) return;
    this.#stopHedging();
    if (this.isRelayed && welcome.id !== this.node) {
      connection.refuse('WRONG_NODE', `expected node ${this.node}, but reached node ${welcome.id}`);
      return;
    }
    const rejection = this.#owner.checkWelcome(welcome);
    if (rejection !== undefined) {
      connection.refuse(rejection.code, rejection.message);
      return;
    }
    this.#timers.clear(this.#directTimer);
    this.cluster = welcome.cluster;
    this.incarnation = welcome.incarnation;
    this.isOutdated = false;
    this.node = welcome.id;
    this.#features = welcome.features;
    this.instanceId = welcome.features.find((feature) => feature.startsWith('life:')) ?? '';
    this.failure = undefined;
    this.isStopping = false;
    this.#isUp = true;
    this.#wasRelayed = this.isRelayed;
    this.#upSince_ms = this.#timers.now();
    this.#idleChecks = 0;
    this.#hasNewMessage = true;
    this.#timers.setAligned(this.#idleTimer, IDLE_CHECK_INTERVAL_MS);
    if (this.#owner.onLinkUp(this, welcome)) return;
    this.#isUp = false;
    this.stop();
  }

  onMessage(connection: Connection, message: Message): void {
    if (connection !== this.#connection) return;
    this.#hasNewMessage = true;
    switch (message.kind) {
      case 'reply':
      case 'failure':
      case 'pending':
      case 'answer': {
        if (message.kind === 'failure' && message.code === 'STOPPING') this.isStopping = true;
        this.#requests.take(message.correlation)?.onResponse(message, this);
        return;
      }
      case 'leaders':
      case 'outcome':
      case 'status':
      case 'recalls':
        this.#owner.onPush(this, message);
        return;
      default:
    }
  }

  onDrain(connection: Connection): void {
    if (connection !== this.#connection || this.#drainCallbacks.size === 0) return;
    const callbacks = [...this.#drainCallbacks];
    this.#drainCallbacks.clear();
    for (const onDrain of callbacks) onDrain();
  }

  onClose(connection: Connection, reason: CloseReason): void {
    if (connection !== this.#connection) return;
    this.#drainCallbacks.clear();
    const wasUp = this.#isUp;
    this.#connection = undefined;
    this.#timers.clear(this.#directTimer);
    this.#stopHedging();
    if (!wasUp && this.#tryRelay(reason)) return;
    this.#isUp = false;
    this.failure = wasUp ? reason : (this.#directFailure ?? reason);
    this.#timers.clear(this.#idleTimer);
    if (wasUp && this.#timers.now() - this.#upSince_ms >= STABLE_CONNECTION_MS) this.#backoff.reset();
    const elapsed_ms = wasUp ? 0 : this.#timers.now() - this.#dialed_ms;
    if (!this.#isClosed) this.#timers.set(this.#redialTimer, this.#backoff.next() - elapsed_ms);
    for (const request of this.#requests.clear()) request.onLost(this, connection.writeCount);
    this.#owner.onLinkDown(this, wasUp, this.failure);
  }

  /** A stopped node keeps its connections open and says nothing. */
  #checkIdle(): void {
    if (this.isOutdated && this.#requests.size === 0) {
      this.drop('reconnecting to refresh the cluster information');
      return;
    }
    const wasPaused = this.#timers.now() - this.#idleTimer.at_ms > PROCESS_PAUSE_MS;
    const receivedBytes = this.#connection?.receivedBytes ?? 0;
    if (this.#hasNewMessage || receivedBytes !== this.#receivedBytes) this.#idleChecks = 0;
    else if (!wasPaused) this.#idleChecks++;
    this.#hasNewMessage = false;
    this.#receivedBytes = receivedBytes;
    if (this.#idleChecks >= this.#idleCheckLimit()) {
      this.drop(`the node was unresponsive for ${(this.#idleChecks * IDLE_CHECK_INTERVAL_MS) / 1000} s`);
      return;
    }
    if (this.#idleChecks === 1 || wasPaused) this.send({ kind: 'ping', correlation: 0 });
    this.#timers.setAligned(this.#idleTimer, IDLE_CHECK_INTERVAL_MS);
  }

  /** Extra patience is only needed with a node that sends no receipts during a slow upload. */
  #idleCheckLimit(): number {
    if (this.#connection?.isSlow) return Math.max(this.#idleChecks_max, SLOW_LINK_IDLE_FACTOR * IDLE_CHECKS_MAX);
    return this.hasFeature('receipts') ? IDLE_CHECKS_MAX : this.#idleChecks_max;
  }
}
