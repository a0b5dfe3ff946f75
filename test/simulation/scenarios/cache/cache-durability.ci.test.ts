/** Tests how a cache object and a call choose the durability of a write, and bursts of durable writes. */
import { expect } from 'chai';
import { ConcordKeyvStore } from '../../../../protocol/client/adapters/keyv.js';
import type { Cache, Cluster, WriteOptions } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { collectKeys, startCacheCluster } from './cache-fixture.js';

const MEMORY = { durability: 'memory' } as const;
const QUORUM = { durability: 'quorum' } as const;

const WRITES: Record<string, (cache: Cache, key: string, options?: WriteOptions) => Promise<unknown>> = {
  set: (cache, key, options) => cache.set(key, 2, options),
  cas: (cache, key, options) => cache.cas(key, 1, 2, options),
  update: (cache, key, options) => cache.update(key, () => 2, options),
  increment: (cache, key, options) => cache.increment(key, 1, options),
  incrementWithTtl: (cache, key, options) => cache.incrementWithTtl(key, 1, options),
  expire: (cache, key, options) => cache.expire(key, 60_000, options),
  delete: (cache, key, options) => cache.delete(key, options),
  setMany: (cache, key, options) => cache.setMany([[key, 2]], options),
  deleteMany: (cache, key, options) => cache.deleteMany([key], options),
  deletePrefix: (cache, key, options) => cache.deletePrefix(key, options),
};

describe('the durability of key writes', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  beforeEach(async () => {
    ({ cluster, client } = await startCacheCluster());
  });

  for (const method of ['cache', 'nearCache'] as const)
    it(`is \`memory\` only if the call or the object from ${method}() asks for it`, async () => {
      const [memory, durable] = [client[method](MEMORY), client[method]()];
      const cases = [
        [durable, undefined, false],
        [durable, MEMORY, true],
        [memory, undefined, true],
        [memory, {}, true],
        [memory, QUORUM, false],
      ] as const;
      for (const [name, write] of Object.entries(WRITES))
        for (const [i, [cache, options, isModified]] of cases.entries()) {
          const key = `${name} ${i}`;
          await cluster.result(durable.set(key, 1));
          await cluster.result(write(cache, key, options));
          expect(cluster.node('n1').cache.host.controller.stateOf(key) === 'M', key).to.equal(isModified);
        }
    });

  it('rejects an unknown durability of a cache object', () => {
    for (const method of [client.cache, client.nearCache])
      expect(() => Reflect.apply(method, client, [{ durability: 'disk' }])).to.throw('`durability` must be');
  });

  it('shares the copies of a near cache between its objects', async () => {
    await cluster.result(client.nearCache(MEMORY).set('k', 1));
    await cluster.result(client.nearCache(MEMORY).get('k'));
    expect(client.nearCache().peek('k')).to.equal(1);
  });

  it('reports no loss of a durable write whose cached copy was exclusive when all nodes failed', async () => {
    const cache = client.cache();
    const { version } = await cluster.result(cache.set('durable', 1));
    for (const key of ['durable', 'volatile']) await cluster.result(cache.get(key, { node: 'n1' }));
    expect(await cluster.result(cache.set('volatile', 1, { ...MEMORY, node: 'n1' }))).to.include({ state: 'M' });
    for (const id of cluster.ids) cluster.kill(id);
    for (const id of cluster.ids) cluster.start(id);
    const entries = ['durable', 'volatile'].map((key) => cache.entry(key, { timeout_ms: 30_000 }));
    const [durable, volatile] = await cluster.result(Promise.all(entries));
    expect(durable).to.include({ value: 1, version });
    expect(volatile).to.equal(undefined);
  });

  it('completes a burst of writes in call order while their recalls wait for a silent node', async () => {
    const keys = Array.from({ length: 500 }, (_, i) => `key:${i}`);
    const cache = client.cache();
    await cluster.result(cache.getMany(keys, { node: 'n2' }));
    cluster.isolate('n2');
    const writes = [1, 2, 3].flatMap((value) => keys.map((key) => cache.set(key, value, { timeout_ms: 20_000 })));
    await cluster.result(Promise.all(writes));
    expect([...(await cluster.result(cache.getMany(keys))).values()]).to.deep.equal(keys.map(() => 3));
  });

  for (const target of ['cache', 'Keyv store'])
    it(`completes a setMany() of a ${target} with more bytes than can wait in the client`, async () => {
      const value = 'x'.repeat(850_000);
      const keys = Array.from({ length: 90 }, (_, i) => `key:${i}`);
      await cluster.result<unknown>(
        target === 'cache'
          ? client.cache().setMany(keys.map((key) => [key, value]))
          : new ConcordKeyvStore(client).setMany(keys.map((key) => ({ key, value }))),
      );
      expect(await cluster.result(collectKeys(client.cache().keys()))).to.have.length(keys.length);
    });
});
