/** Checks that node/docs/metrics.md matches the metric registry. UPDATE=1 regenerates the table. */
import { expect } from 'chai';
import { METRIC_PREFIX, METRICS } from '../../../protocol/schema/metrics.js';
import { readGeneratedPage, replaceSection } from '../../support/docs/doc-pages.js';

function formatMetricsTable(): string {
  const rows = Object.entries(METRICS).map(([name, { kind, unit, labels, help }]) => {
    const named = labels.map((label) => `\`${label}\``).join(', ');
    const type = kind === 'limited' ? 'gauge with limit' : kind;
    return `| \`${METRIC_PREFIX}${name}\` | ${type} | ${unit || '-'} | ${named || '-'} | ${help} |`;
  });
  return ['| Name | Type | Unit | Labels | Description |', '|---|---|---|---|---|', ...rows].join('\n');
}

describe('node/docs/metrics.md', () => {
  it('lists exactly the metrics in the registry', () => {
    const page = readGeneratedPage('node/docs/metrics.md', 'metrics', formatMetricsTable());
    expect(page).to.equal(replaceSection(page, 'metrics', formatMetricsTable()));
    const named = [...page.matchAll(/^\| `concord_(\w+)`/gm)].map((match) => match[1]);
    expect(named).to.deep.equal(Object.keys(METRICS));
  });
});
