/** Checks the simulation results and the number of mutations in test/README.md. UPDATE=1 rewrites the results. */
import { expect } from 'chai';
import { MUTATIONS } from '../../mutations/all-mutations.js';
import { currentRelease, lastSimulatedRelease, readRecordedTotals } from '../../simulation/run-history.js';
import { readGeneratedPage, replaceSection } from '../../support/docs/doc-pages.js';

const formatNumber = (value: number) => value.toLocaleString('en');

function formatSimulationResults(): string {
  const release = lastSimulatedRelease();
  const totals = readRecordedTotals(release);
  return [
    ...(release === currentRelease() ? [] : [`- Release ${currentRelease()} has no recorded seeds yet.`]),
    `- Seeds of release ${release}: ${formatNumber(totals.seeds)}, of which ${formatNumber(totals.void)} were inconclusive and ${totals.failed.length} failed.`,
    `- Simulated time in the seeds that passed: ${totals.simulated_hours.toFixed(1)} hours.`,
    `- Commands checked: ${formatNumber(totals.commands)}, of which ${formatNumber(totals.succeeded)} succeeded.`,
  ].join('\n');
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
