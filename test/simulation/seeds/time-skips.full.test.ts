/** Runs seeds in which the cluster skips time while the seed's other faults continue. */
import { runUntilReached } from './seed-search.js';

describe('simulator seeds with time skips', () => {
  for (const workload of ['locks', 'leases', 'caches', 'workers'] as const)
    it(`hold all invariants with the ${workload} workload`, async () => {
      const schedule = Array(4).fill('time skipped');
      await runUntilReached(workload, { length: 'short', schedule, events: ['time skip completed'] });
    });
});
