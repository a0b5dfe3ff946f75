/** A message is lent until it is confirmed: what `dequeue` returned is the caller's, and what it did not return is still the queue's. */
import { expect } from 'chai';
import { type Cluster, connect } from '../../protocol/client/index.js';
import { FakeCluster } from './fake-cluster.js';
import { FakeWorld } from './fake-world.js';

describe('client dequeue', () => {
  let world: FakeWorld;
  let fake: FakeCluster;
  let cluster: Cluster;

  beforeEach(async () => {
    world = new FakeWorld(7);
    fake = new FakeCluster(world);
    cluster = await world.result(connect({ nodes: fake.addresses, env: world }));
    await world.result(cluster.queue().enqueue('job'));
  });

  afterEach(() => world.result(cluster.close()));

  const left = () => fake.groups.s0.queue('').messages.length;
  const lent = () => [...fake.groups.s0.lanes.values()].reduce((sum, lane) => sum + lane.lent.size, 0);
  const ran = (name: string) => fake.groups.s0.ran.filter(([one]) => one === name).length;

  it('returns the message to the queue if the call is cancelled after the shard has reserved it', async () => {
    const stop = new AbortController();
    const call = cluster
      .queue()
      .dequeue({ signal: stop.signal })
      .catch((error) => error.code);
    await world.until(() => ran('queue.take') === 1);
    expect(left()).to.equal(0);
    stop.abort();
    expect(await world.result(call)).to.equal('CANCELLED');
    await world.until(() => left() === 1);
    expect(lent()).to.equal(0);
  });

  it('requeues the message of a cancelled call immediately, without waiting for the response', async () => {
    fake.commit_ms = 100;
    const stop = new AbortController();
    const calls = [0, 1].map(() => cluster.queue().dequeue({ signal: stop.signal }));
    const codes = Promise.all(calls.map((call) => call.catch((error) => error.code)));
    const next = cluster.queue().enqueue('next');
    await world.pass(5);
    stop.abort();
    expect(await world.result(codes)).to.deep.equal(['CANCELLED', 'CANCELLED']);
    await world.result(next);
    await world.pass(10);
    expect([left(), lent()]).to.deep.equal([2, 0]);
    expect(ran('queue.enqueue'), 'the following command is not resent').to.equal(2);
  });

  it('leaves a newly arrived message in the queue if a waiting call is cancelled', async () => {
    await world.result(cluster.queue().dequeue());
    const stop = new AbortController();
    const call = cluster
      .queue()
      .dequeue({ signal: stop.signal, wait_ms: 10_000 })
      .catch((error) => error.code);
    await world.until(() => ran('queue.take') === 2);
    const other = await world.result(connect({ nodes: fake.addresses, env: world }));
    const enqueued = other.queue().enqueue('next');
    await world.until(() => fake.groups.s0.enqueued.length === 2);
    stop.abort();
    expect(await world.result(call)).to.equal('CANCELLED');
    await world.result(enqueued);
    await world.until(() => left() === 1);
    await world.pass(100);
    expect([left(), lent()]).to.deep.equal([1, 0]);
    await world.result(other.close());
  });

  it('confirms a delivery with the next command, without an extra request', async () => {
    for (let i = 0; i < 3; i++) {
      await world.result(cluster.queue().dequeue());
      await world.result(cluster.queue().enqueue(i));
    }
    expect([lent(), ran('lane.confirm')]).to.deep.equal([0, 0]);
  });

  it('leaves the message in the queue if `onReceipt` throws, with or without waiting', async () => {
    const throwing = {
      onReceipt() {
        throw new RangeError('mine');
      },
    };
    expect(await world.failure(cluster.queue().dequeue(throwing))).to.be.instanceOf(RangeError);
    await world.pass(100);
    expect([left(), lent()]).to.deep.equal([1, 0]);
    const waiting = world.failure(cluster.queue('later').dequeue({ wait_ms: 1000, ...throwing }));
    await world.result(cluster.queue('later').enqueue(1));
    expect(await waiting).to.be.instanceOf(RangeError);
    expect((await world.result(cluster.queue('later').dequeue({ wait_ms: 1000 })))?.body).to.equal(1);
    expect((await world.result(cluster.queue().dequeue()))?.body).to.equal('job');
  });

  it('sends a separate confirmation if no other command follows', async () => {
    await world.result(cluster.queue().dequeue());
    expect(lent()).to.equal(1);
    await world.until(() => lent() === 0);
    await world.pass(200);
    expect(ran('lane.confirm'), 'once').to.equal(1);
  });

  it('confirms a delivery before the client closes, so that the message is not redelivered', async () => {
    const message = await world.result(cluster.queue().dequeue());
    expect(message?.body).to.equal('job');
    await world.result(cluster.close());
    expect([lent(), left()]).to.deep.equal([0, 0]);
  });

  it('falls back to `queue.dequeue` if the cluster does not support `queue.take`', async () => {
    const { s0 } = fake.groups;
    const apply = s0.apply.bind(s0);
    // Number 19 was given to nothing before.
    s0.apply = (command) => apply(command.operation === 19 ? { ...command, operation: 9999 } : command);
    expect((await world.result(cluster.queue().dequeue()))?.body).to.equal('job');
    expect(await world.result(cluster.queue().dequeue())).to.equal(undefined);
    expect(ran('queue.dequeue')).to.equal(2);
    expect(ran(''), 'the unsupported operation is tried only once').to.equal(1);
    s0.apply = apply;
    await world.pass(10_000);
    await world.result(cluster.queue().dequeue());
    expect(ran('queue.take'), 'the operation is retried later, in case the cluster was upgraded').to.equal(1);
  });
});
