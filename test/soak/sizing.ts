/** Measures the basis of node/docs/sizing.md: a node's memory and disk while a backlog grows and after a restart. */
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { Queue } from 'bullmq';
import { createBullMQBackend } from '../../protocol/client/adapters/bullmq.js';
import { QUEUE_SETTINGS } from '../../protocol/schema/services/queues/queue-settings.js';
import { TestCluster } from '../support/processes/cluster.js';
import { memoryLimitFlags } from '../support/processes/memory-limit.js';
import { formatCount, formatMib, MIB } from './measurements.js';
import { diskUsageOf, PeakUsage } from './peak-usage.js';
import { type ConfigOf, type CriterionResult, flag, integer, mebibytes } from './scenario.js';

export const SIZING_OPTIONS = {
  nodes: integer(3, 'number of nodes'),
  jobs: integer(1_000_000, 'number of jobs in the backlog'),
  bytes: integer(1000, 'size of a job'),
  bullmq: flag('add the jobs through BullMQ'),
  producers: integer(8, 'number of concurrent producers'),
  clients: integer(1, 'number of clients that the producers share, unless they use BullMQ'),
  memory_limit: mebibytes(0, 'memory limit that each node reads, and that nothing enforces; by default, none'),
  memory_budget: mebibytes(0, 'memory budget of each node; by default, the node chooses it'),
};
type SizingConfig = ConfigOf<typeof SIZING_OPTIONS>;

const BATCH_JOBS_MAX = 500;
const BATCH_BYTES_MAX = 500_000;
/** Longer than the idle time after which a node checkpoints. */
const SETTLE_MS = 10_000;
/** The native name of the BullMQ queue `backlog` with the default prefix. */
const QUEUE_NAME = '{bull}backlog';

/** Reports the figures, and has no pass criteria. */
export async function measureSizing(config: SizingConfig, report: (line: string) => void): Promise<CriterionResult[]> {
  const { nodes, jobs, bytes, producers, memory_limit, memory_budget } = config;
  const budgetFlags = memory_budget === 0 ? [] : ['--memory-budget', `${memory_budget}`];
  const flags = ['--segment-bytes', `${16 * MIB}`, ...budgetFlags];
  const runtimeFlags = () => (memory_limit === 0 ? [] : memoryLimitFlags(memory_limit));
  await using cluster = await TestCluster.make({ nodes, shards: null, flags, runtimeFlags });
  using memory = PeakUsage.ofMemory(cluster);
  using disk = PeakUsage.ofDisk(cluster);
  await cluster.start();
  const openQueue = async () => (await cluster.client({ timeout_ms: 120_000 })).queue(QUEUE_NAME);
  const queue = await openQueue();
  const queues = [queue, ...(await Promise.all(Array.from({ length: config.clients - 1 }, openQueue)))];
  await queue.settings({ max_messages: Math.max(jobs, QUEUE_SETTINGS.max_messages.default), max_bytes: 2 ** 33 });
  const bullQueue = config.bullmq
    ? new Queue('backlog', { connection: {} }, createBullMQBackend({ nodes: cluster.addresses, timeout_ms: 120_000 }))
    : null;
  const body = randomBytes(bytes).toString('base64').slice(0, bytes);
  const batchSize = Math.max(1, Math.min(BATCH_JOBS_MAX, Math.floor(BATCH_BYTES_MAX / bytes)));
  let remaining = jobs;
  const produce = async (producer: number) => {
    const ownQueue = queues[producer % queues.length] ?? queue;
    while (remaining > 0) {
      const bodies = new Array<string>(Math.min(batchSize, remaining)).fill(body);
      remaining -= bodies.length;
      await (bullQueue?.addBulk(bodies.map((data) => ({ name: 'job', data }))) ?? ownQueue.produceMany(bodies));
    }
  };
  await Promise.all(Array.from({ length: producers }, (_, producer) => produce(producer)));
  await bullQueue?.close();
  report(`${formatCount(jobs)} jobs of ${formatCount(bytes)} B: peak RssAnon ${memory}; peak disk ${disk}`);

  const storeBytes = () => Math.max(...[...cluster.nodes.values()].map(({ plan }) => diskUsageOf(`${plan.data}/base`)));
  let settledBytes: number;
  do {
    settledBytes = storeBytes();
    await sleep(SETTLE_MS);
  } while (storeBytes() !== settledBytes || settledBytes < jobs * bytes);
  report(`state store ${formatMib(settledBytes)}; peak RssAnon until then ${memory}`);

  for (const id of cluster.nodes.keys()) await cluster.stop(id);
  memory.clear();
  await cluster.start();
  await queue.dequeue();
  report(`peak RssAnon during a restart ${memory}`);
  return [];
}
