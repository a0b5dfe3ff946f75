/** node/docs/metrics.md lists the metrics as the catalogue has them. UPDATE=1 writes the list. */
import { expect } from 'chai';
import { METRIC_PREFIX, METRICS } from '../../protocol/metrics.js';
import { pageWith, withPart } from './page.js';

function list(): string {
  const rows = Object.entries(METRICS).map(([name, { kind, unit, labels, help }]) => {
    const named = labels.map((label) => `\`${label}\``).join(', ');
    const told = kind === 'limited' ? 'gauge with limit' : kind;
    return `| \`${METRIC_PREFIX}${name}\` | ${told} | ${unit || '-'} | ${named || '-'} | ${help} |`;
  });
  return ['| Name | Type | Unit | Labels | Description |', '|---|---|---|---|---|', ...rows].join('\n');
}

describe('node/docs/metrics.md', () => {
  it('lists exactly the metrics in the registry', () => {
    const page = pageWith('node/docs/metrics.md', 'metrics', list());
    expect(page).to.equal(withPart(page, 'metrics', list()));
    const named = [...page.matchAll(/^\| `concord_(\w+)`/gm)].map((match) => match[1]);
    expect(named).to.deep.equal(Object.keys(METRICS));
  });
});
