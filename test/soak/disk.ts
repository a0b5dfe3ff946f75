/** Soak test `disk`: measures peak disk use while the cluster executes millions of small commands. */
import { TestCluster } from '../support/processes/cluster.js';
import { formatCount, formatMib, MIB } from './measurements.js';
import { MessageBodies } from './message-bodies.js';
import { MessageStream } from './message-stream.js';
import { PeakUsage } from './peak-usage.js';
import type { CriterionResult } from './soak-report.js';

export interface DiskSoakConfig {
  readonly commands: number;
  readonly log_budget: number;
  readonly segment_bytes: number;
  /** The number of messages that stay in the queue throughout the run. */
  readonly messages: number;
  /** The size of one message, in bytes. */
  readonly bytes: number;
}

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

/** The default settings, for a full-size run. */
export const DISK_SOAK_DEFAULTS: DiskSoakConfig = {
  commands: 10_000_000,
  log_budget: 512 * MIB,
  segment_bytes: 16 * MIB,
  messages: 0,
  bytes: 16,
};
