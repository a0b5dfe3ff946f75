/** Runs simulator seeds: real nodes and real clients under all the faults that they must survive. */
import { availableParallelism } from 'node:os';
import { expect } from 'chai';
import { omitStackTraces } from '../support/stack-traces.js';
import { FAILED_SEEDS } from './failed-seeds.js';
import type { FeatureName, WorkloadName } from './seed-config.js';
import { runSeeds, type SeedOutcome } from './seed-pool.js';
import { generateSeedConfig, runSeed } from './seed-run.js';

/** Timeout for all seeds on a busy machine, in ms. */
const TEST_TIMEOUT_MS = 3_600_000;

/**
 * A test fails if this many of its seeds, or a tenth of them if that is more, are inconclusive (too few client calls).
 */
const INCONCLUSIVE_SEEDS_LIMIT = 4;

/** The fastest seed of each workload, on 3 or 4 nodes. */
const FASTEST_SEED_BY_WORKLOAD: Readonly<Record<Exclude<WorkloadName, FeatureName>, number>> = {
  queue: 12,
  locks: 10,
  caches: 16,
  workers: 14,
  files: 21,
};
const DETERMINISM_WORKLOADS: readonly WorkloadName[] = ['queue', 'locks'];
const FIRST_SEEDS = Array.from({ length: 198 }, (_, i) => ({ seed: i + 1 }));

describe('simulator seeds', function () {
  this.timeout(TEST_TIMEOUT_MS);

  describe('one seed per workload', () => {
    omitStackTraces();

    for (const [work, seed] of Object.entries(FASTEST_SEED_BY_WORKLOAD) as [WorkloadName, number][]) {
      const checksDeterminism = DETERMINISM_WORKLOADS.includes(work);
      it(`holds all invariants${checksDeterminism ? ' and is deterministic' : ''} with the ${work} workload`, async () => {
        expect(generateSeedConfig(seed).workload).to.equal(work);
        const { trace, events, isInconclusive } = await runSeed(seed);
        expect(isInconclusive).to.equal(false);
        if (!checksDeterminism) return;
        const rerun = await runSeed(seed);
        expect(rerun.trace).to.deep.equal(trace);
        expect(rerun.events).to.equal(events);
      });
    }
  });

  for (const { title, seeds } of [
    { title: `${FIRST_SEEDS.length} seeds`, seeds: FIRST_SEEDS },
    { title: 'all seeds that have ever failed', seeds: FAILED_SEEDS },
  ])
    it(`holds all invariants in ${title}`, async () => {
      const outcomes: SeedOutcome[] = [];
      await runSeeds({
        seeds,
        jobs: availableParallelism(),
        isBackground: true,
        onOutcome: (outcome) => outcomes.push(outcome),
      });
      expect(outcomes.map(({ broken }) => broken?.story).filter((story) => story !== undefined)).to.deep.equal([]);
      expect(outcomes).to.have.length(seeds.length);
      const inconclusiveCount = outcomes.filter((outcome) => outcome.void).length;
      expect(inconclusiveCount, 'inconclusive seeds').to.be.below(
        Math.max(INCONCLUSIVE_SEEDS_LIMIT, seeds.length / 10),
      );
    });
});
