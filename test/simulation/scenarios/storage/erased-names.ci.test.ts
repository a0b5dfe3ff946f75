/** Tests the requests with which `compact --purge` drops names, across a failover and beside running clients. */
import { expect } from 'chai';
import { ConcordError } from '../../../../protocol/errors.js';
import { expectFailure, startCluster, waitForConvergence, waitForLeader } from '../scenario-helpers.js';

describe('the erasure of names', () => {
  it('frees the rows of released locks and deleted keys after a failover, and keeps the holder unfenced', async () => {
    const cluster = await startCluster();
    const [app, operator] = [await cluster.result(cluster.client('a')), await cluster.result(cluster.client('b'))];
    const cache = app.cache();
    const write = (fence: string) => cache.set('total', 1, { fence });
    const held = await cluster.result(app.lock('held').acquire());
    const released = await cluster.result(app.withLock('ada', ({ fence }) => write(fence).then(() => fence)));
    await cluster.result(cache.watchPrefix('user:').ready);
    await cluster.result(cache.set('user:ada', 1).then(() => cache.delete('user:ada')));
    app.nearCache().onInvalidate(() => {});
    await cluster.result(app.nearCache().get('user:ada'));
    const countRows = () => {
      const usage = cluster.replica('n2', 's0')?.machine.resourceUsage();
      return [usage?.fence_marks?.held, usage?.cache_watch_changes?.held, usage?.cache_keys?.held];
    };
    await waitForConvergence(cluster);
    expect(countRows()).to.deep.equal([1, 2, 2]);

    const prune = async (node: string) => (await operator.admin('prune_tokens', {}, { node })).value as string[];
    expect(await cluster.result(prune('n2'))).to.deep.equal([]);
    const interrupted = prune('n1');
    cluster.kill('n1');
    expect(await expectFailure(cluster, interrupted)).to.be.instanceOf(ConcordError);
    await waitForLeader(cluster, 'c', 'n1');
    expect(await cluster.result(prune(await waitForLeader(cluster, 's0', 'n1')))).to.include('s0');
    for (const operation of ['watch.trim', 'line.recall_absent'] as const)
      expect((await cluster.result(operator.command(operation, ['']))).value).to.equal(null);
    await cluster.advance(1000);
    expect([await waitForConvergence(cluster), countRows()]).to.deep.equal([true, [0, 0, 1]]);
    await cluster.result(write(held.fence));
    expect((await expectFailure(cluster, write(released))).code).to.equal('FENCED');
  });
});
