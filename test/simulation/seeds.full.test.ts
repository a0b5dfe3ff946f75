/** Runs simulator seeds: real nodes and real clients under all the faults that they must survive. */
import { availableParallelism } from 'node:os';
import { expect } from 'chai';
import { CLUSTER_FAULTS } from './cluster-faults.js';
import { FAILED_SEEDS } from './failed-seeds.js';
import { runSeeds, type SeedOutcome, type SeedRequest } from './seed-pool.js';

/** Timeout for all seeds on a busy machine, in ms. */
const TEST_TIMEOUT_MS = 3_600_000;

/** Seeds with many of the faults that `FAILED_SEEDS` rarely or never inject: zone faults, corruption and clock skew. */
const RARE_FAULT_SEEDS = [30, 99, 187].map((seed) => ({ seed }));

describe('simulator seeds', function () {
  this.timeout(TEST_TIMEOUT_MS);
  const allOutcomes: SeedOutcome[] = [];
  const findOutcome = ({ seed, work }: SeedRequest) =>
    allOutcomes.find((outcome) => outcome.seed === seed && outcome.work === work);

  // One pool runs both lists, because the first seeds of a new thread are slow until V8 has optimized the code.
  before(() =>
    runSeeds({
      seeds: [...RARE_FAULT_SEEDS, ...FAILED_SEEDS],
      jobs: availableParallelism(),
      isBackground: true,
      onOutcome: (outcome) => allOutcomes.push(outcome),
    }),
  );

  for (const { title, seeds } of [
    { title: 'the seeds with rare faults', seeds: RARE_FAULT_SEEDS },
    { title: 'all seeds that have ever failed', seeds: FAILED_SEEDS },
  ])
    it(`holds all invariants in ${title}`, () => {
      const outcomes = seeds.flatMap((seed) => findOutcome(seed) ?? []);
      expect(outcomes.map(({ broken }) => broken?.story).filter((story) => story !== undefined)).to.deep.equal([]);
      expect(outcomes).to.have.length(seeds.length);
      const inconclusiveCount = outcomes.filter((outcome) => outcome.void).length;
      expect(inconclusiveCount, 'seeds with too few client calls').to.be.below(seeds.length / 10);
    });

  it('injects every kind of fault in at least one seed', () => {
    const missing = Object.keys(CLUSTER_FAULTS).filter((name) => !allOutcomes.some(({ faults }) => faults.has(name)));
    expect(missing, 'add a seed with these faults to RARE_FAULT_SEEDS').to.deep.equal([]);
  });
});
