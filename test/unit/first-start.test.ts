/** What is asked of a new cluster waits until it has begun; of any other, and of one that is not there, nothing is waited for. */
import { expect } from 'chai';
import { contextOf, FakeCluster, FakeKeeper, reply } from './terminal-fakes.js';

describe('CLI commands while a new cluster bootstraps', () => {
  /** Its nodes see their first term when they have been asked so often. */
  const startingFor = (looks: number) => {
    const cluster = new FakeCluster({
      status: () => ({ groups: { c: { term: looks-- > 0 ? 0 : 1 } } }),
      'queue.enqueue': 1,
    });
    cluster.leaderOf = () => '';
    return cluster;
  };
  const looksOf = ({ asked }: FakeCluster) => asked.filter(({ name }) => name === 'status').length;

  it('delays a data command until the cluster has bootstrapped', async () => {
    const cluster = startingFor(6);
    expect(await reply(contextOf(cluster), 'enqueue 5')).to.include({ ok: true });
    expect(cluster.asked.at(-1)).to.include({ name: 'queue.enqueue' });
    expect(looksOf(cluster)).to.be.at.least(6);
  });

  it('delays killing a node until the cluster has bootstrapped, because bootstrap needs every node', async () => {
    const cluster = startingFor(6);
    const keeper = new FakeKeeper();
    await reply(contextOf(cluster, keeper), 'kill n1');
    expect(looksOf(cluster)).to.be.at.least(6);
    expect(keeper.orders).to.deep.equal([['kill', 'n1']]);
  });

  it('starts a node without waiting for the bootstrap', async () => {
    const cluster = startingFor(Number.POSITIVE_INFINITY);
    const keeper = new FakeKeeper();
    await reply(contextOf(cluster, keeper), 'start n1');
    expect(keeper.orders).to.deep.equal([['start', 'n1']]);
    expect(looksOf(cluster)).to.equal(0);
  });
});
