/** A load of message groups, job results, a rate limit and schedules. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../protocol/client/index.js';
import type { CallTimer } from './call-timer.js';
import { ScheduleLoad } from './schedule-load.js';

const MESSAGE_GROUPS_PER_CLIENT = 3;
const PRODUCE_INTERVAL_MS = 40;
/** Deliveries per second of the rate-limited queue. The producers are faster, so the limit is always in effect. */
const RATE_LIMIT_PER_S = 10;
/**
 * Seconds of extra deliveries to tolerate: the rate limiter allows a 1 s burst, and its clock can be up to 1 s ahead.
 */
const BURST_TOLERANCE_SECONDS = 2;
const DRAIN_TIMEOUT_MS = 60_000;

/** A pass criterion of the load: whether it holds, and its description. */
export type LoadCheck = readonly [holds: boolean, statement: string];

interface OrderedJob {
  readonly group: string;
  readonly n: number;
}

export class JobLoad {
  readonly #clients: readonly Cluster[];
  readonly #admin: Cluster;
  readonly #timer: CallTimer;
  readonly #schedules: ScheduleLoad;
  readonly #failures: string[] = [];
  readonly #producers: Promise<void>[] = [];
  readonly #workers: Promise<unknown>[] = [];
  readonly #stopWorkers = new AbortController();
  #isProducing = true;
  #startedAt = 0;
  /** For each message group, the number of jobs produced and the job numbers in delivery order. */
  readonly #progressByGroup = new Map<string, { produced: number; readonly delivered: number[] }>();
  readonly #expectedResultById = new Map<number, string>();
  readonly #rateLimitedJobs = { produced: new Set<string>(), delivered: [] as string[] };

  /** `admin` configures the queues and checks the outcome. Each of the `clients` produces and processes jobs. */
  constructor(admin: Cluster, clients: readonly Cluster[], timer: CallTimer) {
    this.#admin = admin;
    this.#timer = timer;
    this.#clients = clients;
    this.#schedules = new ScheduleLoad(admin);
  }

  async start(): Promise<void> {
    await this.#admin.queue('results').settings({ keep_ms: 3_600_000 });
    await this.#admin.queue('limited').settings({ rate: RATE_LIMIT_PER_S });
    await this.#schedules.start();
    this.#startedAt = performance.now();
    for (const [i, client] of this.#clients.entries()) {
      this.#startGroupLoad(client, `client-${i}`);
      this.#startResultLoad(client, `client-${i}`);
      this.#startRateLimitedLoad(client, `client-${i}`);
    }
  }

  /** Stops the producers, lets the workers drain the queues, and checks the outcome. */
  async stop(): Promise<LoadCheck[]> {
    const schedules = await this.#schedules.stop();
    this.#isProducing = false;
    await Promise.all(this.#producers);
    const rate = this.#checkRateLimit();
    await this.#admin.queue('limited').settings({ rate: 0 });
    for (const queue of ['ordered', 'results', 'limited']) await this.#drain(queue);
    this.#stopWorkers.abort();
    await Promise.all(this.#workers);
    const { produced, delivered } = this.#rateLimitedJobs;
    return [
      [this.#failures.length === 0, `no call of a producer or worker failed ${this.#failures.slice(0, 3)}`],
      this.#checkGroups(),
      await this.#checkResults(),
      rate,
      [
        delivered.length === produced.size && new Set(delivered).size === produced.size,
        `each of ${produced.size} rate-limited jobs was delivered once`,
      ],
      schedules,
    ];
  }

  #startGroupLoad(client: Cluster, name: string): void {
    const queue = client.queue<OrderedJob>('ordered');
    for (let i = 0; i < MESSAGE_GROUPS_PER_CLIENT; i++) {
      const group = `${name}-${i}`;
      const record = { produced: 0, delivered: [] };
      this.#progressByGroup.set(group, record);
      this.#startProducer(`produce() to a message group of ${client.clientId}`, async (n) => {
        await queue.produce({ group, n }, { group });
        record.produced++;
      });
    }
    this.#startWorker<OrderedJob>(client, 'ordered', async ({ group, n }) => {
      // Vary the durations, so that if two jobs of a message group were in flight together, the later could finish
      // first.
      await sleep(n % 4 === 0 ? 2 * PRODUCE_INTERVAL_MS : 0);
      this.#progressByGroup.get(group)?.delivered.push(n);
    });
  }

  #startResultLoad(client: Cluster, name: string): void {
    const queue = client.queue<string>('results');
    this.#startProducer(`produce() and result() of ${client.clientId}`, async (n) => {
      const body = `${name} ${n}`;
      const { id } = await queue.produce(body);
      this.#expectedResultById.set(id, expectedResultOf(body));
      const report = await queue.result(id, { wait_ms: 20_000 });
      if (report?.kind !== 'completed') throw new Error(`job ${id} has no result: ${JSON.stringify(report)}`);
    });
    this.#startWorker(client, 'results', expectedResultOf);
  }

  #startRateLimitedLoad(client: Cluster, name: string): void {
    this.#startProducer(`produce() to a rate-limited queue of ${client.clientId}`, async (n) => {
      await client.queue('limited').produce(`${name} ${n}`);
      this.#rateLimitedJobs.produced.add(`${name} ${n}`);
    });
    this.#startWorker<string>(client, 'limited', (body) => void this.#rateLimitedJobs.delivered.push(body));
  }

  #checkGroups(): LoadCheck {
    const groups = [...this.#progressByGroup.values()];
    const total = groups.reduce((sum, { produced }) => sum + produced, 0);
    const deviations = [...this.#progressByGroup].flatMap(([group, { produced, delivered }]) => {
      const at = [...delivered, produced].findIndex((n, i) => n !== i);
      if (at === -1) return [];
      return `${group} had ${delivered.length} deliveries of ${produced} jobs, such as ${delivered.slice(Math.max(0, at - 2), at + 3)}`;
    });
    return [
      deviations.length === 0,
      `each of ${total} jobs in ${groups.length} message groups was delivered once, in order ${deviations.join('; ')}`,
    ];
  }

  async #checkResults(): Promise<LoadCheck> {
    let wrongCount = 0;
    for (const [id, expected] of this.#expectedResultById) {
      const report = await this.#admin.queue('results').result(id);
      if (report?.kind !== 'completed' || report.value !== expected) wrongCount++;
    }
    return [
      wrongCount === 0,
      `all ${this.#expectedResultById.size} job results are retained (missing or wrong: ${wrongCount})`,
    ];
  }

  #checkRateLimit(): LoadCheck {
    const { length } = this.#rateLimitedJobs.delivered;
    const seconds = (performance.now() - this.#startedAt) / 1000;
    return [
      length > 0 && length <= RATE_LIMIT_PER_S * (seconds + BURST_TOLERANCE_SECONDS),
      `the limit of ${RATE_LIMIT_PER_S} jobs per second held: ${length} were delivered in ${seconds.toFixed(1)} s`,
    ];
  }

  #startProducer(name: string, produce: (n: number) => Promise<void>): void {
    const loop = async () => {
      for (let n = 0; this.#isProducing; n++) {
        await this.#timer.measure(name, () => produce(n)).catch((error: Error) => this.#failures.push(error.message));
        await sleep(PRODUCE_INTERVAL_MS);
      }
    };
    this.#producers.push(loop());
  }

  #startWorker<Job>(client: Cluster, queue: string, handler: (job: Job) => unknown): void {
    const fail = (error: unknown) => void this.#failures.push(String(error));
    const { signal } = this.#stopWorkers;
    const working = client
      .queue<Job>(queue)
      .work(handler, { concurrency: 4, signal, signals: false, onFailure: ({ error }) => fail(error) });
    this.#workers.push(working.catch(fail));
  }

  /** Waits until the queue is empty, for at most `DRAIN_TIMEOUT_MS`. The checks then report any undelivered jobs. */
  async #drain(queue: string): Promise<void> {
    for (const end = performance.now() + DRAIN_TIMEOUT_MS; performance.now() < end; await sleep(PRODUCE_INTERVAL_MS)) {
      const { ready, delayed, taken } = await this.#admin.queue(queue).counts();
      if (ready + delayed + taken === 0) return;
    }
  }
}

function expectedResultOf(body: string): string {
  return `result of ${body}`;
}
