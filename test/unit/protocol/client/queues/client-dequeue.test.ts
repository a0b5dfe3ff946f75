/**
 * Tests that a dequeued message is only reserved until the client confirms it: a message that `dequeue` did not return
 * stays in the queue.
 */
import { expect } from 'chai';
import { type Cluster, connect } from '../../../../../protocol/client/index.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';
import { acceptedValues, messagesOf } from '../../../../support/client/queue-state.js';

describe('client dequeue', () => {
  let env: FakeEnv;
  let fake: FakeCluster;
  let cluster: Cluster;

  beforeEach(async () => {
    env = new FakeEnv(7);
    fake = new FakeCluster(env);
    cluster = await env.result(connect({ nodes: fake.addresses, env }));
    await env.result(cluster.queue().enqueue('job'));
  });

  afterEach(() => env.result(cluster.close()));

  const queueLength = () => fake.groups.s0.read('queue.size', []);
  const unconfirmedCount = () => messagesOf(fake.groups.s0).filter(({ state }) => state === 'taken').length;
  const runCount = (name: string) => fake.groups.s0.executedNames.filter((operation) => operation === name).length;

  it('returns the message to the queue if the call is cancelled after the shard has reserved it', async () => {
    const controller = new AbortController();
    const call = cluster
      .queue()
      .dequeue({ signal: controller.signal })
      .catch((error) => error.code);
    await env.until(() => runCount('queue.take') === 1);
    expect(queueLength()).to.equal(0);
    controller.abort();
    expect(await env.result(call)).to.equal('CANCELLED');
    await env.until(() => queueLength() === 1);
    expect(unconfirmedCount()).to.equal(0);
  });

  it('requeues the message of a cancelled call immediately, without waiting for the response', async () => {
    fake.commit_ms = 100;
    const controller = new AbortController();
    const calls = [0, 1].map(() => cluster.queue().dequeue({ signal: controller.signal }));
    const codes = Promise.all(calls.map((call) => call.catch((error) => error.code)));
    const next = cluster.queue().enqueue('next');
    await env.pass(5);
    controller.abort();
    expect(await env.result(codes)).to.deep.equal(['CANCELLED', 'CANCELLED']);
    await env.result(next);
    await env.pass(10);
    expect([queueLength(), unconfirmedCount()]).to.deep.equal([2, 0]);
    expect(runCount('queue.enqueue'), 'the following command is not resent').to.equal(2);
  });

  it('leaves a newly arrived message in the queue if a waiting call is cancelled', async () => {
    await env.result(cluster.queue().dequeue());
    const controller = new AbortController();
    const call = cluster
      .queue()
      .dequeue({ signal: controller.signal, wait_ms: 10_000 })
      .catch((error) => error.code);
    await env.until(() => runCount('queue.take') === 2);
    const other = await env.result(connect({ nodes: fake.addresses, env }));
    const enqueued = other.queue().enqueue('next');
    await env.until(() => acceptedValues(fake.groups.s0).length === 2);
    controller.abort();
    expect(await env.result(call)).to.equal('CANCELLED');
    await env.result(enqueued);
    await env.until(() => queueLength() === 1);
    await env.pass(100);
    expect([queueLength(), unconfirmedCount()]).to.deep.equal([1, 0]);
    await env.result(other.close());
  });

  it('confirms a delivery with the next command, without an extra request', async () => {
    for (let i = 0; i < 3; i++) {
      await env.result(cluster.queue().dequeue());
      await env.result(cluster.queue().enqueue(i));
    }
    expect([unconfirmedCount(), runCount('lane.confirm')]).to.deep.equal([0, 0]);
  });

  it('leaves the message in the queue if `onReceipt` throws, with or without waiting', async () => {
    const throwing = {
      onReceipt() {
        throw new RangeError('mine');
      },
    };
    expect(await env.failure(cluster.queue().dequeue(throwing))).to.be.instanceOf(RangeError);
    await env.pass(100);
    expect([queueLength(), unconfirmedCount()]).to.deep.equal([1, 0]);
    const waiting = env.failure(cluster.queue('later').dequeue({ wait_ms: 1000, ...throwing }));
    await env.result(cluster.queue('later').enqueue(1));
    expect(await waiting).to.be.instanceOf(RangeError);
    expect((await env.result(cluster.queue('later').dequeue({ wait_ms: 1000 })))?.body).to.equal(1);
    expect((await env.result(cluster.queue().dequeue()))?.body).to.equal('job');
  });

  it('sends a separate confirmation if no other command follows', async () => {
    await env.result(cluster.queue().dequeue());
    expect(unconfirmedCount()).to.equal(1);
    await env.until(() => unconfirmedCount() === 0);
    await env.pass(200);
    expect(runCount('lane.confirm'), 'once').to.equal(1);
  });

  it('confirms a delivery before the client closes, so that the message is not redelivered', async () => {
    const message = await env.result(cluster.queue().dequeue());
    expect(message?.body).to.equal('job');
    await env.result(cluster.close());
    expect([unconfirmedCount(), queueLength()]).to.deep.equal([0, 0]);
  });
});
