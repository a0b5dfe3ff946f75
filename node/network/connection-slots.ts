/**
 * Decides which clients a node accepts. New clients can fill the limit of the setting `connections`. Beyond it, reserves
 * keep a full node usable for the clients that the cluster has already admitted, for operators and for other nodes.
 */
import { ConcordError } from '../../protocol/errors.js';
import { LIMITS } from '../../protocol/limits.js';

/** Connections that have not sent a `hello` are limited to a fraction of the setting, or at least to this number. */
const HANDSHAKES_MIN = 256;
const HANDSHAKE_FRACTION = 1 / 8;
const HANDSHAKE_DESCRIPTOR_FRACTION = 1 / 4;
const RESERVED_FILE_DESCRIPTORS = 128;
/** The lowest connection limit, however few file descriptors there are: enough for all members and some clients. */
const CONNECTIONS_MIN = LIMITS.members_max + 16;
/** If file descriptors are scarce, the default of the setting takes this fraction, and leaves the rest to reserves. */
const DEFAULT_DESCRIPTOR_FRACTION = 3 / 4;
const RESERVE_MIN = 16;
/** If no file descriptors are spare, the smallest reserves take up to this fraction of those for handshakes. */
const BORROWED_FRACTION_MAX = 1 / 4;
const ADMITTED_FRACTION = 1 / 4;
const KEEPALIVE_FRACTION = 1 / 2;
/** Keepalive threads can keep their connections in this part of their reserve. In the rest, they take turns. */
const KEEPALIVE_REUSE_FRACTION = 1 / 2;
const OPERATOR_CONNECTIONS = 32;
/** A member has a connection for its cache and one for files. Either can linger while its successor opens. */
const CONNECTIONS_PER_MEMBER = 4;

export interface ConnectionLimits {
  /** The part of `established` that is admitted even if the connections are proxied. */
  readonly guaranteed: number;
  /** The connections of peers and new clients. */
  readonly established: number;
  /** The sockets that the `established` connections can have. A proxied connection has two. */
  readonly sockets: number;
  readonly handshakes: number;
  /** The reserve for clients that reconnect, or need another connection. */
  readonly admitted: number;
  /** The reserve for keepalive threads. */
  readonly keepalive: number;
}

/**
 * Fits the setting `connections` and the reserves into the file descriptor limit. A configured value has priority over
 * the reserves and the handshakes beyond `HANDSHAKES_MIN`. The default has priority only up to its lowest value.
 */
export function connectionLimits(
  descriptors = Number.POSITIVE_INFINITY,
  setting: number = LIMITS.connections_max,
  isDefault = false,
): ConnectionLimits {
  const baseHandshakes = Math.min(HANDSHAKES_MIN, Math.floor(descriptors * HANDSHAKE_DESCRIPTOR_FRACTION));
  const available = descriptors - baseHandshakes - RESERVED_FILE_DESCRIPTORS;
  const guaranteed = Math.min(
    setting,
    isDefault ? LIMITS.connections_max : setting,
    Math.max(CONNECTIONS_MIN, available),
  );
  const established = Math.max(guaranteed, Math.min(setting, Math.floor(available * DEFAULT_DESCRIPTOR_FRACTION)));
  const wantedHandshakes = Math.max(0, established * HANDSHAKE_FRACTION - HANDSHAKES_MIN);
  const wanted = wantedHandshakes + established * (ADMITTED_FRACTION + KEEPALIVE_FRACTION);
  const scale = Math.min(1, Math.max(0, available - established - OPERATOR_CONNECTIONS) / wanted);
  const extraHandshakes = Math.floor(wantedHandshakes * scale);
  const admitted = Math.max(RESERVE_MIN, Math.floor(established * ADMITTED_FRACTION * scale));
  const keepalive = Math.max(RESERVE_MIN, Math.floor(established * KEEPALIVE_FRACTION * scale));
  const unreserved = available - OPERATOR_CONNECTIONS - admitted - keepalive - extraHandshakes;
  const borrowed = Math.min(Math.max(0, established - unreserved), Math.floor(baseHandshakes * BORROWED_FRACTION_MAX));
  const handshakes = baseHandshakes + extraHandshakes - borrowed;
  return { guaranteed, established, sockets: Math.max(established, unreserved), handshakes, admitted, keepalive };
}

export interface ConnectionOptions {
  readonly id: string;
  /** Maximum number of connections, if there are enough file descriptors. Default: `connections_max`. */
  readonly connections?: number;
  /** True if the operator has not configured `connections`. Default: false. */
  readonly isConnectionsDefault?: boolean;
}

/** A client that has passed authentication, if the node requires any. */
export interface Applicant {
  readonly kind: 'application' | 'keepalive' | 'operator' | 'node';
  readonly user: string | undefined;
  /** True if a node of this cluster has accepted the client before. */
  readonly isAdmitted: boolean;
  /** True if this node only proxies the connection. */
  readonly isProxied: boolean;
}

class SlotPool {
  count = 0;
  sockets = 0;
  readonly countByUser = new Map<string, number>();

  /** One user can have half of `max`. */
  hasRoomForUser(user: string | undefined, max: number): boolean {
    return user === undefined || (this.countByUser.get(user) ?? 0) < max / 2;
  }

  /** Returns the function that frees the slot. */
  take(user: string | undefined, sockets: number): () => void {
    const adjust = (delta: 1 | -1) => {
      this.count += delta;
      this.sockets += delta * sockets;
      if (user === undefined) return;
      const count = (this.countByUser.get(user) ?? 0) + delta;
      if (count === 0) this.countByUser.delete(user);
      else this.countByUser.set(user, count);
    };
    adjust(1);
    return () => adjust(-1);
  }
}

export class ConnectionSlots {
  readonly limits: ConnectionLimits;
  readonly #node: string;
  readonly #countPeers: () => number;
  /** Has the reserve for admitted clients too, so that a slot that becomes free refills that reserve first. */
  readonly #general = new SlotPool();
  readonly #reserves = { keepalive: new SlotPool(), operator: new SlotPool(), node: new SlotPool() };
  readonly remedy: string;

  constructor(options: ConnectionOptions, descriptors: number | undefined, countPeers: () => number) {
    const { connections = LIMITS.connections_max } = options;
    this.limits = connectionLimits(descriptors, connections, options.isConnectionsDefault);
    this.#node = options.id;
    this.#countPeers = countPeers;
    this.remedy =
      this.limits.established < connections
        ? `raise the node's open file limit of ${descriptors}, which reduces its setting \`connections\``
        : "raise the node's setting `connections`, whose default grows with the node's memory";
  }

  /** The number of connections at which the node refuses new clients, after reserving one for each peer. */
  get clients_max(): number {
    const { guaranteed, established, sockets } = this.limits;
    return Math.max(guaranteed, Math.min(established, sockets - this.#proxiedCount)) - this.#countPeers();
  }

  get userConnections_max(): number {
    return Math.ceil(this.clients_max / 2);
  }

  /** The connections that count towards `clients_max`. */
  get used(): number {
    return this.#general.count;
  }

  /** The connections that count towards `userConnections_max`, of the user who has the most. */
  get highestUserCount(): number {
    return Math.max(0, ...this.#general.countByUser.values());
  }

  get #proxiedCount(): number {
    return this.#general.sockets - this.#general.count;
  }

  /** Returns the function that frees the slot, or the error with which to refuse the client. */
  take({ kind, user, isAdmitted, isProxied }: Applicant): (() => void) | ConcordError {
    const { clients_max } = this;
    const general = this.#general;
    const sockets = isProxied ? 2 : 1;
    // The member at the other end counts a proxied connection towards its user's limit.
    const countedUser = isProxied ? undefined : user;
    const takeGeneral = (max: number) =>
      general.count < max && general.hasRoomForUser(countedUser, max) ? general.take(countedUser, sockets) : undefined;
    const takeReserved = () => {
      if (kind === 'application') return undefined;
      const [pool, max] = [this.#reserves[kind], this.#reserveSizeOf(kind)];
      return pool.sockets + sockets <= max && pool.hasRoomForUser(user, max) ? pool.take(user, sockets) : undefined;
    };
    // Keepalive threads start in bursts, which must not make the node seem full.
    const release =
      kind === 'keepalive'
        ? (takeReserved() ?? takeGeneral(clients_max))
        : (takeGeneral(clients_max) ?? takeReserved());
    return release ?? (isAdmitted ? takeGeneral(clients_max + this.limits.admitted) : undefined) ?? this.#refuse(user);
  }

  /** True if the next keepalive thread that takes a slot can keep it for further keepalives. */
  canReuseKeepalive(user: string | undefined): boolean {
    const [pool, max] = [this.#reserves.keepalive, this.limits.keepalive * KEEPALIVE_REUSE_FRACTION];
    return pool.sockets < max && pool.hasRoomForUser(user, max);
  }

  #reserveSizeOf(kind: Exclude<Applicant['kind'], 'application'>): number {
    if (kind === 'node') return CONNECTIONS_PER_MEMBER * (this.#countPeers() + 1);
    return kind === 'operator' ? OPERATOR_CONNECTIONS : this.limits.keepalive;
  }

  #refuse(user: string | undefined): ConcordError {
    const limit =
      this.used >= this.clients_max
        ? `on ${this.#node} (${this.clients_max} clients)`
        : `for user ${user} on ${this.#node} (${this.userConnections_max} connections, half of the node's)`;
    return new ConcordError('TOO_MANY_CONNECTIONS', `connection limit reached ${limit}: ${this.remedy}`);
  }
}
