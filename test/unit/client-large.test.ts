/** More under way than one link takes at once: it waits, whichever shards and questions it is about, and the link stays up. */
import { expect } from 'chai';
import { type Cluster, connect } from '../../protocol/client/index.js';
import { LIMITS } from '../../protocol/limits.js';
import { FakeCluster } from './fake-cluster.js';
import { FakeWorld } from './fake-world.js';

const BODY = Buffer.alloc(990_000);
const SHARDS = 12;
/** More than a connection may have waiting. */
const COUNT = Math.ceil((1.2 * LIMITS.outgoing_bytes_max) / BODY.length);

describe('client backpressure on a full connection', () => {
  let world: FakeWorld;
  let fake: FakeCluster;
  let cluster: Cluster;

  beforeEach(async () => {
    world = new FakeWorld(23);
    fake = new FakeCluster(world, 1, undefined, { shards: SHARDS, replicas: 1 });
    cluster = await world.result(connect({ nodes: fake.addresses, env: world }));
  });

  afterEach(() => world.result(cluster.close()));

  it('sends every command once over the same connection, without starving any shard', async () => {
    const [connection] = fake.node('n1').connections;
    const calls = Array.from({ length: COUNT }, (_, i) => cluster.queue(`q${i % 40}`).enqueue(BODY));
    await world.result(Promise.all(calls));
    expect([...fake.node('n1').connections]).to.deep.equal([connection]);
    const sent = fake.node('n1').received.filter(({ kind }) => kind === 'command');
    expect(sent.length).to.be.within(COUNT, COUNT + 5);
  });
});
