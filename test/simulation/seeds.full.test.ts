/** Runs simulator seeds: real nodes and real clients under all the faults that they must survive. */
import { expect } from 'chai';
import { CLUSTER_FAULTS } from './cluster-faults.js';
import { FAILED_SEEDS } from './failed-seeds.js';
import { runSeeds, type SeedOutcome, type SeedRequest } from './seed-pool.js';
import { generateSeedConfig } from './seed-run.js';
import { DISCARD_FAULTS } from './storage-faults.js';

/** Timeout for all seeds on a busy machine, in ms. */
const TEST_TIMEOUT_MS = 3_600_000;

/** Seeds with many of the faults that `FAILED_SEEDS` rarely or never inject: zone faults, corruption and clock skew. */
const RARE_FAULT_SEEDS = [30, 99, 187].map((seed) => ({ seed }));

/** `small-disks.full.test.ts` covers the faults that only its workload has. */
const FAULT_NAMES = Object.keys(CLUSTER_FAULTS).filter((name) => !(name in DISCARD_FAULTS));

const findMissingFaults = (outcomes: readonly SeedOutcome[]) =>
  FAULT_NAMES.filter((name) => !outcomes.some((outcome) => !outcome.void && outcome.faults.has(name)));

/** Yields the seed that injects the missing faults most often, until `outcomes` lacks no kind of fault. */
function* coverAllFaults(outcomes: readonly SeedOutcome[]): Generator<SeedRequest> {
  const candidates: SeedRequest[] = [...RARE_FAULT_SEEDS, ...FAILED_SEEDS];
  for (;;) {
    const missing = findMissingFaults(outcomes);
    const rates = candidates.map(({ seed, work }) => {
      const { faults, faultInterval_ms } = generateSeedConfig(seed, work);
      return faults.filter((name) => missing.includes(name)).length / (faults.length || 1) / faultInterval_ms;
    });
    const best = Math.max(0, ...rates);
    if (best === 0) return;
    yield* candidates.splice(rates.indexOf(best), 1);
  }
}

describe('simulator seeds', function () {
  this.timeout(TEST_TIMEOUT_MS);
  const outcomes: SeedOutcome[] = [];

  // With several threads, the choice of seeds would depend on which thread finishes first.
  before(() =>
    runSeeds({
      seeds: coverAllFaults(outcomes),
      jobs: 1,
      isBackground: true,
      onOutcome: (outcome) => outcomes.push(outcome),
    }),
  );

  it('hold all invariants', () => {
    expect(outcomes.flatMap(({ broken }) => broken?.story ?? [])).to.deep.equal([]);
  });

  it('inject every kind of fault in a run with enough client calls', () => {
    expect(findMissingFaults(outcomes), 'add a seed with these faults to RARE_FAULT_SEEDS').to.deep.equal([]);
  });
});
