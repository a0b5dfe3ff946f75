/** For each session, the newest connection that carried one of its commands: outcomes of pending commands are sent there. */
import type { Client } from '../network/client.js';

export class SessionConnections {
  readonly #clients = new Map<number, Client>();

  get(session: number): Client | undefined {
    return this.#clients.get(session);
  }

  /** A command of the session has arrived. A command from an older connection may be read after one from a newer connection. */
  add(session: number, client: Client): void {
    if (client.number >= (this.get(session)?.number ?? 0)) this.#clients.set(session, client);
  }

  /** The session has ended. */
  delete(session: number): void {
    this.#clients.delete(session);
  }

  /** A connection is closed: nothing more is sent to it. */
  detach(client: Client): void {
    for (const [session, current] of this.#clients) if (current.number === client.number) this.#clients.delete(session);
  }

  clear(): void {
    this.#clients.clear();
  }
}
