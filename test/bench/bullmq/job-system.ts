/** The interface through which a load uses either Concord or BullMQ, so that both run the same load code. */
import type { BackendFactory } from 'bullmq';

export interface BenchJob {
  readonly text: string;
  /** The job's planned arrival time, as `performance.now()` in the benchmark's process. */
  readonly arrivesAt?: number;
}

export interface WorkerSettings {
  readonly concurrency: number;
  /** The number of jobs that a Concord worker fetches ahead. BullMQ has no such option, and ignores it. */
  readonly prefetch?: number;
}

/** `dropped`: a completed job is deleted. `kept`: its result is retained. `awaited`: its producer also waits for it. */
export type ResultMode = 'dropped' | 'kept' | 'awaited';

export interface BenchQueue {
  add(job: BenchJob): Promise<unknown>;
  addWithOptions(job: BenchJob, deduplicationId: string, priority: number): Promise<unknown>;
  addMany(jobs: readonly BenchJob[]): Promise<unknown>;
  /** Adds the first job of the queue, and returns a function that reads that job. */
  addForReading(job: BenchJob): Promise<() => Promise<unknown>>;
  /** Adds a parent and its children to this queue, in one call. */
  addFlow(parent: BenchJob, children: readonly BenchJob[]): Promise<unknown>;
  /** Adds a job, and resolves when a worker has completed it. The queue's result mode must be `awaited`. */
  addAndWait(job: BenchJob): Promise<unknown>;
  /** Starts a worker, which runs until the queue is closed. */
  startWorker(handler: (job: BenchJob) => unknown, settings: WorkerSettings): void;
  /** Stops the queue's workers and deletes its jobs. */
  close(): Promise<void>;
}

/** Totals of all servers of a system. `cpu_ms` needs Linux, and only Concord has log `entries`. */
export interface ServerUsage {
  readonly cpu_ms?: number;
  readonly entries?: number;
}

export interface FleetHost {
  /** Returns the backend of one application instance, which shares no connection with other instances. */
  createInstance(): BackendFactory;
  readUsage(): Promise<ServerUsage>;
  onError(error: Error): void;
}

export interface JobSystem {
  /** Absent if the fleet does not run on this system. */
  readonly fleetHost?: FleetHost;
  /** Creates an empty queue. */
  openQueue(name: string, results: ResultMode): Promise<BenchQueue>;
}

export const RESULT_RETENTION_MS = 60_000;
export const RESULT_TIMEOUT_MS = 10_000;
