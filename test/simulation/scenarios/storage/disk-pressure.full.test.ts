/** Tests that a leader with a large disk does not overrun its full followers. The seed decides which of them lags. */

import { expectResultsToReplaceOldest, SMALL_FOLLOWER_DISKS } from './disk-pressure-fixture.js';

describe('jobs on the full disks of both followers', () => {
  for (let seed = 1; seed <= 50; seed++)
    it(`stores large results in place of the oldest ones, with seed ${seed}`, () =>
      expectResultsToReplaceOldest(seed, SMALL_FOLLOWER_DISKS));
});
