/** The ways in which the overload suite adds and completes jobs. All keep the default timeouts. */
import { Agent } from 'node:http';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import { delay } from '../../../tui/platform/control-flow.js';
import type { TestCluster } from '../../../tui/testing.js';
import { GatewayProcess } from '../../support/processes/gateway.js';
import { createBullmqSystem } from '../bullmq/bullmq-system.js';
import { createConcordSystem } from '../bullmq/concord-system.js';
import type { BenchJob, BenchQueue, WorkerSettings } from '../bullmq/job-system.js';

const QUEUE = 'overload';
/** Restores the gateway's default timeout, which `GatewayProcess` raises. */
const GATEWAY_FLAGS = ['--timeout', '5s'];
const JOBS_PER_CONSUME = 16;
const CONSUME_WAIT_MS = 5000;
/** The time that an HTTP worker waits after a failed `consume`. */
const CONSUME_RETRY_MS = 1000;

export type QueueHandle = Pick<BenchQueue, 'add' | 'startWorker' | 'close'>;

/** Opens `count` handles of one queue. `onError` receives the errors of their workers. */
export type OpenHandles = (
  cluster: TestCluster,
  count: number,
  onError: (error: Error) => void,
) => Promise<QueueHandle[]>;

function repeat<T>(count: number, create: () => Promise<T>): Promise<T[]> {
  return Promise.all(Array.from({ length: count }, create));
}

export const INTERFACES = {
  library: (cluster, count) =>
    repeat(count, async () => createConcordSystem(await cluster.connect()).openQueue(QUEUE, 'dropped')),
  bullmq: (cluster, count, onError) =>
    repeat(count, async () =>
      createBullmqSystem(createBullMQBackend(await cluster.connect()), {}, onError).openQueue(QUEUE, 'dropped'),
    ),
  async http(cluster, count, onError) {
    const gateway = await new GatewayProcess(cluster.addresses, GATEWAY_FLAGS).ready();
    // With a new connection for each request, the CPU would set the capacity instead of the disks.
    gateway.agent = new Agent({ keepAlive: true, maxFreeSockets: Number.POSITIVE_INFINITY });
    const queue = new HttpQueue(gateway, onError);
    return Array.from({ length: count }, () => queue);
  },
} satisfies Record<string, OpenHandles>;

export type InterfaceName = keyof typeof INTERFACES;

/** Producers and workers that share one gateway. Closing the queue stops the gateway. */
class HttpQueue implements QueueHandle {
  readonly #gateway: GatewayProcess;
  readonly #onError: (error: Error) => void;
  readonly #shutdown = new AbortController();

  constructor(gateway: GatewayProcess, onError: (error: Error) => void) {
    this.#gateway = gateway;
    this.#onError = onError;
  }

  add(job: BenchJob): Promise<unknown> {
    return this.#post('jobs', { body: job });
  }

  startWorker(handler: (job: BenchJob) => unknown, { concurrency }: WorkerSettings): void {
    for (let slots = 0; slots < concurrency; slots += JOBS_PER_CONSUME) void this.#work(handler);
  }

  async close(): Promise<void> {
    this.#shutdown.abort();
    await this.#gateway.stop();
  }

  async #work(handler: (job: BenchJob) => unknown): Promise<void> {
    const { signal } = this.#shutdown;
    const complete = async ({ body, receipt }: { body: BenchJob; receipt: unknown }) => {
      await handler(body);
      await this.#post('ack', { receipt }).catch(this.#onError);
    };
    while (!signal.aborted) {
      try {
        const { jobs } = await this.#post('consume', { n: JOBS_PER_CONSUME, wait_ms: CONSUME_WAIT_MS });
        await Promise.all(jobs.map(complete));
      } catch (error) {
        this.#onError(error as Error);
        await delay(CONSUME_RETRY_MS, signal);
      }
    }
  }

  async #post(route: string, body: unknown) {
    const { status = 0, json } = await this.#gateway.call(`POST /queues/${QUEUE}/${route}`, body);
    if (status >= 400) throw Object.assign(new Error(json?.detail), { code: `${route} ${status} ${json?.code}` });
    return json;
  }
}
