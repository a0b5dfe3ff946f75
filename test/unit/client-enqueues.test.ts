/** Promises of enqueues that a program makes in one step: they travel together, and each is as good as one by itself. */
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import { type Cluster, type ConcordError, connect } from '../../protocol/client/index.js';
import { FakeCluster } from './fake-cluster.js';
import { FakeWorld } from './fake-world.js';

describe('client batching of enqueues in the same tick', () => {
  let world: FakeWorld;
  let fake: FakeCluster;
  let cluster: Cluster;

  beforeEach(async () => {
    world = new FakeWorld(7);
    fake = new FakeCluster(world);
    cluster = await world.result(connect({ nodes: fake.addresses, env: world }));
    await world.until(() => cluster.members.every((member) => member.connected));
  });

  afterEach(() => world.result(cluster.close()));

  const enqueue = (value: unknown) => cluster.queue().enqueue(value);
  const enqueueAll = (...values: unknown[]) => Promise.all(values.map(enqueue));
  /** The commands that ran, without those of the library itself. */
  const ran = () => fake.groups.s0.ran.map(([name]) => name).filter((name) => name.startsWith('queue.'));

  it('sends one command, and returns the IDs in call order', async () => {
    expect(await world.result(enqueueAll('a', 'b', 'c'))).to.deep.equal([1, 2, 3]);
    expect(await world.result(enqueue('d'))).to.equal(4);
    expect(fake.groups.s0.enqueued).to.deep.equal(['a', 'b', 'c', 'd']);
    expect(ran()).to.deep.equal(['queue.produce', 'queue.enqueue']);
  });

  it('preserves the order relative to other commands', async () => {
    const jobs = cluster.queue('jobs');
    const calls = [enqueue(1), enqueue(2), jobs.enqueue(3), enqueue(4), cluster.queue().dequeue(), enqueue(5)];
    await world.result(Promise.all(calls));
    expect(fake.groups.s0.enqueued).to.deep.equal([1, 2, 3, 4, 5]);
    const other = ['queue.enqueue', 'queue.enqueue', 'queue.take', 'queue.enqueue'];
    expect(ran()).to.deep.equal(['queue.produce', ...other]);
  });

  it('splits a batch at the count and byte limits', async () => {
    const large = 'x'.repeat(40_000);
    await world.result(enqueueAll(...new Array(2500).fill(0), large, large, 'x'.repeat(100_000)));
    expect(fake.groups.s0.enqueued).to.have.length(2503);
    expect(ran()).to.deep.equal([...new Array(3).fill('queue.produce'), 'queue.enqueue', 'queue.enqueue']);
  });

  it('falls back to single enqueues if the whole batch does not fit or the nodes do not support batches', async () => {
    for (const code of ['QUEUE_FULL', 'UNKNOWN_COMMAND']) {
      fake.groups.s0.work.refusal = code;
      fake.groups.s0.ran.length = 0;
      await world.result(enqueueAll('a', 'b'));
      expect(ran(), code).to.deep.equal(['queue.produce', 'queue.enqueue', 'queue.enqueue']);
    }
    fake.groups.s0.work.refusal = '';
    for (const expected of [['queue.enqueue', 'queue.enqueue'], ['queue.produce']]) {
      fake.groups.s0.ran.length = 0;
      await world.result(enqueueAll('a', 'b'));
      expect(ran()).to.deep.equal(expected);
      await world.pass(10_000);
    }
  });

  it('does not retry enqueues after a later command to the queue if older nodes reject the whole batch', async () => {
    fake.groups.s0.work.refusal = 'QUEUE_FULL';
    const batch = ['a', 'b'].map((value) => world.failure<ConcordError>(enqueue(value)));
    await world.result(cluster.queue().enqueue('c', {}));
    expect((await Promise.all(batch)).map(({ code }) => code)).to.deep.equal(['QUEUE_FULL', 'QUEUE_FULL']);
    expect(fake.groups.s0.enqueued).to.deep.equal(['c']);
  });

  it('fails each enqueue with its own error, which shows whether it may have taken effect', async () => {
    await world.result(enqueue('first'));
    fake.stuck = true;
    const calls = [1, 2].map((value) => world.failure<ConcordError>(enqueue(value)));
    await world.until(() => fake.proposals.length > 0);
    fake.expire(1);
    fake.node('n1').cut();
    fake.stuck = false;
    const [one, two] = await Promise.all(calls);
    for (const error of [one, two]) expect(error).to.include({ code: 'SESSION_EXPIRED', definite: false });
    expect(one).not.to.equal(two);
  });

  it('completes pending enqueues before the client closes', async () => {
    const calls = enqueueAll('a', 'b');
    await world.result(cluster.close());
    expect(await calls).to.deep.equal([1, 2]);
  });
});
