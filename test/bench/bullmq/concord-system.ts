/** Runs the loads on Concord, through its public client library. */
import type { Cluster, Queue } from '../../../protocol/client/index.js';
import {
  type BenchJob,
  type BenchQueue,
  type JobSystem,
  RESULT_RETENTION_MS,
  RESULT_TIMEOUT_MS,
  type WorkerSettings,
} from './job-system.js';

export function createConcordSystem(client: Cluster): JobSystem {
  return {
    async openQueue(name, results) {
      const queue = client.queue<BenchJob>(name);
      // Either request also connects the client to the queue's leader before the measurement starts.
      await (results === 'dropped' ? queue.counts() : queue.settings({ keep_ms: RESULT_RETENTION_MS }));
      return new ConcordQueue(client, name);
    },
  };
}

class ConcordQueue implements BenchQueue {
  readonly #client: Cluster;
  readonly #name: string;
  readonly #queue: Queue<BenchJob>;
  readonly #shutdown = new AbortController();
  readonly #workers: Promise<unknown>[] = [];

  constructor(client: Cluster, name: string) {
    this.#client = client;
    this.#name = name;
    this.#queue = client.queue(name);
  }

  add(job: BenchJob): Promise<unknown> {
    return this.#queue.produce(job);
  }

  addWithOptions(job: BenchJob, dedup: string, priority: number): Promise<unknown> {
    return this.#queue.produce(job, { dedup, priority });
  }

  addMany(jobs: readonly BenchJob[]): Promise<unknown> {
    return this.#queue.produceMany(jobs);
  }

  async addForReading(job: BenchJob): Promise<() => Promise<unknown>> {
    await this.add(job);
    return () => this.#queue.peek({ n: 1 });
  }

  addFlow(parent: BenchJob, children: readonly BenchJob[]): Promise<unknown> {
    const toNode = (body: BenchJob) => ({ queue: this.#name, body });
    return this.#client.flow({ ...toNode(parent), children: children.map(toNode) });
  }

  async addAndWait(job: BenchJob): Promise<void> {
    const { id } = await this.#queue.produce(job);
    const status = await this.#queue.result(id, { wait_ms: RESULT_TIMEOUT_MS });
    if (status?.kind !== 'completed')
      throw new Error(`job ${id} did not complete within ${RESULT_TIMEOUT_MS} ms: its last event is ${status?.kind}`);
  }

  startWorker(handler: (job: BenchJob) => unknown, settings: WorkerSettings): void {
    this.#workers.push(this.#queue.work(handler, { ...settings, signal: this.#shutdown.signal, signals: false }));
  }

  async close(): Promise<void> {
    this.#shutdown.abort();
    await Promise.all(this.#workers);
    await this.#queue.purge();
  }
}
