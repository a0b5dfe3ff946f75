/** What a BullMQ scenario is, and the BullMQ objects that it works with. */
import { randomUUID } from 'node:crypto';
import type * as BullMQ from 'bullmq';
import { until } from '../../until.js';

/** A delay or lifetime that never ends during a test. */
export const HOUR_MS = 3_600_000;
export const TOKEN = 'token';

export interface Scenario {
  readonly title: string;
  /** Uses only BullMQ's public API, and returns plain observations. */
  readonly run: (app: ScenarioApp) => Promise<unknown>;
  /** The observations on Redis. */
  readonly expected: unknown;
  /** True if the oldest supported BullMQ lacks the feature. */
  readonly needsNewest?: boolean;
}

export interface Backend {
  readonly library: typeof BullMQ;
  readonly factory: BullMQ.BackendFactory;
  readonly connection: BullMQ.ConnectionOptions;
  /** Waits for a condition. Default: polls in real time. */
  readonly until?: typeof until;
}

type Job = BullMQ.Job;
type Options<T> = Omit<Partial<T>, 'connection'>;
type AnyBackend = BullMQ.IQueueBackend;
type Queue = BullMQ.Queue<unknown, unknown, string, unknown, unknown, string, AnyBackend>;

export const namesOf = (jobs: readonly Job[]) => jobs.map(({ name }) => name);
export const errorOf = (call: Promise<unknown>) =>
  call.then(
    () => 'no error',
    (error: Error) => error.message,
  );

/** An application with a queue of its own. It never changes BullMQ's default backend, which the process shares. */
export class ScenarioApp {
  readonly name: string;
  readonly library: typeof BullMQ;
  readonly queue: Queue;
  /** The messages of all `error` events. */
  readonly errors: string[] = [];
  readonly #backend: Backend;
  readonly #until: typeof until;
  readonly #closers: (() => Promise<void>)[] = [];
  #manualWorker: ReturnType<ScenarioApp['worker']> | undefined;

  constructor(backend: Backend, name = `q${randomUUID()}`) {
    this.name = name;
    this.#backend = backend;
    this.#until = backend.until ?? until;
    this.library = backend.library;
    this.queue = this.openQueue(this.name);
  }

  openQueue(name: string, options: Options<BullMQ.QueueOptions> = {}): Queue {
    const { connection, factory } = this.#backend;
    return this.#track(new this.library.Queue(name, { ...options, connection }, factory));
  }

  worker(processor: BullMQ.Processor | string | null, options: Options<BullMQ.WorkerOptions> = {}, name = this.name) {
    const { connection, factory } = this.#backend;
    const worker = new this.library.Worker(name, processor, { ...options, connection }, factory);
    // A failed scenario can leave a processor that never returns.
    return this.#track(worker, () => worker.close(true));
  }

  flows(options: { prefix?: string } = {}) {
    const { connection, factory } = this.#backend;
    return this.#track(new this.library.FlowProducer({ ...options, connection }, factory));
  }

  queueEvents(options: Options<BullMQ.QueueEventsOptions> = {}, name = this.name) {
    const { connection, factory } = this.#backend;
    return this.#track(new this.library.QueueEvents(name, { ...options, connection }, factory));
  }

  /** Adds a job whose name and custom id are `id`. */
  add(id: string, options: BullMQ.JobsOptions = {}, data: unknown = {}): Promise<Job> {
    return this.queue.add(id, data, { jobId: id, ...options });
  }

  async addAll(ids: Iterable<string>, options: BullMQ.JobsOptions = {}): Promise<void> {
    for (const id of ids) await this.add(id, options);
  }

  /** Returns a node of a flow, whose name and custom id are `id`. */
  node(id: string, opts: BullMQ.JobsOptions = {}, children?: BullMQ.FlowJobNode[]) {
    return { name: id, queueName: this.name, opts: { jobId: id, ...opts }, ...(children && { children }) };
  }

  async get(id: string): Promise<Job> {
    const job = await this.queue.getJob(id);
    if (job === undefined) throw new Error(`job ${id} does not exist`);
    return job;
  }

  states(ids: Iterable<string>): Promise<string[]> {
    return Promise.all([...ids].map((id) => this.queue.getJobState(id)));
  }

  /** Waits until the job has this state, and returns the job. */
  async reach(id: string, state: BullMQ.JobState): Promise<Job> {
    let current = '';
    const hasState = async () => {
      current = await this.queue.getJobState(id);
      return current === state;
    };
    await this.#until(`job ${id} is ${state}`, hasState, () => `(it is ${current}; errors: ${this.errors})`);
    return await this.get(id);
  }

  /** Returns the next job, locked with `TOKEN`, or undefined if no job can start now. */
  poll(): Promise<Job | undefined> {
    this.#manualWorker ??= this.worker(null, { lockDuration: HOUR_MS });
    return this.#manualWorker.getNextJob(TOKEN, { block: false });
  }

  /** Waits for the next job, and returns it locked with `TOKEN`. */
  async take(): Promise<Job> {
    let job: Job | undefined;
    await this.#until('a job starts', async () => {
      job = await this.poll();
      return job !== undefined;
    });
    return job as Job;
  }

  async completeNext(result: unknown = 'done'): Promise<Job> {
    const job = await this.take();
    await job.moveToCompleted(result, TOKEN, false);
    return job;
  }

  async failNext(): Promise<Job> {
    const job = await this.take();
    await job.moveToFailed(new Error('broken'), TOKEN, false);
    return job;
  }

  /** Completes the jobs that can start now, and returns them in that order. */
  async completeAll(): Promise<Job[]> {
    const jobs: Job[] = [];
    for (let job = await this.poll(); job !== undefined; job = await this.poll()) {
      await job.moveToCompleted('done', TOKEN, false);
      jobs.push(job);
    }
    return jobs;
  }

  /** Records the events with these names. Resolves when the listener receives events. */
  async listen(names: readonly string[], options: Options<BullMQ.QueueEventsOptions> = {}) {
    const { connection, factory } = this.#backend;
    const events = this.queueEvents(options);
    const producer = this.#track(new this.library.QueueEventsProducer(this.name, { connection }, factory));
    const received: { event: string; fields: Record<string, unknown>; id: string }[] = [];
    const markers = new Set<unknown>();
    type Listener = BullMQ.QueueEventsListener & Record<string, (fields: Record<string, unknown>, id: string) => void>;
    for (const event of names) events.on<Listener>(event, (fields, id) => received.push({ event, fields, id }));
    events.on<Listener>('marker', ({ marker }) => markers.add(marker));
    /** Events are ordered, so all earlier events precede a marker. A listener that is starting can miss a marker. */
    const read = async () => {
      const marker = randomUUID();
      await this.#until('the listener receives a marker', async () => {
        await producer.publishEvent({ eventName: 'marker', marker });
        return markers.has(marker);
      });
      return received;
    };
    await read();
    const summary = async () => (await read()).map(({ event, fields }) => `${event} ${fields['jobId'] ?? ''}`.trim());
    return { events, producer, read, summary };
  }

  async close(): Promise<void> {
    await Promise.all(this.#closers.map((close) => close()));
  }

  #track<T extends Pick<NodeJS.EventEmitter, 'addListener'> & { close(): Promise<void> }>(
    resource: T,
    close = () => resource.close(),
  ): T {
    resource.addListener('error', (error: Error) => this.errors.push(error.message));
    this.#closers.push(close);
    return resource;
  }
}
