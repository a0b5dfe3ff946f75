/** Runs each workload of `power-cuts` until its default calls have succeeded around a power failure of all nodes. */
import { omitStackTraces } from '../../support/stack-traces.js';
import { POWER_CUT_WORKLOADS } from './power-cut-config.js';
import type { WorkloadName } from './seed-config.js';
import { runUntilReached } from './seed-search.js';

const CHECKS_BY_WORKLOAD: Readonly<Partial<Record<WorkloadName, readonly string[]>>> = {
  'web-cache': ['Keyv write', 'session write', 'near cache write', 'bulk write', 'rate limit hit', 'stored load'],
  transactions: [
    'single default increment',
    'batched default increment',
    'default update',
    'TTL after a change of the expiry',
    'transfer in a function',
  ],
};

describe('power failures of all nodes under default calls', () => {
  omitStackTraces();

  for (const workload of new Set(POWER_CUT_WORKLOADS))
    it(`lose and repeat nothing that was acknowledged in the ${workload} workload`, async () => {
      await runUntilReached('power-cuts', {
        accepts: (config) => config.workload === workload,
        events: ['power cut of all', ...(CHECKS_BY_WORKLOAD[workload] ?? []).map((check) => `checked: ${check}`)],
      });
    });
});
