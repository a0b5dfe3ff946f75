/** Runs one full-length seed of each basic workload. The other workloads have their own tests. */
import { expect } from 'chai';
import { omitStackTraces } from '../support/stack-traces.js';
import { runPinnedSeeds } from './pinned-seeds.js';
import type { FeatureName, WorkloadName } from './seed-config.js';
import { generateSeedConfig, runSeed } from './seed-run.js';

/** Timeout for two runs of a seed on a busy machine, in ms. */
const TEST_TIMEOUT_MS = 600_000;

/** A fast seed of each workload, on 3 or 4 nodes. */
const SEED_BY_WORKLOAD: Readonly<Record<Exclude<WorkloadName, FeatureName | 'small-disks'>, number>> = {
  queue: 12,
  locks: 4,
  caches: 16,
  workers: 14,
  files: 21,
};
const DETERMINISM_WORKLOADS: readonly WorkloadName[] = ['queue', 'locks'];

describe('a full-length simulator seed', function () {
  this.timeout(TEST_TIMEOUT_MS);
  omitStackTraces();

  for (const [work, seed] of Object.entries(SEED_BY_WORKLOAD) as [WorkloadName, number][]) {
    const checksDeterminism = DETERMINISM_WORKLOADS.includes(work);
    it(`holds all invariants${checksDeterminism ? ' and is deterministic' : ''} with the ${work} workload`, async () => {
      expect(generateSeedConfig(seed).workload).to.equal(work);
      const { runs } = await runPinnedSeeds(work, [seed]);
      if (checksDeterminism) expect([await runSeed(seed)]).to.deep.equal(runs);
    });
  }
});
