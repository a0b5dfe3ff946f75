/** Tests the cache with many keys and with large values. */
import { expect } from 'chai';
import { validateArgument } from '../../../../node/engine/validate.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { encode } from '../../../../protocol/encoding/codec.js';
import { LIMITS } from '../../../../protocol/limits.js';
import type { ArgumentOf } from '../../../../protocol/schema/operations.js';
import { CACHE_SERVICE } from '../../../../protocol/schema/services/cache.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, RawClient } from '../scenario-helpers.js';
import { collectKeys, startCacheCluster } from './cache-fixture.js';

describe('cache limits', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  beforeEach(async () => {
    ({ cluster, client } = await startCacheCluster());
  });

  it('lists keys without moving their cache lines or sending their values', async () => {
    const cache = client.cache({ durability: 'memory' });
    for (const node of cluster.ids) await cluster.result(cache.set(`k:${node}`, 'x'.repeat(1000), { node }));
    await cluster.result(cache.set('k:deleted', 1, { node: 'n2' }));
    await cluster.result(cache.delete('k:deleted', { node: 'n2' }));
    expect(await cluster.result(collectKeys(cache.keys('k:')))).to.deep.equal(['k:n1', 'k:n2', 'k:n3']);
    const states = cluster.ids.map((node) => cluster.node(node).cache.host.controller.stateOf(`k:${node}`));
    expect(states).to.deep.equal(['M', 'M', 'M']);

    const rawClient = await new RawClient(cluster, 'n1').waitUntilConnected();
    for (const [correlation, key] of ['k:n1', 'k:n2'].entries()) {
      const reply = await rawClient.request({ kind: 'cache_read', correlation, deadline_ms: 1000, key, flags: 1 });
      expect(reply.kind === 'reply' && reply.result.length, key).to.be.within(1, 20);
    }
  });

  for (const cacheKind of ['near cache', 'node cache'])
    it(`serves more concurrent reads of one shard than a session's limit of pending commands, in a ${cacheKind}`, async () => {
      const keys = Array.from({ length: 2 * LIMITS.window_max }, (_, i) => `k${i}`);
      await cluster.result(
        client.cache({ durability: 'memory' }).setMany(
          keys.map((key) => [key, 1]),
          { node: 'n3' },
        ),
      );
      cluster.pause('n3');
      const reads = keys.map((key) =>
        cacheKind === 'near cache' ? client.nearCache().get(key) : client.cache().get(key, { node: 'n2' }),
      );
      const values = Promise.all(reads.map((read) => read.catch(({ code }) => code)));
      await cluster.advance(300);
      cluster.resume('n3');
      expect([...new Set(await cluster.result(values))]).to.deep.equal([1]);
    });

  it("retries quorum updates of more keys than a session's limit of pending commands", async () => {
    const keys = Array.from({ length: LIMITS.window_max + 200 }, (_, i) => `k${i}`);
    cluster.network.drawDelay = () => 10;
    const updates = keys.map((key) => client.cache().update(key, () => 1, { durability: 'quorum' }));
    const values = await cluster.result(Promise.all(updates.map((update) => update.catch(({ code }) => code))));
    expect([...new Set(values)]).to.deep.equal([1]);
  });

  it('rejects an oversized value or condition of line.write with TOO_BIG', async () => {
    const large = Buffer.alloc(CACHE_SERVICE.limits.value_bytes_max.value + 1);
    const changes: ArgumentOf<'line.write'>[] = [
      [large, 0, null],
      [null, 0, ['value', large]],
    ];
    for (const change of changes) {
      expect((await expectFailure(cluster, client.command('line.write', change, { queue: 'k' }))).code).to.equal(
        'TOO_BIG',
      );
      expect(validateArgument(CACHE_SERVICE.operations['line.write'].number, encode(change))?.code).to.equal('TOO_BIG');
    }
  });

  it('rejects an oversized value with TOO_BIG in every form of cache_write', async () => {
    const large = Buffer.alloc(CACHE_SERVICE.limits.value_bytes_max.value + 1);
    const rawClient = await new RawClient(cluster, 'n1').waitUntilConnected();
    const changes = [
      [large, 0, null],
      [encode(1), 0, ['value', large]],
      [large, 0],
    ];
    for (const [i, change] of changes.entries()) {
      const write = { correlation: i + 1, deadline_ms: 1000, cache: 0, session: 1, number: i + 1, confirmed: 0 };
      const reply = await rawClient.request({ kind: 'cache_write', ...write, key: 'k', change: encode(change) });
      expect(reply).to.include({ kind: 'failure', code: 'TOO_BIG' });
    }
  });
});
