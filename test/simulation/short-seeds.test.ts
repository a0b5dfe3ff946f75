/**
 * Runs one short seed of each workload: real nodes and real clients, with a few seconds of faults. To
 * reproduce a failure, run `npm run simulate -- --seed <seed> --work <workload> --short --trace`.
 */
import { expect } from 'chai';
import { omitStackTraces } from '../support/stack-traces.js';
import { WORKLOAD_NAMES, type WorkloadName } from './seed-config.js';
import { runSeed } from './seed-run.js';

/** Seeds with a small cluster, which is fast to simulate. */
const SEED_BY_WORKLOAD: Readonly<Record<WorkloadName, number>> = {
  queue: 12,
  locks: 10,
  caches: 16,
  workers: 14,
  files: 21,
  jobs: 8,
  schedules: 239,
  batches: 189,
  users: 207,
  backups: 193,
  flows: 154,
  elections: 154,
  watches: 154,
  'watched-caches': 154,
  throttles: 239,
  partitions: 239,
  retries: 193,
  unique: 189,
  transactions: 3,
  steps: 154,
  keys: 1,
};

describe('a short simulator seed', () => {
  omitStackTraces();

  for (const workload of WORKLOAD_NAMES)
    it(`holds all invariants with the ${workload} workload`, async () => {
      const { isInconclusive } = await runSeed(SEED_BY_WORKLOAD[workload], workload, { length: 'short' });
      expect(isInconclusive, 'too few calls succeeded').to.equal(false);
    });
});
