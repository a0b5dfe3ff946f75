/** Checks the simulation results and the number of mutations in test/README.md. UPDATE=1 rewrites the results. */
import { expect } from 'chai';
import { MUTATIONS } from '../../mutations/all-mutations.js';
import { FAULT_LABELS } from '../../simulation/fault-labels.js';
import { currentRelease, readRecordedTotals } from '../../simulation/run-history.js';
import { readGeneratedPage, replaceSection } from '../../support/docs/doc-pages.js';

/** Number of faults per row of the generated table. */
const FAULTS_PER_ROW = 2;

const formatNumber = (value: number) => value.toLocaleString('en');

function formatSimulationResults(): string {
  const totals = readRecordedTotals();
  const summary = [
    `- Seeds of release ${currentRelease()}: ${formatNumber(totals.seeds)}, of which ${formatNumber(totals.void)} were inconclusive and ${totals.failed.length} failed.`,
    `- Simulated time in the seeds that passed: ${totals.simulated_hours.toFixed(1)} hours.`,
    `- Commands checked: ${formatNumber(totals.commands)}, of which ${formatNumber(totals.succeeded)} succeeded.`,
  ];
  const cells = Object.entries(totals.faults)
    // Feature workloads also count how often each of their checks ran.
    .filter(([name]) => !name.startsWith('checked: '))
    .map(([name, times]) => `${FAULT_LABELS[name] ?? name} | ${formatNumber(times)}`)
    .sort();
  while (cells.length % FAULTS_PER_ROW !== 0) cells.push(' | ');
  const rows = cells.flatMap((_, i) =>
    i % FAULTS_PER_ROW === 0 ? [`| ${cells.slice(i, i + FAULTS_PER_ROW).join(' | ')} |`] : [],
  );
  const header = ['| Fault or event | Count '.repeat(FAULTS_PER_ROW), '|---|---'.repeat(FAULTS_PER_ROW)].map(
    (line) => `${line}|`,
  );
  return [...summary, '', ...header, ...rows].join('\n');
}

describe('test/README.md', () => {
  it('reports the simulation results in the recorded run history', () => {
    const page = readGeneratedPage('test/README.md', 'proof', formatSimulationResults());
    expect(page).to.equal(replaceSection(page, 'proof', formatSimulationResults()));
  });

  it('states the current number of mutations', () => {
    expect(readGeneratedPage('test/README.md', 'proof', formatSimulationResults())).to.include(
      `injects ${MUTATIONS.length} known bugs`,
    );
  });
});
