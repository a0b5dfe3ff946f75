/**
 * Measures the resource usage of the processes under load between two samples. The load runs throughout, so only rates
 * matter. A node's own metrics arrive slightly late, and are therefore scaled by that node's clock.
 */
import type { Cluster } from '../../../../protocol/client/types.js';
import { METRIC_PREFIX, type MetricName, type MetricRow, toMetricFields } from '../../../../protocol/schema/metrics.js';
import {
  type CpuTime,
  readMachineCpu_us,
  readOwnCpu,
  readPerNodeProcess,
  readProcessCpu,
  totalCpu_us,
} from './proc.js';

/** A busy node is slow to return its metrics. A node that exceeds this timeout is left out. */
const METRICS_TIMEOUT_MS = 3000;
const METRIC_PATTERNS = ['*_seconds*', 'elections_started_total'];

/** The counters that a node reports about itself, cumulative since its start. */
export interface NodeCounters {
  readonly uptime_ms: number;
  readonly cpu: CpuTime;
  readonly syncs: number;
  readonly elections: number;
}

/** The cumulative resource usage of all processes at one moment. */
export interface UsageSample {
  readonly at_ms: number;
  readonly clientCpu: CpuTime;
  readonly cpuByLocalNode: ReadonlyMap<string, CpuTime>;
  readonly machineCpu_us: number | null;
  readonly countersByNode: ReadonlyMap<string, NodeCounters>;
}

export interface IntervalUsage {
  readonly ms: number;
  readonly clientCpu: CpuTime;
  readonly cpuByNode: ReadonlyMap<string, CpuTime>;
  /** Disk syncs by node. The counts are fractional because they are scaled to the interval. */
  readonly syncs: ReadonlyMap<string, number>;
  /** CPU time of all other processes on this machine; null if it cannot be measured. */
  readonly otherProcessesCpu_us: number | null;
}

export type MetricsSource = Pick<Cluster, 'members' | 'admin'>;

/** Samples usage at the start of an interval. Queries the nodes first, so that this happens before the interval. */
export async function sampleUsageAtStart(
  cluster: MetricsSource,
  pids: ReadonlyMap<string, number>,
): Promise<UsageSample> {
  const counters = await fetchCounters(cluster);
  return { ...sampleLocalProcesses(pids), countersByNode: counters };
}

/** Samples usage at the end of an interval. Queries the nodes last, so that this happens after the interval. */
export async function sampleUsageAtEnd(
  cluster: MetricsSource,
  pids: ReadonlyMap<string, number>,
): Promise<UsageSample> {
  const local = sampleLocalProcesses(pids);
  return { ...local, countersByNode: await fetchCounters(cluster) };
}

export function usageBetween(from: UsageSample, to: UsageSample): IntervalUsage {
  const ms = to.at_ms - from.at_ms;
  const cpuByNode = new Map<string, CpuTime>();
  const syncs = new Map<string, number>();
  for (const [node, after] of to.countersByNode) {
    const before = from.countersByNode.get(node);
    // Skip a node that restarted during the interval, because its counters were reset.
    if (before === undefined || after.uptime_ms <= before.uptime_ms) continue;
    const scale = ms / (after.uptime_ms - before.uptime_ms);
    syncs.set(node, (after.syncs - before.syncs) * scale);
    cpuByNode.set(node, addCpuTimes({ user_us: 0, system_us: 0 }, cpuBetween(before.cpu, after.cpu), scale));
  }
  for (const [node, after] of to.cpuByLocalNode) {
    const before = from.cpuByLocalNode.get(node);
    if (before !== undefined) cpuByNode.set(node, cpuBetween(before, after));
  }
  const clientCpu = cpuBetween(from.clientCpu, to.clientCpu);
  // Only nodes on this machine count towards the machine's CPU time.
  const measured_us = [...to.cpuByLocalNode.keys()].reduce(
    (sum, node) => sum + totalCpu_us(cpuByNode.get(node)),
    totalCpu_us(clientCpu),
  );
  const machine_us =
    from.machineCpu_us === null || to.machineCpu_us === null ? null : to.machineCpu_us - from.machineCpu_us;
  return {
    ms,
    clientCpu,
    cpuByNode,
    syncs,
    otherProcessesCpu_us: machine_us === null ? null : Math.max(0, machine_us - measured_us),
  };
}

export function addUsage(a: IntervalUsage, b: IntervalUsage): IntervalUsage {
  return {
    ms: a.ms + b.ms,
    clientCpu: addCpuTimes(a.clientCpu, b.clientCpu),
    cpuByNode: mergeMaps(a.cpuByNode, b.cpuByNode, addCpuTimes),
    syncs: mergeMaps(a.syncs, b.syncs, (x, y) => x + y),
    otherProcessesCpu_us:
      a.otherProcessesCpu_us === null || b.otherProcessesCpu_us === null
        ? null
        : a.otherProcessesCpu_us + b.otherProcessesCpu_us,
  };
}

/** Counts the elections that nodes started between two samples. A node that restarted counts from zero. */
export function countElections(from: UsageSample, to: UsageSample): number {
  let elections = 0;
  for (const [node, { elections: after, uptime_ms }] of to.countersByNode) {
    const before = from.countersByNode.get(node);
    elections += before !== undefined && before.uptime_ms < uptime_ms ? after - before.elections : after;
  }
  return elections;
}

function sampleLocalProcesses(pids: ReadonlyMap<string, number>): Omit<UsageSample, 'countersByNode'> {
  const cpuByLocalNode = readPerNodeProcess(pids, readProcessCpu);
  return { at_ms: performance.now(), clientCpu: readOwnCpu(), cpuByLocalNode, machineCpu_us: readMachineCpu_us() };
}

async function fetchCounters(cluster: MetricsSource): Promise<Map<string, NodeCounters>> {
  const counters = new Map<string, NodeCounters>();
  const fetchNode = async (node: string) => {
    const fetchMetrics = (pattern: string) =>
      cluster.admin('metrics', { pattern }, { node, timeout_ms: METRICS_TIMEOUT_MS });
    const responses = await Promise.all(METRIC_PATTERNS.map(fetchMetrics));
    counters.set(node, parseCounters(responses.flatMap(({ value }) => value as readonly MetricRow[])));
  };
  const connected = cluster.members.filter((member) => member.connected);
  // A node that does not respond is left out, which is visible in the results.
  await Promise.all(connected.map(({ id }) => fetchNode(id).catch(() => {})));
  return counters;
}

export function parseCounters(rows: readonly MetricRow[]): NodeCounters {
  const value = (metric: MetricName, suffix = '', mode?: string) =>
    rows
      .map(toMetricFields)
      .filter(({ name, labels }) => name === `${METRIC_PREFIX}${metric}${suffix}` && labels['mode'] === mode)
      .reduce((sum, { value }) => sum + value, 0);
  return {
    uptime_ms: value('uptime_seconds') * 1000,
    cpu: {
      user_us: value('cpu_seconds_total', '', 'user') * 1e6,
      system_us: value('cpu_seconds_total', '', 'system') * 1e6,
    },
    syncs: value('disk_sync_seconds', '_count'),
    elections: value('elections_started_total'),
  };
}

/** Returns `a + factor * b`. */
function addCpuTimes(a: CpuTime, b: CpuTime, factor = 1): CpuTime {
  return { user_us: a.user_us + factor * b.user_us, system_us: a.system_us + factor * b.system_us };
}

function cpuBetween(before: CpuTime, after: CpuTime): CpuTime {
  return addCpuTimes(after, before, -1);
}

function mergeMaps<T>(a: ReadonlyMap<string, T>, b: ReadonlyMap<string, T>, add: (x: T, y: T) => T): Map<string, T> {
  const all = new Map(a);
  for (const [key, value] of b) {
    const before = all.get(key);
    all.set(key, before === undefined ? value : add(before, value));
  }
  return all;
}
