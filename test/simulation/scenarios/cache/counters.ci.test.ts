/** Tests counters and expiry changes from the client library through simulated nodes. */
import { expect } from 'chai';
import type { Cache, Cluster } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, leaderOf, startCluster } from '../scenario-helpers.js';

for (const durability of ['memory', 'quorum'] as const)
  describe(`counters with the durability ${durability}`, () => {
    let cluster: SimulatedCluster;
    let client: Cluster;
    let cache: Cache;
    const run = <T>(call: Promise<T>) => cluster.result(call);

    before(async () => {
      cluster = await startCluster();
      client = await run(cluster.client('a'));
      cache = client.cache();
    });

    it('gives each concurrent increment its own value, also through different nodes', async () => {
      const calls = Array.from({ length: 90 }, (_, i) =>
        cache.increment('hits', 1, { durability, ...(i % 3 > 0 && { node: `n${i % 3}` }) }),
      );
      const values = (await run(Promise.all(calls))).sort((a, b) => a - b);
      expect(values).to.deep.equal(calls.map((_, i) => i + 1));
      expect(await run(cache.get('hits'))).to.equal(90);
    });

    it('sends the increments of one event loop iteration as one write, in call order with other writes', async () => {
      const { version } = await run(cache.set('steps', 10, { durability }));
      const steps = [-5, -20, 0].map((by) => cache.increment('steps', by, { durability }));
      const [values, reset] = await run(Promise.all([Promise.all(steps), cache.set('steps', 1, { durability })]));
      expect(values).to.deep.equal([5, -15, -15]);
      expect([reset.version, await run(cache.get('steps'))]).to.deep.equal([version + 2, 1]);
    });

    it('rejects an increment beyond the range even if a later one would compensate it', async () => {
      await run(cache.set('top', Number.MAX_SAFE_INTEGER, { durability }));
      const steps = [1, -2].map((by) => cache.increment('top', by, { durability }).catch(({ code }) => code));
      expect(await run(Promise.all(steps))).to.deep.equal(['INVALID', Number.MAX_SAFE_INTEGER - 2]);
    });

    it('applies the expiry only to a new key, and starts again at 0 after the expiry', async () => {
      const count = () => run(cache.incrementWithTtl('window', 1, { expire_ms: 5000, durability }));
      expect((await count()).value).to.equal(1);
      await cluster.advance(3000);
      const second = await count();
      expect(second.value).to.equal(2);
      expect(second.ttl_ms).to.be.within(1700, 2100);
      await cluster.advance(2300);
      expect((await count()).value).to.equal(1);
    });

    it('rejects a value that is no integer and a sum that is too large, and changes nothing', async () => {
      for (const [value, cause] of [
        ['7', 'not an integer'],
        [1.5, 'not an integer'],
        [Number.MAX_SAFE_INTEGER, 'would exceed'],
      ] as const) {
        await run(cache.set('odd', value, { durability }));
        const { code, message } = await expectFailure(cluster, cache.increment('odd', 1, { durability }));
        expect(`${code} ${message}`).to.match(new RegExp(`^INVALID .*key odd.*${cause}`));
        expect(await run(cache.get('odd'))).to.equal(value);
      }
      for (const by of [0.5, '1', { expire_ms: 5 }])
        expect((await expectFailure(cluster, cache.increment('odd', by as number))).message).to.contain('`by` must be');
    });

    it('reads and changes the expiry without changing the value', async () => {
      expect(await run(cache.ttl('token'))).to.equal(undefined);
      expect(await run(cache.expire('token', 1000, { durability }))).to.equal(false);
      await run(cache.set('token', 'abc', { durability, expire_ms: 2000 }));
      expect(await run(cache.ttl('token'))).to.be.within(1800, 2100);
      expect((await expectFailure(cluster, cache.expire('token', 0))).message).to.contain('delete()');
      const conditional = cache.expire('token', 1000, { ifVersion: 99 } as object);
      expect((await expectFailure(cluster, conditional)).code).to.equal('INVALID');
      expect(await run(cache.expire('token', Number.POSITIVE_INFINITY, { durability }))).to.equal(true);
      await cluster.advance(3000);
      expect(await run(cache.ttl('token'))).to.equal(Number.POSITIVE_INFINITY);
      await run(cache.expire('token', 1000, { durability }));
      expect(await run(cache.get('token'))).to.equal('abc');
      await cluster.advance(1200);
      expect(await run(cache.get('token'))).to.equal(undefined);
    });

    it('keeps the count if the leader fails', async () => {
      await run(cache.increment('kept', 3, { durability }));
      cluster.kill(leaderOf(cluster));
      await cluster.advance(4000);
      expect(await run(cache.increment('kept', 1, { durability }))).to.equal(4);
    });
  });
