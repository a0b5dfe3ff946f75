/** Closes connections of clients that are gone without having closed them: a living client sends something now and then, if only `ping`. */
import type { Scheduler, Timer } from '../../protocol/env.js';
import { LIMITS } from '../../protocol/limits.js';
import type { ClientConnection } from './clients.js';

const CHECKS_PER_TIMEOUT = 10;

export class IdleTimeout {
  readonly #scheduler: Scheduler;
  readonly #clients: () => Iterable<ClientConnection>;
  /** For each client, the number of bytes received, and since when it has not changed, monotonic ms. */
  readonly #activity = new WeakMap<ClientConnection, { readonly bytes: number; readonly since: number }>();
  #timer: Timer | null = null;

  constructor(scheduler: Scheduler, clients: () => Iterable<ClientConnection>) {
    this.#scheduler = scheduler;
    this.#clients = clients;
  }

  /** Begins to check, unless checks are running. */
  start(): void {
    this.#timer ??= this.#scheduler.after(LIMITS.silence_ms_max / CHECKS_PER_TIMEOUT, () => {
      this.#timer = null;
      if (this.#closeIdleClients()) this.start();
    });
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** False when no client is left that has logged in: others were never asked to send anything. */
  #closeIdleClients(): boolean {
    const now = this.#scheduler.now();
    let hasClients = false;
    for (const client of this.#clients()) {
      if (client.login === null) continue;
      hasClients = true;
      const { receivedBytes: bytes } = client.connection;
      const last = this.#activity.get(client);
      if (last?.bytes !== bytes) this.#activity.set(client, { bytes, since: now });
      else if (now - last.since >= LIMITS.silence_ms_max)
        client.connection.refuse(
          'SILENT',
          `the connection was closed after being idle for ${LIMITS.silence_ms_max / 60_000} minutes`,
        );
    }
    return hasClients;
  }
}
