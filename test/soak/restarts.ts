/** `restarts`: the nodes of a cluster that holds much are stopped and started one after the other, while programs do everything with it. */
import { buffer } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster, NodeState } from '../../protocol/client/index.js';
import { LatencyHistogram } from '../../tui/bench/histogram.js';
import { TestCluster } from '../integration/cluster.js';
import { until } from '../integration/until.js';
import { counted, inFlight, MIB, mib, seconds } from './figures.js';
import type { Finding } from './finding.js';
import { Peaks } from './memory.js';
import { isReady } from './ready.js';

export interface RestartsPlan {
  readonly files: number;
  readonly keys: number;
  /** Bytes of log on each node when it begins. */
  readonly log: number;
  /** How often each node is restarted. */
  readonly rounds: number;
}

/** A whole run. */
export const RESTARTS: RestartsPlan = { files: 10_000, keys: 300_000, log: 100 * MIB, rounds: 2 };

const WINDOW = 64;
const MANY = 500;
/** No call may take longer, ms. */
const LONGEST_MS = 1000;
/** Between two calls of one kind, and how many of a kind are under way at once, at most. */
const PAUSE_MS = 20;
const TOGETHER = 4;
/** Between two restarts, ms: whoever restarts a cluster looks whether a node works before the next one. */
const REST_MS = 3000;

/** What programs do with the cluster, each time with another number. */
const CALLS: Readonly<Record<string, (client: Cluster, n: number) => Promise<unknown>>> = {
  enqueue: (client, n) => client.queue().enqueue(n),
  dequeue: (client) => client.queue().dequeue(),
  lock: async (client, n) => (await client.lock(`lock-${n % 9}`).acquire()).release(),
  'cache, read': (client, n) => client.cache().get(`key-${(n * 7919) % 10_000}`),
  'cache, write': (client, n) => client.cache().set(`key-${(n * 7907) % 10_000}`, n),
  'file, put': (client, n) => client.files.put(`new/${n % 100}`, Buffer.from(`${n}`)),
  'file, get': (client, n) => buffer(client.files.get(`some/${n % 100}`)),
};

export async function runRestarts(plan: RestartsPlan, tell: (line: string) => void): Promise<Finding[]> {
  const flags = ['--segment-bytes', `${16 * MIB}`];
  await using cluster = await TestCluster.make({ election_ms: null, shards: 32, flags });
  await cluster.start();
  const client = await cluster.client({ timeout_ms: 30_000 });
  await fill(client, plan, tell);
  using memory = Peaks.ofMemory(cluster);
  const programs = Object.entries(CALLS).map(([name, call]) => new Program(name, client, call));
  await sleep(REST_MS);
  for (let round = 0; round < plan.rounds; round++)
    for (const node of cluster.nodes.values()) {
      const begun = performance.now();
      await node.stop();
      const stopped = performance.now();
      await node.start();
      await until(`${node.id} has caught up`, () => isReady(client, node.id));
      const ready = performance.now();
      tell(`${node.id}: stopped in ${seconds(stopped - begun)}, ready ${seconds(ready - stopped)} later`);
      await sleep(REST_MS);
    }
  await Promise.all(programs.map((program) => program.stop()));
  tell(`peak RssAnon ${memory}`);
  return programs.map(({ name, times, failures }) => ({
    asked: `${name}: no call fails or takes more than ${seconds(LONGEST_MS)}`,
    found: `${counted(times.count)} calls, the longest ${seconds(times.max_ms)}${failures.length === 0 ? '' : `, ${failures.length} failed: ${failures[0]}`}`,
    kept: failures.length === 0 && times.max_ms <= LONGEST_MS,
  }));
}

async function fill(client: Cluster, { files, keys, log }: RestartsPlan, tell: (line: string) => void): Promise<void> {
  const cache = client.cache();
  await inFlight(Math.ceil(keys / MANY), 2, async (i) => {
    await cache.setMany(Array.from({ length: MANY }, (_, k) => [`key-${i * MANY + k}`, i]));
  });
  tell(`${counted(keys)} keys`);
  await inFlight(files, WINDOW, async (i) => {
    await client.files.put(`some/${i}`, Buffer.from(`file ${i}`));
  });
  tell(`${counted(files)} files`);
  const body = Buffer.alloc(100_000);
  for (let bytes = 0; bytes < log; bytes = await logOf(client))
    await inFlight(50, 8, async () => {
      await client.queue('filler').enqueue(body);
      await client.queue('filler').dequeue();
    });
  tell(`log size ${mib(await logOf(client))}`);
}

async function logOf(client: Cluster): Promise<number> {
  const { value } = await client.admin('status', {});
  return (value as NodeState).bytes.log;
}

/** Calls one thing again and again. */
class Program {
  readonly name: string;
  readonly times = new LatencyHistogram();
  readonly failures: string[] = [];
  #isOver = false;
  readonly #ended: Promise<void>;

  constructor(name: string, client: Cluster, call: (client: Cluster, n: number) => Promise<unknown>) {
    this.name = name;
    let n = 0;
    const run = async () => {
      while (!this.#isOver) {
        const begun = performance.now();
        await call(client, n++).catch((error: Error) => this.failures.push(error.message));
        this.times.record(performance.now() - begun);
        await sleep(PAUSE_MS);
      }
    };
    this.#ended = Promise.all(Array.from({ length: TOGETHER }, run)).then(() => {});
  }

  stop(): Promise<void> {
    this.#isOver = true;
    return this.#ended;
  }
}
