/** Runs the loads on BullMQ, with its default settings except for the retention of completed jobs. */
import { Queue, QueueEvents, Worker } from 'bullmq';
import { parseAddress } from '../../../protocol/platform/address.js';
import {
  type BenchJob,
  type BenchQueue,
  type JobSystem,
  RESULT_RETENTION_MS,
  RESULT_TIMEOUT_MS,
  type ResultMode,
  type WorkerSettings,
} from './job-system.js';

const JOB_NAME = 'job';

/** `onError` receives the errors that BullMQ emits outside a call, such as a lost connection. */
export function createBullmqSystem(redisAddress: string, onError: (error: Error) => void): JobSystem {
  return {
    async openQueue(name, results) {
      const queue = new BullmqQueue(redisAddress, name, results, onError);
      await queue.waitUntilConnected();
      return queue;
    },
  };
}

class BullmqQueue implements BenchQueue {
  readonly #connection: { host: string; port: number };
  readonly #onError: (error: Error) => void;
  readonly #queue: Queue<BenchJob>;
  /** Only a producer that awaits results reads the queue's events, because reading them costs Redis time. */
  readonly #events: QueueEvents | null;
  readonly #workers: Worker<BenchJob>[] = [];

  constructor(redisAddress: string, name: string, results: ResultMode, onError: (error: Error) => void) {
    const connection = parseAddress(redisAddress);
    const removeOnComplete = results === 'dropped' || { age: RESULT_RETENTION_MS / 1000 };
    this.#connection = connection;
    this.#onError = onError;
    this.#queue = new Queue<BenchJob>(name, { connection, defaultJobOptions: { removeOnComplete } });
    this.#queue.on('error', onError);
    this.#events = results === 'awaited' ? new QueueEvents(name, { connection }).on('error', onError) : null;
  }

  async waitUntilConnected(): Promise<void> {
    await Promise.all([this.#queue.waitUntilReady(), this.#events?.waitUntilReady()]);
  }

  add(job: BenchJob): Promise<unknown> {
    return this.#queue.add(JOB_NAME, job);
  }

  addWithOptions(job: BenchJob, id: string, priority: number): Promise<unknown> {
    return this.#queue.add(JOB_NAME, job, { deduplication: { id }, priority });
  }

  addMany(jobs: readonly BenchJob[]): Promise<unknown> {
    return this.#queue.addBulk(jobs.map((data) => ({ name: JOB_NAME, data })));
  }

  async addAndWait(job: BenchJob): Promise<void> {
    if (this.#events === null) throw new Error(`queue ${this.#queue.name} was not opened for awaited results`);
    const added = await this.#queue.add(JOB_NAME, job);
    await added.waitUntilFinished(this.#events, RESULT_TIMEOUT_MS);
  }

  startWorker(handler: (job: BenchJob) => unknown, { concurrency }: WorkerSettings): void {
    const options = { connection: this.#connection, concurrency };
    const worker = new Worker<BenchJob>(this.#queue.name, async ({ data }) => handler(data), options);
    this.#workers.push(worker.on('error', this.#onError));
  }

  async close(): Promise<void> {
    await Promise.all(this.#workers.map((worker) => worker.close()));
    await this.#events?.close();
    await this.#queue.obliterate({ force: true });
    await this.#queue.close();
  }
}
