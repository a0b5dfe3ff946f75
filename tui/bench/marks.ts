/**
 * What the processes under load have used between two moments. The load goes on before, between and after the two, so what counts is
 * the rate; numbers that a node tells of itself come a little late and are scaled by the node's own clock.
 */
import type { Cluster } from '../../protocol/client/types.js';
import { METRIC_PREFIX, type MetricName, type MetricRow } from '../../protocol/metrics.js';
import { type CpuTime, readMachineCpu_us, readOwnCpu, readProcessCpu, readProcesses, totalCpu_us } from './proc.js';

/** Time that a node may take to tell, ms: one that is busy takes a while, one that is dead is left out. */
const METRICS_TIMEOUT_MS = 3000;
const METRIC_PATTERNS = ['*_seconds*', 'elections_started_total'];

/** What a node tells of itself, since its start. */
export interface NodeCounters {
  readonly uptime_ms: number;
  readonly cpu: CpuTime;
  readonly syncs: number;
  readonly elections: number;
}

/** One moment. */
export interface UsageSample {
  readonly at_ms: number;
  /** This process. */
  readonly clientCpu: CpuTime;
  /** By node, as far as the kernel of this machine knows them. */
  readonly cpuByLocalNode: ReadonlyMap<string, CpuTime>;
  readonly machine_us: number | null;
  /** By node, as far as they answered. */
  readonly countersByNode: ReadonlyMap<string, NodeCounters>;
}

/** What was used in some time. */
export interface ResourceUsage {
  readonly ms: number;
  readonly clientCpu: CpuTime;
  /** By node. */
  readonly cpuByNode: ReadonlyMap<string, CpuTime>;
  /** Syncs by node; no whole numbers, for they are scaled. */
  readonly syncs: ReadonlyMap<string, number>;
  /** Processor time of everything else on this machine; null where that cannot be told. */
  readonly others_us: number | null;
}

/** What is asked of the cluster. */
export type MetricsSource = Pick<Cluster, 'members' | 'admin'>;

/** Looks at the nodes, of which these run on this machine: the far ones first, so that the time that counts begins last. */
export async function sampleStart(cluster: MetricsSource, pids: ReadonlyMap<string, number>): Promise<UsageSample> {
  const counters = await fetchCounters(cluster);
  return { ...sampleLocalProcesses(pids), countersByNode: counters };
}

/** The same at the end of the time that counts. */
export async function sampleEnd(cluster: MetricsSource, pids: ReadonlyMap<string, number>): Promise<UsageSample> {
  const local = sampleLocalProcesses(pids);
  return { ...local, countersByNode: await fetchCounters(cluster) };
}

/** What was used from one mark to the other. */
export function usageBetween(from: UsageSample, to: UsageSample): ResourceUsage {
  const ms = to.at_ms - from.at_ms;
  const cpuByNode = new Map<string, CpuTime>();
  const syncs = new Map<string, number>();
  for (const [node, after] of to.countersByNode) {
    const before = from.countersByNode.get(node);
    // A node that was started again meanwhile counts from zero.
    if (before === undefined || after.uptime_ms <= before.uptime_ms) continue;
    const scale = ms / (after.uptime_ms - before.uptime_ms);
    syncs.set(node, (after.syncs - before.syncs) * scale);
    cpuByNode.set(node, sum({ user_us: 0, system_us: 0 }, difference(before.cpu, after.cpu), scale));
  }
  for (const [node, after] of to.cpuByLocalNode) {
    const before = from.cpuByLocalNode.get(node);
    if (before !== undefined) cpuByNode.set(node, difference(before, after));
  }
  const clientCpu = difference(from.clientCpu, to.clientCpu);
  // Nodes of other machines are not among the processes of this one.
  const measured_us = [...to.cpuByLocalNode.keys()].reduce(
    (sum, node) => sum + totalCpu_us(cpuByNode.get(node)),
    totalCpu_us(clientCpu),
  );
  const machine_us = from.machine_us === null || to.machine_us === null ? null : to.machine_us - from.machine_us;
  return {
    ms,
    clientCpu,
    cpuByNode,
    syncs,
    others_us: machine_us === null ? null : Math.max(0, machine_us - measured_us),
  };
}

/** Two times together. */
export function addUsage(a: ResourceUsage, b: ResourceUsage): ResourceUsage {
  return {
    ms: a.ms + b.ms,
    clientCpu: sum(a.clientCpu, b.clientCpu),
    cpuByNode: mergeMaps(a.cpuByNode, b.cpuByNode, sum),
    syncs: mergeMaps(a.syncs, b.syncs, (x, y) => x + y),
    others_us: a.others_us === null || b.others_us === null ? null : a.others_us + b.others_us,
  };
}

/** Elections that nodes have started from one mark to the other; those of a node that was started again meanwhile count from zero. */
export function countElections(from: UsageSample, to: UsageSample): number {
  let elections = 0;
  for (const [node, { elections: after, uptime_ms }] of to.countersByNode) {
    const before = from.countersByNode.get(node);
    elections += before !== undefined && before.uptime_ms < uptime_ms ? after - before.elections : after;
  }
  return elections;
}

function sampleLocalProcesses(pids: ReadonlyMap<string, number>): Omit<UsageSample, 'countersByNode'> {
  const cpuByLocalNode = readProcesses(pids, readProcessCpu);
  return { at_ms: performance.now(), clientCpu: readOwnCpu(), cpuByLocalNode, machine_us: readMachineCpu_us() };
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
  // Who does not answer is left out, as the figures then show.
  await Promise.all(connected.map(({ id }) => fetchNode(id).catch(() => {})));
  return counters;
}

/** What the rows of a node say. */
export function parseCounters(rows: readonly MetricRow[]): NodeCounters {
  const value = (metric: MetricName, suffix = '', mode?: string) =>
    rows
      .filter(([name, labels]) => name === `${METRIC_PREFIX}${metric}${suffix}` && labels['mode'] === mode)
      .reduce((sum, [, , value]) => sum + value, 0);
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

/** `a + factor * b`. */
function sum(a: CpuTime, b: CpuTime, factor = 1): CpuTime {
  return { user_us: a.user_us + factor * b.user_us, system_us: a.system_us + factor * b.system_us };
}

function difference(before: CpuTime, after: CpuTime): CpuTime {
  return sum(after, before, -1);
}

function mergeMaps<T>(a: ReadonlyMap<string, T>, b: ReadonlyMap<string, T>, add: (x: T, y: T) => T): Map<string, T> {
  const all = new Map(a);
  for (const [key, value] of b) {
    const before = all.get(key);
    all.set(key, before === undefined ? value : add(before, value));
  }
  return all;
}
