/** Runs one full-length seed of each basic workload. The other workloads have their own tests. */
import { expect } from 'chai';
import { omitStackTraces } from '../../support/stack-traces.js';
import { isFeatureWorkload } from '../workloads/features/feature-config.js';
import { type SeedConfig, WORKLOAD_NAMES, type WorkloadName } from './seed-config.js';
import { runSeed } from './seed-run.js';
import { isCheap, runUntilReached } from './seed-search.js';

const BASIC_WORKLOADS = WORKLOAD_NAMES.filter(
  (name) =>
    !isFeatureWorkload(name) &&
    !['small-disks', 'overload', 'web-cache', 'file-safety', 'slow-nodes', 'power-cuts'].includes(name),
);
const DETERMINISM_WORKLOADS: readonly WorkloadName[] = ['queue', 'locks'];
/** The conditions that cheap seeds lack: dense faults with colliding elections, and a slow network. */
const FILTER_BY_WORKLOAD: Readonly<Partial<Record<WorkloadName, (config: SeedConfig) => boolean>>> = {
  queue: (config) =>
    config.faultInterval_ms === 700 &&
    config.raft.election_ms === 150 &&
    isCheap({ ...config, faultInterval_ms: 1500, raft: {} }),
  locks: (config) =>
    config.networkDelay_ms.spread === 20 && isCheap({ ...config, networkDelay_ms: { min: 0, spread: 0 } }),
};

describe('a full-length simulator seed', () => {
  omitStackTraces();

  for (const work of BASIC_WORKLOADS) {
    const checksDeterminism = DETERMINISM_WORKLOADS.includes(work);
    it(`holds all invariants${checksDeterminism ? ' and is deterministic' : ''} with the ${work} workload`, async () => {
      const run = await runUntilReached(work, { accepts: FILTER_BY_WORKLOAD[work] ?? isCheap });
      if (checksDeterminism) expect(await runSeed(run.seed, work)).to.deep.equal(run);
    });
  }
});
