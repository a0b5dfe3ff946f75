/** Runs one short, cheap seed of each workload, with the workload's scheduled faults. */
import { omitStackTraces } from '../../support/stack-traces.js';
import { WORKLOAD_NAMES } from './seed-config.js';
import { isCheap, runUntilReached } from './seed-search.js';

describe('a simulator seed that kills a node and cuts a link', () => {
  omitStackTraces();

  // The workloads `web-cache`, `file-safety` and `slow-nodes` have their own tests.
  for (const workload of WORKLOAD_NAMES.filter((name) => !['web-cache', 'file-safety', 'slow-nodes'].includes(name)))
    it(`holds all invariants with the ${workload} workload`, async () => {
      await runUntilReached(workload, {
        accepts: (config) => isCheap(config) && config.shards === 1 && config.body_bytes < 3000,
        length: 'short',
        events: ['kill -9', 'isolation'],
      });
    });
});
