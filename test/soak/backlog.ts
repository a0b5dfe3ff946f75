/** `backlog`: very many messages of all priorities that wait, for workers or for their time, beside a cluster whose queue is empty: rates, and memory. */
import type { Cluster } from '../../protocol/client/index.js';
import { TestCluster } from '../integration/cluster.js';
import { counted, MIB, seconds } from './figures.js';
import type { Finding } from './finding.js';
import { Peaks } from './memory.js';
import { memoryFinding, rateFinding } from './million.js';

export interface BacklogPlan {
  readonly messages: number;
  /** Of a message. */
  readonly bytes: number;
  readonly memory_budget: number;
  /** Messages by which a rate is measured, and how often. */
  readonly count: number;
  readonly rounds: number;
}

/** A whole run. */
export const BACKLOG: BacklogPlan = {
  messages: 1_000_000,
  bytes: 256,
  memory_budget: 256 * MIB,
  count: 20_000,
  rounds: 5,
};

const QUEUE = 'jobs';
/** In the same shard. A queue holds no more than a million: what is produced to measure it has to find room. */
const OTHER = `{${QUEUE}} others`;
const ROOM = 50_000;
/** Messages of one command. */
const MANY = 500;
const IN_HAND = 64;
/** Of so many messages that can be taken, one more cannot yet. */
const DELAYED = 10;
const HOUR_MS = 3_600_000;
/** Jobs that come again and again meanwhile, each second. */
const REPEATING = 20;

/** Goes through it and tells how it goes on. */
export async function runBacklog(plan: BacklogPlan, tell: (line: string) => void): Promise<Finding[]> {
  const { messages, bytes, memory_budget, count, rounds } = plan;
  const flags = ['--segment-bytes', `${16 * MIB}`, '--memory-budget', `${memory_budget}`];
  await using bare = await TestCluster.make({ election_ms: null, flags, name: 'bare' });
  await using full = await TestCluster.make({ election_ms: null, flags, name: 'full' });
  using memory = Peaks.ofMemory(full);
  await Promise.all([bare.start(), full.start()]);
  const sides = { bare: new Side(await bare.client(), bytes), full: new Side(await full.client(), bytes) };
  const ready = (count: number) => (Math.max(0, count) * DELAYED) / (DELAYED + 1);
  const filled =
    (await sides.full.produce(ready(messages - ROOM))) +
    (await sides.full.produce(ready(Math.min(messages, ROOM)), OTHER));
  await sides.full.repeat();
  tell(`${counted(messages)} messages in ${seconds(filled)}; peak RssAnon ${memory}`);
  const produce = { bare: [] as number[], full: [] as number[] };
  const work = { bare: [] as number[], full: [] as number[] };
  // One more, that does not count: code gets compiled.
  for (let round = 0; round <= rounds; round++) {
    for (const side of round % 2 === 0 ? (['bare', 'full'] as const) : (['full', 'bare'] as const)) {
      const produced = (count / (await sides[side].produce(count))) * 1000;
      const worked = (count / (await sides[side].work(count))) * 1000;
      tell(`${side}: ${counted(produced)}/s produced, ${counted(worked)}/s consumed and acknowledged`);
      if (round === 0) continue;
      produce[side].push(produced);
      work[side].push(worked);
    }
  }
  const what = `${counted(messages)} messages of ${bytes} B, with priorities, delays and TTLs`;
  return [
    memoryFinding(what, memory.greatest, memory_budget),
    rateFinding('produce', produce),
    rateFinding('consume and acknowledge', work),
  ];
}

/** A client of one of the clusters. */
class Side {
  readonly #client: Cluster;
  readonly #body: Buffer;
  #made = 0;

  constructor(client: Cluster, bytes: number) {
    this.#client = client;
    this.#body = Buffer.alloc(bytes, 'x');
  }

  /** Produces so many that can be taken, and besides them a tenth that cannot yet. Returns ms. */
  async produce(count: number, name = QUEUE): Promise<number> {
    const queue = this.#client.queue(name);
    const begun = performance.now();
    const bodies = new Array<Buffer>(MANY).fill(this.#body);
    for (let done = 0; done < count; done += MANY) {
      const nth = this.#made++;
      const options = { priority: nth % 10, ...(nth % 3 === 0 && { expire_ms: HOUR_MS + nth }) };
      await queue.produceMany(bodies, options);
      if (nth % DELAYED === 0) await queue.produceMany(bodies, { ...options, delay_ms: HOUR_MS + nth });
    }
    return performance.now() - begun;
  }

  /** Jobs that come again and again, and go soon. */
  async repeat(): Promise<void> {
    const bodies = new Array<Buffer>(REPEATING).fill(this.#body);
    await this.#client.queue(QUEUE).produceMany(bodies, { every_ms: 1000, expire_ms: 2000 });
  }

  /** Takes and acknowledges so many. Returns ms. */
  async work(count: number): Promise<number> {
    const stop = new AbortController();
    const begun = performance.now();
    let ended = begun;
    const onProgress = ({ done }: { readonly done: number }) => {
      if (done < count || stop.signal.aborted) return;
      ended = performance.now();
      stop.abort();
    };
    await this.#client.queue(QUEUE).work(() => {}, { concurrency: IN_HAND, signal: stop.signal, onProgress });
    return ended - begun;
  }
}
