/** Soak test `large-jobs`: moves large jobs through three nodes, first as one backlog, and then while processes die. */
import { type ChildProcess, fork } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import type { Cluster, NodeState } from '../../../protocol/client/index.js';
import { fitMemorySettings } from '../../../protocol/config/memory-settings.js';
import type { MetricRow } from '../../../protocol/schema/metrics.js';
import { routeQueue } from '../../../protocol/schema/routing.js';
import { TestCluster } from '../../support/processes/cluster.js';
import { formatMib, formatPercentiles, formatSeconds } from '../measurements.js';
import { PeakUsage } from '../peak-usage.js';
import { waitUntilCaughtUp } from '../ready.js';
import { type ConfigOf, type CriterionResult, integer, mebibytes } from '../scenario.js';
import type { ClientConfig, JobReport } from './client-process.js';

export const LARGE_JOB_OPTIONS = {
  jobs: integer(100, 'number of jobs in each phase', 8),
  size: mebibytes(16, 'size of a job'),
  memory_limit: mebibytes(1024, 'memory within which each node must stay'),
};
type LargeJobConfig = ConfigOf<typeof LARGE_JOB_OPTIONS>;

const SHARDS = 4;
/** The tag puts both queues into one shard. */
const [QUEUE, SMALL_QUEUE] = ['{media}large', '{media}small'];
const STEP_MS_MAX = 600_000;
const CLEANUP_MS_MAX = 60_000;
const BYSTANDER_TIMEOUT_MS = 5000;

export async function runLargeJobs(config: LargeJobConfig, report: (line: string) => void): Promise<CriterionResult[]> {
  const { jobs, size, memory_limit } = config;
  const { memory_budget, cache_bytes } = fitMemorySettings({ memory_budget: null, cache_bytes: null }, memory_limit);
  const flags = ['--memory-budget', `${memory_budget}`, '--cache-bytes', `${cache_bytes}`];
  await using cluster = await TestCluster.make({ election_ms: null, shards: SHARDS, flags });
  using memory = PeakUsage.ofMemory(cluster);
  await cluster.start();
  const client = await cluster.client();
  await client.queue(QUEUE).settings({ max_bytes: 2 * jobs * size });
  const results: CriterionResult[] = [];
  for (const [name, run] of Object.entries({ backlog: runBacklog, kills: runWithKills })) {
    using phase = new Phase(cluster, client, config);
    const startedAt = performance.now();
    for (const result of await run(phase, report))
      results.push({ ...result, criterion: `${name}: ${result.criterion}` });
    report(`${name}: ${formatSeconds(performance.now() - startedAt)}; peak RssAnon ${memory}`);
  }
  const criterion = `each node stays within ${formatMib(memory_limit)}`;
  return [...results, { criterion, observed: `${memory}`, passed: memory.max <= memory_limit }];
}

async function runBacklog(phase: Phase, report: (line: string) => void): Promise<CriterionResult[]> {
  const { cluster, client } = phase;
  const readTerms = async () => {
    const { groups } = (await client.admin('status', {}, { node: 'n1' })).value as NodeState;
    return Object.values(groups)
      .map(({ term }) => term)
      .join(' ');
  };
  // A new cluster first moves its leaders to their preferred nodes.
  let before = '';
  for (let terms = await readTerms(); terms !== before; terms = await sleep(5000).then(readTerms)) before = terms;
  const stop = new AbortController();
  const bystander = runBystander(await cluster.client({ timeout_ms: BYSTANDER_TIMEOUT_MS }), stop.signal);
  const run = async () => {
    phase.start('producer');
    await phase.reach('added', 1);
    phase.start('worker');
    return await phase.finish();
  };
  const results = await run().finally(() => stop.abort());
  const after = await readTerms();
  if (after !== before) report(cluster.tail());
  const elections = { criterion: 'no election', observed: `terms ${before}, then ${after}`, passed: before === after };
  return [...results, elections, await bystander];
}

async function runWithKills(phase: Phase): Promise<CriterionResult[]> {
  const { cluster, client } = phase;
  const [producer, worker] = [phase.start('producer'), phase.start('worker')];
  await phase.reach('sending', 0.25);
  producer.kill('SIGKILL');
  phase.start('producer');
  await phase.reach('sending', 0.5);
  const leader = await cluster.leader(routeQueue(QUEUE, SHARDS).group);
  await cluster.kill(leader);
  await phase.reach('sending', 0.75);
  await poll(async () => (await client.queue(QUEUE).counts()).taken > 0, BYSTANDER_TIMEOUT_MS);
  worker.kill('SIGKILL');
  phase.start('worker');
  await cluster.start(leader);
  return await phase.finish();
}

async function runBystander(client: Cluster, signal: AbortSignal): Promise<CriterionResult> {
  const queue = client.queue(SMALL_QUEUE);
  const durations: number[] = [];
  const errors: unknown[] = [];
  while (!signal.aborted) {
    const startedAt = performance.now();
    try {
      await queue.produce('small');
      for (const job of await queue.consume()) await job.ack();
      await client.withLock('bystander', async () => {});
      durations.push(performance.now() - startedAt);
    } catch (error) {
      errors.push(error);
    }
    await sleep(20);
  }
  return {
    criterion: "another client's small jobs and locks complete throughout",
    observed: `${durations.length} rounds, ${formatPercentiles(durations)}; ${errors.length} errors ${errors[0] ?? ''}`,
    passed: errors.length === 0,
  };
}

/** Returns false at the timeout. */
async function poll(isDone: () => boolean | Promise<boolean>, timeout_ms: number): Promise<boolean> {
  for (const deadline = performance.now() + timeout_ms; performance.now() < deadline; await sleep(50))
    if (await isDone()) return true;
  return false;
}

/** The client processes of one phase, and the hashes of the bodies that they have reported. */
class Phase implements Disposable {
  readonly cluster: TestCluster;
  readonly client: Cluster;
  readonly #config: LargeJobConfig;
  readonly #hashes = { sending: new Set<string>(), added: new Set<string>(), received: new Set<string>() };
  readonly #children: ChildProcess[] = [];

  constructor(cluster: TestCluster, client: Cluster, config: LargeJobConfig) {
    this.cluster = cluster;
    this.client = client;
    this.#config = config;
  }

  start(role: ClientConfig['role']): ChildProcess {
    const { jobs, size } = this.#config;
    const count = jobs - this.#hashes.added.size;
    const config: ClientConfig = { role, nodes: this.cluster.addresses, queue: QUEUE, size, count };
    const child = fork(fileURLToPath(new URL('client-process.js', import.meta.url)), [JSON.stringify(config)]);
    child.on('message', ([event, hash]: JobReport) => this.#hashes[event].add(hash));
    this.#children.push(child);
    return child;
  }

  /** Waits until the given fraction of the jobs has had the event. */
  reach(event: JobReport[0], fraction: number): Promise<void> {
    return this.#waitFor(`jobs are ${event}`, () => this.#hashes[event].size >= fraction * this.#config.jobs);
  }

  async finish(): Promise<CriterionResult[]> {
    await this.reach('added', 1);
    await this.#waitFor('the queue is empty', async () => {
      const { ready, delayed, taken } = await this.client.queue(QUEUE).counts();
      return ready + delayed + taken === 0;
    });
    let chunkBytes: number[] = [];
    const isClean = await poll(async () => {
      chunkBytes = await Promise.all([...this.cluster.nodes.keys()].map((node) => this.#readChunkBytes(node)));
      return chunkBytes.every((bytes) => bytes === 0);
    }, CLEANUP_MS_MAX);
    const { sending, added, received } = this.#hashes;
    const lost = [...added].filter((hash) => !received.has(hash)).length;
    const changed = [...received].filter((hash) => !sending.has(hash)).length;
    return [
      {
        criterion: `${this.#config.jobs} jobs of ${formatMib(this.#config.size)} arrive byte for byte`,
        observed: `${received.size} received, ${lost} lost, ${changed} changed, ${sending.size - received.size} abandoned by a killed producer`,
        passed: lost + changed === 0,
      },
      { criterion: 'no chunk remains on any node', observed: `${chunkBytes.join(', ')} bytes`, passed: isClean },
    ];
  }

  [Symbol.dispose](): void {
    for (const child of this.#children) child.kill('SIGKILL');
  }

  async #waitFor(subject: string, isDone: () => boolean | Promise<boolean>): Promise<void> {
    const hasFailed = () => this.#children.some(({ exitCode }) => exitCode !== null);
    if (!(await poll(() => hasFailed() || isDone(), STEP_MS_MAX)) || hasFailed())
      throw new Error(`${hasFailed() ? 'a client failed' : 'timed out'} before ${subject}\n${this.cluster.tail()}`);
  }

  async #readChunkBytes(node: string): Promise<number> {
    await waitUntilCaughtUp(this.client, node, STEP_MS_MAX);
    const { value } = await this.client.admin('metrics', { pattern: 'concord_queue_chunk_bytes' }, { node });
    const rows = (value as readonly MetricRow[]).filter(([name]) => name === 'concord_queue_chunk_bytes');
    return rows.length < SHARDS ? Number.NaN : rows.reduce((sum, [, , bytes]) => sum + bytes, 0);
  }
}
