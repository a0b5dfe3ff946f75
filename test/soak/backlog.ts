/**
 * Soak test `backlog`: measures memory and throughput with a large backlog of ready and delayed messages of all
 * priorities, compared with a cluster whose queue is empty.
 */
import type { Cluster } from '../../protocol/client/index.js';
import { TestCluster } from '../support/processes/cluster.js';
import { evaluatePeakMemory, evaluateThroughput } from './large-queue.js';
import { formatCount, formatSeconds, MIB } from './measurements.js';
import { PeakUsage } from './peak-usage.js';
import { type ConfigOf, type CriterionResult, integer, mebibytes } from './scenario.js';

export const BACKLOG_OPTIONS = {
  messages: integer(1_000_000, 'number of messages in the backlog'),
  bytes: integer(256, 'size of a message'),
  memory_budget: mebibytes(256, 'memory budget of each node'),
  count: integer(20_000, 'number of messages per throughput measurement'),
  rounds: integer(5, 'number of throughput measurements'),
};
type BacklogConfig = ConfigOf<typeof BACKLOG_OPTIONS>;

const QUEUE_NAME = 'jobs';
/**
 * A second queue in the same shard takes part of the backlog, because a queue holds at most a million messages and the
 * measurement needs free capacity.
 */
const OVERFLOW_QUEUE_NAME = `{${QUEUE_NAME}} others`;
const QUEUE_HEADROOM_MESSAGES = 50_000;
/** Messages per produce command. */
const BATCH_SIZE = 500;
const WORKER_CONCURRENCY = 64;
/** One delayed batch is produced for every `READY_BATCHES_PER_DELAYED` batches of ready messages. */
const READY_BATCHES_PER_DELAYED = 10;
const HOUR_MS = 3_600_000;
/** The number of jobs that recur every second during the measurement. */
const RECURRING_JOBS = 20;

/** Runs the soak test and reports its progress. */
export async function runBacklog(config: BacklogConfig, report: (line: string) => void): Promise<CriterionResult[]> {
  const { messages, bytes, memory_budget, count, rounds } = config;
  const flags = ['--segment-bytes', `${16 * MIB}`, '--memory-budget', `${memory_budget}`];
  await using bare = await TestCluster.make({ election_ms: null, flags, name: 'bare' });
  await using full = await TestCluster.make({ election_ms: null, flags, name: 'full' });
  using memory = PeakUsage.ofMemory(full);
  await Promise.all([bare.start(), full.start()]);
  const clients = {
    bare: new BacklogClient(await bare.client(), bytes),
    full: new BacklogClient(await full.client(), bytes),
  };
  const readyShareOf = (count: number) =>
    (Math.max(0, count) * READY_BATCHES_PER_DELAYED) / (READY_BATCHES_PER_DELAYED + 1);
  const fill_ms =
    (await clients.full.produce(readyShareOf(messages - QUEUE_HEADROOM_MESSAGES))) +
    (await clients.full.produce(readyShareOf(Math.min(messages, QUEUE_HEADROOM_MESSAGES)), OVERFLOW_QUEUE_NAME));
  await clients.full.addRecurringJobs();
  report(`${formatCount(messages)} messages in ${formatSeconds(fill_ms)}; peak RssAnon ${memory}`);
  const produceRates = { bare: [] as number[], full: [] as number[] };
  const consumeRates = { bare: [] as number[], full: [] as number[] };
  // Round 0 warms up the JIT compiler and is not counted.
  for (let round = 0; round <= rounds; round++) {
    for (const side of round % 2 === 0 ? (['bare', 'full'] as const) : (['full', 'bare'] as const)) {
      const produceRate = (count / (await clients[side].produce(count))) * 1000;
      const consumeRate = (count / (await clients[side].consume(count))) * 1000;
      report(
        `${side}: ${formatCount(produceRate)}/s produced, ${formatCount(consumeRate)}/s consumed and acknowledged`,
      );
      if (round === 0) continue;
      produceRates[side].push(produceRate);
      consumeRates[side].push(consumeRate);
    }
  }
  const label = `${formatCount(messages)} messages of ${bytes} B, with priorities, delays and TTLs`;
  return [
    evaluatePeakMemory(label, memory.max, memory_budget),
    evaluateThroughput('produce', produceRates),
    evaluateThroughput('consume and acknowledge', consumeRates),
  ];
}

/** Produces and consumes messages on one of the two clusters being compared. */
class BacklogClient {
  readonly #client: Cluster;
  readonly #body: Buffer;
  #batchCount = 0;

  constructor(client: Cluster, bytes: number) {
    this.#client = client;
    this.#body = Buffer.alloc(bytes, 'x');
  }

  /** Produces `count` ready messages, plus a tenth as many delayed messages. Returns the elapsed time in ms. */
  async produce(count: number, name = QUEUE_NAME): Promise<number> {
    const queue = this.#client.queue(name);
    const startedAt = performance.now();
    const bodies = new Array<Buffer>(BATCH_SIZE).fill(this.#body);
    for (let done = 0; done < count; done += BATCH_SIZE) {
      const batch = this.#batchCount++;
      const options = { priority: batch % 10, ...(batch % 3 === 0 && { expire_ms: HOUR_MS + batch }) };
      await queue.produceMany(bodies, options);
      if (batch % READY_BATCHES_PER_DELAYED === 0)
        await queue.produceMany(bodies, { ...options, delay_ms: HOUR_MS + batch });
    }
    return performance.now() - startedAt;
  }

  /** Adds jobs that recur every second and expire after two seconds. */
  async addRecurringJobs(): Promise<void> {
    const bodies = new Array<Buffer>(RECURRING_JOBS).fill(this.#body);
    await this.#client.queue(QUEUE_NAME).produceMany(bodies, { every_ms: 1000, expire_ms: 2000 });
  }

  /** Consumes and acknowledges `count` messages. Returns the elapsed time in ms. */
  async consume(count: number): Promise<number> {
    const stop = new AbortController();
    const startedAt = performance.now();
    let endedAt = startedAt;
    const onProgress = ({ done }: { readonly done: number }) => {
      if (done < count || stop.signal.aborted) return;
      endedAt = performance.now();
      stop.abort();
    };
    await this.#client
      .queue(QUEUE_NAME)
      .work(() => {}, { concurrency: WORKER_CONCURRENCY, signal: stop.signal, onProgress });
    return endedAt - startedAt;
  }
}
