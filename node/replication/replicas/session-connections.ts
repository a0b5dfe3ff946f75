/** Maps each session to the newest connection that sent one of its commands, which receives its pending outcomes. */
import type { Requester } from '../../network/client.js';

export class SessionConnections {
  readonly #clients = new Map<number, Requester>();

  get(session: number): Requester | undefined {
    return this.#clients.get(session);
  }

  has(session: number, client: Requester): boolean {
    return this.get(session)?.number === client.number;
  }

  /** Keeps the newest connection, because a command from an older connection can be read after one from a newer one. */
  add(session: number, client: Requester): void {
    if (client.number >= (this.get(session)?.number ?? 0)) this.#clients.set(session, client.unwrapped ?? client);
  }

  delete(session: number): void {
    this.#clients.delete(session);
  }

  detach(client: Requester): void {
    for (const [session, current] of this.#clients) if (current.number === client.number) this.#clients.delete(session);
  }

  /** Returns the connections that it has removed. */
  clear(): Requester[] {
    const clients = [...this.#clients.values()];
    this.#clients.clear();
    return clients;
  }
}
