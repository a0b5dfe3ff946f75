/** Tests which keys are evictable, and how nodes keep them within their budget. */
import { expect } from 'chai';
import { DEFAULT_CACHE_SETTINGS } from '../../../../node/cache/node-cache.js';
import { CACHE_LINE_LIMITS } from '../../../../node/services/cache/limits.js';
import type { Cache, SetOptions } from '../../../../protocol/client/cache/types.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import type { SimulationOptions } from '../../cluster/nodes.js';
import { expectFailure, makeLeader, STEP_TIMEOUT_MS } from '../scenario-helpers.js';
import { collectKeys } from './cache-fixture.js';

const evictable = true;
const PAGE = Buffer.alloc(10_000);
/** A key counts towards the budget only once it is flushed. */
const FAST_FLUSH = { ...DEFAULT_CACHE_SETTINGS, flush_ms: 50 };
/** Has room for 20 pages. */
const SMALL_BUDGET = { cache: { ...FAST_FLUSH, evictable_bytes: 210_000 } };

describe('evictable keys', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let cache: Cache;

  async function start(options: SimulationOptions = {}): Promise<void> {
    cluster = new SimulatedCluster(1, { shards: 1, ...options });
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c', 's0');
    client = await cluster.result(cluster.client('a'));
    cache = client.cache({ durability: 'memory' });
    await cluster.until(() => client.members.every(({ connected }) => connected), STEP_TIMEOUT_MS);
    await cluster.until(() => cluster.ids.every((id) => cluster.node(id).cache.backupNode !== ''), STEP_TIMEOUT_MS);
  }

  const set = (key: string, options?: SetOptions) => cluster.result(cache.set(key, 1, options));
  const listKeys = () => cluster.result(collectKeys(cache.keys()));

  /** Evicts every key that the shard knows as evictable, and returns the remaining keys. */
  async function evictAll(): Promise<string[]> {
    await cluster.result(client.command('line.evict', [Number.MAX_SAFE_INTEGER, []], { key: 'any' }));
    await cluster.advance(100);
    return listKeys();
  }

  /** Writes pages, and returns the remaining keys. */
  async function writePages(count: number, afterEach?: (i: number) => Promise<unknown>, page = PAGE) {
    for (let i = 0; i < count; i++) {
      await cluster.result(cache.set(`{p}${i}`, page, { evictable }));
      if (afterEach) await cluster.result(afterEach(i));
      await cluster.advance(30);
    }
    await cluster.advance(500);
    return listKeys();
  }

  for (const route of ['memory', 'quorum', 'forwarded'] as const)
    it(`get, keep and lose the mark with their value, in ${route} writes`, async () => {
      await start();
      if (route === 'forwarded') await cluster.result(cache.watchPrefix('').ready);
      const plain = { durability: route === 'quorum' ? route : 'memory' } as const;
      const marked = { ...plain, evictable };
      const calls: [before: 'absent' | 'plain' | 'marked', isEvicted: boolean, (key: string) => Promise<unknown>][] = [
        ['absent', true, (key) => cache.setMany([[key, 2]], marked)],
        ['absent', true, (key) => cache.increment(key, 1, marked)],
        ['absent', true, (key) => cache.update(key, () => 2, marked)],
        ['absent', false, (key) => cache.update(key, () => 2, plain)],
        ['plain', true, (key) => cache.cas(key, 1, 2, marked)],
        ['plain', true, (key) => cache.update(key, () => 2, marked)],
        ['plain', true, (key) => client.transaction({ set: [{ key, value: 2, evictable }] })],
        ['plain', false, (key) => cache.increment(key, 1, marked)],
        ['plain', false, (key) => cache.update(key, () => 2, { ...plain, expire_ms: 60_000 })],
        ['marked', true, (key) => cache.increment(key, 1, plain)],
        ['marked', true, (key) => cache.expire(key, 60_000, plain)],
        ['marked', true, (key) => cache.update(key, () => 2, plain)],
        ['marked', true, (key) => cache.update(key, () => 2, { ...plain, expire_ms: 60_000 })],
        ['marked', false, (key) => cache.update(key, () => 2, { ...plain, evictable: false })],
        ['marked', false, (key) => cache.set(key, 2, plain)],
        ['marked', false, (key) => cache.delete(key, plain).then(() => cache.increment(key, 1, plain))],
        ['marked', false, (key) => client.transaction({ set: [{ key, value: 2 }] })],
        ['marked', false, (key) => cache.set(key, 2, { ephemeral: true }).then(() => cache.set(key, 3, marked))],
      ];
      for (const [i, [before, , call]] of calls.entries()) {
        if (before !== 'absent')
          await set(`${i}`, { evictable: before === 'marked', durability: 'quorum', expire_ms: 90_000 });
        await cluster.result(call(`${i}`));
      }
      await cluster.advance(1500);
      expect(await evictAll()).to.have.members(calls.flatMap(([, isEvicted], i) => (isEvicted ? [] : `${i}`)));
    });

  it('stay if their owner has an unflushed permanent value', async () => {
    await start();
    await set('k', { evictable, durability: 'quorum' });
    expect((await set('k')).state).to.equal('M');
    expect(await evictAll()).to.deep.equal(['k']);
  });

  it('are recovered from the backup replica with the mark of their newest value', async () => {
    await start();
    await set('permanent', { evictable, durability: 'quorum' });
    await set('permanent', { node: 'n2' });
    await set('page', { evictable, node: 'n2' });
    cluster.kill('n2');
    expect((await cluster.result(cache.getMany(['permanent', 'page']))).size).to.equal(2);
    expect(await evictAll()).to.deep.equal(['permanent']);
  });

  it('do not stay for ever because an idle near cache has their copies', async () => {
    await start(SMALL_BUDGET);
    for (let i = 0; i < 9; i++)
      await cluster.result(client.nearCache().getOrSet(`idle${i}`, () => PAGE, { evictable }));
    const keys = await writePages(100);
    expect(keys.filter((key) => key.startsWith('idle')).length).to.be.at.most(6);
  });

  it('are deleted for near caches and watchers', async () => {
    await start();
    await set('k', { evictable });
    const events = cache.watch('k')[Symbol.asyncIterator]();
    await cluster.result(events.next());
    await cluster.result(client.nearCache().get('k'));
    expect(client.nearCache().peek('k')).to.equal(1);
    await evictAll();
    expect(client.nearCache().peek('k')).to.equal(undefined);
    expect((await cluster.result(events.next())).value).to.include({ kind: 'deleted' });
  });

  it('cannot be ephemeral, and need a boolean option', async () => {
    await start();
    for (const options of [{ evictable, ephemeral: true }, { evictable: 1 as never }])
      expect((await expectFailure(cluster, cache.set('k', 1, options))).code).to.equal('INVALID');
  });

  for (const durability of ['memory', 'quorum'] as const)
    it(`are evicted oldest first after ${durability} writes, except those that are read or in a near cache`, async () => {
      await start(SMALL_BUDGET);
      cache = client.cache({ durability });
      await set('session');
      const keys = await writePages(70, (i) =>
        Promise.all([cache.get('{p}0'), client.nearCache().get('{p}1'), i < 10 && cache.get('{p}2')]),
      );
      const newest = Array.from({ length: 15 }, (_, i) => `{p}${69 - i}`);
      expect(keys).to.include.members(['session', '{p}0', '{p}1', ...newest]);
      expect(keys).to.have.length.within(19, 21).and.not.include('{p}2');
    });

  it('keep to the budget if all of them are in use', async () => {
    await start(SMALL_BUDGET);
    const keys = await writePages(60, (i) => Promise.all([cache.get('{p}0'), client.nearCache().get(`{p}${i}`)]));
    expect(keys).to.have.length.within(17, 20).and.include.members(['{p}0', '{p}59']);
  });

  it('can use the whole budget in one shard', async () => {
    await start({ ...SMALL_BUDGET, shards: 4 });
    expect(await writePages(30)).to.have.length.within(19, 20);
  });

  it('yield the key limit to permanent keys', async () => {
    await start({ ...SMALL_BUDGET, limits: { cacheLines: { ...CACHE_LINE_LIMITS, cache_keys_max: 60 } } });
    const keys = await writePages(40, (i) => cache.set(`session${i}`, 1), Buffer.alloc(1));
    expect(keys.filter((key) => key.startsWith('session'))).to.have.length(40);
    expect(keys).to.have.length.within(48, 50);
  });

  for (const nodes of [
    ['n1', 'n2'],
    ['n2', 'n3'],
  ])
    it(`fit the small disks of ${nodes.join(' and ')}`, async () => {
      await start({ cache: FAST_FLUSH, diskBytesOf: (id) => (nodes.includes(id) ? 16 << 20 : undefined) });
      expect(await writePages(120, undefined, Buffer.alloc(100_000))).to.have.length.within(10, 80);
    });
});
