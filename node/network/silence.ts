/** Closes connections of clients that are gone without having closed them: a living client sends something now and then, if only `ping`. */
import type { Scheduler, Timer } from '../../protocol/env.js';
import { LIMITS } from '../../protocol/limits.js';
import type { ClientConnection } from './clients.js';

const LOOKS = 10;

export class Silence {
  readonly #scheduler: Scheduler;
  readonly #clients: () => Iterable<ClientConnection>;
  /** For each client, the number of bytes received, and since when it has not changed, monotonic ms. */
  readonly #heard = new WeakMap<ClientConnection, { readonly bytes: number; readonly since: number }>();
  #timer: Timer | null = null;

  constructor(scheduler: Scheduler, clients: () => Iterable<ClientConnection>) {
    this.#scheduler = scheduler;
    this.#clients = clients;
  }

  /** Begins to check, unless checks are running. */
  watch(): void {
    this.#timer ??= this.#scheduler.after(LIMITS.silence_ms_max / LOOKS, () => {
      this.#timer = null;
      if (this.#look()) this.watch();
    });
  }

  stop(): void {
    this.#timer?.cancel();
  }

  /** False when no client is left that has logged in: others were never asked to send anything. */
  #look(): boolean {
    const now = this.#scheduler.now();
    let isLeft = false;
    for (const client of this.#clients()) {
      if (client.login === null) continue;
      isLeft = true;
      const { receivedBytes: bytes } = client.connection;
      const heard = this.#heard.get(client);
      if (heard?.bytes !== bytes) this.#heard.set(client, { bytes, since: now });
      else if (now - heard.since >= LIMITS.silence_ms_max)
        client.connection.refuse(
          'SILENT',
          `the connection was closed after being idle for ${LIMITS.silence_ms_max / 60_000} minutes`,
        );
    }
    return isLeft;
  }
}
