/**
 * Runs one short seed of each basic workload and of `jobs`: real nodes and real clients, with a few seconds of faults.
 * `features/seeds.full.test.ts` runs every feature workload at full length.
 */
import { omitStackTraces } from '../support/stack-traces.js';
import { runUntilReached } from './seed-search.js';

describe('a short simulator seed', () => {
  omitStackTraces();

  for (const workload of ['queue', 'locks', 'caches', 'workers', 'files', 'jobs'] as const)
    it(`holds all invariants with the ${workload} workload`, async () => {
      await runUntilReached(workload, { length: 'short' });
    });
});
