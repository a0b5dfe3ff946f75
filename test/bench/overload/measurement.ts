/** Measures a cluster's capacity, its progress under five times that load, and its recovery. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Cluster, Lock } from '../../../protocol/client/index.js';
import { METRIC_PREFIX, type MetricName, type MetricRow } from '../../../protocol/schema/metrics.js';
import { pollUntil } from '../../../tui/platform/control-flow.js';
import { startTestCluster } from '../../../tui/testing.js';
import { median } from '../../../tui/tools/bench/measurement/results.js';
import { formatCount, formatSeconds } from '../../soak/measurements.js';
import type { CriterionResult } from '../../soak/scenario.js';
import type { OpenHandles } from './interfaces.js';
import { JOB_BYTES, JobLoad } from './job-load.js';

/** Limits the cluster to about 90 jobs/s, so that two cores can offer five times the capacity. */
const SYNC_MS = 250;
const OVERLOAD_FACTOR = 5;
const WARM_UP_MS = 4000;
const CAPACITY_MS = 10_000;
const COMPLETED_SHARE_MIN = 0.8;
const RECOVERY_MS_MAX = 10_000;
/** The latency is normal if this many jobs in a row take at most twice the median latency of the idle cluster. */
const LATENCY_SAMPLES = 3;
const LATENCY_RATIO_MAX = 2;
/** The time to finish the accepted work, in addition to the time that all offered jobs would take. */
const DRAIN_MARGIN_MS = 60_000;
const POLL_INTERVAL_MS = 250;
const METRICS_TIMEOUT_MS = 60_000;

export async function measureOverload(
  openHandles: OpenHandles,
  seconds: number,
  report: (line: string) => void,
): Promise<CriterionResult[]> {
  await using cluster = await startTestCluster({ faults: true });
  await using load = new JobLoad();
  await load.start(cluster, openHandles);
  const observer = await cluster.connect({ timeout_ms: METRICS_TIMEOUT_MS });
  const lock = await (await cluster.connect()).lock('bystander').acquire();
  for (const node of cluster.nodes) await cluster.slow(node, SYNC_MS, { disk: true });
  const read = () => readCounters(observer, cluster.nodes);

  const latencies: number[] = [];
  while (latencies.length < LATENCY_SAMPLES) latencies.push(await load.measureLatency());
  const idle_ms = median(latencies);
  const closedLoop = load.runClosedLoop(WARM_UP_MS + CAPACITY_MS);
  await sleep(WARM_UP_MS);
  const warm = await read();
  await sleep(CAPACITY_MS);
  const before = await read();
  const capacity = rateOf('completed', warm, before);
  if (capacity === 0) throw new Error(`the closed loop completed no job; errors: ${load.describeErrors()}`);
  report(`idle latency ${formatSeconds(idle_ms)}, with jobs of ${formatCount(JOB_BYTES)} bytes`);
  report(`closed loop: ${describeRates(warm, before)}`);

  await Promise.all([closedLoop, load.runOpenLoop(OVERLOAD_FACTOR * capacity, seconds * 1000)]);
  // The release begins while the cluster is still overloaded.
  const lockResult = checkLock(lock);
  const overloaded = await read();
  const completed_per_s = rateOf('completed', before, overloaded);
  report(`open loop of ${formatCount(OVERLOAD_FACTOR * capacity)} jobs/s: ${describeRates(before, overloaded)}`);

  const isDrained = await pollUntil(
    async () => load.pendingAdds === 0 && (await read()).unfinished === 0,
    OVERLOAD_FACTOR * seconds * 1000 + DRAIN_MARGIN_MS,
    POLL_INTERVAL_MS,
  );
  const after = await read();
  const recovery_ms = isDrained ? await measureRecovery(load, idle_ms) : Number.POSITIVE_INFINITY;
  const stored = after.produced - before.produced;
  const perJob = (name: 'uploadedBytes' | 'deliveries') => (after[name] - before[name]) / stored;
  report(`stored ${formatCount(stored)} jobs, with ${perJob('deliveries').toFixed(2)} deliveries per job`);
  report(`uploaded ${(perJob('uploadedBytes') / JOB_BYTES).toFixed(2)} bytes per byte of stored jobs`);
  report(`elections: ${after.elections - before.elections}; errors: ${load.describeErrors()}`);
  return [
    {
      criterion: `Completed work stays above ${COMPLETED_SHARE_MIN * 100} % of the capacity`,
      observed: `${formatCount((100 * completed_per_s) / capacity)} %`,
      passed: completed_per_s > COMPLETED_SHARE_MIN * capacity,
    },
    await lockResult,
    {
      criterion: 'The accepted work is done after the load has ended',
      observed: `${formatCount(after.unfinished)} jobs left after ${formatSeconds(after.at - overloaded.at)}`,
      passed: isDrained,
    },
    {
      criterion: `Latency is then normal within ${RECOVERY_MS_MAX / 1000} s`,
      observed: Number.isFinite(recovery_ms) ? `after ${formatSeconds(recovery_ms)}` : 'not normal',
      passed: recovery_ms <= RECOVERY_MS_MAX,
    },
  ];
}

async function checkLock(lock: Lock): Promise<CriterionResult> {
  const criterion = 'A bystander keeps its lock, and releases it';
  const startedAt = performance.now();
  try {
    await lock.release();
    return { criterion, observed: `released in ${formatSeconds(performance.now() - startedAt)}`, passed: true };
  } catch (error) {
    return { criterion, observed: String(error), passed: false };
  }
}

/** Returns the time until the first of several jobs in a row with normal latency was added in ms, or Infinity. */
async function measureRecovery(load: JobLoad, idle_ms: number): Promise<number> {
  const startedAt = performance.now();
  let recovery_ms = 0;
  for (let normal = 0; normal < LATENCY_SAMPLES; normal++) {
    if ((await load.measureLatency()) <= LATENCY_RATIO_MAX * idle_ms) continue;
    recovery_ms = performance.now() - startedAt;
    if (recovery_ms > RECOVERY_MS_MAX) return Number.POSITIVE_INFINITY;
    normal = -1;
  }
  return recovery_ms;
}

type Counters = Awaited<ReturnType<typeof readCounters>>;

function rateOf(name: 'produced' | 'completed', from: Counters, to: Counters): number {
  return ((to[name] - from[name]) * 1000) / (to.at - from.at);
}

function describeRates(from: Counters, to: Counters): string {
  const [produced, completed] = [rateOf('produced', from, to), rateOf('completed', from, to)];
  return `stored ${produced.toFixed(1)} jobs/s, completed ${completed.toFixed(1)} jobs/s`;
}

async function readCounters(client: Cluster, nodes: readonly string[]) {
  const responses = await Promise.all(nodes.map((node) => client.admin('metrics', { pattern: 'concord_*' }, { node })));
  const sum = (values: readonly number[]) => values.reduce((total, value) => total + value, 0);
  const byNode = (name: MetricName) =>
    responses.map(({ value }) =>
      sum((value as readonly MetricRow[]).map(([row, , count]) => (row === METRIC_PREFIX + name ? count : 0))),
    );
  // Every node counts the jobs, because it has a replica of each shard.
  return {
    at: performance.now(),
    produced: Math.max(...byNode('queue_produced_total')),
    deliveries: Math.max(...byNode('queue_deliveries_total')),
    completed: Math.max(...byNode('queue_acknowledged_total')),
    unfinished: Math.max(...byNode('queue_messages')),
    uploadedBytes: sum(byNode('client_received_bytes_total')),
    elections: sum(byNode('elections_won_total')),
  };
}
