/** Tests the reads that need no log entry, and which reads take a cache line. */
import { expect } from 'chai';
import type { Cache, Cluster } from '../../../../protocol/client/types.js';
import { ABSENT_LOOKUPS_MAX } from '../../../../protocol/coherence/recent-reads.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { waitForFirstCheckpoints } from '../scenario-helpers.js';
import { advanceTo, startCacheCluster } from './cache-fixture.js';

const QUORUM = { durability: 'quorum' } as const;
const KEYS = Array.from({ length: 30 }, (_, i) => `key:${i}`);

describe('cache lookups', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let cache: Cache;

  beforeEach(async () => {
    ({ cluster, client } = await startCacheCluster());
    // Otherwise a test would count the entry of the rules switch.
    await waitForFirstCheckpoints(cluster);
    cache = client.cache();
  });

  const run = <T>(call: Promise<T>) => cluster.result(call);
  const wait = (ms: number) => advanceTo(cluster, cluster.time.now() + ms);
  const home = () => cluster.node('n1').cache.host;
  const resize = (lines: number, bytes?: number) =>
    home().withController((controller, now_ms) => controller.resize(lines, now_ms, bytes));
  const scan = async () => {
    for (const key of KEYS) expect(await cache.get(key)).not.to.equal(undefined);
  };

  async function countEntries(call: () => Promise<unknown>, times = 1): Promise<number> {
    const applied = () => cluster.node('n1').groups.replica('s0')?.applied ?? Number.NaN;
    const before = applied();
    for (let i = 0; i < times; i++) await run(call());
    return applied() - before;
  }

  it('logs nothing for a few reads of an absent key by any call', async () => {
    const readAll = () =>
      Promise.all([cache.get('k'), cache.entry('k'), cache.ttl('k'), client.nearCache().getMany(['k'])]);
    expect(await run(readAll())).to.deep.equal([undefined, undefined, undefined, new Map()]);
    expect(await countEntries(readAll, 5)).to.equal(0);
    expect(home().controller.heldLineCount).to.equal(0);
  });

  it('caches a hot absent key, and returns its value once it is created', async () => {
    for (const reader of [client.nearCache(), cache]) {
      expect(await countEntries(() => reader.get('k'), ABSENT_LOOKUPS_MAX)).to.equal(0);
      expect(await countEntries(() => reader.get('k'))).to.be.above(0);
    }
    await run(cache.set('k', 1, QUORUM));
    expect(await run(Promise.all([cache.get('k'), client.nearCache().get('k')]))).to.deep.equal([1, 1]);
  });

  it('takes the cache line of an existing key at its second read', async () => {
    const { version } = await run(cache.set('k', 1, QUORUM));
    for (const [state, source] of [
      ['I', 'miss'],
      ['E', 'miss'],
      ['E', 'hit'],
    ])
      expect(await run(cache.entry('k'))).to.include({ value: 1, version, state, source });
  });

  it('takes a cache line at the first read that names a node', async () => {
    await run(cache.get('absent', { node: 'n1' }));
    expect(home().controller.stateOf('absent')).to.equal('E');
  });

  for (const [limit, lines, bytes] of [
    ['lines', KEYS.length - 1, undefined],
    ['bytes', 1000, 100_000],
  ] as const)
    it(`logs nothing for repeated scans that exceed the limit of ${limit}`, async () => {
      resize(lines, bytes);
      await run(
        cache.setMany(
          KEYS.map((key) => [key, Buffer.alloc(5000)]),
          QUORUM,
        ),
      );
      expect(await countEntries(scan, 3)).to.equal(0);
    });

  it('does not take back an evicted cache line that is not relinquished yet', async () => {
    await run(cache.set('k', 1, { durability: 'memory' }));
    await wait(2000);
    home().withController((controller, now_ms) => controller.evict('k', now_ms));
    expect(await run(cache.entry('k'))).to.include({ value: 1, state: 'I' });
  });

  it('returns the unflushed writes of another owner', async () => {
    await run(
      cache.setMany(
        ['a', 'b', 'c'].map((key) => [key, 1]),
        { node: 'n2', expire_ms: 9000, durability: 'memory' },
      ),
    );
    expect(await run(cache.get('a'))).to.equal(1);
    expect(await run(client.nearCache().get('b'))).to.equal(1);
    expect(await run(cache.ttl('c'))).to.be.within(8000, 9000);
  });

  for (const durability of ['memory', 'quorum'] as const)
    it(`logs nothing for the TTL of a ${durability} write`, async () => {
      await run(cache.set('k', 1, { durability, expire_ms: 9000 }));
      await run(cache.set('lasting', 1, { durability }));
      const check = async () => {
        expect(await cache.ttl('k')).to.be.within(8000, 9000);
        expect(await cache.ttl('lasting')).to.equal(Number.POSITIVE_INFINITY);
      };
      expect(await countEntries(check, 3)).to.equal(0);
    });

  it('returns more large values than a connection can buffer, without cache lines', async () => {
    const entries = new Map(KEYS.map((key, i) => [key, Buffer.alloc(900_000 - 10, i)]));
    await run(cache.setMany(entries, QUORUM));
    const values = await run(cache.getMany<Buffer>(KEYS));
    for (const [key, value] of entries) expect(values.get(key)?.equals(value)).to.equal(true);
    expect(home().controller.heldLineCount).to.equal(0);
  });

  it('keeps an existing key in a near cache after one read', async () => {
    await run(cache.set('k', 1, QUORUM));
    await run(client.nearCache().get('k'));
    expect(client.nearCache().peek('k')).to.equal(1);
  });

  for (const when of ['before', 'during', 'after'])
    for (const delay_ms of [0, 500])
      it(`reports a creation ${delay_ms} ms later to a listener registered ${when} the read`, async () => {
        const near = client.nearCache();
        const changed: string[] = [];
        const listen = () => near.onInvalidate((key) => changed.push(key));
        await run(cache.set('opens the session', 1, QUORUM));
        if (when === 'before') listen();
        const reading = Promise.all([near.get('k'), near.get('unchanged')]);
        if (when === 'during') listen();
        await run(reading);
        if (when === 'after') listen();
        if (delay_ms > 0) await wait(delay_ms);
        for (const value of [1, 2]) await run(cache.set('k', value, QUORUM));
        await wait(500);
        expect(changed).to.deep.equal(['k']);
      });
});
