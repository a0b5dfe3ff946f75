/** The producers and workers of the `overload` workload. They share one queue, and record each job's outcome. */
import type { Cluster, WorkerHandle } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { InvariantViolation } from '../../checkers/invariant-violation.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { type OverloadConfig, REPLICATION_WINDOW_BYTES } from './overload-config.js';

const QUEUE = 'overload';
const LONG_TIMEOUT_MS = 300_000;
const WORKERS = 2;
/** The jobs that all workers can have in flight. It is many round trips' worth, so the workers are not the limit. */
const WORKER_BYTES = 16 * REPLICATION_WINDOW_BYTES;
/** The errors with which an overloaded cluster can slow down a producer. The number of elections has its own bound. */
const PRODUCER_ERRORS: ReadonlySet<string> = new Set(['OVERLOADED', 'TIMEOUT', 'DEADLINE', 'NO_LEADER']);

export class JobFlow {
  /** The number of jobs that the producers have offered. */
  offered = 0;
  /** The number of calls of the producers that have not settled. */
  pending = 0;
  /** The time from the offer of the newest handled job to its handler, in ms. */
  latency_ms = Number.POSITIVE_INFINITY;
  readonly producers: Cluster[] = [];
  readonly #cluster: SimulatedCluster;
  readonly #config: OverloadConfig;
  readonly #workerClients: Cluster[] = [];
  readonly #workers: WorkerHandle[] = [];
  readonly #offeredAt: number[] = [];
  readonly #acknowledged = new Set<number>();
  readonly #handled = new Set<number>();
  #newestHandled = -1;

  constructor(cluster: SimulatedCluster, config: OverloadConfig) {
    this.#cluster = cluster;
    this.#config = config;
  }

  async connect(): Promise<void> {
    const cluster = this.#cluster;
    const { producers, hasLongTimeouts } = this.#config;
    const options = hasLongTimeouts ? { timeout_ms: LONG_TIMEOUT_MS } : {};
    for (let i = 0; i < producers; i++)
      this.producers.push(await cluster.result(cluster.client(`producer${i}`, options)));
    for (let i = 0; i < WORKERS; i++) this.#workerClients.push(await cluster.result(cluster.client(`worker${i}`)));
  }

  startWorkers(): void {
    const concurrency = Math.ceil(WORKER_BYTES / WORKERS / this.#config.job_bytes);
    for (const client of this.#workerClients) {
      const worker = client.queue<Buffer>(QUEUE).work((body) => this.#handle(body.readUInt32BE(0)), {
        concurrency,
        signals: false,
        onFailure: ({ error }) => this.#cluster.note(`${client.clientId} reports ${error}`),
      });
      this.#workers.push(worker);
    }
  }

  /** Makes the next producer add a job. */
  offer(): void {
    const number = this.offered++;
    const body = Buffer.alloc(this.#config.job_bytes);
    body.writeUInt32BE(number);
    this.#offeredAt.push(this.#cluster.time.now());
    this.pending++;
    this.producers[number % this.producers.length]
      ?.queue(QUEUE)
      .produce(body)
      .then(
        () => this.#acknowledged.add(number),
        (error) => this.#onProducerError(error),
      )
      .finally(() => this.pending--);
  }

  /** Closes all clients. @throws InvariantViolation if no worker has handled a job that the cluster has acknowledged */
  async close(): Promise<void> {
    const lost = [...this.#acknowledged].find((number) => !this.#handled.has(number));
    if (lost !== undefined) throw new InvariantViolation(`Durability: job ${lost} was added, but never delivered`);
    await this.#cluster.result(Promise.all(this.#workers.map((worker) => worker.close())));
    await this.#cluster.result(
      Promise.all([...this.producers, ...this.#workerClients].map((client) => client.close())),
    );
  }

  #handle(number: number): void {
    this.#handled.add(number);
    if (number < this.#newestHandled) return;
    this.#newestHandled = number;
    this.latency_ms = this.#cluster.time.now() - (this.#offeredAt[number] ?? 0);
  }

  #onProducerError(error: unknown): void {
    if (error instanceof ConcordError && PRODUCER_ERRORS.has(error.code)) this.#cluster.count(`producer ${error.code}`);
    else this.#cluster.fail(new InvariantViolation(`Overload: a producer failed with ${error}`, { cause: error }));
  }
}
