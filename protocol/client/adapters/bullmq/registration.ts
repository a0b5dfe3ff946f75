/** Lists workers and listeners for `getWorkers()`. Each has a cache key that ends with its client's session. */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { KeyRegistration } from '../../types.js';
import { isUnavailable } from './failures.js';
import type { NativeQueue } from './native-queue.js';
import type { RegisteredClient } from './settings.js';

/** After this time, the deletion of the key continues in the background. */
const CLOSE_WAIT_MS = 1000;

export class ClientRegistration {
  readonly #queue: NativeQueue;
  #key: Promise<KeyRegistration | undefined> | undefined;
  #isClosed = false;

  constructor(queue: NativeQueue) {
    this.#queue = queue;
  }

  /** Only `getWorkers()` depends on the key, so a refusal is no error. The caller must retry after an outage. */
  async open(name: string): Promise<void> {
    if (this.#isClosed) return;
    const { cache, cluster, shared } = this.#queue;
    const client: RegisteredClient = { sendsOptions: true, name, id: cluster.clientId, since: Date.now() };
    this.#key ??= cache
      .register(this.#queue.keyOf('client', randomUUID()), client, { timeout_ms: shared.timeout_ms, onError() {} })
      .catch((error: Error) => {
        if (!isUnavailable(error))
          return void shared.warnOnce(`queue ${this.#queue.name} does not list this client: ${error.message}`);
        this.#key = undefined;
        throw error;
      });
    await this.#key;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    // If the cluster is unreachable, the key expires with the session.
    const deletion = this.#key?.then((key) => key?.close()).catch(() => {});
    if (deletion !== undefined && this.#queue.connection.problem === undefined)
      await Promise.race([deletion, sleep(CLOSE_WAIT_MS, 0, { ref: false })]);
  }
}

/** Has the format of Redis's CLIENT LIST. */
export async function listClients(queue: NativeQueue): Promise<string[]> {
  const clients = (await queue.valuesOf<RegisteredClient>('client')).sort((a, b) => a.since - b.since);
  const describe = ({ name, id, since }: RegisteredClient) =>
    `id=${id} addr=${id} name=${name} age=${Math.max(0, Math.round((Date.now() - since) / 1000))}`;
  return [clients.map(describe).join('\n')];
}
