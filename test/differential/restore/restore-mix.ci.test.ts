/** Runs a sample of the seeds of `restore-mix.full.test.ts`. */
import { runRestoreMix } from './restore-mix.js';

describe('random queues that are restored or merged', function () {
  this.timeout(120_000);

  it('list and drain like their originals, in two seeds', async () => {
    for (const seed of [6, 11]) await runRestoreMix(seed);
  });
});
