/** Metrics as Prometheus reads them: its text format, version 0.0.4. */
import { METRIC_PREFIX, METRICS, type MetricName, type MetricRow } from '../../protocol/metrics.js';
import type { Series } from './metrics.js';

export const CONTENT_TYPE = 'text/plain; version=0.0.4; charset=utf-8';

/** All values as they are when their part is asked for, one metric a part; but for those that go by names of users. */
export function* exposition(series: readonly Series[]): Generator<string> {
  // All lines of a name have to stand together, whatever was added between them.
  const byName = new Map<MetricName, Series[]>();
  for (const one of series) {
    if (one.isPrivate) continue;
    const others = byName.get(one.name);
    if (others === undefined) byName.set(one.name, [one]);
    else others.push(one);
  }
  for (const [name, some] of byName) {
    const { kind, help } = METRICS[name];
    const own = METRIC_PREFIX + name;
    const rows = some.flatMap((one) => (one.buckets ?? one.rows)());
    if (kind !== 'limited') yield family(own, kind, help, rows);
    else {
      const isValue = ([rowName]: MetricRow) => rowName === own;
      yield family(own, 'gauge', help, rows.filter(isValue));
      const limits = rows.filter((row) => !isValue(row));
      yield family(`${own}_limit`, 'gauge', `Limit of ${own}.`, limits);
    }
  }
}

function family(name: string, kind: string, help: string, rows: readonly MetricRow[]): string {
  let text = `# HELP ${name} ${escaped(help)}\n# TYPE ${name} ${kind}\n`;
  for (const [rowName, labels, value] of rows) {
    const pairs = Object.entries(labels).map(([label, is]) => `${label}="${escaped(is).replaceAll('"', '\\"')}"`);
    text += `${rowName}${pairs.length === 0 ? '' : `{${pairs.join(',')}}`} ${numberText(value)}\n`;
  }
  return text;
}

function escaped(text: string): string {
  return text.replaceAll('\\', '\\\\').replaceAll('\n', '\\n');
}

function numberText(value: number): string {
  return String(value).replace('Infinity', 'Inf');
}
