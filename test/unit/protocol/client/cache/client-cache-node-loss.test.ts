/** Tests cache writes to a node that dies before it responds. Only that process knew whether the write was applied. */
import { expect } from 'chai';
import { type Cluster, type ConcordError, connect } from '../../../../../protocol/client/index.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';

describe('a client cache write to a node that dies', () => {
  let env: FakeEnv;
  let fake: FakeCluster;
  let cluster: Cluster;

  beforeEach(async () => {
    env = new FakeEnv(3);
    fake = new FakeCluster(env);
    cluster = await env.result(connect({ nodes: fake.addresses, env }));
    await env.until(() => cluster.members.every(({ connected }) => connected));
  });

  afterEach(() => env.result(cluster.close()));

  const countWritesAt = (id: string) => fake.node(id).received.filter(({ kind }) => kind === 'cache_write').length;

  /**
   * Starts a write that n1 receives but never responds to. Returns a function that waits for its error and duration.
   */
  async function startUnansweredWrite() {
    for (const node of fake.nodes) node.intercept = (message) => message.kind === 'cache_write';
    const start_ms = env.scheduler.now();
    const settled = cluster
      .cache({ durability: 'memory' })
      .set('k', 1, { timeout_ms: 60_000 })
      .then(
        () => expect.fail('the write succeeded without a response'),
        (error: ConcordError) => ({ error, ms: env.scheduler.now() - start_ms }),
      );
    await env.until(() => countWritesAt('n1') === 1);
    return () => env.result(settled);
  }

  it('fails as soon as the node refuses connections, and is never sent to another node', async () => {
    const settled = await startUnansweredWrite();
    fake.node('n1').kill();
    const { error, ms } = await settled();
    expect(error).to.include({ code: 'TIMEOUT', definite: false });
    expect(error.message).to.contain('which no longer accepts connections; it may have taken effect');
    expect(ms).to.be.below(500);
    expect([countWritesAt('n2'), countWritesAt('n3')]).to.deep.equal([0, 0]);
  });

  it('fails as soon as a restarted process responds at the address of the node', async () => {
    const settled = await startUnansweredWrite();
    const node = fake.node('n1');
    node.kill();
    node.features = ['life:2'];
    node.listen();
    const { error, ms } = await settled();
    expect(error).to.include({ code: 'TIMEOUT', definite: false });
    expect(error.message).to.contain('node n1 restarted before it responded');
    expect(ms).to.be.below(500);
    expect(countWritesAt('n1')).to.equal(1);
  });

  it('is retried after a reconnect while the same process may still respond', async () => {
    const settled = await startUnansweredWrite();
    const node = fake.node('n1');
    node.kill();
    node.listen();
    await env.until(() => countWritesAt('n1') === 2);
    node.kill();
    expect((await settled()).error).to.include({ code: 'TIMEOUT', definite: false });
  });

  it('goes to another node immediately if its node died before the write was sent', async () => {
    for (const node of fake.nodes) node.intercept = (message) => message.kind === 'cache_write';
    env.blockClient();
    fake.node('n1').kill();
    await env.pass(100);
    const start_ms = env.scheduler.now();
    void cluster
      .cache({ durability: 'memory' })
      .set('k', 1)
      .catch(() => {});
    env.resumeClient();
    await env.until(() => countWritesAt('n2') + countWritesAt('n3') === 1);
    expect(env.scheduler.now() - start_ms).to.be.below(10);
    expect(countWritesAt('n1')).to.equal(0);
  });
});
