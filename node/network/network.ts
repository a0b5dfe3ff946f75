/** Listens on the node's port, and accepts connections from clients and members. */

import type { BufferLimits } from '../../protocol/config/buffer-limits.js';
import { ConcordError } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import { toLocalAddress } from '../../protocol/platform/address.js';
import type { Listener, Socket, SocketHandlers, Timer } from '../../protocol/platform/env.js';
import { ownValue } from '../../protocol/util/records.js';
import { findClaim } from '../../protocol/wire/client-claims.js';
import { accept, type Connection } from '../../protocol/wire/connection.js';
import {
  FEATURE_AVOIDED,
  FEATURE_CHUNK_RENEWAL,
  FEATURE_CHUNKED_VALUES,
  FEATURE_FLOW,
  FEATURE_KEEPALIVE_REUSE,
  FEATURE_RESERVE,
  FEATURE_VERSIONS,
  FEATURE_WAKEUP,
  type MessageOf,
  PROTOCOL_VERSION,
  type WireMessage,
} from '../../protocol/wire/messages.js';
import type { Environment } from '../environment/environment.js';
import { NEWEST_ENTRY_VERSION } from '../raft/entry-batch.js';
import { clusterName } from './bootstrap.js';
import type { Login } from './client.js';
import { ClientProxy } from './client-proxy.js';
import { type ClientConnection, ClientRegistry } from './clients.js';
import { type Applicant, type ConnectionOptions, ConnectionSlots } from './connection-slots.js';
import { IdleTimeout } from './idle-timeout.js';
import { Membership, type MembershipHandlers, type MembershipOptions } from './membership.js';
import type { PeerLinks } from './peer-links.js';
import { PendingHandshakes } from './pending-handshakes.js';

const FEATURE_ENTRIES = `entries:${NEWEST_ENTRY_VERSION}`;

/** Advertises to clients that this node supports the messages for appending to files. */
const FEATURE_APPENDS = 'appends:1';
/** Advertises to clients that every member supports `queue.batch`. */
const FEATURE_BATCHES = 'batches:1';
/** Advertises to clients that this node sends pongs while a large frame arrives and while it has paused reading. */
const FEATURE_PONGS = 'receipts:1';
/** Advertises to clients that this node supports the messages for subscriptions. */
const FEATURE_SUBSCRIPTIONS = 'subscriptions:1';
/** Advertises to clients that this node accepts `ORDER_FENCE`, and grants no line for which `isUncachedKey` is true. */
const FEATURE_ORDER = 'order:1';
/** Advertises to clients that this node supports `waits_verify` and `waits_lost`. */
const FEATURE_WAITS = 'waits:1';
/** Advertises to clients that this node supports the admin request `quorum`. */
const FEATURE_QUORUM = 'quorum:1';
/** Advertises to clients that this node supports `file_stage` and `file.read`. */
const FEATURE_SMALL_FILES = 'small_files:1';
/**
 * How long a node with an empty data directory withholds its default number of shards, while it contacts its peers.
 * Their cluster can have another number, and clients route by the first that they receive. The wait is limited, because
 * a client cannot connect without a number, even to diagnose a bootstrap.
 */
const SHARD_COUNT_WAIT_MS = 2000;
const REFUSAL_REPORT_INTERVAL_MS = 60_000;

/** Counts a client's connection until its socket closes, or returns the error with which to refuse the client. */
type TakeSlot = () => ConcordError | null;

const NOOP_HANDLERS: SocketHandlers = { open() {}, data() {}, drain() {}, close() {} };

export interface NetworkOptions extends MembershipOptions, ConnectionOptions {
  readonly listen: string;
  /** The address at which peers and clients reach this node. If absent or '', it is the `listen` address. */
  readonly advertise?: string;
  /** If true, `shards` gives way to the number with which a peer has begun to bootstrap the cluster. */
  readonly isShardCountDefault?: boolean;
  /** The sizes of the buffers that clients can fill. Default: `AMPLE_BUFFER_LIMITS`. */
  readonly buffers?: BufferLimits;
}

export interface NetworkHandlers extends MembershipHandlers {
  readonly audit?: {
    logFailedLogin(address: string, secret: Buffer, error: ConcordError): void;
  };
  onClientConnected(client: ClientConnection): void;
  onShardCountKnown?(): void;
  /** Called at most once per `REFUSAL_REPORT_INTERVAL_MS` while a connection limit refuses clients. */
  onClientsRefused?(reason: string): void;
  onClientClosed(client: ClientConnection): void;
  onClientMessage(client: ClientConnection, message: WireMessage): void;
  /** Authenticates a secret, synchronously if it is known locally. Fails if no user has it or the lookup fails. */
  authenticate(secret: Buffer, done: (result: Login | ConcordError) => void): void;
}

export class NodeNetwork {
  readonly clients: ClientRegistry;
  readonly members: Membership;
  readonly peers: PeerLinks;
  readonly proxy: ClientProxy;
  readonly slots: ConnectionSlots;
  readonly #env: Environment;
  readonly #options: NetworkOptions;
  readonly #handlers: NetworkHandlers;
  /** Identifies this process. A client that reconnects to the same process can query the outcome of a request. */
  readonly #instanceId: string;
  #listener: Listener | null = null;
  readonly #handshakes: PendingHandshakes;
  readonly #idleTimeout: IdleTimeout;
  failedLogins = 0;
  rejectedConnections = 0;
  #nextRefusalReportAt = Number.NEGATIVE_INFINITY;
  #isClosing = false;
  #shardCountTimer: Timer | null = null;

  constructor(env: Environment, options: NetworkOptions, handlers: NetworkHandlers) {
    this.#env = env;
    this.#instanceId = `life:${Math.round(1000 * env.scheduler.now()).toString(36)}`;
    this.#options = options;
    this.#handlers = handlers;
    this.clients = new ClientRegistry(env.scheduler, options.buffers, (id) => this.peers.ids().includes(id));
    this.members = new Membership(env, options, () => this.address, handlers);
    this.peers = this.members.peers;
    const countPeers = () => this.peers.ids().length;
    this.slots = new ConnectionSlots(options, env.process?.descriptors_max, countPeers);
    this.#handshakes = new PendingHandshakes(
      this.handshakes_max,
      (remote) => this.peers.isMemberHost(remote),
      () => env.scheduler.now(),
    );
    this.#idleTimeout = new IdleTimeout(env.scheduler, () => this.clients.all());
    this.proxy = new ClientProxy(env);
  }

  /** The number of shards that the cluster has, or will have once it is bootstrapped. 0 while it is unknown. */
  get shards(): number {
    return this.#shardCountTimer === null ? this.#options.shards : this.members.identity.shards;
  }

  /** The configured connection limit. The file descriptor limit can make the effective limit lower. */
  get connections_max(): number {
    return this.#options.connections ?? LIMITS.connections_max;
  }

  get pendingHandshakes(): number {
    return this.#handshakes.size;
  }

  get skippedHandshakes(): number {
    return this.#handshakes.skippedCount;
  }

  /** At this number of pending handshakes, a new connection evicts another or is rejected. */
  get handshakes_max(): number {
    return this.slots.limits.handshakes;
  }

  get address(): string {
    return this.#options.advertise || (this.#listener?.address ?? this.#options.listen);
  }

  /** The address at which this node connects to itself, because the advertised address may not work locally. */
  get localAddress(): string {
    return toLocalAddress(this.#listener?.address ?? this.#options.listen);
  }

  /** True if the link to a member was lost or has failed. A member that rejects this node can still serve clients. */
  isPeerDown(id: string): boolean {
    const cause = this.peers.failureOf(id)?.cause;
    if (cause === undefined) return !this.peers.isUp(id) && this.peers.disconnectCountOf(id) > 0;
    return cause !== 'rejected' && cause !== 'certificate';
  }

  /** Starts listening, then connects to the other members. */
  open(done: (error: Error | null, listener: Listener | null) => void): void {
    if (this.#options.isShardCountDefault && this.members.identity.shards === 0)
      this.#shardCountTimer = this.#env.scheduler.after(SHARD_COUNT_WAIT_MS, () => {
        this.#shardCountTimer = null;
        this.#handlers.onShardCountKnown?.();
      });
    this.#env.network.listen(
      this.#options.listen,
      (socket) => this.#accept(socket),
      (error, listener) => {
        this.#listener = listener;
        if (listener !== null) this.members.start(listener.address);
        done(error, listener);
      },
      (remote) => this.peers.isMemberHost(remote),
      () => [FEATURE_ENTRIES],
    );
  }

  /** Closes the listener and all connections, after sending their queued messages. */
  close(done: () => void): void {
    this.#isClosing = true;
    this.#shardCountTimer?.cancel();
    this.#idleTimeout.stop();
    this.members.directAddresses.stop();
    this.members.paths.stop();
    this.peers.stop();
    for (const client of this.clients.all()) client.endForShutdown(this.#options.id);
    this.proxy.close();
    if (this.#listener === null) done();
    else this.#listener.close(done);
  }

  #accept(socket: Socket): SocketHandlers {
    if (!this.#handshakes.tryAdd(socket)) {
      this.rejectedConnections++;
      socket.destroy();
      return NOOP_HANDLERS;
    }
    let peer: string | null = null;
    let client: ClientConnection | undefined;
    let login: Login | null = null;
    let releaseSlot: (() => void) | undefined;
    const takeSlot = (hello: MessageOf<'hello'>, isProxied: boolean) => {
      const { cluster, bootstrapped } = this.members.identity;
      // A client learns the full name of its cluster from its first welcome.
      const isAdmitted = bootstrapped && hello.cluster === cluster;
      const slot = this.slots.take({
        kind: this.#kindOf(hello, socket, login),
        user: login?.user,
        isAdmitted,
        isProxied,
      });
      if (slot instanceof ConcordError) return this.#reportRefusal(slot);
      releaseSlot = slot;
      this.#handshakes.countClient(socket, 1);
      return null;
    };
    const admit = (hello: MessageOf<'hello'>, connection: Connection) => {
      this.#handshakes.delete(socket);
      const { id } = this.#options;
      const grants = this.#canKeepConnection(hello, login) ? [FEATURE_KEEPALIVE_REUSE] : [];
      if (hello.to === '' || hello.to === id) return this.#respondToHello(hello, () => takeSlot(hello, false), grants);
      if (hello.role === 'client') {
        const forwarded = { ...hello, features: [...hello.features, ...grants] };
        return this.#proxyToMember(forwarded, connection, () => takeSlot(hello, true));
      }
      // Ignore the rest of the `hello`, because it describes the intended member and not this node.
      return new ConcordError('WRONG_NODE', `expected node ${hello.to} at this address, but found ${id}`, {
        details: { id },
      });
    };
    const authorize = (hello: MessageOf<'hello'>, connection: Connection) => {
      if (socket.certified !== false) return admit(hello, connection);
      if (hello.role === 'peer') {
        const error = new ConcordError(
          'LOGIN_FAILED',
          "a node must present the cluster's TLS certificate to connect as a peer",
        );
        this.#handlers.audit?.logFailedLogin(socket.remote, hello.auth, error);
        return error;
      }
      // Copy the secret, because the login can finish after the receive buffer has been reused.
      const secret = Buffer.from(hello.auth);
      let isAsync = false;
      let response: ReturnType<typeof admit> = null;
      this.#handlers.authenticate(hello.auth, (result) => {
        if (result instanceof ConcordError) {
          response = result;
          // Other errors mean that this node could not check the secret, for example during an election.
          if (result.code === 'LOGIN_FAILED') this.failedLogins++;
          this.#handlers.audit?.logFailedLogin(socket.remote, secret, result);
        } else if (!connection.isHandshaking) {
          // The connection closed during the login, so there is nothing to accept or proxy.
          return;
        } else {
          login = result;
          response = admit(hello, connection);
        }
        if (isAsync && response !== null) connection.respondToHello(response);
      });
      isAsync = true;
      return response;
    };
    const handlers = accept(
      socket,
      this.#env.scheduler,
      { authorize },
      {
        onReady: (connection, hello) => {
          if (hello.role === 'peer') {
            peer = hello.id;
            this.peers.adopt(peer, hello.address, connection);
          } else {
            client = this.clients.add(connection, hello.id, login, {
              credential: login !== null ? 'secret' : socket.certified ? 'node certificate' : 'none',
              claimed_user: findClaim(hello.features, 'os_user'),
              claimed_address: findClaim(hello.features, 'proxied'),
            });
            client.acceptsDelayReports = hello.features.includes(FEATURE_FLOW);
            client.acceptsWakeups = hello.features.includes(FEATURE_WAKEUP);
            client.acceptsAvoidedMembers = hello.features.includes(FEATURE_AVOIDED);
            client.acceptsChunkedValues = hello.features.includes(FEATURE_CHUNKED_VALUES);
            client.renewsChunks = hello.features.includes(FEATURE_CHUNK_RENEWAL);
            client.serverName = socket.serverName ?? '';
            client.isKeepaliveThread = findClaim(hello.features, 'purpose') === 'keepalive';
            if (hello.features.includes(FEATURE_RESERVE)) client.startCapacityReports();
            if (login !== null) this.#idleTimeout.start();
            this.#handlers.onClientConnected(client);
          }
        },
        onMessage: (_, message) => {
          client?.budget.onFrameComplete();
          if (client !== undefined) this.#handlers.onClientMessage(client, message);
          else if (peer !== null) this.members.receive(peer, message);
          client?.budget.onFrameHandled();
        },
        onPartialFrame: (bytes, receivedBytes) => client?.budget.onPartialFrame(bytes, receivedBytes),
        onClose: (connection, reason) => {
          this.#handshakes.delete(socket);
          if (client !== undefined) {
            this.clients.remove(client);
            this.#handlers.onClientClosed(client);
          }
          if (peer !== null) this.peers.onClosed(peer, connection, reason);
        },
        onDrain: () => {
          client?.drainObserver?.();
          client?.onDrained();
        },
        onFlushNeeded: (connection) => this.#handlers.onOutputQueued(connection),
      },
    );
    // The `Connection` does not report the end of a socket that it has handed off to the proxy.
    const close: SocketHandlers['close'] = (error) => {
      if (releaseSlot !== undefined) this.#handshakes.countClient(socket, -1);
      releaseSlot?.();
      handlers.close(error);
    };
    const queued = (isQueued: boolean) => {
      this.#handshakes.setQueued(socket, isQueued);
      handlers.queued?.(isQueued);
    };
    return { ...handlers, close, queued };
  }

  #reportRefusal(error: ConcordError): ConcordError {
    const now = this.#env.scheduler.now();
    if (now >= this.#nextRefusalReportAt) {
      this.#nextRefusalReportAt = now + REFUSAL_REPORT_INTERVAL_MS;
      this.#handlers.onClientsRefused?.(error.message);
    }
    return error;
  }

  #kindOf({ id, features }: MessageOf<'hello'>, socket: Socket, login: Login | null): Applicant['kind'] {
    if (login === null && this.clients.isNode(id)) return 'node';
    const purpose = findClaim(features, 'purpose');
    if (purpose !== null) return purpose === 'operator' || purpose === 'keepalive' ? purpose : 'application';
    return socket.certified ? 'operator' : 'application';
  }

  /** A proxied connection also occupies the proxy's reserve, so both nodes must have room. */
  #canKeepConnection({ features }: MessageOf<'hello'>, login: Login | null): boolean {
    if (findClaim(features, 'purpose') !== 'keepalive' || !this.slots.canReuseKeepalive(login?.user)) return false;
    return findClaim(features, 'proxied') === null || features.includes(FEATURE_KEEPALIVE_REUSE);
  }

  #respondToHello(
    hello: MessageOf<'hello'>,
    takeSlot: TakeSlot,
    grants: readonly string[],
  ): MessageOf<'welcome'> | ConcordError {
    if (this.#isClosing) return new ConcordError('STOPPING', `${this.#options.id} is stopping`);
    const error = hello.role === 'peer' ? this.members.admit(hello) : (this.#validateClientHello(hello) ?? takeSlot());
    if (error !== null) return error;
    const { cluster, incarnation, bootstrapped, members } = this.members.identity;
    return {
      kind: 'welcome',
      protocol: PROTOCOL_VERSION,
      cluster,
      id: this.#options.id,
      incarnation,
      bootstrapped,
      address: this.address,
      features: [
        this.#instanceId,
        ...grants,
        ...(hello.role === 'peer' ? this.members.features.featuresFor(hello.id) : this.#clientFeatures(hello)),
      ],
      frame_bytes_max: LIMITS.frame_bytes_max,
      recorded: hello.role === 'peer' ? (ownValue(members, hello.id) ?? '') : '',
    };
  }

  #clientFeatures({ features }: MessageOf<'hello'>): string[] {
    return [
      FEATURE_APPENDS,
      FEATURE_BATCHES,
      FEATURE_PONGS,
      FEATURE_RESERVE,
      FEATURE_SUBSCRIPTIONS,
      FEATURE_ORDER,
      FEATURE_WAITS,
      FEATURE_QUORUM,
      FEATURE_SMALL_FILES,
      ...(features.includes(FEATURE_VERSIONS) ? [FEATURE_ENTRIES] : []),
    ];
  }

  #proxyToMember(hello: MessageOf<'hello'>, connection: Connection, takeSlot: TakeSlot): ConcordError | null {
    const { id } = this.#options;
    if (this.#isClosing) return new ConcordError('STOPPING', `${id} is stopping`);
    const addresses = this.peers.addressesOf(hello.to);
    if (addresses === undefined || addresses.advertised === '')
      return new ConcordError('UNKNOWN_NODE', `${id} cannot proxy the connection: ${hello.to} is not a known member`);
    if (this.isPeerDown(hello.to))
      return new ConcordError('UNREACHABLE', `${id} cannot proxy the connection: it cannot reach ${hello.to}`);
    const error = takeSlot();
    if (error !== null) return error;
    const incarnation = ownValue(this.members.identity.members, hello.to) ?? '';
    // The client may have left a path that has stalled, which this node's own path to the member could do too.
    this.members.paths.suspect(hello.to);
    this.proxy.forward(connection, hello, { addresses, incarnation });
    return null;
  }

  #validateClientHello(hello: MessageOf<'hello'>): ConcordError | null {
    if (this.#matchesCluster(hello.cluster)) return null;
    return new ConcordError(
      'WRONG_CLUSTER',
      `this node belongs to cluster ${this.members.identity.cluster}, not ${hello.cluster}`,
    );
  }

  // A client can send no cluster name, the configured name, or the full name from an earlier connection.
  #matchesCluster(cluster: string): boolean {
    if (cluster === '' || cluster === this.members.identity.cluster) return true;
    const ownName = clusterName(this.members.identity.cluster);
    return cluster === ownName || (!this.members.identity.bootstrapped && clusterName(cluster) === ownName);
  }
}
