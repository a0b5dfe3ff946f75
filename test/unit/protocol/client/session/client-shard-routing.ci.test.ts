/**
 * Tests request routing in a cluster where no node has every shard: each queue maps to one shard, and the client finds
 * it on any node.
 */
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import { type Cluster, type ConcordError, type ConnectOptions, connect } from '../../../../../protocol/client/index.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';
import { messagesOf, queuedValues } from '../../../../support/client/queue-state.js';

const QUEUE_NAMES = Array.from({ length: 16 }, (_, i) => `q${i}`);
const range = (count: number, first = 0): number[] => Array.from({ length: count }, (_, i) => first + i);

describe('client shard routing', () => {
  let env: FakeEnv;
  let fake: FakeCluster;
  let cluster: Cluster;

  async function connectClient(options: Partial<ConnectOptions> = {}): Promise<void> {
    cluster = await env.result(connect({ nodes: fake.addresses, env, ...options }));
    await env.until(() => cluster.members.every((member) => member.connected));
  }

  // Passing options disables batching, so each enqueue is a separate command.
  const enqueueAll = (queue: string, values: readonly number[]) =>
    env.result(Promise.all(values.map((value) => cluster.queue(queue).enqueue(value, {}))));
  const receivedCounts = (kind: 'command' | 'read') =>
    fake.nodes.map((node) => node.received.filter((message) => message.kind === kind).length);
  const total = (counts: readonly number[]) => counts.reduce((sum, count) => sum + count, 0);
  /** Returns a queue whose shard has no replica on n1, the node that the client contacts first. */
  const findRemoteQueue = () =>
    QUEUE_NAMES.find((name) => !fake.node('n1').replicaGroups.has(cluster.groupOf(name))) ?? '';
  const shardOf = (queue: string) => fake.group(cluster.groupOf(queue));
  const valuesOf = (queue: string) => messagesOf(shardOf(queue), queue).map(({ value }) => value);

  beforeEach(() => {
    env = new FakeEnv(23);
    fake = new FakeCluster(env, 5, { shards: 8, replicas: 3 });
  });

  afterEach(async () => {
    await env.result(cluster.close());
  });

  it('routes each queue to the shard for its name, and keeps its commands in order', async () => {
    await connectClient();
    const calls = range(320).map((i) => cluster.queue(QUEUE_NAMES[i % QUEUE_NAMES.length] as string).enqueue(i));
    await env.result(Promise.all(calls));
    for (const [i, name] of QUEUE_NAMES.entries()) {
      expect(valuesOf(name), name).to.deep.equal(range(20).map((round) => round * QUEUE_NAMES.length + i));
    }
    expect(fake.shards.filter((shard) => queuedValues(shard).length > 0).length, 'shards in use').to.be.greaterThan(4);
    expect(await env.result(cluster.queue('q3').dequeue())).to.deep.equal({ id: 1, body: 3 });
    expect(await env.result(cluster.read('queue.size', [], { queue: 'q3' }))).to.include({
      value: 19,
      group: cluster.groupOf('q3'),
    });
  });

  it('does not finish connecting until it knows the number of shards', async () => {
    fake.knowsShardCount = false;
    const connecting = connect({ nodes: fake.addresses, env });
    let connected = false;
    void connecting.then(() => {
      connected = true;
    });
    await env.pass(1000);
    expect(connected).to.equal(false);
    fake.knowsShardCount = true;
    fake.elect('c', 'n2');
    cluster = await env.result(connecting);
    expect(await enqueueAll('q3', [1])).to.deep.equal([1]);
  });

  it('maps all names with the same hash tag in braces to the same shard', async () => {
    await connectClient();
    expect(new Set(QUEUE_NAMES.map((name) => cluster.groupOf(`${name}{7}`))).size).to.equal(1);
    expect(cluster.groupOf('jobs{7}')).to.equal(cluster.groupOf('7'));
    expect(
      new Set(QUEUE_NAMES.map((name) => cluster.groupOf(`${name}{}{7}`))).size,
      'empty braces are not a hash tag',
    ).to.be.greaterThan(1);
    expect(cluster.groupOf()).to.equal(cluster.groupOf('default'));
    expect(cluster.groupOf('')).to.equal(cluster.groupOf('default'));
  });

  it('rejects a queue name longer than 255 characters', async () => {
    await connectClient();
    const error = await env.failure<ConcordError>(cluster.queue('x'.repeat(256)).enqueue(1));
    expect(error).to.include({ code: 'INVALID', definite: true });
    expect(await enqueueAll('x'.repeat(255), [1])).to.deep.equal([1]);
  });

  it('needs one extra round trip if the contacted node has no replica and redirects to the leader', async () => {
    await connectClient();
    const queue = findRemoteQueue();
    await enqueueAll(queue, [0]);
    const before = total(receivedCounts('command'));
    const receipt = await env.result(cluster.command('queue.dequeue', [0], { queue, node: 'n1' }));
    expect(receipt).to.include({ node: shardOf(queue).leader, group: cluster.groupOf(queue) });
    expect(total(receivedCounts('command')) - before).to.equal(2);
  });

  it('tries every node without backoff in between if no node knows the leader', async () => {
    env = new FakeEnv(23);
    fake = new FakeCluster(env, 5, { shards: 8, replicas: 1 });
    fake.knowsAllLeaders = false;
    await connectClient();
    for (const node of fake.nodes) node.learnLeader = () => {};
    for (const queue of QUEUE_NAMES) {
      const { name } = shardOf(queue);
      for (const to of ['n5', 'n1', 'n4', 'n2']) {
        fake.moveReplica(name, shardOf(queue).leader, to);
        fake.node(to).leaderViews.set(name, { term: shardOf(queue).term, leader: to });
        const [start_ms, before] = [env.scheduler.now(), total(receivedCounts('command'))];
        const value = valuesOf(queue).length;
        await enqueueAll(queue, [value]);
        expect(valuesOf(queue)[value]).to.equal(value);
        expect(env.scheduler.now() - start_ms, `${queue} to ${to}`).to.be.below(100);
        expect(total(receivedCounts('command')) - before, `${queue} to ${to}`).to.be.at.most(7);
      }
    }
  });

  it('backs off between rounds of attempts while no node has the shard', async () => {
    fake.knowsAllLeaders = false;
    await connectClient();
    const queue = findRemoteQueue();
    await enqueueAll(queue, [0]);
    const { name } = shardOf(queue);
    const holders = fake.nodes.filter(({ replicaGroups }) => replicaGroups.delete(name));
    const before = total(receivedCounts('command'));
    const call = cluster.queue(queue).enqueue(1, { timeout_ms: 20_000 });
    await env.pass(3000);
    expect(total(receivedCounts('command')) - before, 'rounds of five').to.be.within(10, 5 * 12);
    for (const { replicaGroups } of holders) replicaGroups.add(name);
    await env.result(call);
    expect(valuesOf(queue)).to.deep.equal([0, 1]);
  });

  it('runs commands exactly once and in order while their shard moves to other nodes', async () => {
    await connectClient();
    const queue = findRemoteQueue();
    const { name } = shardOf(queue);
    for (const informed of [true, false]) {
      fake.knowsAllLeaders = informed;
      for (const fate of ['carry', 'lose'] as const) {
        fake.inFlightPolicy = fate;
        const { leader } = shardOf(queue);
        const first = valuesOf(queue).length;
        const calls = enqueueAll(queue, range(100, first));
        await env.until(() => fake.proposals.length > 0);
        fake.moveReplica(name, leader, fake.nodes.find(({ replicaGroups }) => !replicaGroups.has(name))?.id ?? '');
        await calls;
        expect(valuesOf(queue), `${fate}, ${informed}`).to.deep.equal(range(first + 100));
      }
    }
  });

  it('sends later reads directly to a replica after one redirect', async () => {
    await connectClient();
    const queue = findRemoteQueue();
    await enqueueAll(queue, [1, 2, 3]);
    const size = () => env.result(cluster.queue(queue).size());
    expect(await size()).to.equal(3);
    expect(total(receivedCounts('read')), 'one read to the nearest node and one to the redirect target').to.equal(2);
    for (let i = 0; i < 10; i++) expect(await size()).to.equal(3);
    expect(receivedCounts('read')[0]).to.equal(1);
    const localQueue =
      QUEUE_NAMES.find((candidate) => fake.node('n1').replicaGroups.has(cluster.groupOf(candidate))) ?? '';
    expect(await env.result(cluster.queue(localQueue).size())).to.equal(0);
    expect(receivedCounts('read')[0], 'other shards are still read from the nearest node').to.equal(2);
  });

  it('reads from a shard even if no node knows its leader', async () => {
    fake.knowsAllLeaders = false;
    await connectClient();
    const queue = findRemoteQueue();
    await enqueueAll(queue, [1, 2, 3]);
    expect(await env.result(cluster.queue(queue).size())).to.equal(3);
  });

  it('connects to a node that it learns of only from a redirect', async () => {
    await connectClient();
    const queue = findRemoteQueue();
    await env.result(cluster.close());
    // Each node reports only itself as a member, so the client learns of others only from redirects by n1.
    for (const node of fake.nodes) node.reportedMembers = [node.id];
    cluster = await env.result(connect({ nodes: [fake.node('n1').address], env }));
    expect(await env.result(cluster.queue(queue).size())).to.equal(0);
    expect(await enqueueAll(queue, [1, 2])).to.deep.equal([1, 2]);
  });

  it('returns MOVED with the address of the leader if `follow` is false', async () => {
    await connectClient({ follow: false });
    const queue = findRemoteQueue();
    const { leader } = shardOf(queue);
    const details = { leader, address: fake.node(leader).address };
    for (const call of [
      cluster.read('queue.size', [], { queue, node: 'n1' }),
      cluster.command('queue.dequeue', [0], { queue, node: 'n1' }),
    ]) {
      const error = await env.failure<ConcordError>(call);
      expect(error).to.include({ code: 'MOVED', definite: true });
      expect(error.details).to.deep.equal(details);
    }
  });

  it('returns MOVED immediately for a read from a named node that has no replica', async () => {
    await connectClient();
    const queue = findRemoteQueue();
    const error = await env.failure<ConcordError>(cluster.read('queue.size', [], { queue, node: 'n1' }));
    expect(error).to.deep.include({ code: 'MOVED', definite: true });
    expect(receivedCounts('read')[0]).to.equal(1);
  });

  it('does not retry the waiting reads of one shard when another shard gets a new leader', async () => {
    await connectClient();
    const [queue = '', other = ''] = QUEUE_NAMES.filter(
      (name, i) => QUEUE_NAMES.findIndex((candidate) => cluster.groupOf(candidate) === cluster.groupOf(name)) === i,
    );
    await enqueueAll(queue, [0]);
    const { name } = shardOf(queue);
    fake.elect(name, '');
    const reads = Promise.all(range(50).map(() => cluster.queue(queue).size({ timeout_ms: 20_000 })));
    await env.pass(3000);
    const before = total(receivedCounts('read'));
    const holders = fake.nodes.filter(({ replicaGroups }) => replicaGroups.has(shardOf(other).name));
    for (const i of range(20)) {
      fake.elect(shardOf(other).name, holders[i % holders.length]?.id ?? '');
      await env.pass(3);
    }
    expect(total(receivedCounts('read')) - before, 'reads are retried only when their backoff ends').to.be.below(
      50 * 5,
    );
    fake.elect(name, fake.nodes.find(({ replicaGroups }) => replicaGroups.has(name))?.id ?? '');
    expect(await env.result(reads)).to.deep.equal(range(50).map(() => 1));
  });
});
