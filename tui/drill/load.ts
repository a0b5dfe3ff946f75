/** Steady work beside a drill: programs that produce and take messages, hold a lock in turn, write a key and read it at every node. */
import { randomUUID } from 'node:crypto';
import type { Cluster } from '../../protocol/client/types.js';
import { ConcordError } from '../../protocol/errors.js';
import type { BatchClock } from '../batch/attempt.js';
import type { DrillSettings } from '../batch/batch.js';
import { LOAD_OPERATIONS, type LoadCall, type LoadOperation } from './judge.js';

/** The queue, the lock and the key that it works on: a drill can ask who leads or owns them. */
const RESOURCE_NAME = 'drill';
/** Between two calls of a kind by one client, ms. */
const CALL_INTERVAL_MS = 20;
/** Time for a call. What fails is tried again, as a program would, ms. */
const CALL_TIMEOUT_MS = 1000;
/** A message that may have been taken cannot be asked for again: this is longer than any fault lasts, ms. */
const DEQUEUE_TIMEOUT_MS = 60_000;
/** Time to get back what is left in the queue. A cluster that does not serve by then may never do, ms. */
const DRAIN_TIMEOUT_MS = 20_000;

/** A message. */
interface LoadMessage {
  readonly number: number;
  readonly filler: Uint8Array;
}

/** A load on a cluster, by these clients. */
export class DrillLoad {
  readonly calls: LoadCall[] = [];
  readonly #clients: readonly Cluster[];
  readonly #durability: DrillSettings['cacheDurability'];
  readonly #padding: Buffer;
  readonly #clock: BatchClock;
  /** Messages of an earlier load are not taken for its own. */
  readonly #runId = randomUUID();
  readonly #stop = new AbortController();
  /** Ends calls that are still waited for. */
  readonly #cancelDequeues = new AbortController();
  #running: Promise<unknown> = Promise.resolve();
  #messageCount = 0;

  constructor(clients: readonly Cluster[], { cacheDurability, messageBytes }: DrillSettings, clock: BatchClock) {
    this.#clients = clients;
    this.#durability = cacheDurability;
    this.#padding = Buffer.alloc(messageBytes);
    this.#clock = clock;
  }

  /** Begins when everything has been answered once. @throws ConcordError */
  async start(): Promise<void> {
    const [first] = this.#clients;
    if (first === undefined) return;
    while ((await first.queue(RESOURCE_NAME).dequeue()) !== undefined);
    await first.cache().set(RESOURCE_NAME, 0, { durability: 'quorum' });
    await (await first.lock(RESOURCE_NAME).acquire()).release();
    this.#running = Promise.all([
      this.#runWriter(first),
      ...this.#clients.flatMap((client) => [
        this.#runProducer(client),
        this.#runConsumer(client),
        this.#runLocker(client),
        this.#runReader(client),
      ]),
    ]);
  }

  /** Resolves when a call of each kind was asked for and done from now on, or after `ms`. */
  async waitForService(ms: number, signal: AbortSignal): Promise<void> {
    const since = this.#clock.now();
    const isServed = (verb: LoadOperation) =>
      this.calls.some((call) => call.verb === verb && call.outcome === 'done' && call.started_ms >= since);
    while (!LOAD_OPERATIONS.every(isServed) && this.#clock.now() < since + ms && !signal.aborted)
      await this.#clock.sleep(CALL_INTERVAL_MS, signal);
  }

  /**
   * Ends it, takes out what is left in the queue, and leaves nothing behind. Resolves false when the cluster did not give back all of it in time, or
   * before `hurry`.
   */
  async stop(forceStop: AbortSignal): Promise<boolean> {
    this.#stop.abort();
    const drained = new AbortController();
    void this.#clock
      .sleep(DRAIN_TIMEOUT_MS, AbortSignal.any([forceStop, drained.signal]))
      .then(() => this.#cancelDequeues.abort());
    await this.#running;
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

  /** A message is produced again until that is acknowledged: the cluster knows it by `dedup`. */
  async #runProducer(client: Cluster): Promise<void> {
    const queue = client.queue<LoadMessage>(RESOURCE_NAME);
    await this.#repeat(async () => {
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
    return this.#repeat(async (isRetry) => (await this.#dequeue(client, isRetry)) !== undefined);
  }

  /** The number of the message, null when there is none, undefined when that failed. */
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
    return this.#repeat((isRetry) =>
      this.#recordCall('acquire', isRetry, null, async () => {
        const lock = await client
          .lock(RESOURCE_NAME)
          .acquire({ wait_ms: CALL_TIMEOUT_MS, timeout_ms: CALL_TIMEOUT_MS });
        const { token } = lock;
        // Whatever becomes of this call, the library goes on until the lock is given back.
        void lock.release({ timeout_ms: CALL_TIMEOUT_MS }).catch(() => {});
        return token;
      }),
    );
  }

  #runWriter(client: Cluster): Promise<void> {
    let value = 0;
    const options = { durability: this.#durability, timeout_ms: CALL_TIMEOUT_MS };
    return this.#repeat((isRetry) => {
      const next = ++value;
      return this.#recordCall('write', isRetry, next, async () => {
        await client.cache().set(RESOURCE_NAME, next, options);
        return next;
      });
    });
  }

  /** Every node has a copy of its own: each is asked in turn, also one that the others do not hear. */
  #runReader(client: Cluster): Promise<void> {
    let nextNode = 0;
    return this.#repeat((isRetry) => {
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

  /** Makes calls until the load ends; each hears whether the one before failed, and tells whether it was done. */
  async #repeat(call: (isRetry: boolean) => Promise<boolean>): Promise<void> {
    const { signal } = this.#stop;
    for (let isSuccess = true; !signal.aborted; await this.#clock.sleep(CALL_INTERVAL_MS, signal))
      isSuccess = await call(!isSuccess);
  }

  /** Makes a call and writes down what came of it. `number` is known before, or null. */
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
