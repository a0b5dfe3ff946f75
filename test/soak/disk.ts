/** Soak test `disk`: measures peak disk use while the cluster executes millions of small commands. */
import { TestCluster } from '../support/processes/cluster.js';
import { formatCount, formatMib, MIB } from './measurements.js';
import { MessageBodies } from './message-bodies.js';
import { MessageStream } from './message-stream.js';
import { PeakUsage } from './peak-usage.js';
import { type ConfigOf, type CriterionResult, integer, mebibytes } from './scenario.js';

export const DISK_SOAK_OPTIONS = {
  commands: integer(10_000_000, 'number of commands'),
  log_budget: mebibytes(512, 'log budget of each node'),
  segment_bytes: integer(16 * MIB, 'log segment size of each node'),
  messages: integer(0, 'number of messages that stay in the queue', 0),
  bytes: integer(16, 'size of a message'),
};
type DiskSoakConfig = ConfigOf<typeof DISK_SOAK_OPTIONS>;

const ENQUEUE_DEQUEUE_PAIRS_IN_FLIGHT = 512;
const DISK_TO_LOG_BUDGET_RATIO_MAX = 3;

/** Runs the soak test and reports its progress. */
export async function runDiskSoak(config: DiskSoakConfig, report: (line: string) => void): Promise<CriterionResult[]> {
  const { commands, log_budget, segment_bytes, messages, bytes } = config;
  const flags = ['--log-budget', `${log_budget}`, '--segment-bytes', `${segment_bytes}`];
  await using cluster = await TestCluster.make({ election_ms: null, name: 'soak', flags });
  using disk = PeakUsage.ofDisk(cluster);
  using memory = PeakUsage.ofMemory(cluster);
  await cluster.start();
  await cluster.leader('s0');
  const stream = new MessageStream(await cluster.client({ clientId: 'stream' }), new MessageBodies(bytes, bytes));
  if (messages > 0) await stream.putMany(messages, ENQUEUE_DEQUEUE_PAIRS_IN_FLIGHT);
  const pairs = Math.ceil(commands / 2);
  const startedAt = performance.now();
  const progress = (done: number) => {
    const rate = (2 * done) / ((performance.now() - startedAt) / 1000);
    report(`${formatCount(2 * done)} commands, ${formatCount(rate)}/s; peak disk use ${disk}; peak RssAnon ${memory}`);
  };
  const ms = await stream.putAndTakeMany(pairs, ENQUEUE_DEQUEUE_PAIRS_IN_FLIGHT, progress);
  const replicas = await Promise.all([...cluster.nodes.keys()].map((id) => cluster.replica('s0', id)));
  report(`first retained entries: ${replicas.map(({ first }) => first).join(', ')}; last entry: ${replicas[0]?.last}`);
  await stream.takeMany(stream.length, ENQUEUE_DEQUEUE_PAIRS_IN_FLIGHT);
  const allowedBytes = DISK_TO_LOG_BUDGET_RATIO_MAX * log_budget + messages * bytes;
  return [
    {
      criterion: `disk use during ${formatCount(2 * pairs)} small commands stays under ${DISK_TO_LOG_BUDGET_RATIO_MAX} x log_budget (${formatMib(log_budget)}) + live state`,
      observed: `peak ${formatMib(disk.max)}, ${formatCount((2 * pairs) / (ms / 1000))} commands/s; log starts at entry ${formatCount(replicas[0]?.first ?? 0)}`,
      passed: disk.max > 0 && disk.max < allowedBytes,
    },
  ];
}
