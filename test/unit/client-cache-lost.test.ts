/** Writes to the cache of a node that ends before it has answered. Only that process knew whether they were done. */
import { expect } from 'chai';
import { type Cluster, type ConcordError, connect } from '../../protocol/client/index.js';
import { FakeCluster } from './fake-cluster.js';
import { FakeWorld } from './fake-world.js';

describe('a client cache write to a node that dies', () => {
  let world: FakeWorld;
  let fake: FakeCluster;
  let cluster: Cluster;

  beforeEach(async () => {
    world = new FakeWorld(3);
    fake = new FakeCluster(world);
    cluster = await world.result(connect({ nodes: fake.addresses, env: world }));
    await world.until(() => cluster.members.every(({ connected }) => connected));
  });

  afterEach(() => world.result(cluster.close()));

  const writesAt = (id: string) => fake.node(id).received.filter(({ kind }) => kind === 'cache_write').length;

  /** A write that n1 has received and not answered, and how long it took until it was settled. */
  async function unanswered() {
    for (const node of fake.nodes) node.intercept = (message) => message.kind === 'cache_write';
    const began_ms = world.scheduler.now();
    const settled = cluster
      .cache()
      .set('k', 1, { timeout_ms: 60_000 })
      .then(
        () => expect.fail('the write succeeded without a response'),
        (error: ConcordError) => ({ error, ms: world.scheduler.now() - began_ms }),
      );
    await world.until(() => writesAt('n1') === 1);
    return () => world.result(settled);
  }

  it('fails as soon as the node refuses connections, and is never sent to another node', async () => {
    const settled = await unanswered();
    fake.node('n1').kill();
    const { error, ms } = await settled();
    expect(error).to.include({ code: 'TIMEOUT', definite: false });
    expect(error.message).to.contain('which no longer accepts connections; the call may have taken effect');
    expect(ms).to.be.below(500);
    expect([writesAt('n2'), writesAt('n3')]).to.deep.equal([0, 0]);
  });

  it('fails as soon as a restarted process responds at the address of the node', async () => {
    const settled = await unanswered();
    const node = fake.node('n1');
    node.kill();
    node.features = ['life:2'];
    node.listen();
    const { error, ms } = await settled();
    expect(error).to.include({ code: 'TIMEOUT', definite: false });
    expect(error.message).to.contain('node n1 restarted before it responded');
    expect(ms).to.be.below(500);
    expect(writesAt('n1')).to.equal(1);
  });

  it('is retried after a reconnect while the same process may still respond', async () => {
    const settled = await unanswered();
    const node = fake.node('n1');
    node.kill();
    node.listen();
    await world.until(() => writesAt('n1') === 2);
    node.kill();
    expect((await settled()).error).to.include({ code: 'TIMEOUT', definite: false });
  });

  it('goes to another node immediately if its node died before the write was sent', async () => {
    for (const node of fake.nodes) node.intercept = (message) => message.kind === 'cache_write';
    world.compute();
    fake.node('n1').kill();
    await world.pass(100);
    const began_ms = world.scheduler.now();
    void cluster
      .cache()
      .set('k', 1)
      .catch(() => {});
    world.wake();
    await world.until(() => writesAt('n2') + writesAt('n3') === 1);
    expect(world.scheduler.now() - began_ms).to.be.below(10);
    expect(writesAt('n1')).to.equal(0);
  });
});
