/** Reads the counters and sizes that the `overload` workload bounds. */
import type { MetricName } from '../../../../protocol/schema/metrics.js';
import { InvariantViolation } from '../../checkers/invariant-violation.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';

/** The only shard of the workload. */
export const SHARD = 's0';

/** Returns a metric's sum over all its labels, for each running node. */
export function readByNode(cluster: SimulatedCluster, name: MetricName): number[] {
  return cluster.ids
    .filter((id) => cluster.isUp(id))
    .map((id) =>
      cluster
        .node(id)
        .metrics.series.filter((series) => series.name === name)
        .flatMap((series) => series.rows())
        .reduce((total, [row, , value]) => (row.endsWith(name) ? total + value : total), 0),
    );
}

export type Counters = ReturnType<typeof readCounters>;

export function readCounters(cluster: SimulatedCluster) {
  // Each replica counts every job.
  const highest = (name: MetricName) => Math.max(...readByNode(cluster, name));
  const total = (name: MetricName) => readByNode(cluster, name).reduce((sum, value) => sum + value, 0);
  return {
    at: cluster.time.now(),
    term: Math.max(...cluster.ids.map((id) => cluster.replica(id, SHARD)?.raft.term ?? 0)),
    stored: highest('queue_produced_total'),
    redeliveries: highest('queue_redeliveries_total'),
    completed: highest('queue_acknowledged_total'),
    uploadedBytes: total('client_received_bytes_total'),
    replicatedBytes: total('member_sent_bytes_total'),
  };
}

/** Writes the figure to the trace, so that a passing seed shows its margin. @throws InvariantViolation */
export function checkAtMost(cluster: SimulatedCluster, description: string, value: number, max: number): void {
  const text = `${description}: ${Number(value.toFixed(2))} (maximum: ${Number(max.toFixed(2))})`;
  if (!(value <= max)) throw new InvariantViolation(`Overload: ${text}`);
  cluster.note(`overload: ${text}`);
}
