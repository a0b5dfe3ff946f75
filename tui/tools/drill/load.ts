/** A drill's background load: clients produce and consume, compete for a lock, and write and read a key. */
import { randomUUID } from 'node:crypto';
import type { Cluster } from '../../../protocol/client/types.js';
import { ConcordError } from '../../../protocol/errors.js';
import { AdviceError, advice, suggest } from '../../syntax/advice.js';
import type { BatchClock } from '../batch/attempt.js';
import type { DrillSettings } from '../batch/batch.js';
import { LOAD_OPERATIONS, type LoadCall, type LoadOperation } from './checker.js';

/** The name of the load's queue, lock and key. A drill can use it to look up their leader or owner. */
export const RESOURCE_NAME = 'drill';
const CALL_INTERVAL_MS = 20;
/** The drill's load retries a call after this timeout, as an application would. */
const CALL_TIMEOUT_MS = 1000;
/** Longer than any fault lasts, because a dequeue that may have removed a message cannot be retried. */
const DEQUEUE_TIMEOUT_MS = 60_000;
/** Time to drain the queue at the end. A cluster that is still unavailable by then may never recover. */
const DRAIN_TIMEOUT_MS = 20_000;

interface LoadMessage {
  readonly number: number;
  readonly filler: Uint8Array;
}

/**
 * The load empties its queue and deletes its key, which is harmless only for what an earlier drill has left there.
 * @throws ConcordError USAGE if either has other data
 */
export async function requireNoUserData(client: Cluster): Promise<void> {
  const [messages, value] = await Promise.all([client.queue(RESOURCE_NAME).peek(), client.cache().get(RESOURCE_NAME)]);
  const isLoadMessage = (body: unknown) => typeof body === 'object' && body !== null && 'filler' in body;
  const obstacle = (kind: string, command: string) =>
    new AdviceError(
      'USAGE',
      advice`nothing was done: the drill would delete your data in the ${kind} named ${RESOURCE_NAME}; use a temporary cluster, or first run ${suggest(`${command} ${RESOURCE_NAME}`)}`,
    );
  if (!messages.every(({ body }) => isLoadMessage(body))) throw obstacle('queue', 'purge');
  if (value !== undefined && typeof value !== 'number') throw obstacle('key', 'del');
}

export class DrillLoad {
  readonly calls: LoadCall[] = [];
  readonly #clients: readonly Cluster[];
  readonly #durability: DrillSettings['cacheDurability'];
  readonly #padding: Buffer;
  readonly #clock: BatchClock;
  /** Part of each deduplication ID, so that messages are not mistaken for those of an earlier load. */
  readonly #runId = randomUUID();
  readonly #stop = new AbortController();
  readonly #cancelDequeues = new AbortController();
  #loopsFinished: Promise<unknown> = Promise.resolve();
  #messageCount = 0;

  constructor(clients: readonly Cluster[], { cacheDurability, messageBytes }: DrillSettings, clock: BatchClock) {
    this.#clients = clients;
    this.#durability = cacheDurability;
    this.#padding = Buffer.alloc(messageBytes);
    this.#clock = clock;
  }

  /** Starts the load after the queue, the cache and the lock have each responded once. @throws ConcordError */
  async start(): Promise<void> {
    const [first] = this.#clients;
    if (first === undefined) return;
    while ((await first.queue(RESOURCE_NAME).dequeue()) !== undefined);
    await first.cache().set(RESOURCE_NAME, 0);
    await (await first.lock(RESOURCE_NAME).acquire()).release();
    this.#loopsFinished = Promise.all([
      this.#runWriter(first),
      ...this.#clients.flatMap((client) => [
        this.#runProducer(client),
        this.#runConsumer(client),
        this.#runLocker(client),
        this.#runReader(client),
      ]),
    ]);
  }

  /** Waits up to `ms` until every operation has had a successful call that started after this method was called. */
  async waitForService(ms: number, signal: AbortSignal): Promise<void> {
    const since = this.#clock.now();
    const isServed = (verb: LoadOperation) =>
      this.calls.some((call) => call.verb === verb && call.outcome === 'done' && call.started_ms >= since);
    while (!LOAD_OPERATIONS.every(isServed) && this.#clock.now() < since + ms && !signal.aborted)
      await this.#clock.sleep(CALL_INTERVAL_MS, signal);
  }

  /** Starts no further calls. */
  readonly halt = (): void => this.#stop.abort();

  /** Stops the load and removes its data. Resolves to false if a timeout or `forceStop` left the queue undrained. */
  async stop(forceStop: AbortSignal): Promise<boolean> {
    this.halt();
    const drained = new AbortController();
    void this.#clock
      .sleep(DRAIN_TIMEOUT_MS, AbortSignal.any([forceStop, drained.signal]))
      .then(() => this.#cancelDequeues.abort());
    await this.#loopsFinished;
    const [first] = this.#clients;
    let dequeued: number | null | undefined;
    if (first !== undefined) {
      do dequeued = await this.#dequeue(first, false);
      while (typeof dequeued === 'number');
      if (dequeued === null)
        await first
          .cache()
          .delete(RESOURCE_NAME)
          .catch(() => {});
    }
    drained.abort();
    return dequeued === null;
  }

  /** Retries each message until it is acknowledged. The cluster deduplicates the retries by `dedup`. */
  async #runProducer(client: Cluster): Promise<void> {
    const queue = client.queue<LoadMessage>(RESOURCE_NAME);
    await this.#repeatUntilStopped(async () => {
      const number = ++this.#messageCount;
      const options = { dedup: `${this.#runId} ${number}`, timeout_ms: CALL_TIMEOUT_MS };
      let isSuccess = false;
      for (let isRetry = false; !isSuccess && !this.#stop.signal.aborted; isRetry = true) {
        if (isRetry) await this.#clock.sleep(CALL_INTERVAL_MS, this.#stop.signal);
        isSuccess = await this.#recordCall('produce', isRetry, number, async () => {
          await queue.produce({ number, filler: this.#padding }, options);
          return number;
        });
      }
      return isSuccess;
    });
  }

  #runConsumer(client: Cluster): Promise<void> {
    return this.#repeatUntilStopped(async (isRetry) => (await this.#dequeue(client, isRetry)) !== undefined);
  }

  /** Resolves to the message's number, null if the queue is empty, or undefined if the call failed. */
  async #dequeue(client: Cluster, isRetry: boolean): Promise<number | null | undefined> {
    let number: number | null | undefined;
    await this.#recordCall('dequeue', isRetry, null, async () => {
      const message = await client
        .queue<LoadMessage>(RESOURCE_NAME)
        .dequeue({ timeout_ms: DEQUEUE_TIMEOUT_MS, signal: this.#cancelDequeues.signal });
      number = message === undefined ? null : message.body.number;
      return number;
    });
    return number;
  }

  #runLocker(client: Cluster): Promise<void> {
    return this.#repeatUntilStopped((isRetry) =>
      this.#recordCall('acquire', isRetry, null, async () => {
        const lock = await client
          .lock(RESOURCE_NAME)
          .acquire({ wait_ms: CALL_TIMEOUT_MS, timeout_ms: CALL_TIMEOUT_MS });
        const { token } = lock;
        // Even if this call fails, the client library keeps trying until the lock is released.
        void lock.release({ timeout_ms: CALL_TIMEOUT_MS }).catch(() => {});
        return token;
      }),
    );
  }

  #runWriter(client: Cluster): Promise<void> {
    let value = 0;
    const options = { durability: this.#durability, timeout_ms: CALL_TIMEOUT_MS };
    return this.#repeatUntilStopped((isRetry) => {
      const next = ++value;
      return this.#recordCall('write', isRetry, next, async () => {
        await client.cache().set(RESOURCE_NAME, next, options);
        return next;
      });
    });
  }

  /** Reads from the nodes round-robin, even a partitioned one, because each caches its own copy of the key. */
  #runReader(client: Cluster): Promise<void> {
    let nextNode = 0;
    return this.#repeatUntilStopped((isRetry) => {
      const nodes = client.members.filter(({ connected }) => connected);
      const node = nodes[nextNode++ % Math.max(1, nodes.length)]?.id;
      const options = { timeout_ms: CALL_TIMEOUT_MS, ...(node === undefined ? {} : { node }) };
      return this.#recordCall(
        'read',
        isRetry,
        null,
        async () => (await client.cache<number>().get(RESOURCE_NAME, options)) ?? null,
      );
    });
  }

  /** Repeats `call` until the load stops. `call` resolves to true on success; after a failure, `isRetry` is true. */
  async #repeatUntilStopped(call: (isRetry: boolean) => Promise<boolean>): Promise<void> {
    const { signal } = this.#stop;
    for (let isSuccess = true; !signal.aborted; await this.#clock.sleep(CALL_INTERVAL_MS, signal))
      isSuccess = await call(!isSuccess);
  }

  /** Makes a call and records its outcome. `value` is the value to be written, or null if it is not yet known. */
  async #recordCall(
    verb: LoadOperation,
    isRetry: boolean,
    value: number | null,
    run: () => Promise<number | null>,
  ): Promise<boolean> {
    const started_ms = this.#clock.now();
    const record = (outcome: LoadCall['outcome'], code: string, value: number | null) =>
      this.calls.push({ verb, started_ms, completed_ms: this.#clock.now(), outcome, code, value, isRetry });
    try {
      record('done', '', await run());
      return true;
    } catch (error) {
      const { code, definite } = error instanceof ConcordError ? error : { code: 'INTERNAL', definite: false };
      record(definite ? 'refused' : 'unknown', code, value);
      return false;
    }
  }
}
