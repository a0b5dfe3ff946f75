/** The port of a node: accepts clients and members. */

import { accept, type Connection } from '../../protocol/connection.js';
import type { Listener, Socket, SocketHandlers } from '../../protocol/env.js';
import { ConcordError } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';
import { type Message, type MessageOf, PROTOCOL_VERSION } from '../../protocol/messages.js';
import { OPERATIONS } from '../../protocol/operations.js';
import { ownValue } from '../../protocol/records.js';
import type { World } from '../world/world.js';
import { clusterName } from './bootstrap.js';
import type { Login } from './client.js';
import { type ClientConnection, Clients } from './clients.js';
import { Members, type MembersHandlers, type MembersOptions } from './members.js';
import { Newcomers } from './newcomers.js';
import type { Peers } from './peers.js';
import { Relays } from './relays.js';
import { Silence } from './silence.js';

/** Most connections that have not sent a hello yet, also as a share of the descriptors that the process may have. */
const SILENT_MAX = 256;
const SILENT_SHARE = 1 / 4;
/** Descriptors that are kept for files. */
const FILES_MAX = 128;
/** A feature for clients: this node knows the messages for appending to files. */
const APPENDS = 'appends:1';
/** A feature for clients: every member supports `queue.batch`. */
const BATCHES = 'batches:1';
/** A feature for clients: this node sends pongs while a large frame arrives, and while it has paused reading. */
const RECEIPTS = 'receipts:1';
/** Least number of connections, however few descriptors there are: enough for all members and for some clients. */
const CONNECTIONS_MIN = LIMITS.members_max + 16;

/**
 * The connections that a process with that many descriptors may have. `known`: those of clients and members. `silent`: those that have not sent a hello yet.
 */
export function connectionsMax(
  descriptors = Number.POSITIVE_INFINITY,
  wanted: number = LIMITS.connections_max,
): { known: number; silent: number } {
  const silent = Math.min(SILENT_MAX, Math.floor(descriptors * SILENT_SHARE));
  const left = descriptors - silent - FILES_MAX;
  return { known: Math.min(wanted, Math.max(CONNECTIONS_MIN, left)), silent };
}

/** Handlers of a connection that was turned away. */
const IGNORED: SocketHandlers = { open() {}, data() {}, drain() {}, close() {} };

export interface NetworkOptions extends MembersOptions {
  readonly listen: string;
  /** The address at which others reach this node. Default, also for '': the `listen` address. */
  readonly advertise?: string;
  /** Most connections, if there are descriptors for them. Default: `connections_max`. */
  readonly connections?: number;
}

/** Events of clients and members. */
export interface NetworkHandlers extends MembersHandlers {
  readonly audit?: {
    loginFailed(address: string, secret: Buffer, error: ConcordError): void;
    relayed(user: string | null, address: string, member: string): void;
  };
  clientUp(client: ClientConnection): void;
  clientDown(client: ClientConnection): void;
  clientMessage(client: ClientConnection, message: Message): void;
  /**
   * Finds the user with this secret: within the call if this node knows, else as soon as it has asked. An error means that there is no such user, or that it
   * cannot be found out.
   */
  login(secret: Buffer, done: (found: Login | ConcordError) => void): void;
}

export class Network {
  readonly clients: Clients;
  readonly members: Members;
  /** Links to the other members. */
  readonly peers: Peers;
  readonly relays: Relays;
  readonly #world: World;
  readonly #max: ReturnType<typeof connectionsMax>;
  readonly #options: NetworkOptions;
  readonly #handlers: NetworkHandlers;
  /** Identifies this process to clients: a client that connects to the same process again can ask for the outcome of a request. */
  readonly #life: string;
  #listener: Listener | null = null;
  readonly #newcomers = new Newcomers();
  readonly #silence: Silence;
  /** Logins with a wrong secret, and connections for which there was no room. */
  loginsFailed = 0;
  turnedAway = 0;
  #closing = false;

  constructor(world: World, options: NetworkOptions, handlers: NetworkHandlers) {
    this.#world = world;
    this.#life = `life:${Math.round(1000 * world.scheduler.now()).toString(36)}`;
    this.#max = connectionsMax(world.process?.descriptors, options.connections);
    this.#options = options;
    this.#handlers = handlers;
    this.clients = new Clients(world.scheduler);
    this.members = new Members(world, options, () => this.address, handlers);
    this.peers = this.members.peers;
    this.#silence = new Silence(world.scheduler, () => this.clients.all());
    this.relays = new Relays(world, (member) => this.members.cutOff(member) !== null);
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
  get silent(): number {
    return this.#newcomers.size;
  }

  /** Most such connections. When another one comes, the oldest is closed. */
  get silent_max(): number {
    return this.#max.silent;
  }

  /** Most client connections. Places for all members are kept free. */
  get clients_max(): number {
    return this.#max.known - this.peers.ids().length;
  }

  /** The address at which others reach this node. */
  get address(): string {
    return this.#options.advertise || (this.#listener?.address ?? this.#options.listen);
  }

  /** The address at which this node reaches itself: the one for others may not work from here. */
  get own(): string {
    return this.#listener?.address ?? this.#options.listen;
  }

  /** Begins to listen, then connects to the other members. */
  open(done: (error: Error | null, listener: Listener | null) => void): void {
    this.#world.network.listen(
      this.#options.listen,
      (socket) => this.#accept(socket),
      (error, listener) => {
        this.#listener = listener;
        if (error === null) this.members.begin();
        done(error, listener);
      },
      (remote) => this.peers.isAt(remote),
    );
  }

  /** Closes the port and all connections, after their queued messages were sent. */
  close(done: () => void): void {
    this.#closing = true;
    this.#silence.stop();
    this.peers.stop();
    for (const client of this.clients.all()) client.connection.end();
    this.relays.close();
    if (this.#listener === null) done();
    else this.#listener.close(done);
  }

  #accept(socket: Socket): SocketHandlers {
    if (!this.#makeRoom(socket)) {
      this.turnedAway++;
      socket.destroy();
      return IGNORED;
    }
    this.#newcomers.add(socket);
    let peer: string | null = null;
    let client: ClientConnection | undefined;
    let login: Login | null = null;
    const admit = (hello: MessageOf<'hello'>, connection: Connection) => {
      this.#newcomers.delete(socket);
      const { id } = this.#options;
      if (hello.to === '' || hello.to === id) return this.#judge(hello);
      if (hello.role === 'client') return this.#lead(hello, connection, login);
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
        this.#handlers.audit?.loginFailed(socket.remote, hello.auth, error);
        return error;
      }
      // Copied, because the login can end after the receive buffer was reused.
      const secret = Buffer.from(hello.auth);
      let isLater = false;
      let answer: ReturnType<typeof admit> = null;
      this.#handlers.login(hello.auth, (found) => {
        if (found instanceof ConcordError) {
          answer = found;
          this.loginsFailed++;
          this.#handlers.audit?.loginFailed(socket.remote, secret, found);
        } else if (!connection.isHandshaking) {
          // The connection has ended during the login, so there is nothing to welcome or to relay.
          return;
        } else if (this.clients.of(found.user) >= this.clients_max / 2) {
          answer = new ConcordError(
            'TOO_MANY_CONNECTIONS',
            `connection limit reached for user ${found.user}: one user can have at most half of a node's client connections`,
          );
        } else {
          login = found;
          answer = admit(hello, connection);
        }
        if (isLater && answer !== null) connection.respondToHello(answer);
      });
      isLater = true;
      return answer;
    };
    return accept(
      socket,
      this.#world.scheduler,
      { authorize },
      {
        onReady: (connection, hello) => {
          if (hello.role === 'peer') {
            peer = hello.id;
            this.peers.adopt(peer, hello.address, connection);
          } else {
            client = this.clients.add(connection, hello.id, login);
            if (login !== null) this.#silence.watch();
            this.#handlers.clientUp(client);
          }
        },
        onMessage: (_, message) => {
          if (client !== undefined) this.#handlers.clientMessage(client, message);
          else if (peer !== null) this.members.receive(peer, message);
        },
        onClose: (connection, reason) => {
          this.#newcomers.delete(socket);
          if (client !== undefined) {
            this.clients.remove(client);
            this.#handlers.clientDown(client);
          }
          if (peer !== null) this.peers.closed(peer, connection, reason);
        },
        onDrain: () => client?.drained(),
        onDirty: (connection) => this.#handlers.dirty(connection),
      },
    );
  }

  /**
   * Makes room for a new connection; false when there is none, and the caller has to try again later. Where nodes use certificates, each address gets only a
   * few connections at a time, and one whose handshake waits for this node is never closed for another.
   */
  #makeRoom({ certified, remote }: Socket): boolean {
    const isStranger = certified !== undefined && !this.peers.isAt(remote);
    if (isStranger && this.#newcomers.alike(remote) >= LIMITS.address_silent_max) return false;
    if (this.#newcomers.size < this.silent_max) return true;
    const longest = this.#newcomers.silentLongest;
    if (longest === undefined) return false;
    this.#newcomers.delete(longest);
    longest.destroy();
    return true;
  }

  #judge(hello: MessageOf<'hello'>): MessageOf<'welcome'> | ConcordError {
    if (this.#closing) return new ConcordError('STOPPING', `${this.#options.id} is stopping`);
    const error = hello.role === 'peer' ? this.members.admit(hello) : this.#unwelcome(hello);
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
        this.#life,
        ...(hello.role === 'peer' ? this.members.features.toSend(hello.id) : this.#clientFeatures()),
      ],
      frame_bytes_max: LIMITS.frame_bytes_max,
      recorded: hello.role === 'peer' ? (ownValue(members, hello.id) ?? '') : '',
    };
  }

  #clientFeatures(): string[] {
    const outdated = this.members.features.outdated(OPERATIONS['queue.batch'].since);
    return outdated === '' ? [APPENDS, BATCHES, RECEIPTS] : [APPENDS, RECEIPTS];
  }

  #lead(hello: MessageOf<'hello'>, connection: Connection, login: Login | null): ConcordError | null {
    const { id } = this.#options;
    if (this.#closing) return new ConcordError('STOPPING', `${id} is stopping`);
    const address = this.peers.addressOf(hello.to);
    if (address === '')
      return new ConcordError('UNKNOWN_NODE', `${id} cannot proxy the connection: ${hello.to} is not a known member`);
    const error = this.members.cutOff(hello.to) ?? this.#crowded();
    if (error !== null) return error;
    this.#handlers.audit?.relayed(login?.user ?? null, connection.remote, hello.to);
    this.relays.lead(connection, hello, address);
    return null;
  }

  #unwelcome(hello: MessageOf<'hello'>): ConcordError | null {
    const crowded = this.#crowded();
    if (crowded !== null || this.#isMeant(hello.cluster)) return crowded;
    return new ConcordError(
      'WRONG_CLUSTER',
      `this node belongs to cluster ${this.members.identity.cluster}, not ${hello.cluster}`,
    );
  }

  #crowded(): ConcordError | null {
    const { clients_max } = this;
    if (this.clients.size + this.relays.size < clients_max) return null;
    return new ConcordError(
      'TOO_MANY_CONNECTIONS',
      `connection limit reached on ${this.#options.id} (${clients_max} clients)`,
    );
  }

  // A client may name no cluster, the name that people gave it, or the full name of the cluster that it met before.
  #isMeant(cluster: string): boolean {
    if (cluster === '' || cluster === this.members.identity.cluster) return true;
    const own = clusterName(this.members.identity.cluster);
    return cluster === own || (!this.members.identity.bootstrapped && clusterName(cluster) === own);
  }
}
