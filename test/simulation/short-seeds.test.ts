/**
 * Runs one short seed of each basic workload and of `jobs`: real nodes and real clients, with a few seconds of faults.
 * `features/seeds.full.test.ts` runs every feature workload at full length.
 * To reproduce a failure, run `npm run simulate -- --seed <seed> --work <workload> --short --trace`.
 */
import { expect } from 'chai';
import { omitStackTraces } from '../support/stack-traces.js';
import type { WorkloadName } from './seed-config.js';
import { runSeed } from './seed-run.js';

/** Seeds with a small cluster, which is fast to simulate. */
const SEED_BY_WORKLOAD: Readonly<Partial<Record<WorkloadName, number>>> = {
  queue: 12,
  locks: 10,
  caches: 16,
  workers: 14,
  files: 21,
  jobs: 8,
};

describe('a short simulator seed', () => {
  omitStackTraces();

  for (const [workload, seed] of Object.entries(SEED_BY_WORKLOAD) as [WorkloadName, number][])
    it(`holds all invariants with the ${workload} workload`, async () => {
      const { isInconclusive } = await runSeed(seed, workload, { length: 'short' });
      expect(isInconclusive, 'too few calls succeeded').to.equal(false);
    });
});
