/** Tests `advance` in virtual time, in which no duration can end by itself during a test. */
import { expect } from 'chai';
import { advanceSimulatedTime } from '../../cluster/advance.js';
import { startCacheCluster } from '../cache/cache-fixture.js';

const HOUR_MS = 3_600_000;

describe('a time skip', () => {
  for (const fault of ['none', 'kill', 'pause'] as const)
    it(`expires all cached copies, and keeps sessions and locks (fault of the leader: ${fault})`, async () => {
      const { cluster, client } = await startCacheCluster();
      const [cache, near, lock] = [client.cache(), client.nearCache(), client.lock('kept')];
      const hold = await cluster.result(lock.acquire({ hold_ms: HOUR_MS }));
      const readCopies = (nodes: readonly string[]) =>
        cluster.result(Promise.all([near.get('key'), ...nodes.map((node) => cache.get('key', { node }))]));
      await cluster.result(cache.set('key', 1, { expire_ms: HOUR_MS }));
      // Repeated reads make each node cache the key.
      for (let i = 0; i < 4; i++) expect(await readCopies(cluster.ids)).to.deep.equal([1, 1, 1, 1]);
      if (fault !== 'none') cluster[fault]('n1');
      await cluster.result(advanceSimulatedTime(cluster, 2 * HOUR_MS));
      expect(near.peek('key')).to.equal(undefined);
      if (fault === 'pause') cluster.resume('n1');
      expect(new Set(await readCopies(cluster.ids.filter((id) => cluster.isUp(id))))).to.deep.equal(
        new Set([undefined]),
      );
      expect(await cluster.result(lock.holders())).to.have.length(1);
      await cluster.result(hold.release());
    });

  it('counts towards a rate limit per second', async () => {
    const { cluster, client } = await startCacheCluster();
    const jobs = client.queue('jobs');
    const skip = (ms: number) => cluster.result(advanceSimulatedTime(cluster, ms));
    const take = async () => (await cluster.result(jobs.consume())).length;
    await cluster.result(jobs.settings({ rate: 1 }));
    await cluster.result(jobs.produceMany([1, 2, 3]));
    expect([await take(), await take()]).to.deep.equal([1, 0]);
    await skip(300);
    expect(await take()).to.equal(0);
    await skip(800);
    expect([await take(), await take()]).to.deep.equal([1, 0]);
    const waiting = jobs.consume({ wait_ms: 500 });
    await skip(HOUR_MS);
    expect(await cluster.result(waiting)).to.have.length(1);
  });

  it('counts once towards a deduplication window, also after a restart of all nodes', async () => {
    const { cluster, client } = await startCacheCluster();
    const jobs = client.queue('jobs');
    const countAfter = async (ms: number) => {
      await cluster.result(advanceSimulatedTime(cluster, ms));
      await cluster.result(jobs.produce(1, { dedup: 'd' }));
      return await cluster.result(jobs.size());
    };
    await cluster.result(jobs.settings({ dedup_window_ms: HOUR_MS }));
    expect([await countAfter(HOUR_MS), await countAfter(0.6 * HOUR_MS)]).to.deep.equal([1, 1]);
    for (const id of cluster.ids) cluster.kill(id);
    cluster.start(...cluster.ids);
    expect([await countAfter(0), await countAfter(0.6 * HOUR_MS), await countAfter(0)]).to.deep.equal([1, 2, 2]);
  });
});
