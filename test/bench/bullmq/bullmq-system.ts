/** Runs the loads on any backend of BullMQ, with default settings except for the retention of completed jobs. */
import { type BackendFactory, FlowProducer, type IQueueBackend, type Job, Queue, QueueEvents, Worker } from 'bullmq';
import {
  type BenchJob,
  type BenchQueue,
  type JobSystem,
  RESULT_RETENTION_MS,
  RESULT_TIMEOUT_MS,
  type ResultMode,
  type WorkerSettings,
} from './job-system.js';
import { JOB } from './load.js';

const JOB_NAME = 'job';

/** `onError` receives the errors that BullMQ emits outside a call, such as a lost connection. */
export function createBullmqSystem<Connection>(
  createBackend: BackendFactory<IQueueBackend, Connection>,
  connection: Connection,
  onError: (error: Error) => void,
): JobSystem {
  const backend = bindConnection(createBackend, connection);
  return {
    async openQueue(name, results) {
      const queue = new BullmqQueue(backend, name, results, onError);
      await queue.prepare();
      return queue;
    },
  };
}

export function bindConnection<Connection>(
  createBackend: BackendFactory<IQueueBackend, Connection>,
  connection: Connection,
): BackendFactory {
  return (name, options, role) => createBackend(name, { ...options, connection }, role);
}

/** BullMQ requires this option, although the backend factory supplies the connection. */
const connection = {};

class BullmqQueue implements BenchQueue {
  readonly #backend: BackendFactory;
  readonly #onError: (error: Error) => void;
  readonly #queue: Queue<BenchJob, unknown, string, BenchJob, unknown, string, IQueueBackend>;
  /** Only a producer that awaits results reads the queue's events, because reading them costs server time. */
  readonly #events: QueueEvents<unknown, IQueueBackend> | null;
  readonly #workers: Worker<BenchJob, unknown, string, IQueueBackend>[] = [];
  #flows: FlowProducer<IQueueBackend> | undefined;

  constructor(backend: BackendFactory, name: string, results: ResultMode, onError: (error: Error) => void) {
    const removeOnComplete = results === 'dropped' || { age: RESULT_RETENTION_MS / 1000 };
    this.#backend = backend;
    this.#onError = onError;
    this.#queue = new Queue(name, { connection, defaultJobOptions: { removeOnComplete } }, backend);
    this.#queue.on('error', onError).setMaxListeners(0);
    this.#events = results === 'awaited' ? new QueueEvents(name, { connection }, backend) : null;
    this.#events?.on('error', onError);
  }

  async prepare(): Promise<void> {
    await Promise.all([this.#queue.waitUntilReady(), this.#events?.waitUntilReady()]);
    // On PostgreSQL, a queue's first jobs wait in line to create its ID sequence, which would dominate a measurement.
    const firstJob = await this.#queue.add(JOB_NAME, JOB);
    await firstJob.remove();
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

  async addForReading(job: BenchJob): Promise<() => Promise<unknown>> {
    const { id = '' } = await this.#queue.add(JOB_NAME, job);
    return () => this.#queue.getJob(id);
  }

  addFlow(parent: BenchJob, children: readonly BenchJob[]): Promise<unknown> {
    const toNode = (data: BenchJob) => ({ name: JOB_NAME, queueName: this.#queue.name, data });
    this.#flows ??= new FlowProducer({ connection }, this.#backend).on('error', this.#onError);
    return this.#flows.add({ ...toNode(parent), children: children.map(toNode) });
  }

  async addAndWait(job: BenchJob): Promise<void> {
    if (this.#events === null) throw new Error(`queue ${this.#queue.name} was not opened for awaited results`);
    const added = await this.#queue.add(JOB_NAME, job);
    await added.waitUntilFinished(this.#events, RESULT_TIMEOUT_MS);
  }

  startWorker(handler: (job: BenchJob) => unknown, { concurrency }: WorkerSettings): void {
    const processor = async ({ data }: Job<BenchJob>) => handler(data);
    const worker = new Worker(this.#queue.name, processor, { connection, concurrency }, this.#backend);
    this.#workers.push(worker.on('error', this.#onError));
  }

  async close(): Promise<void> {
    await Promise.all(this.#workers.map((worker) => worker.close()));
    await this.#events?.close();
    await this.#flows?.close();
    await this.#queue.obliterate({ force: true });
    await this.#queue.close();
  }
}
