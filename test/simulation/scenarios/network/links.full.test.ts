/** Tests the recovery from partitions of many lengths. All times are simulated. */
import { expect } from 'chai';
import { forEachPair, RECOVERY_MS_MAX, startWithClient } from './link-fixture.js';

describe('network links', () => {
  it('accepts an enqueue within 3 s after a partition of any length heals', async () => {
    for (let duration_ms = 1500; duration_ms < 30_000; duration_ms += 730) {
      const { cluster, timeToEnqueue } = await startWithClient();
      const endpoints = [...cluster.ids, 'a'];
      forEachPair(endpoints, (a, b) => cluster.network.block(a, b));
      await cluster.advance(duration_ms);
      forEachPair(endpoints, (a, b) => cluster.network.blackhole(a, b));
      cluster.heal();
      expect(await timeToEnqueue(), `after ${duration_ms} ms`).to.be.below(RECOVERY_MS_MAX);
    }
  });
});
