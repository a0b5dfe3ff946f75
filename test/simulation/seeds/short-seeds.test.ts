/**
 * Runs one short seed of two workloads: real nodes and real clients, with a few seconds of faults.
 * `workloads.ci.test.ts` runs one of every workload.
 */
import { omitStackTraces } from '../../support/stack-traces.js';
import { runUntilReached } from './seed-search.js';

describe('a short simulator seed', () => {
  omitStackTraces();

  for (const workload of ['queue', 'caches'] as const)
    it(`holds all invariants with the ${workload} workload`, async () => {
      await runUntilReached(workload, { length: 'short' });
    });
});
