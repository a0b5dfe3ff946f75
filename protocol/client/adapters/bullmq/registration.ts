/** The cache keys of workers and listeners, which end with their client's session. */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { Backoff } from '../../../platform/backoff.js';
import { systemRandom } from '../../../platform/real-env.js';
import type { BullMQKeyKind } from '../../../schema/services/queues/bullmq-format.js';
import { getOrInsert } from '../../../util/maps.js';
import type { KeyRegistration } from '../../types.js';
import { hasCode, isUnavailable } from './failures.js';
import type { NativeQueue } from './native-queue.js';
import type { RegisteredClient } from './settings.js';
import { toWellFormed } from './well-formed.js';

/** After this time, the deletion of the key continues in the background. */
const CLOSE_WAIT_MS = 1000;
/** The backoff before a key that was refused or deleted is registered again. */
const RETRY_MS = { first: 1000, max: 60_000 };

export class ClientRegistration {
  readonly #queue: NativeQueue;
  readonly #keys = new Map<BullMQKeyKind, Promise<KeyRegistration | undefined>>();
  #workerId: string | undefined;
  #isClosed = false;

  constructor(queue: NativeQueue) {
    this.#queue = queue;
  }

  /** Lists the client in `getWorkers()`. The caller must retry after an outage. */
  async open(name: string): Promise<void> {
    if (this.#isClosed) return;
    this.#queue.connection.restore = () => {
      this.#keys.clear();
      Promise.all([this.open(name), this.#workerId && this.publishWorkerId(this.#workerId)]).catch(() => {});
    };
    const client: RegisteredClient = {
      sendsOptions: true,
      name: toWellFormed(name),
      id: this.#queue.cluster.clientId,
      since: Date.now(),
    };
    await this.#register('client', randomUUID(), client, 'does not list this client');
  }

  /** Lets other processes use the lock tokens of the worker. Returns the id of the first call. */
  async publishWorkerId(id: string): Promise<string> {
    this.#workerId ??= id;
    if (!this.#isClosed)
      await this.#register('worker', this.#workerId, true, "may reject this worker's tokens in other processes");
    return this.#workerId;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    // If the cluster is unreachable, the keys expire with the session.
    const deletions = Array.from(this.#keys.values(), (key) => key.then((key) => key?.close()).catch(() => {}));
    if (deletions.length > 0 && this.#queue.connection.problem === undefined)
      await Promise.race([Promise.all(deletions), sleep(CLOSE_WAIT_MS, 0, { ref: false })]);
  }

  /** Jobs run without the key, so a refusal is only a warning. */
  #register(kind: BullMQKeyKind, id: string, value: unknown, consequence: string): Promise<unknown> {
    const { cache, shared, name } = this.#queue;
    let attempt: Promise<KeyRegistration | undefined>;
    const retry = async (backoff = new Backoff(RETRY_MS.first, RETRY_MS.max, systemRandom)) => {
      const previous = attempt;
      await (await previous)?.close().catch(() => {});
      await sleep(backoff.nextDelayMs(), 0, { ref: false });
      if (this.#isClosed || this.#keys.get(kind) !== previous) return;
      attempt = write().catch((error: unknown) => {
        if (!hasCode(error, 'CLOSED')) void retry(backoff);
        return undefined;
      });
      this.#keys.set(kind, attempt);
    };
    // A registration leaves a deleted key to its owner. A brief revocation of the permission also deletes the key.
    const onError = (error: unknown) => hasCode(error, 'CONFLICT') && retry();
    const write = (): Promise<KeyRegistration> =>
      cache.register(this.#queue.keyOf(kind, id), value, { timeout_ms: shared.timeout_ms, onError });
    return getOrInsert(this.#keys, kind, () => {
      attempt = write().catch((error: Error) => {
        if (isUnavailable(error)) {
          this.#keys.delete(kind);
          throw error;
        }
        shared.warnOnce(`queue ${name} ${consequence}: ${error.message}`);
        return void retry();
      });
      return attempt;
    });
  }
}

/** Has the format of Redis's CLIENT LIST. */
export async function listClients(queue: NativeQueue): Promise<string[]> {
  const clients = (await queue.valuesOf<RegisteredClient>('client')).sort((a, b) => a.since - b.since);
  const describe = ({ name, id, since }: RegisteredClient) =>
    `id=${id} addr=${id} name=${name} age=${Math.max(0, Math.round((Date.now() - since) / 1000))}`;
  return [clients.map(describe).join('\n')];
}
