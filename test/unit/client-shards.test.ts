/** Promises where a cluster has many shards, and no node has a replica of all: each queue is in its own, and found wherever that is. */
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import { type Cluster, type ConcordError, type ConnectOptions, connect } from '../../protocol/client/index.js';
import { FakeCluster } from './fake-cluster.js';
import { FakeWorld } from './fake-world.js';

const NAMES = Array.from({ length: 16 }, (_, i) => `q${i}`);
const numbers = (count: number, first = 0): number[] => Array.from({ length: count }, (_, i) => first + i);

describe('client shard routing', () => {
  let world: FakeWorld;
  let fake: FakeCluster;
  let cluster: Cluster;

  async function start(options: Partial<ConnectOptions> = {}): Promise<void> {
    cluster = await world.result(connect({ nodes: fake.addresses, env: world, ...options }));
    await world.until(() => cluster.members.every((member) => member.connected));
  }

  // With options, each is a command of its own.
  const enqueueAll = (queue: string, values: readonly number[]) =>
    world.result(Promise.all(values.map((value) => cluster.queue(queue).enqueue(value, {}))));
  const received = (kind: 'command' | 'read') =>
    fake.nodes.map((node) => node.received.filter((message) => message.kind === kind).length);
  const total = (counts: readonly number[]) => counts.reduce((sum, count) => sum + count, 0);
  /** A queue that the first node, which is asked first, has no replica of. */
  const far = () => NAMES.find((name) => !fake.node('n1').has.has(cluster.groupOf(name))) ?? '';
  const shardOf = (queue: string) => fake.group(cluster.groupOf(queue));

  beforeEach(() => {
    world = new FakeWorld(23);
    fake = new FakeCluster(world, 5, undefined, { shards: 8, replicas: 3 });
  });

  afterEach(async () => {
    await world.result(cluster.close());
  });

  it('routes each queue to the shard for its name, and keeps its commands in order', async () => {
    await start();
    const calls = numbers(320).map((i) => cluster.queue(NAMES[i % NAMES.length]).enqueue(i));
    await world.result(Promise.all(calls));
    for (const [i, name] of NAMES.entries()) {
      const { enqueued } = shardOf(name).queue(name);
      expect(enqueued, name).to.deep.equal(numbers(20).map((round) => round * NAMES.length + i));
    }
    expect(fake.shards.filter(({ enqueued }) => enqueued.length > 0).length, 'shards in use').to.be.greaterThan(4);
    expect(await world.result(cluster.queue('q3').dequeue())).to.deep.equal({ id: 1, body: 3 });
    expect(await world.result(cluster.read('queue.size', [], { queue: 'q3' }))).to.include({
      value: 19,
      group: cluster.groupOf('q3'),
    });
  });

  it('does not finish connecting until it knows the number of shards', async () => {
    fake.counted = false;
    const connecting = connect({ nodes: fake.addresses, env: world });
    let connected = false;
    void connecting.then(() => {
      connected = true;
    });
    await world.pass(1000);
    expect(connected).to.equal(false);
    fake.counted = true;
    fake.elect('c', 'n2');
    cluster = await world.result(connecting);
    expect(await enqueueAll('q3', [1])).to.deep.equal([1]);
  });

  it('maps all names with the same hash tag in braces to the same shard', async () => {
    await start();
    expect(new Set(NAMES.map((name) => cluster.groupOf(`${name}{7}`))).size).to.equal(1);
    expect(cluster.groupOf('jobs{7}')).to.equal(cluster.groupOf('7'));
    expect(
      new Set(NAMES.map((name) => cluster.groupOf(`${name}{}{7}`))).size,
      'empty braces are not a hash tag',
    ).to.be.greaterThan(1);
    expect(cluster.groupOf()).to.equal(cluster.groupOf('default'));
    expect(cluster.groupOf('')).to.equal(cluster.groupOf('default'));
  });

  it('rejects a queue name longer than 255 characters', async () => {
    await start();
    const error = await world.failure<ConcordError>(cluster.queue('x'.repeat(256)).enqueue(1));
    expect(error).to.include({ code: 'INVALID', definite: true });
    expect(await enqueueAll('x'.repeat(255), [1])).to.deep.equal([1]);
  });

  it('needs one extra round trip if the contacted node has no replica and redirects to the leader', async () => {
    await start();
    const queue = far();
    await enqueueAll(queue, [0]);
    const before = total(received('command'));
    const receipt = await world.result(cluster.command('queue.dequeue', [0], { queue, node: 'n1' }));
    expect(receipt).to.include({ node: shardOf(queue).leader, group: cluster.groupOf(queue) });
    expect(total(received('command')) - before).to.equal(2);
  });

  it('tries every node without backoff in between if no node knows the leader', async () => {
    world = new FakeWorld(23);
    fake = new FakeCluster(world, 5, undefined, { shards: 8, replicas: 1 });
    fake.informed = false;
    await start();
    for (const node of fake.nodes) node.learn = () => {};
    for (const queue of NAMES) {
      const { name, enqueued } = shardOf(queue);
      for (const to of ['n5', 'n1', 'n4', 'n2']) {
        fake.move(name, shardOf(queue).leader, to);
        fake.node(to).view.set(name, { term: shardOf(queue).term, leader: to });
        const [begun, before] = [world.scheduler.now(), total(received('command'))];
        const value = enqueued.length;
        await enqueueAll(queue, [value]);
        expect(enqueued[value]).to.equal(value);
        expect(world.scheduler.now() - begun, `${queue} to ${to}`).to.be.below(100);
        expect(total(received('command')) - before, `${queue} to ${to}`).to.be.at.most(7);
      }
    }
  });

  it('backs off between rounds of attempts while no node has the shard', async () => {
    fake.informed = false;
    await start();
    const queue = far();
    await enqueueAll(queue, [0]);
    const { name, enqueued } = shardOf(queue);
    const holders = fake.nodes.filter(({ has }) => has.delete(name));
    const before = total(received('command'));
    const call = cluster.queue(queue).enqueue(1, { timeout_ms: 20_000 });
    await world.pass(3000);
    expect(total(received('command')) - before, 'rounds of five').to.be.within(10, 5 * 12);
    for (const { has } of holders) has.add(name);
    await world.result(call);
    expect(enqueued).to.deep.equal([0, 1]);
  });

  it('runs commands exactly once and in order while their shard moves to other nodes', async () => {
    await start();
    const queue = far();
    const { name } = shardOf(queue);
    for (const informed of [true, false]) {
      fake.informed = informed;
      for (const fate of ['carry', 'lose'] as const) {
        fake.fate = fate;
        const { leader, enqueued } = shardOf(queue);
        const first = enqueued.length;
        const calls = enqueueAll(queue, numbers(100, first));
        await world.until(() => fake.proposals.length > 0);
        fake.move(name, leader, fake.nodes.find(({ has }) => !has.has(name))?.id ?? '');
        await calls;
        expect(enqueued, `${fate}, ${informed}`).to.deep.equal(numbers(first + 100));
      }
    }
  });

  it('sends later reads directly to a replica after one redirect', async () => {
    await start();
    const queue = far();
    await enqueueAll(queue, [1, 2, 3]);
    const size = () => world.result(cluster.queue(queue).size());
    expect(await size()).to.equal(3);
    expect(total(received('read')), 'one read to the nearest node and one to the redirect target').to.equal(2);
    for (let i = 0; i < 10; i++) expect(await size()).to.equal(3);
    expect(received('read')[0]).to.equal(1);
    const near = NAMES.find((one) => fake.node('n1').has.has(cluster.groupOf(one))) ?? '';
    expect(await world.result(cluster.queue(near).size())).to.equal(0);
    expect(received('read')[0], 'other shards are still read from the nearest node').to.equal(2);
  });

  it('reads from a shard even if no node knows its leader', async () => {
    fake.informed = false;
    await start();
    const queue = far();
    await enqueueAll(queue, [1, 2, 3]);
    expect(await world.result(cluster.queue(queue).size())).to.equal(3);
  });

  it('connects to a node that it learns of only from a redirect', async () => {
    await start();
    const queue = far();
    await world.result(cluster.close());
    // Nobody tells of the others but n1, when it is asked for what it has not.
    for (const node of fake.nodes) node.tells = [node.id];
    cluster = await world.result(connect({ nodes: [fake.node('n1').address], env: world }));
    expect(await world.result(cluster.queue(queue).size())).to.equal(0);
    expect(await enqueueAll(queue, [1, 2])).to.deep.equal([1, 2]);
  });

  it('returns MOVED with the address of the leader if `follow` is false', async () => {
    await start({ follow: false });
    const queue = far();
    const { leader } = shardOf(queue);
    const details = { leader, address: fake.node(leader).address };
    for (const call of [
      cluster.read('queue.size', [], { queue, node: 'n1' }),
      cluster.command('queue.dequeue', [0], { queue, node: 'n1' }),
    ]) {
      const error = await world.failure<ConcordError>(call);
      expect(error).to.include({ code: 'MOVED', definite: true });
      expect(error.details).to.deep.equal(details);
    }
  });

  it('returns MOVED immediately for a read from a named node that has no replica', async () => {
    await start();
    const queue = far();
    const error = await world.failure<ConcordError>(cluster.read('queue.size', [], { queue, node: 'n1' }));
    expect(error).to.deep.include({ code: 'MOVED', definite: true });
    expect(received('read')[0]).to.equal(1);
  });

  it('does not retry the waiting reads of one shard when another shard gets a new leader', async () => {
    await start();
    const [queue = '', other = ''] = NAMES.filter(
      (name, i) => NAMES.findIndex((one) => cluster.groupOf(one) === cluster.groupOf(name)) === i,
    );
    await enqueueAll(queue, [0]);
    const { name } = shardOf(queue);
    fake.elect(name, '');
    const reads = Promise.all(numbers(50).map(() => cluster.queue(queue).size({ timeout_ms: 20_000 })));
    await world.pass(3000);
    const before = total(received('read'));
    const holders = fake.nodes.filter(({ has }) => has.has(shardOf(other).name));
    for (const i of numbers(20)) {
      fake.elect(shardOf(other).name, holders[i % holders.length]?.id ?? '');
      await world.pass(3);
    }
    expect(total(received('read')) - before, 'reads are retried only when their backoff ends').to.be.below(50 * 5);
    fake.elect(name, fake.nodes.find(({ has }) => has.has(name))?.id ?? '');
    expect(await world.result(reads)).to.deep.equal(numbers(50).map(() => 1));
  });
});
