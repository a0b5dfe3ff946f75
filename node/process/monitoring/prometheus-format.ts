/** Formats a node's metrics for Prometheus. */
import { formatMetric } from '../../../protocol/schema/metric-text.js';
import { METRIC_PREFIX, METRICS, type MetricName } from '../../../protocol/schema/metrics.js';
import type { MetricSeries } from './metrics.js';

/** Lazily yields the text of one metric family at a time. Omits series whose labels contain user-chosen names. */
export function* formatPrometheus(series: readonly MetricSeries[]): Generator<string> {
  // The format requires all lines of a metric to be adjacent, regardless of the order of registration.
  const byName = new Map<MetricName, MetricSeries[]>();
  for (const item of series) {
    if (item.isPrivate) continue;
    const sameName = byName.get(item.name);
    if (sameName === undefined) byName.set(item.name, [item]);
    else sameName.push(item);
  }
  for (const [name, familySeries] of byName) {
    const rows = familySeries.flatMap((item) => (item.buckets ?? item.rows)());
    yield formatMetric(METRIC_PREFIX + name, METRICS[name], rows);
  }
}
