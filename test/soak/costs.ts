/**
 * Soak test `costs`: measures latency, CPU time, memory, disk use and node restart time with ten, a thousand and a
 * hundred thousand resources of each kind.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster } from '../../protocol/client/index.js';
import { readProcessCpu, readRssAnon } from '../../tui/tools/bench/measurement/proc.js';
import { TestCluster } from '../support/processes/cluster.js';
import { until } from '../support/until.js';
import { formatCount, MIB, percentile, runConcurrently } from './measurements.js';
import { diskUsageOf } from './peak-usage.js';
import { hasNodeCaughtUp } from './ready.js';

export interface CostsConfig {
  readonly kinds: readonly ResourceKind[];
  /** The resource counts at which to measure, in ascending order. */
  readonly levels: readonly number[];
  /** The number of resources that are added and timed at each of the resource counts in `levels`. */
  readonly samples: number;
}

/** For each kind of resource, a function that creates one more. */
const RESOURCE_CREATORS = {
  file: (client, n) => client.files.put(`file-${n}`, Buffer.from(`${n}`)),
  key: (client, n) => client.cache().set(`key-${n}`, n),
  queue: (client, n) => client.queue(`queue-${n}`).enqueue(n),
  message: (client, n) => client.queue('one').enqueue(n),
  lock: (client, n) => client.lock(`lock-${n}`).acquire(),
  client: (_, n, cluster) => cluster.client({ clientId: `client-${n}` }).then((newClient) => newClient.queue().size()),
} satisfies Record<string, (client: Cluster, n: number, cluster: TestCluster) => Promise<unknown>>;

export type ResourceKind = keyof typeof RESOURCE_CREATORS;
export const RESOURCE_KINDS = Object.keys(RESOURCE_CREATORS) as readonly ResourceKind[];

/** The default settings, for a full-size run. */
export const COSTS_DEFAULTS: CostsConfig = { kinds: RESOURCE_KINDS, levels: [10, 1000, 100_000], samples: 200 };

/**
 * The highest resource count at which to measure each kind. It is just below the cluster's limit, to leave capacity for
 * the timed additions.
 */
const RESOURCE_COUNT_MAX: { readonly [kind in ResourceKind]?: number } = { client: 900, file: 99_000, lock: 99_000 };
const CALLS_IN_FLIGHT = 64;
/** Idle time before a measurement, so that nodes write checkpoints and free memory. */
const IDLE_BEFORE_MEASUREMENT_MS = 10_000;

/** The measurements for one kind of resource at one resource count. */
interface CostMeasurement {
  readonly kind: ResourceKind;
  readonly resourceCount: number;
  /** The median latency of adding one resource. */
  readonly latency_ms: number;
  /** The CPU time to add one resource, summed over all nodes. */
  readonly cpu_ms: number;
  /** The highest anonymous resident memory (RssAnon) of any node, in bytes. */
  readonly memory_bytes: number;
  /** The disk use of one node, in bytes. */
  readonly disk_bytes: number;
  /** The time from a node's restart until it is listening, in ms. */
  readonly restart_ms: number;
  readonly caughtUp_ms: number;
}

export async function runCosts(config: CostsConfig, report: (line: string) => void): Promise<string> {
  const rows = [
    '| Resource | Count | Latency to add one | CPU time | Node memory | Node disk use | Time to start | Time to catch up |',
    '|---|---|---|---|---|---|---|---|',
  ];
  for (const kind of config.kinds)
    for await (const cost of measureCosts(kind, config)) {
      rows.push(formatRow(cost));
      report(formatRow(cost));
    }
  return rows.join('\n');
}

async function* measureCosts(kind: ResourceKind, { levels, samples }: CostsConfig): AsyncGenerator<CostMeasurement> {
  await using cluster = await TestCluster.make({
    election_ms: null,
    shards: 32,
    flags: ['--segment-bytes', `${16 * MIB}`],
  });
  await cluster.start();
  const client = await cluster.client({ timeout_ms: 60_000 });
  const add = RESOURCE_CREATORS[kind];
  let created = 0;
  for (const level of levels) {
    const resourceCount = Math.min(level, RESOURCE_COUNT_MAX[kind] ?? level);
    const from = created;
    await runConcurrently(
      Math.max(0, resourceCount - from),
      CALLS_IN_FLIGHT,
      async (i) => void (await add(client, from + i, cluster)),
    );
    created = Math.max(created, resourceCount);
    await sleep(IDLE_BEFORE_MEASUREMENT_MS);
    const memory_bytes = Math.max(...[...cluster.nodes.values()].map(({ pid }) => readRssAnon(pid) ?? 0));
    const disk_bytes = diskUsageOf(cluster.node('n2').plan.data);
    const cpuBefore = totalCpuTime(cluster);
    const latencies: number[] = [];
    for (let i = 0; i < samples && (kind !== 'client' || i < 10); i++) {
      const startedAt = performance.now();
      await add(client, created++, cluster);
      latencies.push(performance.now() - startedAt);
    }
    const cpu_ms = (totalCpuTime(cluster) - cpuBefore) / latencies.length;
    await cluster.stop('n2');
    const startedAt = performance.now();
    await cluster.start('n2');
    const restart_ms = performance.now() - startedAt;
    await until('n2 has caught up', () => hasNodeCaughtUp(client, 'n2'));
    const caughtUp_ms = performance.now() - startedAt;
    yield {
      kind,
      resourceCount,
      latency_ms: percentile(latencies, 50),
      cpu_ms,
      memory_bytes,
      disk_bytes,
      restart_ms,
      caughtUp_ms,
    };
  }
}

function totalCpuTime({ nodes }: TestCluster): number {
  let used_us = 0;
  for (const { pid } of nodes.values()) {
    const { user_us = 0, system_us = 0 } = readProcessCpu(pid) ?? {};
    used_us += user_us + system_us;
  }
  return used_us / 1000;
}

function formatRow({
  kind,
  resourceCount,
  latency_ms,
  cpu_ms,
  memory_bytes,
  disk_bytes,
  restart_ms,
  caughtUp_ms,
}: CostMeasurement): string {
  const cells = [
    kind,
    formatCount(resourceCount),
    `${latency_ms.toFixed(1)} ms`,
    `${cpu_ms.toFixed(1)} ms`,
    `${Math.round(memory_bytes / MIB)} MB`,
    `${Math.round(disk_bytes / MIB)} MB`,
    `${(restart_ms / 1000).toFixed(1)} s`,
    `${(caughtUp_ms / 1000).toFixed(1)} s`,
  ];
  return `| ${cells.join(' | ')} |`;
}
