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
/** If file descriptors are scarce, the reserves shrink first, but only to this fraction of the descriptors. */
const RESERVE_DESCRIPTOR_FRACTION = 1 / 8;
const ADMITTED_FRACTION = 1 / 4;
const KEEPALIVE_FRACTION = 1 / 2;
const OPERATOR_CONNECTIONS = 32;
/** A member has a connection for its cache and one for files. Either can linger while its successor opens. */
const CONNECTIONS_PER_MEMBER = 4;

export interface ConnectionLimits {
  /** The connections of peers and new clients. */
  readonly established: number;
  /** The sockets that the `established` connections can have. A proxied connection has two. */
  readonly sockets: number;
  readonly handshakes: number;
  /** The reserve for clients that reconnect, or need another connection. */
  readonly admitted: number;
  /** The reserve for keepalive threads, whose connections last for one request. */
  readonly keepalive: number;
}

/** Fits the setting `connections` and the reserves into the file descriptor limit. */
export function connectionLimits(
  descriptors = Number.POSITIVE_INFINITY,
  configured: number = LIMITS.connections_max,
): ConnectionLimits {
  const handshakes = Math.floor(
    Math.min(
      Math.max(HANDSHAKES_MIN, Math.min(configured, descriptors) * HANDSHAKE_FRACTION),
      descriptors * HANDSHAKE_DESCRIPTOR_FRACTION,
    ),
  );
  const available = descriptors - handshakes - RESERVED_FILE_DESCRIPTORS - OPERATOR_CONNECTIONS;
  const unreserved = Math.max(CONNECTIONS_MIN, Math.floor(available * (1 - RESERVE_DESCRIPTOR_FRACTION)));
  const established = Math.min(configured, unreserved);
  const spare = Math.max(available - established, established * RESERVE_DESCRIPTOR_FRACTION);
  const base = Math.min(established, spare / (ADMITTED_FRACTION + KEEPALIVE_FRACTION));
  const [admitted, keepalive] = [Math.floor(base * ADMITTED_FRACTION), Math.floor(base * KEEPALIVE_FRACTION)];
  const sockets = Math.max(established, available - admitted - keepalive);
  return { established, sockets, handshakes, admitted, keepalive };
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

  constructor(node: string, descriptors: number | undefined, configured: number, countPeers: () => number) {
    this.limits = connectionLimits(descriptors, configured);
    this.#node = node;
    this.#countPeers = countPeers;
    this.remedy =
      this.limits.established < configured
        ? `raise the node's open file limit of ${descriptors}, which reduces its setting \`connections\``
        : "raise the node's setting `connections`, whose default grows with the node's memory";
  }

  /** The number of connections at which the node refuses new clients, after reserving one for each peer. */
  get clients_max(): number {
    return Math.min(this.limits.established, this.limits.sockets - this.#proxiedCount) - this.#countPeers();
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
