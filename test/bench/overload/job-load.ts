/** The producers and workers of the overload suite. */
import { setTimeout as sleep } from 'node:timers/promises';
import { ConcordError } from '../../../protocol/errors.js';
import { withTimeout } from '../../../tui/platform/control-flow.js';
import type { TestCluster } from '../../../tui/testing.js';
import { runConcurrently } from '../../soak/measurements.js';
import type { OpenHandles, QueueHandle } from './interfaces.js';

export const JOB_BYTES = 32_000;
const JOB = { text: 'x'.repeat(JOB_BYTES) };
const PRODUCERS = 8;
const WORKERS = 4;
/** Several times what the capacity needs at normal latency, so that the workers are not the limit. */
const WORKER_CONCURRENCY = 128;
/** These jobs are four times the bytes that a leader replicates in one round trip, so the disks are never idle. */
const CLOSED_LOOP_ADDS = 64;
const TICK_INTERVAL_MS = 10;
const PROBE_TIMEOUT_MS = 10_000;

export class JobLoad implements AsyncDisposable {
  /** The number of calls of `add` that have not settled. */
  pendingAdds = 0;
  readonly #errorCounts = new Map<string, number>();
  #handles: QueueHandle[] = [];
  #addCount = 0;
  /** The function that ends each unfinished probe, by the probe's `arrivesAt`. */
  readonly #probes = new Map<number | undefined, () => void>();

  async start(cluster: TestCluster, openHandles: OpenHandles): Promise<void> {
    this.#handles = await openHandles(cluster, PRODUCERS + WORKERS, (error) => this.#countError('worker', error));
    for (const worker of this.#handles.slice(PRODUCERS))
      worker.startWorker(({ arrivesAt }) => this.#probes.get(arrivesAt)?.(), { concurrency: WORKER_CONCURRENCY });
  }

  /** Adds a job whenever an earlier call has settled. */
  async runClosedLoop(duration_ms: number): Promise<void> {
    const end = performance.now() + duration_ms;
    await runConcurrently(CLOSED_LOOP_ADDS, CLOSED_LOOP_ADDS, async () => {
      while (performance.now() < end) await this.#add(JOB);
    });
  }

  /** Adds jobs at a fixed rate, whether or not earlier calls have settled. */
  async runOpenLoop(jobs_per_s: number, duration_ms: number): Promise<void> {
    const startedAt = performance.now();
    for (let added = 0; performance.now() < startedAt + duration_ms; await sleep(TICK_INTERVAL_MS))
      for (const due = ((performance.now() - startedAt) * jobs_per_s) / 1000; added < due; added++) void this.#add(JOB);
  }

  /** Returns the time from adding one job to the start of its handler in ms, or Infinity after 10 s. */
  async measureLatency(): Promise<number> {
    const arrivesAt = performance.now();
    const handled = new Promise<number>((resolve) =>
      this.#probes.set(arrivesAt, () => resolve(performance.now() - arrivesAt)),
    );
    void this.#add({ ...JOB, arrivesAt });
    const latency_ms = await withTimeout(handled, PROBE_TIMEOUT_MS, () => Number.POSITIVE_INFINITY);
    this.#probes.delete(arrivesAt);
    return latency_ms;
  }

  describeErrors(): string {
    return [...this.#errorCounts].map(([kind, count]) => `${kind}: ${count}`).join(', ') || 'none';
  }

  async [Symbol.asyncDispose](): Promise<void> {
    // A cluster that has not recovered must not hide the results.
    const closed = Promise.allSettled(this.#handles.map((handle) => handle.close()));
    await withTimeout(closed, PROBE_TIMEOUT_MS, () => []);
  }

  async #add(job: Parameters<QueueHandle['add']>[0]): Promise<void> {
    const producer = this.#handles[this.#addCount++ % PRODUCERS];
    this.pendingAdds++;
    await producer?.add(job).catch((error) => this.#countError('producer', error));
    this.pendingAdds--;
  }

  #countError(role: string, error: Error & { code?: unknown }): void {
    // BullMQ's connection errors all have one code, and Concord's error is their cause.
    const code = error.cause instanceof ConcordError ? error.cause.code : (error.code ?? error.name);
    const kind = `${role} ${code}`;
    this.#errorCounts.set(kind, (this.#errorCounts.get(kind) ?? 0) + 1);
  }
}
