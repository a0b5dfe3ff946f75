/** Tests that a cached key expires at the same time for every reader, whichever node owns its cache line. */
import { expect } from 'chai';
import type { Cache, Cluster } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { makeLeader } from '../scenario-helpers.js';
import { advanceTo, collectKeys, startCacheCluster } from './cache-fixture.js';

/** Tolerance for expiry times, which message delays make uncertain by a few milliseconds. */
const EXPIRY_TOLERANCE_MS = 30;

describe('cache expiry', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let cache: Cache<number>;

  beforeEach(async () => {
    ({ cluster, client } = await startCacheCluster());
    cache = client.cache<number>({ durability: 'memory' });
  });

  /**
   * One function per cache API call. Each returns true if it finds the key, which was written at n1 with the value 1
   * and the version `version`.
   */
  const probes: Record<string, (key: string, version: number) => Promise<boolean>> = {
    get: async (key) => (await cache.get(key, { node: 'n2' })) !== undefined,
    getMany: async (key) => (await cache.getMany([key], { node: 'n3' })).size > 0,
    near: async (key) => (await client.nearCache().get(key)) !== undefined,
    keys: async (key) => (await collectKeys(cache.keys(key))).length > 0,
    cas: (key) => succeeds(cache.cas(key, 1, 2, { node: 'n2' })),
    'quorum cas': (key) => succeeds(cache.cas(key, 1, 2, { durability: 'quorum' })),
    delete: (key, ifVersion) => succeeds(cache.delete(key, { node: 'n2', ifVersion })),
    update: async (key) => (await cache.update<number>(key, (n = 0) => n + 1, { node: 'n2' })) === 2,
  };

  for (const [when, expire_ms, durability] of [
    ['before the write-back', 300, 'memory'],
    ['after the write-back', 1500, 'memory'],
    ['after a quorum write', 300, 'quorum'],
  ] as const)
    it(`expires a key at the same time for every API call ${when}`, async () => {
      const write = (key: string) => cache.set(key, 1, { node: 'n1', expire_ms, durability });
      const names = Object.keys(probes);
      const versions = new Map<string, number>();
      const started_ms = cluster.time.now();
      const keys = names.flatMap((name) => [`early ${name}.`, `late ${name}.`]);
      await cluster.result(Promise.all(keys.map(async (key) => versions.set(key, (await write(key)).version))));
      const written_ms = cluster.time.now();
      const findLiveKeys = async (prefix: string) => {
        const calls = names.map((name) =>
          probes[name]?.(`${prefix} ${name}.`, versions.get(`${prefix} ${name}.`) ?? 0),
        );
        const results = await cluster.result(Promise.all(calls));
        return names.filter((_, i) => results[i]);
      };
      await advanceTo(cluster, started_ms + expire_ms - 3 * EXPIRY_TOLERANCE_MS);
      expect(await findLiveKeys('early')).to.deep.equal(names);
      await advanceTo(cluster, written_ms + expire_ms + EXPIRY_TOLERANCE_MS);
      expect(client.nearCache().peek('early near.')).to.equal(undefined);
      expect(await findLiveKeys('late')).to.deep.equal([]);
    });

  for (const durability of ['memory', 'quorum'] as const)
    it(`keeps the expiry time while ${durability} updates move the cache line between nodes`, async () => {
      const started_ms = cluster.time.now();
      await cluster.result(cache.set('n', 0, { expire_ms: 5000, durability }));
      const written_ms = cluster.time.now();
      for (let i = 0; i < 40; i++)
        await cluster.result(cache.update<number>('n', (n = 0) => n + 1, { node: `n${(i % 3) + 1}`, durability }));
      await advanceTo(cluster, started_ms + 5000 - EXPIRY_TOLERANCE_MS);
      expect(await cluster.result(cache.get('n', { node: 'n1' }))).to.equal(40);
      await advanceTo(cluster, written_ms + 5000 + EXPIRY_TOLERANCE_MS);
      expect(await cluster.result(cache.get('n', { node: 'n1' }))).to.equal(undefined);
    });

  it('replaces the expiry on an update with expire_ms, and clears it on expire_ms Infinity, set and cas', async () => {
    const keys = ['longer', 'shorter', 'cleared', 'set', 'cas'];
    await cluster.result(
      cache.setMany(
        keys.map((key) => [key, 1]),
        { expire_ms: 500 },
      ),
    );
    await cluster.result(cache.update('longer', () => 2, { expire_ms: 5000 }));
    await cluster.result(cache.update('shorter', () => 2, { expire_ms: 50 }));
    await cluster.result(cache.update('cleared', () => 2, { expire_ms: Number.POSITIVE_INFINITY }));
    await cluster.result(cache.set('set', 2));
    await cluster.result(cache.cas('cas', 1, 2));
    await cluster.advance(100);
    expect(await cluster.result(cache.get('shorter'))).to.equal(undefined);
    await cluster.advance(600);
    expect(await cluster.result(collectKeys(cache.keys()))).to.deep.equal(['cas', 'cleared', 'longer', 'set']);
  });

  it('does not extend the expiry if the grant of the cache line arrives late', async () => {
    await cluster.result(cache.set('n', 1, { expire_ms: 1500, durability: 'quorum' }));
    const written_ms = cluster.time.now();
    cluster.network.drawDelay = () => 100;
    expect((await cluster.result(cache.entry('n', { node: 'n2' })))?.state).to.equal('E');
    cluster.network.drawDelay = () => 1;
    await advanceTo(cluster, written_ms + 1500 + EXPIRY_TOLERANCE_MS);
    expect(await cluster.result(probes['cas']?.('n', 0) ?? Promise.resolve(true))).to.equal(false);
  });

  it('does not extend the expiry if the write-back waits for an election', async () => {
    await makeLeader(cluster, 'n3', 's0');
    await cluster.result(cache.set('n', 1, { node: 'n1', expire_ms: 6000 }));
    const written_ms = cluster.time.now();
    await cluster.advance(950);
    cluster.pause('n3');
    await advanceTo(cluster, written_ms + 5000);
    expect(await cluster.result(cache.get('n', { node: 'n2' }))).to.equal(1);
    await advanceTo(cluster, written_ms + 6000 + EXPIRY_TOLERANCE_MS);
    expect(await cluster.result(cache.get('n', { node: 'n2' }))).to.equal(undefined);
  });

  it('keeps the expiry time after the node that owns the cache line dies', async () => {
    await cluster.result(cache.set('short', 1, { node: 'n2', expire_ms: 100 }));
    await cluster.result(cache.set('long', 1, { node: 'n2', expire_ms: 6000 }));
    const written_ms = cluster.time.now();
    cluster.kill('n2');
    await cluster.advance(200);
    expect(await cluster.result(cache.get('short', { node: 'n1' }))).to.equal(undefined);
    await advanceTo(cluster, written_ms + 6000 - 2 * EXPIRY_TOLERANCE_MS);
    expect(await cluster.result(cache.get('long', { node: 'n1' }))).to.equal(1);
    await advanceTo(cluster, written_ms + 6000 + EXPIRY_TOLERANCE_MS);
    expect(await cluster.result(cache.get('long', { node: 'n1' }))).to.equal(undefined);
  });
});

function succeeds(write: Promise<unknown>): Promise<boolean> {
  return write.then(
    () => true,
    (error) => (error.code === 'CONFLICT' ? false : Promise.reject(error)),
  );
}
