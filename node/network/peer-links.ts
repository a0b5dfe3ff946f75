/**
 * Maintains one connection to each other member, and redials with jittered backoff if it is lost. The node with the
 * smaller ID dials. The other node dials only after a long wait, because its address may have changed or it may have
 * been removed without knowing. An unresponsive link is replaced, and every known address of a member is tried.
 */

import { isIP } from 'node:net';
import { ConcordError } from '../../protocol/errors.js';
import {
  formatAddress,
  hasHostName,
  isAddress,
  isWildcard,
  normalizeHost,
  parseAddress,
} from '../../protocol/platform/address.js';
import { Backoff } from '../../protocol/platform/backoff.js';
import { startDeadline } from '../../protocol/platform/deadline.js';
import type { Env, Timer } from '../../protocol/platform/env.js';
import type { LinkFailure } from '../../protocol/schema/node-state.js';
import {
  type CloseReason,
  type Connection,
  createTrafficCounters,
  dial,
  type TrafficCounters,
} from '../../protocol/wire/connection.js';
import { classifyRejection, type FailureCause } from '../../protocol/wire/failure-cause.js';
import type { MessageOf, WireMessage } from '../../protocol/wire/messages.js';
import { type LinkFailureHandlers, LinkFailures } from './link-failures.js';
import { LinkWatchdog } from './link-watchdog.js';
import { PeerAddresses } from './peer-addresses.js';
import { RoundTripMeter } from './round-trip-meter.js';

const REDIAL_BACKOFF_MS_MIN = 20;
const REDIAL_BACKOFF_MS_MAX = 200;
/** Of two nodes, the one with the smaller ID dials. The other also dials if the link is missing for this long. */
const PASSIVE_DIAL_DELAY_MS = 3000;
/** Replaces that delay if the regular dialler may have a stale address. Simultaneous links would replace each other. */
const DIALLER_HEAD_START_MS = 400;
/** The failures which show that a member does not listen at an address. */
const VACATED_CAUSES: ReadonlySet<FailureCause> = new Set(['refused', 'wrong_node', 'wrong_cluster', 'certificate']);
/**
 * Longer retry delay after a failed DNS lookup, because other processes share the resolver, and for a member whose
 * release is too old, because that member accepts and logs every attempt.
 */
const SLOW_RETRY_MS = 700;
/** The correlation IDs of pings wrap at this number, below which they take one byte. */
const PING_IDS = 128;

export interface PeerLinkHandlers extends LinkFailureHandlers {
  createHello(peer: string): MessageOf<'hello'>;
  /** Validates a peer's `welcome`. Returns false if the peer has been or will be rejected. */
  acceptWelcome(peer: string, welcome: MessageOf<'welcome'>, connection: Connection): boolean;
  onRejectedByPeer(peer: string, error: ConcordError): void;
  /** Returns the idle time in ms after which the link to `peer` is replaced. */
  idleTimeoutOf(peer: string): number;
  /** Returns why this node wants no link to `peer` for now, or null. */
  findRefusal(peer: string): ConcordError | null;
  /** Returns why a handshake with `peer` times out, or null if that is unknown. */
  explainTimeout(peer: string): ConcordError | null;
  onAddressChanged(): void;
  onLinkUp(peer: string): void;
  onLinkDown(peer: string, reason: CloseReason): void;
  onMessage(peer: string, message: WireMessage): void;
  onOutputQueued(connection: Connection): void;
}

export interface PeerLinksOptions {
  readonly self: string;
  /** Member addresses by node ID, from the `peers` setting. */
  readonly configured: ReadonlyMap<string, string>;
  /** Addresses from the `join` setting, whose node IDs are unknown. */
  readonly seeds: readonly string[];
  /** The members' direct addresses by node ID, as stored before this node started. */
  readonly direct: ReadonlyMap<string, string>;
  /** While a connection attempt gets no response, a parallel (hedged) attempt starts at this interval. */
  readonly hedge_ms: number;
}

export interface SendObserver {
  readonly isActive: boolean;
  /** `isQueued` is false if the message was dropped, because the link is down. */
  onSent(peer: string, message: WireMessage, isQueued: boolean, now: number): void;
}

interface PeerLink {
  readonly id: string;
  readonly addresses: PeerAddresses;
  connection: Connection | null;
  /** The primary connection attempt. It waits even for a late welcome, in case the member is only slow. */
  dialling: Connection | null;
  /** The latest parallel connection attempt, needed because TCP backs off the first attempt during an outage. */
  hedge: Connection | null;
  hedgeTimer: Timer | null;
  hasEverConnected: boolean;
  readonly backoff: Backoff;
  redialTimer: Timer | null;
  disconnectCount: number;
  pingCount: number;
  readonly traffic: TrafficCounters;
}

/** Returns the host of an address, converting an IPv4-mapped IPv6 address to IPv4. */
export function hostOf(address: string): string {
  return isAddress(address) ? normalizeHost(parseAddress(address).host) : '';
}

/** Returns the IP address `host` with the port of `address`, or '' if `host` is not the IP address of one interface. */
export function directAddressOf(host: string, address: string): string {
  const direct = formatAddress(normalizeHost(host), parseAddress(address).port);
  return isIP(host) === 0 || isWildcard(direct) ? '' : direct;
}

export class PeerLinks {
  readonly roundTrips = new RoundTripMeter();
  observer: SendObserver | null = null;
  readonly #env: Env;
  readonly #self: string;
  readonly #handlers: PeerLinkHandlers;
  readonly #options: PeerLinksOptions;
  readonly #peers = new Map<string, PeerLink>();
  readonly #watchdog: LinkWatchdog;
  readonly #failures: LinkFailures;
  /** Addresses that may belong to any member: those from `join`, and the former addresses of members that moved. */
  readonly #seeds: Set<string>;
  #isStopped = false;

  /** `members` maps node IDs to their address on the cluster map, or to ''. This node's own entry is skipped. */
  constructor(env: Env, options: PeerLinksOptions, members: ReadonlyMap<string, string>, handlers: PeerLinkHandlers) {
    this.#env = env;
    this.#self = options.self;
    this.#options = options;
    this.#handlers = handlers;
    this.#watchdog = new LinkWatchdog(env.scheduler);
    this.#failures = new LinkFailures(env.scheduler, handlers);
    this.#seeds = new Set(options.seeds);
    for (const [id, address] of members) this.#add(id, address);
  }

  /** Sets the members as of cluster map index `asOf`: dials new members, and closes the links to removed ones. */
  update(members: ReadonlyMap<string, string>, asOf: number): void {
    for (const [id, peer] of this.#peers) if (!members.has(id)) this.#remove(peer, asOf);
    for (const [id, address] of members) {
      const peer = this.#peers.get(id) ?? this.#add(id, address);
      if (peer === undefined) continue;
      const { advertised } = peer.addresses;
      peer.addresses.setRecorded(address, peer.connection !== null);
      if (peer.addresses.advertised !== advertised) this.#handlers.onAddressChanged();
      if (this.#isDialler(peer)) this.dialNow(id);
      else this.#scheduleRedial(peer);
    }
  }

  /** Starts dialling the members. `formerAddress` is this node's previous address if it has moved, otherwise ''. */
  start(address: string, formerAddress: string): void {
    // After a move, peers do not know this node's new address, so it must not wait for them to dial.
    const hasMoved = formerAddress !== '';
    if (hasMoved) this.#seeds.add(formerAddress);
    for (const peer of this.#peers.values())
      if (hasMoved || this.#isDialler(peer)) this.#dial(peer);
      else if (hasHostName(address)) this.#dialAfterHeadStart(peer);
      else this.#scheduleRedial(peer);
  }

  /** Sends what is queued on every link, then closes the links. */
  stop(): void {
    this.#isStopped = true;
    this.#watchdog.stop();
    for (const peer of this.#peers.values()) {
      peer.redialTimer?.cancel();
      this.#stopHedging(peer);
      peer.dialling?.destroy();
      peer.connection?.end();
    }
  }

  get self(): string {
    return this.#self;
  }

  ids(): string[] {
    return [...this.#peers.keys()];
  }

  connected(): string[] {
    return this.ids().filter((id) => this.isUp(id));
  }

  isUp(id: string): boolean {
    return this.#peers.get(id)?.connection != null;
  }

  trafficOf(id: string): TrafficCounters {
    return this.#peers.get(id)?.traffic ?? createTrafficCounters();
  }

  disconnectCountOf(id: string): number {
    return this.#peers.get(id)?.disconnectCount ?? 0;
  }

  outgoingBytesOf(id: string): number {
    return this.#peers.get(id)?.connection?.pendingBytes ?? 0;
  }

  addressOf(id: string): string {
    return this.#peers.get(id)?.addresses.advertised ?? '';
  }

  /** Returns a member's candidate addresses, or undefined if the node is not a member. */
  addressesOf(id: string): PeerAddresses | undefined {
    return this.#peers.get(id)?.addresses;
  }

  /** Returns this node's IP address on its link to a member, or ''. */
  localHostOf(id: string): string {
    return this.#peers.get(id)?.connection?.localHost ?? '';
  }

  /** Returns the member that advertises `address`, or else one for which this node would try that address. */
  memberAt(address: string): string | undefined {
    const candidates = [...this.#peers.values()].filter(({ addresses }) => addresses.all.includes(address));
    return this.ids().find((id) => this.addressOf(id) === address) ?? candidates[0]?.id;
  }

  /** Reports the progress of large messages on the current link to a member, until that link closes. */
  watchProgress(id: string, onProgress: NonNullable<Connection['onProgress']>): void {
    const connection = this.#peers.get(id)?.connection;
    if (connection != null) connection.onProgress = onProgress;
  }

  /** Returns why the link to a member is down, or undefined if it is up or no attempt has failed yet. */
  failureOf(id: string): LinkFailure | undefined {
    return this.#failures.failureOf(id);
  }

  isMemberHost(remote: string): boolean {
    const host = hostOf(remote);
    return [...this.#peers.values()].some(({ addresses }) => addresses.own.map(hostOf).includes(host));
  }

  /** Queues a message for a member, or drops it if the link is down. */
  send(id: string, message: WireMessage): void {
    const isQueued = this.#peers.get(id)?.connection?.send(message) === true;
    if (this.observer?.isActive) this.observer.onSent(id, message, isQueued, this.#env.scheduler.now());
    if (!isQueued) return;
    if (message.kind === 'heartbeat') this.roundTrips.onSent(id, 'heartbeat', message.round, this.#env.scheduler.now());
    else if (message.kind === 'ping')
      this.roundTrips.onSent(id, 'ping', message.correlation, this.#env.scheduler.now());
  }

  ping(id: string): void {
    const peer = this.#peers.get(id);
    if (peer !== undefined) this.send(id, { kind: 'ping', correlation: peer.pingCount++ % PING_IDS });
  }

  /** Must be called for each message from a member, to measure the round-trip time. */
  onReceived(id: string, message: WireMessage): void {
    if (message.kind === 'heartbeat_reply')
      this.roundTrips.onReply(id, 'heartbeat', message.round, this.#env.scheduler.now());
    else if (message.kind === 'pong')
      this.roundTrips.onReply(id, 'ping', message.correlation, this.#env.scheduler.now());
  }

  /** Dials a member now, even if it normally dials this node, because it may not notice that the old link is dead. */
  dialNow(id: string): void {
    const peer = this.#peers.get(id);
    if (peer?.connection !== null || peer.dialling !== null) return;
    this.#dial(peer);
  }

  /** Closes the link to a member with an error. The dialling side then reconnects. */
  disconnect(id: string, { code, message, details }: ConcordError): void {
    this.#peers.get(id)?.connection?.refuse(code, message, details);
  }

  /** Closes a link whose path loses large packets. A `refused` message could be stuck behind them. */
  closeStalledLink(id: string, error: ConcordError): void {
    const peer = this.#peers.get(id);
    if (peer === undefined) return;
    this.#failures.record(id, { cause: 'mtu', address: peer.addresses.all[0] ?? '', message: error.message });
    for (const connection of [peer.connection, peer.dialling, peer.hedge]) connection?.destroy(error);
  }

  /** Adds an address at which another node found the member. If the link is down, dials a new address immediately. */
  addAddressHint(id: string, address: string): void {
    const peer = this.#peers.get(id);
    if (peer?.connection !== null || !isAddress(address) || !peer.addresses.addHint(address)) return;
    this.#dial(peer, address);
  }

  /** Adds the direct address at which another node has a link to the member, and dials it if it is new. */
  addDirectHint(id: string, address: string): void {
    const peer = this.#peers.get(id);
    if (peer?.connection !== null || !peer.addresses.setDirect('indirect', address)) return;
    if (this.#isDialler(peer)) this.#dial(peer, address);
    else this.#dialAfterHeadStart(peer, address);
  }

  /** Installs a new link, replacing the old one, which the peer knows is dead. `dialled` is '' for an inbound link. */
  adopt(id: string, advertised: string, connection: Connection, dialled = ''): void {
    const peer = this.#peers.get(id);
    if (peer === undefined || this.#isStopped) {
      connection.destroy();
      return;
    }
    const old = peer.connection;
    if (old !== null) {
      peer.connection = null;
      peer.disconnectCount++;
      old.destroy();
      this.#handlers.onLinkDown(id, { by: 'us', error: null, message: 'replaced by a new connection' });
    }
    peer.connection = connection;
    peer.redialTimer?.cancel();
    peer.redialTimer = null;
    connection.shareCounters(peer.traffic);
    // Keep a connection attempt that has already sent its `hello`, because the member will replace this link with it.
    peer.hedgeTimer?.cancel();
    for (const attempt of [peer.dialling, peer.hedge]) if (attempt?.isConnecting) attempt.destroy();
    const previous = peer.addresses.advertised;
    const isObservable = dialled === '' && hasHostName(advertised);
    const observed = isObservable ? directAddressOf(hostOf(connection.remote), advertised) : '';
    peer.addresses.onConnected(advertised, dialled, observed);
    if (!peer.hasEverConnected && previous !== '' && previous !== peer.addresses.advertised) this.#seeds.add(previous);
    peer.hasEverConnected = true;
    peer.backoff.reset();
    this.#failures.clear(id);
    this.#watchdog.watch(
      connection,
      this.#handlers.idleTimeoutOf(id),
      (ms) => this.#closeIdleLink(peer, connection, ms),
      () => this.ping(id),
    );
    this.#handlers.onLinkUp(id);
    if (peer.addresses.advertised !== previous) this.#handlers.onAddressChanged();
  }

  onClosed(id: string, connection: Connection, reason: CloseReason): void {
    const peer = this.#peers.get(id);
    if (peer === undefined) return;
    if (reason.by === 'them' && reason.error !== null) this.#handlers.onRejectedByPeer(id, reason.error);
    if (peer.connection === connection) {
      peer.connection = null;
      peer.disconnectCount++;
      peer.addresses.proxied = '';
      this.#handlers.onLinkDown(id, reason);
    }
    if (peer.dialling === connection) peer.dialling = null;
    if (peer.hedge === connection) peer.hedge = null;
    const isSlow = connection.failureCause === 'dns' || reason.error?.code === 'VERSION';
    this.#scheduleRedial(peer, isSlow ? SLOW_RETRY_MS : 0);
  }

  #add(id: string, address: string): PeerLink | undefined {
    if (id === this.#self) return undefined;
    const peer: PeerLink = {
      id,
      addresses: new PeerAddresses(this.#options.configured.get(id) ?? '', address),
      connection: null,
      dialling: null,
      hedge: null,
      hedgeTimer: null,
      hasEverConnected: false,
      backoff: new Backoff(REDIAL_BACKOFF_MS_MIN, REDIAL_BACKOFF_MS_MAX),
      redialTimer: null,
      disconnectCount: 0,
      pingCount: 0,
      traffic: createTrafficCounters(),
    };
    const direct = this.#options.direct.get(id);
    if (direct !== undefined) peer.addresses.setDirect('indirect', direct);
    this.#peers.set(id, peer);
    return peer;
  }

  // Queued messages are still sent, because they may be the last that the removed node receives.
  #remove(peer: PeerLink, asOf: number): void {
    const { id, connection, dialling, redialTimer } = peer;
    this.#peers.delete(id);
    this.roundTrips.forget(id);
    this.#failures.clear(id);
    this.#stopHedging(peer);
    redialTimer?.cancel();
    dialling?.destroy();
    if (connection === null) return;
    connection.refuse('REMOVED', `${id} is no longer a member of the cluster`, { as_of: asOf });
    this.#handlers.onLinkDown(id, { by: 'us', error: null, message: 'no longer a member' });
  }

  #isDialler(peer: PeerLink): boolean {
    return this.#self < peer.id;
  }

  #scheduleRedial(peer: PeerLink, delay_ms_min = 0): void {
    if (this.#isStopped || peer.redialTimer !== null || peer.connection !== null || peer.dialling !== null) return;
    const jitter = 0.5 + this.#env.random.uint32() / 0x1_0000_0000;
    const isEager = this.#isDialler(peer) || !peer.addresses.isDialRoundOver;
    const backoff_ms = peer.backoff.nextDelayMs();
    const delay_ms = isEager ? Math.max(backoff_ms, delay_ms_min) : PASSIVE_DIAL_DELAY_MS;
    peer.redialTimer = this.#env.scheduler.after(delay_ms * jitter, () => {
      peer.redialTimer = null;
      this.#dial(peer);
    });
  }

  #dialAfterHeadStart(peer: PeerLink, address?: string): void {
    if (this.#isStopped) return;
    peer.redialTimer?.cancel();
    peer.redialTimer = this.#env.scheduler.after(DIALLER_HEAD_START_MS, () => this.#dial(peer, address));
  }

  /** Starts a connection attempt. If one is already in progress, the new attempt is a hedged one. */
  #dial(peer: PeerLink, address?: string): void {
    if (this.#isStopped) return;
    peer.redialTimer?.cancel();
    peer.redialTimer = null;
    if (this.#handlers.findRefusal(peer.id) !== null) {
      this.#scheduleRedial(peer);
      return;
    }
    const attempt = this.#connect(peer, address ?? peer.addresses.next(this.#seedsFor(peer)));
    this.#stopHedging(peer);
    if (peer.dialling === null) peer.dialling = attempt;
    else peer.hedge = attempt;
    if (!this.#isDialler(peer) && peer.addresses.isDialRoundOver) return;
    peer.hedgeTimer = startDeadline(this.#env.scheduler, this.#options.hedge_ms, () => {
      if (peer.connection === null && peer.dialling !== null) this.#dial(peer);
    });
  }

  #stopHedging(peer: PeerLink): void {
    peer.hedgeTimer?.cancel();
    peer.hedge?.destroy();
    peer.hedge = null;
  }

  /** Returns the seed addresses to which a member may have moved. They are obsolete once it has been connected. */
  #seedsFor({ hasEverConnected }: PeerLink): string[] {
    if (hasEverConnected || this.#seeds.size === 0) return [];
    const inUse = ({ connection, addresses }: PeerLink) =>
      connection === null ? addresses.all : [addresses.advertised];
    const known = new Set([...this.#peers.values()].flatMap(inUse));
    return [...this.#seeds].filter((address) => !known.has(address));
  }

  #connect(peer: PeerLink, address: string): Connection {
    let isWelcomed = false;
    return dial(this.#env, address, this.#handlers.createHello(peer.id), {
      onReady: (connection, welcome) => {
        if (!this.#handlers.acceptWelcome(peer.id, welcome, connection)) return;
        isWelcomed = true;
        if (peer.hedge === connection) {
          peer.hedge = null;
          peer.dialling?.destroy();
        }
        peer.dialling = null;
        this.adopt(peer.id, welcome.address, connection, address);
      },
      onMessage: (_, message) => this.#handlers.onMessage(peer.id, message),
      onClose: (connection, reason) => {
        const isCurrent = connection === peer.dialling || connection === peer.hedge;
        if (isCurrent && !isWelcomed) this.#onDialFailed(peer, address, connection, reason);
        this.onClosed(peer.id, connection, reason);
      },
      onWelcomeLate: (connection, reason) => {
        // Only the regular dialler hedges for as long as it waits, and so notices if the attempt was lost instead.
        if (connection === peer.dialling && this.#isDialler(peer))
          this.#onDialFailed(peer, address, connection, reason);
        else connection.destroy(reason.error);
      },
      onFlushNeeded: (connection) => this.#handlers.onOutputQueued(connection),
    });
  }

  #onDialFailed(peer: PeerLink, address: string, { failureCause }: Connection, { error, message }: CloseReason): void {
    if (this.#isStopped || peer.connection !== null || this.#peers.get(peer.id) !== peer) return;
    const stall = failureCause === 'timeout' ? this.#handlers.explainTimeout(peer.id) : null;
    const cause = stall !== null ? 'mtu' : (failureCause ?? (error === null ? 'network' : classifyRejection(error)));
    // Record only failures at the most likely address. Otherwise the reported cause would change with every attempt.
    if (address === peer.addresses.all[0])
      this.#failures.record(peer.id, { cause, address, message: (stall ?? error)?.message ?? message });
    if (VACATED_CAUSES.has(cause)) peer.addresses.dropDirect(address);
    const actualId = error?.code === 'WRONG_NODE' ? error.details['id'] : undefined;
    if (typeof actualId !== 'string') return;
    this.#seeds.delete(address);
    this.addAddressHint(actualId, address);
  }

  #closeIdleLink(peer: PeerLink, connection: Connection, idle_ms: number): void {
    const message = `no data from ${peer.id} for ${idle_ms} ms`;
    this.#failures.record(peer.id, { cause: 'timeout', address: peer.addresses.all[0] ?? '', message });
    connection.destroy(new ConcordError('UNREACHABLE', message));
  }
}
