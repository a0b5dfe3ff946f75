/** Tests that enqueues made in the same tick are batched, and that each has the same guarantees as a single enqueue. */
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import { type Cluster, type ConcordError, connect, type ErrorCode } from '../../../../../protocol/client/index.js';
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
  const rejectBatchesWith = (code: ErrorCode | undefined) => {
    fake.groups.s0.rejectWith = (name) => (name === 'queue.produce' ? code : undefined);
  };

  it('sends one command, and returns the IDs in call order', async () => {
    expect(await env.result(enqueueAll('a', 'b', 'c'))).to.deep.equal([1, 2, 3]);
    expect(await env.result(enqueue('d'))).to.equal(4);
    expect(queuedValues(fake.groups.s0)).to.deep.equal(['a', 'b', 'c', 'd']);
    expect(queueCommands()).to.deep.equal(['queue.produce', 'queue.enqueue']);
  });

  it('preserves the order relative to other commands', async () => {
    const jobs = cluster.queue('jobs');
    const calls = [enqueue(1), enqueue(2), jobs.enqueue(3), enqueue(4), cluster.queue().dequeue(), enqueue(5)];
    await env.result(Promise.all(calls));
    expect(acceptedValues(fake.groups.s0)).to.deep.equal([1, 2, 3, 4, 5]);
    const laterCommands = ['queue.enqueue', 'queue.enqueue', 'queue.take', 'queue.enqueue'];
    expect(queueCommands()).to.deep.equal(['queue.produce', ...laterCommands]);
  });

  it('splits a batch at the count and byte limits', async () => {
    const large = 'x'.repeat(40_000);
    await env.result(enqueueAll(...new Array(2500).fill(0), large, large, 'x'.repeat(100_000)));
    expect(queuedValues(fake.groups.s0)).to.have.length(2503);
    expect(queueCommands()).to.deep.equal([...new Array(3).fill('queue.produce'), 'queue.enqueue', 'queue.enqueue']);
  });

  it('falls back to single enqueues if the whole batch does not fit or the nodes do not support batches', async () => {
    for (const code of ['QUEUE_FULL', 'UNKNOWN_COMMAND'] as const) {
      rejectBatchesWith(code);
      fake.groups.s0.executedCommands.length = 0;
      await env.result(enqueueAll('a', 'b'));
      expect(queueCommands(), code).to.deep.equal(['queue.produce', 'queue.enqueue', 'queue.enqueue']);
    }
    rejectBatchesWith(undefined);
    for (const expected of [['queue.enqueue', 'queue.enqueue'], ['queue.produce']]) {
      fake.groups.s0.executedCommands.length = 0;
      await env.result(enqueueAll('a', 'b'));
      expect(queueCommands()).to.deep.equal(expected);
      await env.pass(10_000);
    }
  });

  it('fails the enqueues of a rejected batch instead of retrying them if a later command to the queue was already sent', async () => {
    rejectBatchesWith('QUEUE_FULL');
    const batch = ['a', 'b'].map((value) => env.failure<ConcordError>(enqueue(value)));
    await env.result(cluster.queue().enqueue('c', {}));
    expect((await Promise.all(batch)).map(({ code }) => code)).to.deep.equal(['QUEUE_FULL', 'QUEUE_FULL']);
    expect(queuedValues(fake.groups.s0)).to.deep.equal(['c']);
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
