/**
 * A load of enqueues, dequeues and locks that runs while nodes are replaced. It uses only features of the first
 * release.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../protocol/client/index.js';
import { CallTimer } from './call-timer.js';

/** The delay between consecutive calls in each of the load's enqueue, dequeue and lock loops. */
const CALL_INTERVAL_MS = 10;
const QUEUE_NAMES = ['jobs', 'mail', 'ships'];

export interface BasicLoadResult {
  readonly failures: readonly string[];
  /** The number of acknowledged messages that were never dequeued. */
  readonly missing: number;
  /** The number of messages that were dequeued more than once. */
  readonly duplicated: number;
}

export class BasicLoad {
  readonly #clients: readonly Cluster[];
  readonly #timer: CallTimer;
  readonly #enqueued = new Set<unknown>();
  readonly #dequeued: unknown[] = [];
  readonly #failures: string[] = [];
  #isStopped = false;
  readonly #loopsFinished: Promise<unknown>;

  constructor(clients: readonly Cluster[], timer = new CallTimer()) {
    this.#clients = clients;
    this.#timer = timer;
    this.#loopsFinished = Promise.all(
      clients.flatMap((client, clientIndex) => [
        this.#repeat(`enqueue() of ${client.clientId}`, async (n) => {
          const body = `${clientIndex} ${n}`;
          await client.queue(QUEUE_NAMES[n % QUEUE_NAMES.length] as string).enqueue(body);
          this.#enqueued.add(body);
        }),
        this.#repeat(`dequeue() of ${client.clientId}`, (n) => this.#dequeue(client, n)),
        this.#repeat(`acquire() and release() of ${client.clientId}`, async (n) =>
          (await client.lock(`lock-${n % 5}`).acquire()).release(),
        ),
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
      failures: this.#failures,
      missing: [...this.#enqueued].filter((body) => !seen.has(body)).length,
      duplicated: this.#dequeued.length - seen.size,
    };
  }

  /** Dequeues one message. Resolves with false if the queue is empty. */
  async #dequeue(client: Cluster, n: number): Promise<boolean> {
    const message = await client.queue(QUEUE_NAMES[n % QUEUE_NAMES.length] as string).dequeue();
    if (message !== undefined) this.#dequeued.push(message.body);
    return message !== undefined;
  }

  async #repeat(name: string, call: (n: number) => Promise<unknown>): Promise<void> {
    for (let n = 0; !this.#isStopped; n++) {
      await this.#timer.measure(name, () => call(n)).catch((error: Error) => this.#failures.push(error.message));
      await sleep(CALL_INTERVAL_MS);
    }
  }
}
