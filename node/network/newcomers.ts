/** Accepted connections that have not said hello yet, longest first, and how many there are from each address. */
import type { Socket } from '../../protocol/env.js';
import { hostOf } from './peers.js';

export class PendingHandshakes {
  readonly #sockets = new Set<Socket>();
  readonly #countByHost = new Map<string, number>();

  get size(): number {
    return this.#sockets.size;
  }

  /** From the host of that address. */
  countFromHost(remote: string): number {
    return this.#countByHost.get(hostOf(remote)) ?? 0;
  }

  /** The one that has said nothing for longest; those that wait for this node have said something. */
  get oldestIdle(): Socket | undefined {
    for (const socket of this.#sockets) if (socket.waits !== true) return socket;
    return undefined;
  }

  add(socket: Socket): void {
    this.#sockets.add(socket);
    this.#adjustCount(socket, 1);
  }

  /** It has said hello, or is gone. */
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
