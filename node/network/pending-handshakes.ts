/** Accepted connections that have not sent a `hello` yet, oldest first, with a count for each remote host. */
import { LIMITS } from '../../protocol/limits.js';
import type { Socket } from '../../protocol/platform/env.js';
import { hostOf } from './peer-links.js';

/** A started TLS handshake does not count as idle for this long, because evicting it would waste the node's work. */
const STARTED_GRACE_MS = 2000;
const QUEUED = Number.POSITIVE_INFINITY;

/** The sockets from one kind of host, each with the monotonic time from which it counts as idle, or `QUEUED`. */
type Pool = Map<Socket, number>;

export class PendingHandshakes {
  /** The number of connections that closed while their TLS handshake was queued. */
  skippedCount = 0;
  readonly #max: number;
  readonly #isMemberHost: (remote: string) => boolean;
  readonly #now: () => number;
  /** By kind of host: one with a member, one with an accepted client, and any other. */
  readonly #pools: Record<'member' | 'client' | 'stranger', Pool> = {
    stranger: new Map(),
    client: new Map(),
    member: new Map(),
  };
  readonly #countByHost = new Map<string, number>();
  readonly #clientsByHost = new Map<string, number>();

  constructor(max: number, isMemberHost: (remote: string) => boolean, now: () => number) {
    this.#max = max;
    this.#isMemberHost = isMemberHost;
    this.#now = now;
  }

  get size(): number {
    return Object.values(this.#pools).reduce((sum, { size }) => sum + size, 0);
  }

  /**
   * Evicts a pending handshake if necessary, and returns false if the new connection must be rejected. With TLS, a host
   * gets only a few pending handshakes, and one more for each of its clients, because a fleet can share a NAT address.
   */
  tryAdd(socket: Socket): boolean {
    const host = hostOf(socket.remote);
    const isMemberHost = this.#isMemberHost(socket.remote);
    const clients = this.#clientsByHost.get(host) ?? 0;
    const host_max = Math.max(LIMITS.address_silent_max, Math.min(LIMITS.address_silent_max + clients, this.#max / 2));
    if (socket.certified !== undefined && !isMemberHost && (this.#countByHost.get(host) ?? 0) >= host_max) return false;
    const pool = this.#pools[isMemberHost ? 'member' : clients > 0 ? 'client' : 'stranger'];
    if (this.size >= this.#max && !this.#evictFor(pool)) return false;
    pool.set(socket, Number.NEGATIVE_INFINITY);
    adjustCount(this.#countByHost, socket, 1);
    return true;
  }

  /** Records that the socket's TLS handshake waits for this node (true), or has started (false). */
  setQueued(socket: Socket, isQueued: boolean): void {
    this.#poolOf(socket)?.set(socket, isQueued ? QUEUED : this.#now() + STARTED_GRACE_MS);
  }

  delete(socket: Socket): void {
    const pool = this.#poolOf(socket);
    if (pool?.get(socket) === QUEUED) this.skippedCount++;
    if (pool?.delete(socket)) adjustCount(this.#countByHost, socket, -1);
  }

  /** Counts a client that the node has accepted (1), or whose connection has closed (-1). */
  countClient(socket: Socket, delta: 1 | -1): void {
    adjustCount(this.#clientsByHost, socket, delta);
  }

  #poolOf(socket: Socket): Pool | undefined {
    return Object.values(this.#pools).find((pool) => pool.has(socket));
  }

  /**
   * Evicts from the largest pool, so that no kind of host can keep another out. A socket that is not idle gives way
   * only to a smaller pool: within one pool, a storm of new connections would otherwise let no handshake finish.
   */
  #evictFor(own: Pool): boolean {
    const largest = Object.values(this.#pools).reduce((a, b) => (b.size > a.size ? b : a));
    const pool = largest.size > own.size + 1 ? largest : own;
    const victim = findOldestIdle(pool, this.#now()) ?? (pool === own ? undefined : findCheapest(pool));
    if (victim === undefined) return false;
    this.delete(victim);
    victim.destroy();
    return true;
  }
}

function findOldestIdle(pool: Pool, now: number): Socket | undefined {
  for (const [socket, idleAt] of pool) if (idleAt <= now) return socket;
  return undefined;
}

/** Returns the queued socket that has waited least, or else the handshake that has had the most time to finish. */
function findCheapest(pool: Pool): Socket | undefined {
  const sockets = [...pool.keys()];
  return sockets.findLast((socket) => pool.get(socket) === QUEUED) ?? sockets[0];
}

function adjustCount(countByHost: Map<string, number>, { remote }: Socket, delta: 1 | -1): void {
  const host = hostOf(remote);
  const count = (countByHost.get(host) ?? 0) + delta;
  if (count === 0) countByHost.delete(host);
  else countByHost.set(host, count);
}
