/** Checks the simulation results and the number of mutations in test/README.md. UPDATE=1 rewrites the results. */
import { expect } from 'chai';
import { MUTATIONS } from '../mutations/mistakes.js';
import { readRecordedTotals } from '../simulation/ledger.js';
import { FAULT_LABELS } from './fault-labels.js';
import { pageWith, withPart } from './page.js';

/** Faults in a row of the table. */
const COLUMNS = 2;

const number = (value: number) => value.toLocaleString('en');

function proof(): string {
  const totals = readRecordedTotals();
  const summary = [
    `- Seeds: ${number(totals.seeds)}, of which ${number(totals.void)} were inconclusive and ${totals.failed.length} failed.`,
    `- Simulated time in the seeds that passed: ${totals.simulated_hours.toFixed(1)} hours.`,
    `- Commands checked: ${number(totals.commands)}, of which ${number(totals.succeeded)} succeeded.`,
  ];
  const cells = Object.entries(totals.faults)
    .map(([name, times]) => `${FAULT_LABELS[name] ?? name} | ${number(times)}`)
    .sort();
  while (cells.length % COLUMNS !== 0) cells.push(' | ');
  const rows = cells.flatMap((_, i) => (i % COLUMNS === 0 ? [`| ${cells.slice(i, i + COLUMNS).join(' | ')} |`] : []));
  const head = ['| Fault or event | Count '.repeat(COLUMNS), '|---|---'.repeat(COLUMNS)].map((line) => `${line}|`);
  return [...summary, '', ...head, ...rows].join('\n');
}

describe('test/README.md', () => {
  it('reports the simulation results in the recorded run history', () => {
    const page = pageWith('test/README.md', 'proof', proof());
    expect(page).to.equal(withPart(page, 'proof', proof()));
  });

  it('states the current number of mutations', () => {
    expect(pageWith('test/README.md', 'proof', proof())).to.include(`injects ${MUTATIONS.length} known bugs`);
  });
});
