/**
 * The load of an ordinary deployment: many instances of an application, each with a producer, a worker and a listener on
 * each of many queues. The instances have their own connections, but share the benchmark's process.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { type BackendFactory, type Job, Queue, QueueEvents, Worker } from 'bullmq';
import { LatencyHistogram } from '../../../tui/tools/bench/measurement/histogram.js';
import { seededRandom } from '../../simulation/environment/time.js';
import { callAtArrivals, planArrivals } from './arrival-loads.js';
import type { BenchJob, FleetHost, ServerUsage } from './job-system.js';
import { JOB, JOB_RESULT } from './load.js';

export const FLEET_TITLE = 'Fleet';
const WORKER_CONCURRENCY = 5;
const HANDLER_MS = 20;
const COMPLETED_JOBS_KEPT = 1000;

export interface FleetSettings {
  readonly instances: number;
  readonly queues: number;
  /** The total rates to measure, in jobs per second. */
  readonly rates: readonly number[];
  /** The duration of an idle measurement. A measurement with jobs takes half as long. */
  readonly seconds: number;
}

/** A figure is undefined if the system or the platform does not provide it. */
export interface FleetResult {
  readonly cpu_ms_per_s: number | undefined;
  /** Log entries per job, or per second without jobs. */
  readonly entries: number | undefined;
  readonly p50_ms?: number;
}

/** BullMQ requires this option, although the backend factory supplies the connection. */
const connection = {};

export class Fleet {
  readonly #host: FleetHost;
  readonly #producers: Pick<Queue, 'add'>[] = [];
  readonly #members: { close(): Promise<void> }[] = [];
  #latencies = new LatencyHistogram();
  #onCompleted = () => {};

  constructor(host: FleetHost) {
    this.#host = host;
  }

  /** Starts one instance after the other, as a rolling deployment does. */
  async open({ instances, queues }: FleetSettings): Promise<void> {
    for (let instance = 0; instance < instances; instance++) {
      const backend = this.#host.createInstance();
      await Promise.all(Array.from({ length: queues }, (_, i) => this.#join(`fleet-${i}`, backend)));
    }
  }

  async measureIdle(seconds: number): Promise<FleetResult> {
    return await this.#measureUsage(() => sleep(seconds * 1000));
  }

  /** Adds each job through a random instance to a random queue, and waits until all jobs have completed. */
  async measureJobs(count: number, perSecond: number, seed: number): Promise<FleetResult> {
    const random = seededRandom(seed);
    const allCompleted = Promise.withResolvers<void>();
    let completedCount = 0;
    this.#latencies = new LatencyHistogram();
    this.#onCompleted = () => ++completedCount === count && allCompleted.resolve();
    const add = async (arrivesAt: number) =>
      await this.#producers[random.uint32() % this.#producers.length]?.add('job', { ...JOB, arrivesAt });
    const run = () => Promise.all([callAtArrivals(planArrivals(count, perSecond, seed), add), allCompleted.promise]);
    return { ...(await this.#measureUsage(run, count)), p50_ms: this.#latencies.quantile(0.5) };
  }

  async close(): Promise<void> {
    await Promise.all(this.#members.map((member) => member.close()));
  }

  async #join(name: string, backend: BackendFactory): Promise<void> {
    const { onError } = this.#host;
    const defaultJobOptions = { removeOnComplete: COMPLETED_JOBS_KEPT };
    const producer = new Queue(name, { connection, defaultJobOptions }, backend).on('error', onError);
    const worker = new Worker(name, this.#handle, { connection, concurrency: WORKER_CONCURRENCY }, backend);
    worker.on('error', onError).on('completed', () => this.#onCompleted());
    const listener = new QueueEvents(name, { connection }, backend).on('error', onError);
    this.#producers.push(producer);
    this.#members.push(producer, worker, listener);
    await Promise.all([producer, worker, listener].map((member) => member.waitUntilReady()));
  }

  readonly #handle = async ({ data: { arrivesAt = 0 } }: Job<BenchJob>) => {
    this.#latencies.record(performance.now() - arrivesAt);
    return await sleep(HANDLER_MS, JOB_RESULT);
  };

  async #measureUsage(run: () => Promise<unknown>, jobCount?: number): Promise<FleetResult> {
    const before = await this.#host.readUsage();
    const startedAt = performance.now();
    await run();
    const seconds = (performance.now() - startedAt) / 1000;
    const after = await this.#host.readUsage();
    const growthOf = (key: keyof ServerUsage, divisor: number) =>
      after[key] === undefined || before[key] === undefined ? undefined : (after[key] - before[key]) / divisor;
    return { cpu_ms_per_s: growthOf('cpu_ms', seconds), entries: growthOf('entries', jobCount ?? seconds) };
  }
}
