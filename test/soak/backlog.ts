/** `backlog`: very many messages of all priorities that wait, for workers or for their time, beside a cluster whose queue is empty: rates, and memory. */
import type { Cluster } from '../../protocol/client/index.js';
import { TestCluster } from '../integration/cluster.js';
import { formatCount, formatSeconds, MIB } from './figures.js';
import type { CriterionResult } from './finding.js';
import { PeakUsage } from './memory.js';
import { evaluateMemory, evaluateRate } from './million.js';

export interface BacklogConfig {
  readonly messages: number;
  /** Of a message. */
  readonly bytes: number;
  readonly memory_budget: number;
  /** Messages by which a rate is measured, and how often. */
  readonly count: number;
  readonly rounds: number;
}

/** A whole run. */
export const BACKLOG_DEFAULTS: BacklogConfig = {
  messages: 1_000_000,
  bytes: 256,
  memory_budget: 256 * MIB,
  count: 20_000,
  rounds: 5,
};

const QUEUE = 'jobs';
/** In the same shard. A queue holds no more than a million: what is produced to measure it has to find room. */
const OVERFLOW_QUEUE = `{${QUEUE}} others`;
const RESERVED_CAPACITY = 50_000;
/** Messages of one command. */
const BATCH_SIZE = 500;
const CONCURRENCY = 64;
/** Of so many messages that can be taken, one more cannot yet. */
const READY_PER_DELAYED = 10;
const HOUR_MS = 3_600_000;
/** Jobs that come again and again meanwhile, each second. */
const RECURRING_JOBS = 20;

/** Goes through it and tells how it goes on. */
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
  const readyShareOf = (count: number) => (Math.max(0, count) * READY_PER_DELAYED) / (READY_PER_DELAYED + 1);
  const fill_ms =
    (await clients.full.produce(readyShareOf(messages - RESERVED_CAPACITY))) +
    (await clients.full.produce(readyShareOf(Math.min(messages, RESERVED_CAPACITY)), OVERFLOW_QUEUE));
  await clients.full.addRecurringJobs();
  report(`${formatCount(messages)} messages in ${formatSeconds(fill_ms)}; peak RssAnon ${memory}`);
  const produceRates = { bare: [] as number[], full: [] as number[] };
  const consumeRates = { bare: [] as number[], full: [] as number[] };
  // One more, that does not count: code gets compiled.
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
    evaluateMemory(label, memory.max, memory_budget),
    evaluateRate('produce', produceRates),
    evaluateRate('consume and acknowledge', consumeRates),
  ];
}

/** A client of one of the clusters. */
class BacklogClient {
  readonly #client: Cluster;
  readonly #body: Buffer;
  #batchCount = 0;

  constructor(client: Cluster, bytes: number) {
    this.#client = client;
    this.#body = Buffer.alloc(bytes, 'x');
  }

  /** Produces so many that can be taken, and besides them a tenth that cannot yet. Returns ms. */
  async produce(count: number, name = QUEUE): Promise<number> {
    const queue = this.#client.queue(name);
    const startedAt = performance.now();
    const bodies = new Array<Buffer>(BATCH_SIZE).fill(this.#body);
    for (let done = 0; done < count; done += BATCH_SIZE) {
      const batch = this.#batchCount++;
      const options = { priority: batch % 10, ...(batch % 3 === 0 && { expire_ms: HOUR_MS + batch }) };
      await queue.produceMany(bodies, options);
      if (batch % READY_PER_DELAYED === 0) await queue.produceMany(bodies, { ...options, delay_ms: HOUR_MS + batch });
    }
    return performance.now() - startedAt;
  }

  /** Jobs that come again and again, and go soon. */
  async addRecurringJobs(): Promise<void> {
    const bodies = new Array<Buffer>(RECURRING_JOBS).fill(this.#body);
    await this.#client.queue(QUEUE).produceMany(bodies, { every_ms: 1000, expire_ms: 2000 });
  }

  /** Takes and acknowledges so many. Returns ms. */
  async consume(count: number): Promise<number> {
    const stop = new AbortController();
    const startedAt = performance.now();
    let endedAt = startedAt;
    const onProgress = ({ done }: { readonly done: number }) => {
      if (done < count || stop.signal.aborted) return;
      endedAt = performance.now();
      stop.abort();
    };
    await this.#client.queue(QUEUE).work(() => {}, { concurrency: CONCURRENCY, signal: stop.signal, onProgress });
    return endedAt - startedAt;
  }
}
