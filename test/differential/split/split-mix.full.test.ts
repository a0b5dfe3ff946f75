/** Tests the split of a shard with many seeds. */
import { runSplitMix, useSplitter } from './split-mix.js';

describe('the split of a random shard', function () {
  this.timeout(60_000);
  const split = useSplitter();

  for (let seed = 101; seed <= 200; seed++)
    it(`keeps each queue and key unchanged in its own shard only (seed ${seed})`, () =>
      runSplitMix(seed, split, [seed % 7 === 0 ? 16 : 4]));
});
