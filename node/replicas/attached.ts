/** For each session, the newest connection that carried one of its commands: outcomes of pending commands are sent there. */
import type { Client } from '../network/client.js';

export class Attached {
  readonly #clients = new Map<number, Client>();

  of(session: number): Client | undefined {
    return this.#clients.get(session);
  }

  /** A command of the session has arrived. A command from an older connection may be read after one from a newer connection. */
  add(session: number, client: Client): void {
    if (client.number >= (this.of(session)?.number ?? 0)) this.#clients.set(session, client);
  }

  /** The session has ended. */
  delete(session: number): void {
    this.#clients.delete(session);
  }

  /** A connection is closed: nothing more is sent to it. */
  detach(client: Client): void {
    for (const [session, attached] of this.#clients)
      if (attached.number === client.number) this.#clients.delete(session);
  }

  clear(): void {
    this.#clients.clear();
  }
}
