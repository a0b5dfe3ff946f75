/** Formats metrics in the Prometheus text exposition format, version 0.0.4. */
import { METRIC_PREFIX, METRICS, type MetricName, type MetricRow } from '../../protocol/schema/metrics.js';
import type { MetricSeries } from './metrics.js';

export const CONTENT_TYPE = 'text/plain; version=0.0.4; charset=utf-8';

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
    const { kind, help } = METRICS[name];
    const fullName = METRIC_PREFIX + name;
    const rows = familySeries.flatMap((item) => (item.buckets ?? item.rows)());
    if (kind !== 'limited') yield formatFamily(fullName, kind, help, rows);
    else {
      const isValue = ([rowName]: MetricRow) => rowName === fullName;
      yield formatFamily(fullName, 'gauge', help, rows.filter(isValue));
      const limits = rows.filter((row) => !isValue(row));
      yield formatFamily(`${fullName}_limit`, 'gauge', `Limit of ${fullName}.`, limits);
    }
  }
}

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
