/** Runs one full-length seed of each basic workload. The other workloads have their own tests. */
import { expect } from 'chai';
import { omitStackTraces } from '../support/stack-traces.js';
import { isFeatureWorkload } from './features/feature-config.js';
import { WORKLOAD_NAMES, type WorkloadName } from './seed-config.js';
import { runSeed } from './seed-run.js';
import { runUntilReached } from './seed-search.js';

const BASIC_WORKLOADS = WORKLOAD_NAMES.filter((name) => !isFeatureWorkload(name) && name !== 'small-disks');
const DETERMINISM_WORKLOADS: readonly WorkloadName[] = ['queue', 'locks'];

describe('a full-length simulator seed', () => {
  omitStackTraces();

  for (const work of BASIC_WORKLOADS) {
    const checksDeterminism = DETERMINISM_WORKLOADS.includes(work);
    it(`holds all invariants${checksDeterminism ? ' and is deterministic' : ''} with the ${work} workload`, async () => {
      const run = await runUntilReached(work);
      if (checksDeterminism) expect(await runSeed(run.seed, work)).to.deep.equal(run);
    });
  }
});
