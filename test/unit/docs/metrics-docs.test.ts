/** Checks that the manual lists the declared metrics of nodes and gateways. UPDATE=1 regenerates the tables. */
import { expect } from 'chai';
import { METRIC_PREFIX, METRICS } from '../../../protocol/schema/metrics.js';
import type { MetricDeclaration, MetricKind } from '../../../protocol/schema/primitives/metric.js';
import { GATEWAY_METRIC_PREFIX, GATEWAY_METRICS } from '../../../tui/gateway/metrics.js';
import { readGeneratedPage, replaceSection } from '../../support/docs/doc-pages.js';

function formatMetricsTable(prefix: string, metrics: Record<string, MetricDeclaration<MetricKind, string>>): string {
  const rows = Object.entries(metrics).map(([name, { kind, unit, labels, help }]) => {
    const named = labels.map((label) => `\`${label}\``).join(', ');
    const type = kind === 'limited' ? 'gauge with limit' : kind;
    return `| \`${prefix}${name}\` | ${type} | ${unit || '-'} | ${named || '-'} | ${help} |`;
  });
  return ['| Name | Type | Unit | Labels | Description |', '|---|---|---|---|---|', ...rows].join('\n');
}

describe('node/docs/metrics.md', () => {
  it('lists exactly the metrics in the registry', () => {
    const table = formatMetricsTable(METRIC_PREFIX, METRICS);
    const page = readGeneratedPage('node/docs/metrics.md', 'metrics', table);
    expect(page).to.equal(replaceSection(page, 'metrics', table));
    const named = [...page.matchAll(/^\| `concord_(\w+)`/gm)].map((match) => match[1]);
    expect(named).to.deep.equal(Object.keys(METRICS));
  });
});

describe('tui/docs/gateway/monitoring.md', () => {
  it("lists exactly the gateway's metrics", () => {
    const table = formatMetricsTable(GATEWAY_METRIC_PREFIX, GATEWAY_METRICS);
    const page = readGeneratedPage('tui/docs/gateway/monitoring.md', 'metrics', table);
    expect(page).to.equal(replaceSection(page, 'metrics', table));
  });
});
