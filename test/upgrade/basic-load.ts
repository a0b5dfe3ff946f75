/**
 * A load of enqueues, dequeues and locks that runs while nodes are replaced. It uses only features of the first
 * release.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../protocol/client/index.js';

/** The delay between consecutive calls in each of the load's enqueue, dequeue and lock loops. */
const CALL_INTERVAL_MS = 10;
const QUEUE_NAMES = ['jobs', 'mail', 'ships'];

export interface BasicLoadResult {
  readonly calls: number;
  readonly failures: readonly string[];
  /** The number of acknowledged messages that were never dequeued. */
  readonly missing: number;
  /** The number of messages that were dequeued more than once. */
  readonly duplicated: number;
  readonly longest_ms: number;
}

export class BasicLoad {
  readonly #clients: readonly Cluster[];
  readonly #enqueued = new Set<unknown>();
  readonly #dequeued: unknown[] = [];
  readonly #failures: string[] = [];
  #callCount = 0;
  #longestCall_ms = 0;
  #isStopped = false;
  readonly #loopsFinished: Promise<unknown>;

  constructor(clients: readonly Cluster[]) {
    this.#clients = clients;
    this.#loopsFinished = Promise.all(
      clients.flatMap((client, clientIndex) => [
        this.#repeat(async (n) => {
          const body = `${clientIndex} ${n}`;
          await client.queue(QUEUE_NAMES[n % QUEUE_NAMES.length]).enqueue(body);
          this.#enqueued.add(body);
        }),
        this.#repeat((n) => this.#dequeue(client, n)),
        this.#repeat(async (n) => (await client.lock(`lock-${n % 5}`).acquire()).release()),
      ]),
    );
  }

  /** Stops the load, drains the queues, and returns the results. */
  async stop(): Promise<BasicLoadResult> {
    this.#isStopped = true;
    await this.#loopsFinished;
    const [first] = this.#clients;
    if (first !== undefined) for (const i of QUEUE_NAMES.keys()) while (await this.#dequeue(first, i));
    const seen = new Set(this.#dequeued);
    return {
      calls: this.#callCount,
      failures: this.#failures,
      missing: [...this.#enqueued].filter((body) => !seen.has(body)).length,
      duplicated: this.#dequeued.length - seen.size,
      longest_ms: this.#longestCall_ms,
    };
  }

  /** Dequeues one message. Resolves with false if the queue is empty. */
  async #dequeue(client: Cluster, n: number): Promise<boolean> {
    const message = await client.queue(QUEUE_NAMES[n % QUEUE_NAMES.length]).dequeue();
    if (message !== undefined) this.#dequeued.push(message.body);
    return message !== undefined;
  }

  async #repeat(call: (n: number) => Promise<unknown>): Promise<void> {
    for (let n = 0; !this.#isStopped; n++) {
      const startedAt = performance.now();
      await call(n).catch((error: Error) => this.#failures.push(error.message));
      this.#longestCall_ms = Math.max(this.#longestCall_ms, performance.now() - startedAt);
      this.#callCount++;
      await sleep(CALL_INTERVAL_MS);
    }
  }
}
