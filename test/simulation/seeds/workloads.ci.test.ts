/** Runs one short, cheap seed of each workload, with the workload's scheduled faults. */
import { omitStackTraces } from '../../support/stack-traces.js';
import { WORKLOAD_NAMES } from './seed-config.js';
import { isCheap, runUntilReached } from './seed-search.js';

const WORKLOADS_WITH_OWN_TESTS = ['web-cache', 'file-safety', 'slow-nodes', 'power-cuts'];

describe('a simulator seed that kills a node and cuts a link', () => {
  omitStackTraces();

  for (const workload of WORKLOAD_NAMES.filter((name) => !WORKLOADS_WITH_OWN_TESTS.includes(name)))
    it(`holds all invariants with the ${workload} workload`, async () => {
      await runUntilReached(workload, {
        accepts: (config) => isCheap(config) && config.shards === 1 && config.body_bytes < 3000,
        length: 'short',
        events: ['kill -9', 'isolation'],
      });
    });
});
