/** Tests concurrent `cache.update` calls: the work is linear, and one caller's failure does not affect the others. */
import { expect } from 'chai';
import type { Cache, Cluster } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure } from '../scenario-helpers.js';
import { startCacheCluster } from './cache-fixture.js';

describe('cache.update', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let cache: Cache<number>;
  let attempts: number;

  beforeEach(async () => {
    ({ cluster, client } = await startCacheCluster());
    cache = client.cache<number>();
    attempts = 0;
  });

  const increment = (n = 0) => {
    attempts++;
    return n + 1;
  };
  const collectOutcomes = (calls: readonly Promise<unknown>[]) =>
    cluster.result(Promise.all(calls.map((call) => call.catch((error) => error.code ?? error.message))));

  for (const durability of ['memory', 'quorum'] as const)
    it(`runs each callback once, in call order, for ${durability} updates through the cache and the near cache`, async () => {
      const handles = [cache, client.nearCache<number>()];
      const calls = Array.from({ length: 1500 }, (_, i) =>
        (handles[i % 2] ?? cache).update('n', increment, { durability }),
      );
      expect(await collectOutcomes(calls)).to.deep.equal(calls.map((_, i) => i + 1));
      expect(attempts).to.equal(1500);
    });

  for (const durability of ['memory', 'quorum'] as const)
    it(`loses no ${durability} update and needs few attempts if clients compete at different nodes`, async () => {
      const clients = await cluster.result(Promise.all(['b', 'c', 'd', 'e'].map((name) => cluster.client(name))));
      const calls = clients.flatMap((other, i) =>
        Array.from({ length: 100 }, () =>
          other.cache<number>({ durability }).update('n', increment, { node: `n${(i % 3) + 1}` }),
        ),
      );
      const results = (await collectOutcomes(calls)) as number[];
      expect(results.sort((a, b) => a - b)).to.deep.equal(calls.map((_, i) => i + 1));
      expect(attempts).to.be.at.most(4 * calls.length);
    });

  it('fails only the call whose callback throws, returns a promise or returns an oversized value', async () => {
    const fail = () => {
      throw new Error('mine');
    };
    const changes = [fail, increment, fail, async () => fail(), () => 'x'.repeat(900_001), increment];
    const calls = changes.map((change) => cache.update('n', change as never));
    expect(await collectOutcomes(calls)).to.deep.equal(['mine', 1, 'mine', 'INVALID', 'TOO_BIG', 2]);
  });

  it('retries instead of failing if the callback threw on an intermediate value that was never stored', async () => {
    await cluster.result(cache.set('stock', 1, { node: 'n1' }));
    let hasRestocked = false;
    const take = (n = 0) => {
      if (!hasRestocked) void cache.set('stock', 5, { node: 'n1' });
      hasRestocked = true;
      if (n === 0) throw new Error('sold out');
      return n - 1;
    };
    const calls = [1, 2].map(() => cache.update('stock', take, { node: 'n1' }));
    expect(await collectOutcomes(calls)).to.deep.equal([4, 3]);
  });

  it('gives each callback its own copy of the value', async () => {
    const push = (list: number[] = []) => {
      list.push(list.length);
      return list;
    };
    const calls = [1, 2].map(() => client.cache<number[]>().update('list', push));
    expect(await collectOutcomes(calls)).to.deep.equal([[0], [0, 1]]);
  });

  it('applies the timeout and the signal of a call to that call only', async () => {
    cluster.network.drawDelay = () => 20;
    const abort = new AbortController();
    const calls = [{ timeout_ms: 10 }, { signal: abort.signal }, {}].map((options) =>
      cache.update('n', increment, options),
    );
    await cluster.advance(5);
    abort.abort();
    expect(await collectOutcomes(calls)).to.deep.equal(['DEADLINE', 'CANCELLED', 1]);
  });

  it('reports an indefinite error if the call is aborted while its write is in flight', async () => {
    const abort = new AbortController();
    const aborted = cache.update('n', increment, { signal: abort.signal });
    const other = cache.update<number>('n', (n = 0) => {
      queueMicrotask(() => abort.abort());
      return n + 1;
    });
    expect(await expectFailure(cluster, aborted)).to.include({ code: 'CANCELLED', definite: false });
    expect(await cluster.result(other)).to.equal(2);
  });

  it('is not delayed by a call that waits for a dead node', async () => {
    cluster.kill('n3');
    const stuck = cache.update('n', increment, { node: 'n3', timeout_ms: 3000 });
    const other = cache.update('n', increment, { timeout_ms: 2000 });
    expect(await collectOutcomes([stuck, other])).to.deep.equal(['UNREACHABLE', 1]);
  });

  it('runs nested updates that a callback starts, on the same key and on another key', async () => {
    const nested: Promise<number>[] = [];
    const outer = cache.update<number>('n', () => {
      nested.push(cache.update('n', increment), cache.update('m', increment));
      return 10;
    });
    expect(await cluster.result(outer)).to.equal(10);
    expect(await collectOutcomes(nested)).to.deep.equal([11, 1]);
  });

  it('fails the waiting calls when the client closes', async () => {
    const calls = collectOutcomes([1, 2].map(() => cache.update('n', increment)));
    const closed = client.close();
    expect(await calls).to.deep.equal(['CLOSED', 'CLOSED']);
    await cluster.result(closed);
  });
});
