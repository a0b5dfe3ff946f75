/** Accepted connections that have not sent a `hello` yet, oldest first, with a count for each remote host. */
import type { Socket } from '../../protocol/platform/env.js';
import { hostOf } from './peer-links.js';

export class PendingHandshakes {
  readonly #sockets = new Set<Socket>();
  readonly #countByHost = new Map<string, number>();

  get size(): number {
    return this.#sockets.size;
  }

  countFromHost(remote: string): number {
    return this.#countByHost.get(hostOf(remote)) ?? 0;
  }

  /** The oldest connection whose handshake is not waiting for this node. */
  get oldestIdle(): Socket | undefined {
    for (const socket of this.#sockets) if (socket.waits !== true) return socket;
    return undefined;
  }

  add(socket: Socket): void {
    this.#sockets.add(socket);
    this.#adjustCount(socket, 1);
  }

  delete(socket: Socket): void {
    if (this.#sockets.delete(socket)) this.#adjustCount(socket, -1);
  }

  #adjustCount({ remote }: Socket, delta: 1 | -1): void {
    const host = hostOf(remote);
    const count = (this.#countByHost.get(host) ?? 0) + delta;
    if (count === 0) this.#countByHost.delete(host);
    else this.#countByHost.set(host, count);
  }
}
