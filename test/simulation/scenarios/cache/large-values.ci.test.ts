/** Tests many concurrent requests for one key with a large value. */
import { expect } from 'chai';
import type { Cache, Cluster } from '../../../../protocol/client/types.js';
import { LIMITS } from '../../../../protocol/limits.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { startCacheCluster } from './cache-fixture.js';

const VALUE = Buffer.alloc(500_000, 1);
const AT_N1 = { node: 'n1', timeout_ms: 30_000 };

describe('many requests for a large value', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let cache: Cache;

  beforeEach(async () => {
    ({ cluster, client } = await startCacheCluster());
    cache = client.cache({ durability: 'memory' });
  });

  const REQUESTS = {
    'cache hits': { owner: 'n1', outcome: 'ok', call: () => cache.get('k', AT_N1) },
    'cache misses': { owner: 'n2', outcome: 'ok', call: () => cache.get('k', AT_N1) },
    'conflicts in the cache': { owner: 'n1', outcome: 'CONFLICT', call: () => cache.cas('k', 1, 2, AT_N1) },
    'conflicts of waiting commands': {
      owner: 'n2',
      outcome: 'CONFLICT',
      call: () => cache.cas('k', 1, 2, { ...AT_N1, durability: 'quorum' }),
    },
  };
  for (const [name, { owner, outcome, call }] of Object.entries(REQUESTS))
    it(`copies the value for ${name} only as fast as the client reads`, async () => {
      await cluster.result(cache.set('k', VALUE, { node: owner }));
      await cluster.result(cache.set('opens the session', 1, { durability: 'quorum' }));
      const { metrics } = cluster.node('n1');
      let outgoingBytes = 0;
      let remaining = 24;
      cluster.network.throttle('n1', 'a', 50_000);
      const calls = Array.from({ length: remaining }, () =>
        call()
          .then(
            () => 'ok',
            ({ code }) => code,
          )
          .finally(() => remaining--),
      );
      await cluster.until(() => {
        outgoingBytes = Math.max(outgoingBytes, metrics.rows('concord_client_outgoing_bytes')[0]?.[2] ?? 0);
        return remaining === 0;
      }, AT_N1.timeout_ms);
      expect([...new Set(await Promise.all(calls))]).to.deep.equal([outcome]);
      expect(outgoingBytes).to.be.within(VALUE.length, LIMITS.outgoing_bytes_pause + 2 * VALUE.length);
    });

  it('sends the value to the backup replica once for waiting `expire` calls, and keeps the last expiry', async () => {
    await cluster.result(cache.set('k', VALUE, { node: 'n2' }));
    const nodeCache = cluster.node('n1').cache;
    const sendToBackup = nodeCache.sendToBackup.bind(nodeCache);
    let records = 0;
    nodeCache.sendToBackup = (...args) => {
      records++;
      sendToBackup(...args);
    };
    const calls = Array.from({ length: 200 }, (_, i) => cache.expire('k', (i + 1) * 60_000, AT_N1));
    expect([...new Set(await cluster.result(Promise.all(calls)))]).to.deep.equal([true]);
    expect(records).to.equal(1);
    cluster.kill('n1');
    expect(await cluster.result(cache.ttl('k', { timeout_ms: 30_000 }))).to.be.above(199 * 60_000);
  });
});
