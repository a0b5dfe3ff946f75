/** Tests that the Prometheus alerts and Grafana panels in configs/ use only existing metrics and labels. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { parse } from 'yaml';
import { METRICS } from '../../../protocol/schema/metrics.js';
import { projectRoot } from '../../mutations/project-files.js';

interface AlertRule {
  readonly alert: string;
  readonly expr: string;
  readonly annotations: { readonly summary: string; readonly description: string };
}

interface GrafanaPanel {
  readonly title: string;
  readonly targets?: readonly { readonly expr: string }[];
}

/** Labels that Prometheus adds when it scrapes a target. */
const TARGET_LABELS = ['job', 'cluster', 'node', 'instance'];

const readConfig = (path: string) => readFileSync(join(projectRoot(), 'configs', path), 'utf8');

/** Returns an error for each unknown metric or label in a PromQL query. */
function findQueryErrors(query: string): string[] {
  const errors: string[] = [];
  for (const [, name = '', braces = ''] of query.matchAll(/\bconcord_([a-z_]+)(?:\{([^}]*)\})?/g)) {
    const [metric, suffix] = name in METRICS ? [name, ''] : name.split(/_(?=(?:bucket|sum|count|limit)$)/);
    const definition = Object.entries(METRICS).find(([known]) => known === metric)?.[1];
    const suffixes = { histogram: ['bucket', 'sum', 'count'], summary: ['', 'sum', 'count'], limited: ['', 'limit'] };
    const allowed: readonly string[] = suffixes[definition?.kind as keyof typeof suffixes] ?? [''];
    if (definition === undefined || !allowed.includes(suffix ?? '')) errors.push(`no metric concord_${name}`);
    for (const [, label = ''] of braces.matchAll(/([a-z_]+)\s*[=!]/g))
      if (![...TARGET_LABELS, ...(definition?.labels ?? [])].includes(label))
        errors.push(`concord_${name} has no ${label}`);
  }
  // Also check the metric names that a regular expression excludes.
  for (const [, names = ''] of query.matchAll(/concord_\(([a-z_|]+)\)/g))
    for (const name of names.split('|')) if (!(name in METRICS)) errors.push(`no metric concord_${name} to exclude`);
  return errors;
}

describe('Prometheus alerts and Grafana dashboard', () => {
  const { groups } = parse(readConfig('prometheus/alerts.yml')) as { groups: { rules: AlertRule[] }[] };
  const { panels } = JSON.parse(readConfig('grafana/concord.json')) as { panels: GrafanaPanel[] };

  it('detects unknown metrics and labels in a query', () => {
    expect(findQueryErrors('sum(concord_read_seconds_bucket{job="x", group="c"})')).to.deep.equal([]);
    expect(findQueryErrors('concord_leaders + concord_read_seconds')).to.have.length(2);
    expect(findQueryErrors('concord_leads{queue="a"}')).to.deep.equal(['concord_leads has no queue']);
    expect(findQueryErrors('{__name__!~"concord_(log_runs|log_walks)"}')).to.deep.equal([
      'no metric concord_log_walks to exclude',
    ]);
  });

  it('uses valid metrics in every alert, and gives each alert a summary and a description', () => {
    for (const { alert, expr, annotations } of groups.flatMap(({ rules }) => rules)) {
      expect(findQueryErrors(expr), alert).to.deep.equal([]);
      expect(annotations.summary, alert).to.be.a('string');
      expect(annotations.description, alert).to.match(/\.$/);
    }
  });

  it('uses valid metrics in every panel, and lists the dashboard sections in the expected order', () => {
    for (const { title, targets = [] } of panels)
      for (const { expr } of targets) expect(findQueryErrors(expr), title).to.deep.equal([]);
    const sections = panels.filter(({ targets }) => targets === undefined).map(({ title }) => title);
    expect(sections).to.deep.equal(['Health', 'Latency', 'Bottlenecks', 'Capacity', 'Queues']);
  });
});
