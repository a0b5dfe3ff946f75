/** Tests which CLI commands wait until a new cluster has finished bootstrapping. */
import { expect } from 'chai';
import { createCommandContext, FakeCluster, FakeSupervisor, runLine } from '../../../support/tui/command-fakes.js';

describe('CLI commands while a new cluster bootstraps', () => {
  /** Creates a fake cluster whose nodes report term 0 for the first `polls` status requests. */
  const bootstrappingCluster = (polls: number) => {
    const cluster = new FakeCluster({
      status: () => ({ groups: { c: { term: polls-- > 0 ? 0 : 1 } } }),
      'queue.enqueue': 1,
    });
    cluster.leaderOf = () => '';
    return cluster;
  };
  const pollCountOf = ({ requests }: FakeCluster) => requests.filter(({ name }) => name === 'status').length;

  it('delays a data command until the cluster has bootstrapped', async () => {
    const cluster = bootstrappingCluster(6);
    expect(await runLine(createCommandContext(cluster), 'enqueue 5')).to.include({ ok: true });
    expect(cluster.requests.at(-1)).to.include({ name: 'queue.enqueue' });
    expect(pollCountOf(cluster)).to.be.at.least(6);
  });

  it('delays killing a node until the cluster has bootstrapped, because bootstrap needs every node', async () => {
    const cluster = bootstrappingCluster(6);
    const supervisor = new FakeSupervisor();
    await runLine(createCommandContext(cluster, supervisor), 'kill n1');
    expect(pollCountOf(cluster)).to.be.at.least(6);
    expect(supervisor.requests).to.deep.equal([['kill', 'n1']]);
  });

  it('does not wait while a local node is down, because the bootstrap needs every node', async () => {
    const cluster = bootstrappingCluster(20);
    const supervisor = new FakeSupervisor();
    supervisor.nodes = supervisor.nodes.map((node) => (node.id === 'n1' ? { ...node, state: 'killed' } : node));
    await runLine(createCommandContext(cluster, supervisor), 'enqueue 5');
    expect(cluster.requests.at(-1)).to.include({ name: 'queue.enqueue' });
    expect(pollCountOf(cluster)).to.be.below(20);
  });

  it('starts a node without waiting for the bootstrap', async () => {
    const cluster = bootstrappingCluster(Number.POSITIVE_INFINITY);
    const supervisor = new FakeSupervisor();
    await runLine(createCommandContext(cluster, supervisor), 'start n1');
    expect(supervisor.requests).to.deep.equal([['start', 'n1']]);
    expect(pollCountOf(cluster)).to.equal(0);
  });
});
