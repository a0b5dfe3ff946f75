/** The link to one member of the cluster: a connection that is made again whenever it is lost, and the requests on it. */
import { CallbackTimer, type TimerHeap } from '../../alarms.js';
import { type CloseReason, type Connection, type ConnectionHandlers, dial } from '../../connection.js';
import type { Env, Timer } from '../../env.js';
import { ConcordError } from '../../errors.js';
import { LIMITS } from '../../limits.js';
import type { Message, MessageOf } from '../../messages.js';
import { Backoff } from './backoff.js';
import { Requests } from './requests.js';

/** Time from the start of one attempt to connect to the start of the next, ms. */
const REDIAL_FIRST_MS = 50;
const REDIAL_LAST_MS = 1500;
/**
 * While an attempt gets no response, a hedged attempt starts at this interval, ms, because TCP retries ever more rarely.
 * The first attempt stays, for a node that is merely slow. The longer interval applies until an attempt has timed out,
 * so that clients that reconnect all at once do not multiply the handshakes of a busy node.
 */
const HEDGE_MS = 1000;
const HEDGE_FIRST_MS = 2000;
/** Time that a member has to welcome us, ms, where another member can lead to it instead. */
const STRAIGHT_MS_MAX = 2000;
/** A call that the network has not answered after this time, ms, may have been lost on the way. */
const UNANSWERED_MS = 100;
/** After a connection that held for this time the next pause is short again, ms. */
const GOOD_MS = 1000;
/** How often a link looks whether the node has said anything, ms. */
const LOOK_MS = 1000;
/** Looks in a row without a sign of life after which the connection is dropped, unless `patience` says otherwise. A ping goes out after the first. */
const SILENT_LOOKS_MAX = 3;
/** Factor for the silent looks that are allowed while the connection is slow. */
const SLOW_FACTOR = 3;
/** When a look is late by this time, ms, it was this process that stood still, and not the node. */
const LATE_MS = 500;

/** Bytes that may wait to be sent before new requests have to wait: a node cuts the link of a client that has too many. */
const WAITING_BYTES_MAX = LIMITS.outgoing_bytes_pause;

/** Questions that earlier releases do not know, and the feature by which a node tells in its welcome that it does. */
const LATER_QUESTIONS: { readonly [K in Message['kind']]?: 'life' | 'appends' } = {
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
export type Answer = MessageOf<'reply'> | MessageOf<'failure'> | MessageOf<'pending'> | MessageOf<'answer'>;

/** Messages that nodes send unasked. */
export type News = MessageOf<'leaders'> | MessageOf<'outcome'> | MessageOf<'status'> | MessageOf<'recalls'>;

/** Something asked on a link. Each time it is sent exactly one of its two methods is called, unless the link was told to forget it. */
export interface Request {
  answered(answer: Answer, link: Link): void;
  /** The connection was lost, or given up. Nobody knows what became of the request, unless `handed` is still what `Link.handed` was when it was sent. */
  lost(link: Link, handed: number): void;
}

/** What a link tells its owner. */
export interface LinkOwner {
  /** The hello for a new connection. `to`: the member that the node there is to lead us to, or ''. */
  hello(to: string): MessageOf<'hello'>;
  /** The address of another member that can lead to the one of this link; '' when there is none. Each attempt gets the next such member. */
  way(link: Link, attempt: number): string;
  /** Why this client refuses the node that welcomes it, or undefined. */
  refusal(welcome: MessageOf<'welcome'>): ConcordError | undefined;
  /** The node `link.node` has welcomed us. Returns false when there is a connection to it already: then this one is closed. */
  linkUp(link: Link, welcome: MessageOf<'welcome'>): boolean;
  /** A connection was lost or could not be made. The requests on it have been told already. */
  linkDown(link: Link, wasUp: boolean, reason: CloseReason): void;
  linkNews(link: Link, news: News): void;
}

/** An address to dial, and the member that the node there is to relay to, or ''. */
interface Route {
  readonly address: string;
  readonly to: string;
}

/** A link. It connects until it is closed. */
export class Link implements ConnectionHandlers<MessageOf<'welcome'>> {
  /** Name of the node; '' until the node or a list of members has told it. */
  node: string;
  readonly seed: boolean;
  /** Name of the cluster, as the node told it in its welcome. */
  cluster = '';
  /** Names the data of the node that has welcomed us last; '' before. */
  incarnation = '';
  /** What the node said in its welcome holds no more. Once nothing is under way here, another connection brings a new welcome. */
  outdated = false;
  /** Names the process that has welcomed us last; '' where that has told no name. */
  life = '';
  /** The node has said that it stops: what is sent to it now may be lost with the connection. */
  isLeaving = false;
  /** What the node can do, as it told in its welcome. */
  #features: readonly string[] = [];
  /** Why the last attempt failed, or undefined when it did not. */
  failure: CloseReason | undefined;
  #address: string;
  /** The address that was called last, and the member that the node there was to lead to, or ''. */
  #called: Route;
  readonly #env: Env;
  readonly #alarms: TimerHeap;
  readonly #owner: LinkOwner;
  readonly #backoff: Backoff;
  readonly #redial = new CallbackTimer(() => this.connect());
  readonly #look = new CallbackTimer(() => this.#lookForLife());
  readonly #late = new CallbackTimer(() => this.drop(`no response within ${STRAIGHT_MS_MAX / 1000} s`), false);
  readonly #nextHedge = new CallbackTimer(() => this.#startHedge());
  readonly #requests = new Requests<Request>();
  /** To be called once there is room for new requests, in this order. */
  readonly #held = new Set<() => void>();
  #connection: Connection | undefined;
  #hedge: { readonly connection: Connection; readonly route: Route } | undefined;
  #hedges = 0;
  /** True if the last connection went through a relay. */
  #wasLed = false;
  #dialled_ms = 0;
  /** Set while an attempt to connect waits for an async function to return the secret. */
  #secretWait: Timer | undefined;
  #up = false;
  #closed = false;
  /** Why the member itself could not be reached, while another one leads to it; and how often others were asked to. */
  #roundabout: CloseReason | undefined;
  #ledTimes = 0;
  /** From when on `hurry` gives up the present call. */
  #overdue_ms = 0;
  #upSince_ms = 0;
  #heard = false;
  /** Bytes received by the last look: part of a long message is a sign of life too. */
  #received = 0;
  #silentLooks = 0;
  readonly #silentLooks_max: number;

  /** `patience`: looks in a row without a sign of life after which a connection to a 0.2.0 node is dropped. */
  constructor(
    env: Env,
    alarms: TimerHeap,
    owner: LinkOwner,
    address: string,
    options: { node: string; seed: boolean; patience?: number | undefined },
  ) {
    this.#env = env;
    this.#alarms = alarms;
    this.#owner = owner;
    this.#address = address;
    this.#called = { address, to: '' };
    this.node = options.node;
    this.seed = options.seed;
    this.#silentLooks_max = options.patience ?? SILENT_LOOKS_MAX;
    this.#backoff = new Backoff(env.random, REDIAL_FIRST_MS, REDIAL_LAST_MS);
  }

  get address(): string {
    return this.#address;
  }

  /** Welcomed, and not lost since. */
  get up(): boolean {
    return this.#up;
  }

  /** The connection goes through another member, for as long as it lasts. */
  get led(): boolean {
    return this.#roundabout !== undefined;
  }

  get called(): Route {
    return this.#called;
  }

  /** Connects now, unless there is a connection or an attempt to make one. */
  connect(): void {
    if (this.#closed || this.#connection !== undefined || this.#secretWait !== undefined) return;
    this.#alarms.clear(this.#redial);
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
      else this.#alarms.set(this.#redial, this.#backoff.next());
    });
    if (!isDone) this.#secretWait = wait;
  }

  #dial(): void {
    this.#roundabout = undefined;
    this.#dialled_ms = this.#alarms.now();
    this.#overdue_ms = this.#dialled_ms + UNANSWERED_MS;
    this.#hedges = 0;
    this.#call(this.#address, '');
    if (this.#owner.way(this, 0) !== '') this.#alarms.set(this.#late, STRAIGHT_MS_MAX);
  }

  /**
   * Others have just heard from the member: connects without a pause. A call that may have been lost is made anew, since TCP would repeat it only after a
   * second or more. That happens once, so that the call to a member far away gets its time.
   */
  hurry(): void {
    const call = this.#connection;
    if (call?.isConnecting !== true || this.led || this.#alarms.now() < this.#overdue_ms) {
      this.connect();
      return;
    }
    this.#redialNow();
    this.#overdue_ms = Number.POSITIVE_INFINITY;
  }

  /** Calls another member that can lead to this one, which could not be reached. Returns false when there is no other to call. */
  #goRound(reason: CloseReason): boolean {
    const address = this.#closed || this.led ? '' : this.#owner.way(this, this.#ledTimes);
    if (address === '') return false;
    this.#ledTimes++;
    this.#roundabout = reason;
    this.#call(address, this.node);
    return true;
  }

  #call(address: string, to: string): void {
    this.#called = { address, to };
    this.#connection = dial(this.#env, address, this.#owner.hello(to), this);
    this.#alarms.set(this.#nextHedge, this.failure?.error?.code === 'UNREACHABLE' ? HEDGE_MS : HEDGE_FIRST_MS);
  }

  /** If relays are in use, hedged attempts alternate between the member and a relay: either can be back first. */
  #startHedge(): void {
    this.#stopHedging();
    const isRelayed = (this.led || this.#wasLed) && this.#hedges++ % 2 === 0 ? !this.led : this.led;
    const relay = isRelayed ? this.#owner.way(this, this.#ledTimes++) : '';
    const route = relay === '' ? { address: this.#address, to: '' } : { address: relay, to: this.node };
    this.#hedge = { connection: dial(this.#env, route.address, this.#owner.hello(route.to), this), route };
    this.#alarms.set(this.#nextHedge, HEDGE_MS);
  }

  #stopHedging(): void {
    this.#alarms.clear(this.#nextHedge);
    this.#hedge?.connection.destroy();
    this.#hedge = undefined;
  }

  /** The hedged attempt was welcomed first, and replaces the original attempt. */
  #promoteHedge(connection: Connection, route: Route): void {
    this.#hedge = undefined;
    this.#connection?.destroy();
    this.#connection = connection;
    this.#called = route;
    if (route.to === '') this.#roundabout = undefined;
    else this.#roundabout ??= { by: 'us', error: null, message: 'no response' };
  }

  /** The member has another address from now on. A direct connection stays, and a relayed one ends once it is idle. */
  move(address: string): void {
    if (address === this.#address) return;
    this.#address = address;
    if (this.#up && this.led) this.outdated = true;
    else if (!this.#up && this.#connection !== undefined) this.#redialNow();
  }

  #redialNow(): void {
    const attempt = this.#connection;
    this.#connection = undefined;
    this.#stopHedging();
    this.#alarms.clear(this.#late);
    attempt?.destroy();
    this.connect();
  }

  /** As `Connection.handed`. */
  get handed(): number {
    return this.#connection?.writeCount ?? 0;
  }

  /** Returns a correlation id: the answer to a message that has it comes to `request`. Only for a link that is up. */
  expect(request: Request): number {
    return this.#requests.add(request);
  }

  /** Nobody waits any more for the answer with this id. */
  forget(correlation: number): void {
    this.#requests.take(correlation);
  }

  /** Whether there is room for a new request. If not, `wake` is called once there is; it is not called when the link is lost. */
  hasRoom(wake: () => void): boolean {
    if (this.#held.size === 0 && (this.#connection?.pendingBytes ?? 0) < WAITING_BYTES_MAX) return true;
    this.#held.add(wake);
    return false;
  }

  /** True if the node named that feature in its last welcome. */
  hasFeature(name: 'life' | 'appends' | 'batches' | 'receipts'): boolean {
    return this.#features.some((feature) => feature.startsWith(`${name}:`));
  }

  /** Sends a message with the next flush. Does nothing when the link is not up. */
  send(message: Message): void {
    const needed = LATER_QUESTIONS[message.kind];
    const isKnown = needed === undefined || this.hasFeature(needed);
    if ('correlation' in message && !isKnown) this.#decline(message);
    else this.#connection?.send(message);
  }

  /** Answers in place of a node that does not know the question: the node would close the connection, and all other requests with it. */
  #decline({ correlation }: { readonly correlation: number }): void {
    const message = `node ${this.node} runs an older release that does not support this request; upgrade the node`;
    this.#alarms.defer(() =>
      this.#requests
        .take(correlation)
        ?.answered(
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
  drop(why: string): void {
    const connection = this.#connection;
    if (connection === undefined) return;
    const error = new ConcordError('UNREACHABLE', why);
    this.onClose(connection, { by: 'us', error, message: why });
    connection.destroy(error);
  }

  /** Sends what is queued, closes the connection, and makes no other. Requests under way are lost. */
  stop(): void {
    this.#closed = true;
    this.#secretWait?.cancel();
    const connection = this.#connection;
    // What has still to leave is not to be asked elsewhere too.
    connection?.flush();
    if (connection !== undefined) this.onClose(connection, { by: 'us', error: null, message: 'closed by the client' });
    this.#alarms.clear(this.#redial);
    connection?.end();
  }

  /** Only the connection calls the methods from here on. */
  onReady(connection: Connection, welcome: MessageOf<'welcome'>): void {
    if (connection === this.#hedge?.connection) this.#promoteHedge(connection, this.#hedge.route);
    if (connection !== this.#connection) return;
    this.#stopHedging();
    if (this.led && welcome.id !== this.node) {
      connection.refuse('WRONG_NODE', `expected node ${this.node}, but reached node ${welcome.id}`);
      return;
    }
    const refusal = this.#owner.refusal(welcome);
    if (refusal !== undefined) {
      connection.refuse(refusal.code, refusal.message);
      return;
    }
    this.#alarms.clear(this.#late);
    this.cluster = welcome.cluster;
    this.incarnation = welcome.incarnation;
    this.outdated = false;
    this.node = welcome.id;
    this.#features = welcome.features;
    this.life = welcome.features.find((feature) => feature.startsWith('life:')) ?? '';
    this.failure = undefined;
    this.isLeaving = false;
    this.#up = true;
    this.#wasLed = this.led;
    this.#upSince_ms = this.#alarms.now();
    this.#silentLooks = 0;
    this.#heard = true;
    this.#alarms.setAligned(this.#look, LOOK_MS);
    if (this.#owner.linkUp(this, welcome)) return;
    this.#up = false;
    this.stop();
  }

  onMessage(connection: Connection, message: Message): void {
    if (connection !== this.#connection) return;
    this.#heard = true;
    switch (message.kind) {
      case 'reply':
      case 'failure':
      case 'pending':
      case 'answer': {
        if (message.kind === 'failure' && message.code === 'STOPPING') this.isLeaving = true;
        this.#requests.take(message.correlation)?.answered(message, this);
        return;
      }
      case 'leaders':
      case 'outcome':
      case 'status':
      case 'recalls':
        this.#owner.linkNews(this, message);
        return;
      default:
    }
  }

  onDrain(connection: Connection): void {
    if (connection !== this.#connection || this.#held.size === 0) return;
    const held = [...this.#held];
    this.#held.clear();
    for (const wake of held) wake();
  }

  onClose(connection: Connection, reason: CloseReason): void {
    if (connection !== this.#connection) return;
    this.#held.clear();
    const wasUp = this.#up;
    this.#connection = undefined;
    this.#alarms.clear(this.#late);
    this.#stopHedging();
    if (!wasUp && this.#goRound(reason)) return;
    this.#up = false;
    this.failure = wasUp ? reason : (this.#roundabout ?? reason);
    this.#alarms.clear(this.#look);
    if (wasUp && this.#alarms.now() - this.#upSince_ms >= GOOD_MS) this.#backoff.reset();
    const spent_ms = wasUp ? 0 : this.#alarms.now() - this.#dialled_ms;
    if (!this.#closed) this.#alarms.set(this.#redial, this.#backoff.next() - spent_ms);
    for (const request of this.#requests.clear()) request.lost(this, connection.writeCount);
    this.#owner.linkDown(this, wasUp, this.failure);
  }

  /** A stopped node keeps its connections open and says nothing. */
  #lookForLife(): void {
    if (this.outdated && this.#requests.size === 0) {
      this.drop('reconnecting to refresh the cluster information');
      return;
    }
    const late = this.#alarms.now() - this.#look.at_ms > LATE_MS;
    const received = this.#connection?.receivedBytes ?? 0;
    if (this.#heard || received !== this.#received) this.#silentLooks = 0;
    else if (!late) this.#silentLooks++;
    this.#heard = false;
    this.#received = received;
    if (this.#silentLooks >= this.#silentLooksAllowed()) {
      this.drop(`the node was unresponsive for ${(this.#silentLooks * LOOK_MS) / 1000} s`);
      return;
    }
    if (this.#silentLooks === 1 || late) this.send({ kind: 'ping', correlation: 0 });
    this.#alarms.setAligned(this.#look, LOOK_MS);
  }

  /** Extra patience is only needed with a node that sends no receipts during a slow upload. */
  #silentLooksAllowed(): number {
    if (this.#connection?.isSlow) return Math.max(this.#silentLooks_max, SLOW_FACTOR * SILENT_LOOKS_MAX);
    return this.hasFeature('receipts') ? SILENT_LOOKS_MAX : this.#silentLooks_max;
  }
}
