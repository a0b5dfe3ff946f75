/** Runs seeds in which election timeouts are forced while the seed's other faults continue. */
import { runUntilReached } from './seed-search.js';

describe('simulator seeds with forced election timeouts', () => {
  for (const workload of ['locks', 'workers'] as const)
    it(`hold all invariants with the ${workload} workload`, async () => {
      const schedule = Array(8).fill('election timeout forced');
      await runUntilReached(workload, { length: 'short', schedule, events: ['pre-vote forced'] });
    });
});
