/** The deputy of a client: it keeps the session while the loop is busy, says nothing else, and nothing at all while the loop is free. */
import { expect } from 'chai';
import { type Cluster, connect } from '../../protocol/client/index.js';
import { FakeCluster } from './fake-cluster.js';
import { FakeWorld } from './fake-world.js';

const TTL_MS = 10_000;

describe('client keepalive thread', () => {
  let world: FakeWorld;
  let fake: FakeCluster;
  let cluster: Cluster;

  beforeEach(async () => {
    world = new FakeWorld(3);
    fake = new FakeCluster(world);
    cluster = await world.result(connect({ nodes: fake.addresses, env: world, ttl_ms: TTL_MS }));
    await world.until(() => cluster.members.every(({ connected }) => connected));
  });

  afterEach(async () => {
    world.wake();
    await world.result(cluster.close());
  });

  /** What each node is sent while the client computes. */
  async function heard(ms: number): Promise<string[][]> {
    await world.pass(100);
    const before = fake.nodes.map(({ received }) => received.length);
    world.compute();
    await world.pass(ms);
    return fake.nodes.map(({ received }, i) => received.slice(before[i]).map(({ kind }) => kind));
  }

  it('sends a keepalive to the leader every half TTL while the event loop is blocked, and then closes its connection', async () => {
    const lock = await world.result(cluster.lock('k').acquire());
    const [leader, ...others] = await heard(10 * TTL_MS);
    expect(new Set(leader)).to.deep.equal(new Set(['keepalive']));
    expect(leader?.length).to.be.within(18, 21);
    expect(others).to.deep.equal([[], []]);
    expect([lock.state, cluster.session.state]).to.deep.equal(['held', 'open']);
    await world.pass(TTL_MS / 2);
    expect(fake.nodes.map(({ connections }) => connections.size)).to.deep.equal([1, 1, 1]);
  });

  it('finds the new leader if the old leader is unresponsive or has lost leadership', async () => {
    const lock = await world.result(cluster.lock('k').acquire());
    world.compute();
    fake.node('n1').stop();
    fake.elect('c', 'n2');
    await world.pass(3 * TTL_MS);
    expect(lock.state).to.equal('held');
    fake.elect('c', 'n3');
    await world.pass(3 * TTL_MS);
    expect(lock.state).to.equal('held');
    fake.node('n1').go();
  });

  it('sends nothing if the event loop is free, the session holds nothing, or the client is closed', async () => {
    await world.result(cluster.queue().enqueue(1));
    expect(await heard(3 * TTL_MS)).to.deep.equal([[], [], []]);
    world.wake();
    await world.result(cluster.lock('k').acquire());
    const opened = fake.node('n1').received.length;
    await world.pass(10 * TTL_MS);
    const keepalives = fake
      .node('n1')
      .received.slice(opened)
      .filter(({ kind }) => kind === 'keepalive');
    expect(keepalives.length, "only the event loop's keepalives").to.be.within(29, 31);
    await world.result(cluster.close());
    expect(await heard(3 * TTL_MS)).to.deep.equal([[], [], []]);
  });

  it('does not revive an expired session, and the client detects the expiry once its event loop resumes', async () => {
    const lock = await world.result(cluster.lock('k').acquire());
    world.compute();
    fake.expire(cluster.session.id);
    await world.pass(TTL_MS);
    expect(lock.state).to.equal('lost');
    world.wake();
    await world.until(() => cluster.session.state === 'ended');
  });
});
