/** Accepted connections that have not sent a `hello` yet, oldest first, with a count for each remote host. */
import { LIMITS } from '../../protocol/limits.js';
import type { Socket } from '../../protocol/platform/env.js';
import { hostOf } from './peer-links.js';

export class PendingHandshakes {
  readonly #max: number;
  readonly #isMemberHost: (remote: string) => boolean;
  readonly #sockets = new Set<Socket>();
  /** The sockets from hosts that had neither a member nor an accepted client. */
  readonly #strangers = new Set<Socket>();
  readonly #countByHost = new Map<string, number>();
  readonly #clientsByHost = new Map<string, number>();

  constructor(max: number, isMemberHost: (remote: string) => boolean) {
    this.#max = max;
    this.#isMemberHost = isMemberHost;
  }

  get size(): number {
    return this.#sockets.size;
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
    if (this.size >= this.#max && !this.#evict()) return false;
    this.#sockets.add(socket);
    if (!isMemberHost && clients === 0) this.#strangers.add(socket);
    adjustCount(this.#countByHost, socket, 1);
    return true;
  }

  delete(socket: Socket): void {
    this.#strangers.delete(socket);
    if (this.#sockets.delete(socket)) adjustCount(this.#countByHost, socket, -1);
  }

  /** Counts a client that the node has accepted (1), or whose connection has closed (-1). */
  countClient(socket: Socket, delta: 1 | -1): void {
    adjustCount(this.#clientsByHost, socket, delta);
  }

  /** A flood from strangers evicts only strangers, so it cannot take the other half of the slots. */
  #evict(): boolean {
    const oldest = findOldestIdle(this.#strangers.size >= this.#max / 2 ? this.#strangers : this.#sockets);
    if (oldest === undefined) return false;
    this.delete(oldest);
    oldest.destroy();
    return true;
  }
}

/** Skips the handshakes that are waiting for this node. */
function findOldestIdle(sockets: ReadonlySet<Socket>): Socket | undefined {
  for (const socket of sockets) if (socket.waits !== true) return socket;
  return undefined;
}

function adjustCount(countByHost: Map<string, number>, { remote }: Socket, delta: 1 | -1): void {
  const host = hostOf(remote);
  const count = (countByHost.get(host) ?? 0) + delta;
  if (count === 0) countByHost.delete(host);
  else countByHost.set(host, count);
}
