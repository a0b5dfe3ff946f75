/** Closes the connections of clients that have disappeared. A live client sends at least a periodic `ping`. */

import { LIMITS } from '../../protocol/limits.js';
import type { Scheduler, Timer } from '../../protocol/platform/env.js';
import type { ClientConnection } from './clients.js';

const CHECKS_PER_TIMEOUT = 10;

export class IdleTimeout {
  readonly #scheduler: Scheduler;
  readonly #clients: () => Iterable<ClientConnection>;
  /** The number of bytes received from each client, and the monotonic time at which that number last changed. */
  readonly #activity = new WeakMap<ClientConnection, { readonly bytes: number; readonly since: number }>();
  #timer: Timer | null = null;

  constructor(scheduler: Scheduler, clients: () => Iterable<ClientConnection>) {
    this.#scheduler = scheduler;
    this.#clients = clients;
  }

  start(): void {
    this.#timer ??= this.#scheduler.after(LIMITS.silence_ms_max / CHECKS_PER_TIMEOUT, () => {
      this.#timer = null;
      if (this.#closeIdleClients()) this.start();
    });
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** Closes idle authenticated clients, and returns false if none remain. Other clients need not send pings. */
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
