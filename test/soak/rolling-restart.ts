/** Soak test `restarts`: a rolling restart of a large TLS cluster while clients use queues, locks, keys and files. */
import { buffer } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster, NodeState } from '../../protocol/client/index.js';
import { LatencyHistogram } from '../../tui/tools/bench/measurement/histogram.js';
import { TestCluster } from '../support/processes/cluster.js';
import { createUser } from '../support/processes/test-certificate.js';
import { formatCount, formatMib, formatSeconds, MIB, runConcurrently } from './measurements.js';
import { PeakUsage } from './peak-usage.js';
import { waitUntilCaughtUp } from './ready.js';
import { type ConfigOf, type CriterionResult, integer, mebibytes } from './scenario.js';

export const ROLLING_RESTART_OPTIONS = {
  files: integer(10_000, 'number of files'),
  keys: integer(300_000, 'number of keys'),
  log: mebibytes(100, 'log size on each node at the start'),
  rounds: integer(2, 'number of restarts of each node'),
};
type RollingRestartConfig = ConfigOf<typeof ROLLING_RESTART_OPTIONS>;

const PUTS_IN_FLIGHT = 64;
const KEYS_PER_BATCH = 500;
/** Pass criterion: no call may take longer than this. */
const LATENCY_MS_MAX = 1000;
/** The delay between two calls of one client loop, in ms. */
const CALL_INTERVAL_MS = 20;
const LOOPS_PER_CALL_KIND = 4;
/** The delay between two restarts, in which an operator would check that the restarted node works. */
const RESTART_INTERVAL_MS = 3000;
/** Only detects a hang. A node that shares two busy cores with its peers needs about 30 s to catch up. */
const CATCH_UP_TIMEOUT_MS = 120_000;

interface LoadCall {
  /** The only permission of the user who makes the call. */
  readonly permission: string;
  /** `n` is different for each call. */
  call(client: Cluster, n: number, config: RollingRestartConfig): Promise<unknown>;
}

/** The calls that make up the load. */
const LOAD_CALLS: Readonly<Record<string, LoadCall>> = {
  enqueue: { permission: 'produce queue=default', call: (client, n) => client.queue().enqueue(n) },
  dequeue: { permission: 'consume queue=default', call: (client) => client.queue().dequeue() },
  lock: {
    permission: 'write lock=lock-*',
    call: async (client, n) => (await client.lock(`lock-${n % 9}`).acquire()).release(),
  },
  'cache, read': {
    permission: 'read key=key-*',
    call: (client, n) => client.cache().get(`key-${(n * 7919) % 10_000}`),
  },
  'cache, write': {
    permission: 'write key=key-*',
    call: (client, n) => client.cache().set(`key-${(n * 7907) % 10_000}`, n),
  },
  'cache, write in memory': {
    permission: 'write key=key-*',
    call: (client, n) => client.cache().set(`key-${(n * 7901) % 10_000}`, n, { durability: 'memory' }),
  },
  'file, put': {
    permission: 'write file=new/*',
    call: (client, n) => client.files.put(`new/${n % 100}`, Buffer.from(`${n}`)),
  },
  'file, get': {
    permission: 'read file=some/*',
    call: (client, n, { files }) => buffer(client.files.get(`some/${n % Math.min(files, 100)}`)),
  },
};

export async function runRollingRestart(
  config: RollingRestartConfig,
  report: (line: string) => void,
): Promise<CriterionResult[]> {
  const flags = ['--segment-bytes', `${16 * MIB}`];
  await using cluster = await TestCluster.make({ secured: true, election_ms: null, shards: 32, flags });
  await cluster.start();
  const operator = await cluster.operator();
  await fillCluster(operator, config, report);
  const logIn = async (user: string, permission: string) =>
    cluster.client({ secret: await createUser(operator, user, permission) });
  const monitor = await logIn('monitor', 'monitor');
  const callers = await Promise.all(
    Object.entries(LOAD_CALLS).map(async ([name, { permission, call }], i) => ({
      name,
      call,
      client: await logIn(`caller${i}`, permission),
    })),
  );
  using memory = PeakUsage.ofMemory(cluster);
  // `async` turns a call that throws, after a failure has closed the client, into a rejection that does not hide it.
  const loads = callers.map(({ name, call, client }) => new RepeatedCall(name, async (n) => call(client, n, config)));
  await sleep(RESTART_INTERVAL_MS);
  for (let round = 0; round < config.rounds; round++)
    for (const node of cluster.nodes.values()) {
      const startedAt = performance.now();
      await node.stop();
      const stoppedAt = performance.now();
      const duringStop = takeSlowestCall(loads);
      await node.start();
      await waitUntilCaughtUp(monitor, node.id, CATCH_UP_TIMEOUT_MS);
      const readyAt = performance.now();
      const duringStart = takeSlowestCall(loads);
      await sleep(RESTART_INTERVAL_MS);
      report(
        `${node.id}: stopped in ${formatSeconds(stoppedAt - startedAt)} (${duringStop}), ready ${formatSeconds(readyAt - stoppedAt)} later (${duringStart}), then ${takeSlowestCall(loads)}`,
      );
    }
  await Promise.all(loads.map((load) => load.stop()));
  report(`peak RssAnon ${memory}`);
  return loads.map(({ name, latencies, failures }) => ({
    criterion: `${name}: no call fails or takes more than ${formatSeconds(LATENCY_MS_MAX)}`,
    observed: `${formatCount(latencies.count)} calls, the longest ${formatSeconds(latencies.max_ms)}${failures.length === 0 ? '' : `, ${failures.length} failed: ${failures[0]}`}`,
    passed: failures.length === 0 && latencies.max_ms <= LATENCY_MS_MAX,
  }));
}

/** Describes the slowest call that has ended since the last use of this function. */
function takeSlowestCall(loads: readonly RepeatedCall[]): string {
  const { name, recentMax_ms } = loads.reduce((a, b) => (b.recentMax_ms > a.recentMax_ms ? b : a));
  for (const load of loads) load.recentMax_ms = 0;
  return `slowest call: ${name}, ${formatSeconds(recentMax_ms)}`;
}

async function fillCluster(
  client: Cluster,
  { files, keys, log }: RollingRestartConfig,
  report: (line: string) => void,
): Promise<void> {
  const cache = client.cache();
  await runConcurrently(Math.ceil(keys / KEYS_PER_BATCH), 2, async (i) => {
    await cache.setMany(Array.from({ length: KEYS_PER_BATCH }, (_, k) => [`key-${i * KEYS_PER_BATCH + k}`, i]));
  });
  report(`${formatCount(keys)} keys`);
  await runConcurrently(files, PUTS_IN_FLIGHT, async (i) => {
    await client.files.put(`some/${i}`, Buffer.from(`file ${i}`));
  });
  report(`${formatCount(files)} files`);
  const body = Buffer.alloc(100_000);
  for (let bytes = 0; bytes < log; bytes = await readLogSize(client))
    await runConcurrently(50, 8, async () => {
      await client.queue('filler').enqueue(body);
      await client.queue('filler').dequeue();
    });
  report(`log size ${formatMib(await readLogSize(client))}`);
}

async function readLogSize(client: Cluster): Promise<number> {
  const { value } = await client.admin('status', {});
  return (value as NodeState).bytes.log;
}

/** Repeats one kind of call until it is stopped, and records latencies and failures. */
class RepeatedCall {
  readonly name: string;
  readonly latencies = new LatencyHistogram();
  readonly failures: string[] = [];
  recentMax_ms = 0;
  #isStopped = false;
  readonly #loopsDone: Promise<void>;

  constructor(name: string, call: (n: number) => Promise<unknown>) {
    this.name = name;
    let n = 0;
    const run = async () => {
      while (!this.#isStopped) {
        const startedAt = performance.now();
        await call(n++).catch((error: Error) => this.failures.push(error.message));
        const latency_ms = performance.now() - startedAt;
        this.latencies.record(latency_ms);
        this.recentMax_ms = Math.max(this.recentMax_ms, latency_ms);
        await sleep(CALL_INTERVAL_MS);
      }
    };
    this.#loopsDone = Promise.all(Array.from({ length: LOOPS_PER_CALL_KIND }, run)).then(() => {});
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#loopsDone;
  }
}
