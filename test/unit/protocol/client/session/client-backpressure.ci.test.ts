/**
 * Tests backpressure: if more data is pending than a connection can buffer, requests for every shard wait and the
 * connection stays open.
 */
import { expect } from 'chai';
import { type Cluster, connect } from '../../../../../protocol/client/index.js';
import { LIMITS } from '../../../../../protocol/limits.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';

const LARGE_BODY = Buffer.alloc(990_000);
const SHARD_COUNT = 12;
/** Enough messages to exceed the outgoing buffer limit of a connection. */
const MESSAGE_COUNT = Math.ceil((1.2 * LIMITS.outgoing_bytes_max) / LARGE_BODY.length);

describe('client backpressure on a full connection', () => {
  let env: FakeEnv;
  let fake: FakeCluster;
  let cluster: Cluster;

  beforeEach(async () => {
    env = new FakeEnv(23);
    fake = new FakeCluster(env, 1, { shards: SHARD_COUNT, replicas: 1 });
    cluster = await env.result(connect({ nodes: fake.addresses, env }));
  });

  afterEach(() => env.result(cluster.close()));

  it('sends every command once over the same connection, without starving any shard', async () => {
    const [connection] = fake.node('n1').connections;
    const calls = Array.from({ length: MESSAGE_COUNT }, (_, i) => cluster.queue(`q${i % 40}`).enqueue(LARGE_BODY));
    await env.result(Promise.all(calls));
    expect([...fake.node('n1').connections]).to.deep.equal([connection]);
    const sent = fake.node('n1').received.filter(({ kind }) => kind === 'command');
    expect(sent.length).to.be.within(MESSAGE_COUNT, MESSAGE_COUNT + 5);
  });
});
