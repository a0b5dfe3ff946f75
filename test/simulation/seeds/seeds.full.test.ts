/** Runs simulator seeds: real nodes and real clients under all the faults that they must survive. */

import { expect } from 'chai';
import { SKIP_FAULTS } from '../faults/clock-faults.js';
import { CLUSTER_FAULTS, type FaultName } from '../faults/cluster-faults.js';
import { ELECTION_FAULTS } from '../faults/election-faults.js';
import { SLOW_NODE_FAULTS } from '../faults/slow-node-faults.js';
import { DISCARD_FAULTS } from '../faults/storage-faults.js';
import { UPGRADE_FAULTS } from '../faults/upgrade-faults.js';
import { runSeeds, type SeedOutcome, type SeedRequest } from './seed-pool.js';
import { generateSeedConfig } from './seed-run.js';
import { isResponsive } from './seed-search.js';

const CANDIDATE_SEEDS = 3000;
const RUNS_MAX = 30;
const SCHEDULED_FAULTS_MAX = 12;

/** The tests of `small-disks`, `web-cache`, `slow-nodes`, time skips and forced timeouts cover the faults that only they have. */
const FAULT_NAMES = Object.keys(CLUSTER_FAULTS).filter(
  (name) =>
    ![DISCARD_FAULTS, UPGRADE_FAULTS, SLOW_NODE_FAULTS, SKIP_FAULTS, ELECTION_FAULTS].some((faults) => name in faults),
) as FaultName[];

const findMissingFaults = (outcomes: readonly SeedOutcome[]) =>
  FAULT_NAMES.filter((name) => !outcomes.some((outcome) => !outcome.void && outcome.faults.has(name)));

/** Schedules missing faults in the seed whose configuration permits the most of them, until `outcomes` lacks none. */
function* coverAllFaults(outcomes: readonly SeedOutcome[]): Generator<SeedRequest> {
  const candidates = Array.from({ length: CANDIDATE_SEEDS }, (_, i) => ({
    seed: i + 1,
    ...generateSeedConfig(i + 1),
  })).filter((config) => isResponsive(config) && config.nodeIds.length >= 3);
  while (outcomes.length < RUNS_MAX && outcomes.every(({ broken }) => broken === null)) {
    const missing = findMissingFaults(outcomes);
    const [best] = candidates
      .filter(({ seed }) => outcomes.every((outcome) => outcome.seed !== seed))
      .map(({ seed, faults }) => ({ seed, permitted: missing.filter((name) => faults.includes(name)) }))
      .sort((a, b) => b.permitted.length - a.permitted.length);
    if (best === undefined || best.permitted.length === 0) return;
    // The last faults of the registry need the rarest configurations.
    yield { seed: best.seed, schedule: best.permitted.slice(-SCHEDULED_FAULTS_MAX) };
  }
}

describe('simulator seeds', () => {
  it('hold all invariants under every kind of fault, in runs with enough client calls', async () => {
    const outcomes: SeedOutcome[] = [];
    // With several threads, the choice of seeds would depend on which thread finishes first.
    await runSeeds({
      seeds: coverAllFaults(outcomes),
      jobs: 1,
      onOutcome: (outcome) => outcomes.push(outcome),
    });
    for (const { broken } of outcomes) if (broken !== null) expect.fail(broken.story);
    expect(findMissingFaults(outcomes), 'faults that no conclusive run injected').to.deep.equal([]);
  });
});
