/** Tests that flushes, evictions and the release of a stopping node's cache lines share log entries. */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, makeLeader, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';
import { startCacheCluster } from './cache-fixture.js';

describe('log entries of a node cache', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  const entryCount = () => cluster.replica('n2', 's0')?.applied ?? 0;
  const holdCount = () => cluster.replica('n2', 's0')?.machine.resourceUsage()['cache_holds']?.held;
  const controller = () => cluster.node('n1').cache.host.controller;
  const set = (key: string, value: unknown, node = 'n1') =>
    cluster.result(client.cache({ durability: 'memory' }).set(key, value, { node }));

  beforeEach(async () => {
    ({ cluster, client } = await startCacheCluster());
  });

  it('are shared by the flushes of keys that were written at different times', async () => {
    const before = entryCount();
    for (let i = 0; i < 200; i++) {
      await set(`k${i}`, i);
      await cluster.advance(10);
    }
    await cluster.advance(1100);
    expect(controller().history.linesByState).to.include({ M: 0, E: 200 });
    expect(entryCount() - before).to.be.within(200, 220);
  });

  it('are shared by the write-backs of a cache that is too small for the writes of one flush interval', async () => {
    controller().resize(50, cluster.time.now());
    const before = entryCount();
    for (let i = 0; i < 400; i++) await set(`k${i}`, i);
    await cluster.advance(1100);
    expect(entryCount() - before).to.be.within(400, 440);
  });

  it('name no clean cache line when the node stops', async () => {
    for (let i = 0; i < 20; i++) await set(`k${i}`, i);
    await cluster.advance(1100);
    await set('k0', 'unflushed');
    const { history } = controller();
    cluster.stop('n1');
    await cluster.until(() => !cluster.isUp('n1'), STEP_TIMEOUT_MS);
    expect(history.linesByState.E, 'lines that were not relinquished one by one').to.equal(19);
    expect(holdCount()).to.equal(0);
    expect(await cluster.result(client.cache().get('k0'))).to.equal('unflushed');
  });

  it('release cache lines only in the shards that the cache has used', async () => {
    cluster = await startCluster({ shards: 2 });
    client = await cluster.result(cluster.client('a'));
    await makeLeader(cluster, 'n2', 'c', 's0', 's1');
    await set('k', 1);
    await cluster.advance(1100);
    const indexes = () => ['s0', 's1'].map((group) => cluster.replica('n2', group)?.applied);
    const before = indexes();
    cluster.stop('n1');
    await cluster.until(() => !cluster.isUp('n1'), STEP_TIMEOUT_MS);
    expect(indexes().filter((index, i) => index !== before[i])).to.have.length(1);
  });

  it('release no cache line that the stopping node still serves', async () => {
    await makeLeader(cluster, 'n2', 's0', 'c');
    await set('k', 'old');
    await cluster.advance(1100);
    for (const other of ['n2', 'n3']) cluster.network.block(other, 'n1');
    cluster.stop('n1');
    await cluster.result(client.cache().set('k', 'new', { durability: 'quorum' }));
    const { code } = await expectFailure(cluster, client.cache().get('k', { node: 'n1', timeout_ms: 100 }));
    expect(code).to.equal('STOPPING');
  });
});
