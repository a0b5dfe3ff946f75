/** The port of a node: accepts clients and members. */

import { accept, type Connection } from '../../protocol/connection.js';
import type { Listener, Socket, SocketHandlers } from '../../protocol/env.js';
import { ConcordError } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import { type Message, type MessageOf, PROTOCOL_VERSION } from '../../protocol/messages.js';
import { OPERATIONS } from '../../protocol/operations.js';
import { ownValue } from '../../protocol/records.js';
import type { Environment } from '../world/world.js';
import { clusterName } from './bootstrap.js';
import type { Login } from './client.js';
import { type ClientConnection, ClientRegistry } from './clients.js';
import { Membership, type MembershipHandlers, type MembershipOptions } from './members.js';
import { PendingHandshakes } from './newcomers.js';
import type { PeerLinks } from './peers.js';
import { ClientProxy } from './relays.js';
import { IdleTimeout } from './silence.js';

/** Most connections that have not sent a hello yet, also as a share of the descriptors that the process may have. */
const HANDSHAKES_MAX = 256;
const HANDSHAKE_DESCRIPTOR_FRACTION = 1 / 4;
/** Descriptors that are kept for files. */
const RESERVED_FILE_DESCRIPTORS = 128;
/** A feature for clients: this node knows the messages for appending to files. */
const FEATURE_APPENDS = 'appends:1';
/** A feature for clients: every member supports `queue.batch`. */
const FEATURE_BATCHES = 'batches:1';
/** A feature for clients: this node sends pongs while a large frame arrives, and while it has paused reading. */
const FEATURE_RECEIPTS = 'receipts:1';
/** Least number of connections, however few descriptors there are: enough for all members and for some clients. */
const CONNECTIONS_MIN = LIMITS.members_max + 16;

/**
 * The connections that a process with that many descriptors may have. `known`: those of clients and members. `silent`: those that have not sent a hello yet.
 */
export function connectionLimits(
  descriptors = Number.POSITIVE_INFINITY,
  configured: number = LIMITS.connections_max,
): { established: number; handshakes: number } {
  const handshakes = Math.min(HANDSHAKES_MAX, Math.floor(descriptors * HANDSHAKE_DESCRIPTOR_FRACTION));
  const available = descriptors - handshakes - RESERVED_FILE_DESCRIPTORS;
  return { established: Math.min(configured, Math.max(CONNECTIONS_MIN, available)), handshakes };
}

/** Handlers of a connection that was turned away. */
const NOOP_HANDLERS: SocketHandlers = { open() {}, data() {}, drain() {}, close() {} };

export interface NetworkOptions extends MembershipOptions {
  readonly listen: string;
  /** The address at which others reach this node. Default, also for '': the `listen` address. */
  readonly advertise?: string;
  /** Most connections, if there are descriptors for them. Default: `connections_max`. */
  readonly connections?: number;
}

/** Events of clients and members. */
export interface NetworkHandlers extends MembershipHandlers {
  readonly audit?: {
    logFailedLogin(address: string, secret: Buffer, error: ConcordError): void;
    logRelay(user: string | null, address: string, member: string): void;
  };
  onClientConnected(client: ClientConnection): void;
  onClientClosed(client: ClientConnection): void;
  onClientMessage(client: ClientConnection, message: Message): void;
  /**
   * Finds the user with this secret: within the call if this node knows, else as soon as it has asked. An error means that there is no such user, or that it
   * cannot be found out.
   */
  authenticate(secret: Buffer, done: (result: Login | ConcordError) => void): void;
}

export class Network {
  readonly clients: ClientRegistry;
  readonly members: Membership;
  /** Links to the other members. */
  readonly peers: PeerLinks;
  readonly proxy: ClientProxy;
  readonly #env: Environment;
  readonly #limits: ReturnType<typeof connectionLimits>;
  readonly #options: NetworkOptions;
  readonly #handlers: NetworkHandlers;
  /** Identifies this process to clients: a client that connects to the same process again can ask for the outcome of a request. */
  readonly #instanceId: string;
  #listener: Listener | null = null;
  readonly #handshakes = new PendingHandshakes();
  readonly #idleTimeout: IdleTimeout;
  /** Logins with a wrong secret, and connections for which there was no room. */
  failedLogins = 0;
  rejectedConnections = 0;
  #isClosing = false;

  constructor(env: Environment, options: NetworkOptions, handlers: NetworkHandlers) {
    this.#env = env;
    this.#instanceId = `life:${Math.round(1000 * env.scheduler.now()).toString(36)}`;
    this.#limits = connectionLimits(env.process?.descriptors_max, options.connections);
    this.#options = options;
    this.#handlers = handlers;
    this.clients = new ClientRegistry(env.scheduler);
    this.members = new Membership(env, options, () => this.address, handlers);
    this.peers = this.members.peers;
    this.#idleTimeout = new IdleTimeout(env.scheduler, () => this.clients.all());
    this.proxy = new ClientProxy(env, (member) => this.members.partitionError(member) !== null);
  }

  /** The number of shards that the cluster has, or will have once it is bootstrapped. */
  get shards(): number {
    return this.#options.shards;
  }

  /** Most connections, if there are descriptors for them. */
  get connections_max(): number {
    return this.#options.connections ?? LIMITS.connections_max;
  }

  /** Connections that have not said hello yet. */
  get pendingHandshakes(): number {
    return this.#handshakes.size;
  }

  /** Most such connections. When another one comes, the oldest is closed. */
  get handshakes_max(): number {
    return this.#limits.handshakes;
  }

  /** Most client connections. Places for all members are kept free. */
  get clients_max(): number {
    return this.#limits.established - this.peers.ids().length;
  }

  /** The address at which others reach this node. */
  get address(): string {
    return this.#options.advertise || (this.#listener?.address ?? this.#options.listen);
  }

  /** The address at which this node reaches itself: the one for others may not work from here. */
  get localAddress(): string {
    return this.#listener?.address ?? this.#options.listen;
  }

  /** Begins to listen, then connects to the other members. */
  open(done: (error: Error | null, listener: Listener | null) => void): void {
    this.#env.network.listen(
      this.#options.listen,
      (socket) => this.#accept(socket),
      (error, listener) => {
        this.#listener = listener;
        if (error === null) this.members.start();
        done(error, listener);
      },
      (remote) => this.peers.isMemberHost(remote),
    );
  }

  /** Closes the port and all connections, after their queued messages were sent. */
  close(done: () => void): void {
    this.#isClosing = true;
    this.#idleTimeout.stop();
    this.peers.stop();
    for (const client of this.clients.all()) client.connection.end();
    this.proxy.close();
    if (this.#listener === null) done();
    else this.#listener.close(done);
  }

  #accept(socket: Socket): SocketHandlers {
    if (!this.#reserveHandshakeSlot(socket)) {
      this.rejectedConnections++;
      socket.destroy();
      return NOOP_HANDLERS;
    }
    this.#handshakes.add(socket);
    let peer: string | null = null;
    let client: ClientConnection | undefined;
    let login: Login | null = null;
    const admit = (hello: MessageOf<'hello'>, connection: Connection) => {
      this.#handshakes.delete(socket);
      const { id } = this.#options;
      if (hello.to === '' || hello.to === id) return this.#respondToHello(hello);
      if (hello.role === 'client') return this.#proxyToMember(hello, connection, login);
      // What the sender knows of the member that it wanted says nothing about this one.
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
      // Copied, because the login can end after the receive buffer was reused.
      const secret = Buffer.from(hello.auth);
      let isAsync = false;
      let response: ReturnType<typeof admit> = null;
      this.#handlers.authenticate(hello.auth, (result) => {
        if (result instanceof ConcordError) {
          response = result;
          this.failedLogins++;
          this.#handlers.audit?.logFailedLogin(socket.remote, secret, result);
        } else if (!connection.isHandshaking) {
          // The connection has ended during the login, so there is nothing to welcome or to relay.
          return;
        } else if (this.clients.connectionCountOf(result.user) >= this.clients_max / 2) {
          response = new ConcordError(
            'TOO_MANY_CONNECTIONS',
            `connection limit reached for user ${result.user}: one user can have at most half of a node's client connections`,
          );
        } else {
          login = result;
          response = admit(hello, connection);
        }
        if (isAsync && response !== null) connection.respondToHello(response);
      });
      isAsync = true;
      return response;
    };
    return accept(
      socket,
      this.#env.scheduler,
      { authorize },
      {
        onReady: (connection, hello) => {
          if (hello.role === 'peer') {
            peer = hello.id;
            this.peers.adopt(peer, hello.address, connection);
          } else {
            client = this.clients.add(connection, hello.id, login);
            if (login !== null) this.#idleTimeout.start();
            this.#handlers.onClientConnected(client);
          }
        },
        onMessage: (_, message) => {
          if (client !== undefined) this.#handlers.onClientMessage(client, message);
          else if (peer !== null) this.members.receive(peer, message);
        },
        onClose: (connection, reason) => {
          this.#handshakes.delete(socket);
          if (client !== undefined) {
            this.clients.remove(client);
            this.#handlers.onClientClosed(client);
          }
          if (peer !== null) this.peers.onClosed(peer, connection, reason);
        },
        onDrain: () => client?.onDrained(),
        onDirty: (connection) => this.#handlers.onOutputQueued(connection),
      },
    );
  }

  /**
   * Makes room for a new connection; false when there is none, and the caller has to try again later. Where nodes use certificates, each address gets only a
   * few connections at a time, and one whose handshake waits for this node is never closed for another.
   */
  #reserveHandshakeSlot({ certified, remote }: Socket): boolean {
    const isUnknownHost = certified !== undefined && !this.peers.isMemberHost(remote);
    if (isUnknownHost && this.#handshakes.countFromHost(remote) >= LIMITS.address_silent_max) return false;
    if (this.#handshakes.size < this.handshakes_max) return true;
    const oldest = this.#handshakes.oldestIdle;
    if (oldest === undefined) return false;
    this.#handshakes.delete(oldest);
    oldest.destroy();
    return true;
  }

  #respondToHello(hello: MessageOf<'hello'>): MessageOf<'welcome'> | ConcordError {
    if (this.#isClosing) return new ConcordError('STOPPING', `${this.#options.id} is stopping`);
    const error = hello.role === 'peer' ? this.members.admit(hello) : this.#validateClientHello(hello);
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
        ...(hello.role === 'peer' ? this.members.features.featuresFor(hello.id) : this.#clientFeatures()),
      ],
      frame_bytes_max: LIMITS.frame_bytes_max,
      recorded: hello.role === 'peer' ? (ownValue(members, hello.id) ?? '') : '',
    };
  }

  #clientFeatures(): string[] {
    const outdated = this.members.features.findOutdated(OPERATIONS['queue.batch'].since);
    return outdated === '' ? [FEATURE_APPENDS, FEATURE_BATCHES, FEATURE_RECEIPTS] : [FEATURE_APPENDS, FEATURE_RECEIPTS];
  }

  #proxyToMember(hello: MessageOf<'hello'>, connection: Connection, login: Login | null): ConcordError | null {
    const { id } = this.#options;
    if (this.#isClosing) return new ConcordError('STOPPING', `${id} is stopping`);
    const address = this.peers.addressOf(hello.to);
    if (address === '')
      return new ConcordError('UNKNOWN_NODE', `${id} cannot proxy the connection: ${hello.to} is not a known member`);
    const error = this.members.partitionError(hello.to) ?? this.#connectionLimitError();
    if (error !== null) return error;
    this.#handlers.audit?.logRelay(login?.user ?? null, connection.remote, hello.to);
    this.proxy.forward(connection, hello, address);
    return null;
  }

  #validateClientHello(hello: MessageOf<'hello'>): ConcordError | null {
    const limitError = this.#connectionLimitError();
    if (limitError !== null || this.#matchesCluster(hello.cluster)) return limitError;
    return new ConcordError(
      'WRONG_CLUSTER',
      `this node belongs to cluster ${this.members.identity.cluster}, not ${hello.cluster}`,
    );
  }

  #connectionLimitError(): ConcordError | null {
    const { clients_max } = this;
    if (this.clients.size + this.proxy.size < clients_max) return null;
    return new ConcordError(
      'TOO_MANY_CONNECTIONS',
      `connection limit reached on ${this.#options.id} (${clients_max} clients)`,
    );
  }

  // A client may name no cluster, the name that people gave it, or the full name of the cluster that it met before.
  #matchesCluster(cluster: string): boolean {
    if (cluster === '' || cluster === this.members.identity.cluster) return true;
    const ownName = clusterName(this.members.identity.cluster);
    return cluster === ownName || (!this.members.identity.bootstrapped && clusterName(cluster) === ownName);
  }
}
