/** Tests that enqueues made in the same tick are batched, and that each has the same guarantees as a single enqueue. */
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import { type Cluster, type ConcordError, connect } from '../../../../../protocol/client/index.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';
import { acceptedValues, queuedValues } from '../../../../support/client/queue-state.js';

describe('client batching of enqueues in the same tick', () => {
  let env: FakeEnv;
  let fake: FakeCluster;
  let cluster: Cluster;

  beforeEach(async () => {
    env = new FakeEnv(7);
    fake = new FakeCluster(env);
    cluster = await env.result(connect({ nodes: fake.addresses, env }));
    await env.until(() => cluster.members.every((member) => member.connected));
  });

  afterEach(() => env.result(cluster.close()));

  const enqueue = (value: unknown) => cluster.queue().enqueue(value);
  const enqueueAll = (...values: unknown[]) => Promise.all(values.map(enqueue));
  /** Lists the queue commands that ran, excluding the library's internal commands. */
  const queueCommands = () => fake.groups.s0.executedNames.filter((name) => name?.startsWith('queue.'));

  it('sends one command, and returns the IDs in call order', async () => {
    expect(await env.result(enqueueAll('a', 'b', 'c'))).to.deep.equal([1, 2, 3]);
    expect(await env.result(enqueue('d'))).to.equal(4);
    expect(queuedValues(fake.groups.s0)).to.deep.equal(['a', 'b', 'c', 'd']);
    expect(queueCommands()).to.deep.equal(['queue.enqueue_many', 'queue.enqueue']);
  });

  it('preserves the order relative to other commands', async () => {
    const jobs = cluster.queue('jobs');
    const calls = [enqueue(1), enqueue(2), jobs.enqueue(3), enqueue(4), cluster.queue().dequeue(), enqueue(5)];
    await env.result(Promise.all(calls));
    expect(acceptedValues(fake.groups.s0)).to.deep.equal([1, 2, 3, 4, 5]);
    const laterCommands = ['queue.enqueue', 'queue.enqueue', 'queue.take', 'queue.enqueue'];
    expect(queueCommands()).to.deep.equal(['queue.enqueue_many', ...laterCommands]);
  });

  it('splits a batch at the count and byte limits', async () => {
    const large = 'x'.repeat(40_000);
    await env.result(enqueueAll(...new Array(2500).fill(0), large, large, 'x'.repeat(100_000)));
    expect(queuedValues(fake.groups.s0)).to.have.length(2503);
    expect(queueCommands()).to.deep.equal([
      ...new Array(3).fill('queue.enqueue_many'),
      'queue.enqueue',
      'queue.enqueue',
    ]);
  });

  it('fails each enqueue with its own error, which shows whether it may have taken effect', async () => {
    await env.result(enqueue('first'));
    fake.commitsBlocked = true;
    const calls = [1, 2].map((value) => env.failure<ConcordError>(enqueue(value)));
    await env.until(() => fake.proposals.length > 0);
    fake.expireSession(cluster.session.id);
    fake.node('n1').resetConnections();
    fake.commitsBlocked = false;
    const [firstError, secondError] = await Promise.all(calls);
    for (const error of [firstError, secondError])
      expect(error).to.include({ code: 'SESSION_EXPIRED', definite: false });
    expect(firstError).not.to.equal(secondError);
  });

  it('completes pending enqueues before the client closes', async () => {
    const calls = enqueueAll('a', 'b');
    await env.result(cluster.close());
    expect(await calls).to.deep.equal([1, 2]);
  });
});
