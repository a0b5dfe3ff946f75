/** Formats a metric in the Prometheus text exposition format, version 0.0.4. */
import type { Histogram } from '../util/histogram.js';
import type { MetricRow } from './metrics.js';
import type { MetricDeclaration, MetricKind } from './primitives/metric.js';

export const METRICS_CONTENT_TYPE = 'text/plain; version=0.0.4; charset=utf-8';

/** `name` includes the prefix. `rows` must be all rows of the metric, because the format requires them to be adjacent. */
export function formatMetric(
  name: string,
  { kind, help }: MetricDeclaration<MetricKind, string>,
  rows: readonly MetricRow[],
): string {
  if (kind !== 'limited') return formatFamily(name, kind, help, rows);
  const values = rows.filter(([rowName]) => rowName === name);
  const limits = rows.filter(([rowName]) => rowName !== name);
  return (
    formatFamily(name, 'gauge', help, values) + formatFamily(`${name}_limit`, 'gauge', `Limit of ${name}.`, limits)
  );
}

/** Returns the `_bucket`, `_sum` and `_count` rows of a histogram. `name` includes the prefix. */
export function histogramRows(name: string, labels: MetricRow[1], histogram: Histogram): MetricRow[] {
  return [
    ...histogram
      .buckets()
      .map(([bound, count]): MetricRow => [`${name}_bucket`, { ...labels, le: formatBound(bound) }, count]),
    [`${name}_sum`, labels, histogram.sum],
    [`${name}_count`, labels, histogram.count],
  ];
}

const formatBound = (bound: number) => (bound === Number.POSITIVE_INFINITY ? '+Inf' : String(bound));

function formatFamily(name: string, kind: string, help: string, rows: readonly MetricRow[]): string {
  let text = `# HELP ${name} ${escapeText(help)}\n# TYPE ${name} ${kind}\n`;
  for (const [rowName, labels, value] of rows) {
    const pairs = Object.entries(labels).map(
      ([label, labelValue]) => `${label}="${escapeText(labelValue).replaceAll('"', '\\"')}"`,
    );
    text += `${rowName}${pairs.length === 0 ? '' : `{${pairs.join(',')}}`} ${formatNumber(value)}\n`;
  }
  return text;
}

function escapeText(text: string): string {
  return text.replaceAll('\\', '\\\\').replaceAll('\n', '\\n');
}

function formatNumber(value: number): string {
  return String(value).replace('Infinity', 'Inf');
}
