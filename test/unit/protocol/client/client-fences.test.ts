/**
 * Tests that a call with a fence (a lock name and fencing token) sends it with every retry and read, and never drops it
 * silently.
 */
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import { type Cluster, type ConcordError, connect } from '../../../../protocol/client/index.js';
import { FakeCluster } from '../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../support/client/fake-env.js';
import { queuedValues } from '../../../support/client/queue-state.js';

describe('client calls with a fencing token (`fence`)', () => {
  let env: FakeEnv;
  let fake: FakeCluster;
  let cluster: Cluster;

  beforeEach(async () => {
    env = new FakeEnv(5);
    fake = new FakeCluster(env);
    cluster = await env.result(connect({ nodes: fake.addresses, env }));
    await env.until(() => cluster.members.every((member) => member.connected));
  });

  afterEach(async () => {
    await env.result(cluster.close());
  });

  const errorOf = (promise: Promise<unknown>) => env.failure<ConcordError>(promise);
  const queue = () => cluster.queue();
  const fences = () => fake.groups.s0.executedCommands.map(({ fence }) => fence);
  const readsReceived = () => fake.nodes.flatMap(({ received }) => received).filter(({ kind }) => kind === 'read');

  it('sends the fence only with the calls that specify it', async () => {
    await env.result(queue().enqueue(1, { fence: 'deploy:5' }));
    await env.result(queue().enqueue(2));
    await env.result(queue().dequeue({ fence: 'a:b:6' }));
    await env.result(cluster.command('queue.dequeue', [0], { fence: 'deploy:7' }));
    expect(fences()).to.deep.equal(['deploy:5', '', 'a:b:6', 'deploy:7']);
  });

  it('fails with a definite FENCED error once the shard has seen a newer token', async () => {
    await env.result(queue().enqueue(1, { fence: 'deploy:9' }));
    expect(await errorOf(queue().enqueue(2, { fence: 'deploy:5' }))).to.include({ code: 'FENCED', definite: true });
    expect(queuedValues(fake.groups.s0)).to.deep.equal([1]);
  });

  it('sends a fenced read through the Raft log as a command, so that the shard records its token', async () => {
    await env.result(queue().enqueue(1));
    const indexBefore = fake.groups.s0.index;
    expect(await env.result(queue().size({ fence: 'deploy:9' }))).to.equal(1);
    const receipt = await env.result(cluster.read('queue.size', [], { fence: 'deploy:9', node: 'n3' }));
    expect(receipt).to.include({ value: 1, node: 'n1', group: 's0', index: indexBefore + 2 });
    expect(readsReceived()).to.have.length(0);
    expect(fake.groups.s0.executedNames).to.deep.equal(['queue.enqueue', 'queue.size', 'queue.size']);
    expect(await errorOf(queue().size({ fence: 'deploy:5' }))).to.include({ code: 'FENCED' });
    expect(await env.result(queue().size()), 'without a fence, the call is a plain read').to.equal(1);
    expect(readsReceived()).to.have.length(1);
  });

  it('keeps fenced reads in order with the surrounding commands', async () => {
    const options = { fence: 'deploy:5' };
    const sizes = await env.result(
      Promise.all([
        queue().size(options),
        queue().enqueue('x', options),
        queue().size(options),
        queue().dequeue(options),
        queue().size(options),
      ]),
    );
    expect([sizes[0], sizes[2], sizes[4]]).to.deep.equal([0, 1, 0]);
  });

  it('keeps the fence when a call is resent after a leader change', async () => {
    await env.result(queue().enqueue('first'));
    fake.node('n1').dropsResponses = true;
    const calls = Promise.all([queue().enqueue('x', { fence: 'deploy:5' }), queue().size({ fence: 'deploy:5' })]);
    await env.until(() => fake.groups.s0.executedCommands.length === 3);
    fake.inFlightPolicy = 'lose';
    fake.node('n1').resetConnections();
    fake.elect('s0', 'n2');
    fake.node('n1').dropsResponses = false;
    expect(await env.result(calls)).to.deep.equal([2, 2]);
    const sent = fake.nodes.flatMap(({ received }) => received).filter(({ kind }) => kind === 'command');
    expect(sent.length, 'sent again').to.be.above(5);
    expect(fences()).to.deep.equal(['', 'deploy:5', 'deploy:5']);
  });

  it('keeps the fence on a retry if the first attempt was lost before it ran', async () => {
    await env.result(queue().enqueue('first'));
    fake.commitsBlocked = true;
    fake.inFlightPolicy = 'lose';
    const call = queue().size({ fence: 'deploy:5' });
    await env.until(() => fake.proposals.length === 1);
    fake.elect('s0', 'n2');
    fake.commitsBlocked = false;
    expect(await env.result(call)).to.equal(1);
    expect(fences()).to.deep.equal(['', 'deploy:5']);
  });

  it('cancels the sequence number of a timed-out call without sending its fence', async () => {
    await env.result(queue().enqueue('first', { fence: 'deploy:9' }));
    fake.commitsBlocked = true;
    fake.inFlightPolicy = 'lose';
    const call = errorOf(queue().enqueue('late', { fence: 'deploy:9', timeout_ms: 300 }));
    expect(await call).to.include({ code: 'TIMEOUT' });
    // The proposal is lost with the old leader, so the client still has to cancel the command's sequence number.
    fake.elect('s0', 'n2');
    fake.commitsBlocked = false;
    await env.result(queue().enqueue('next'));
    expect(fake.groups.s0.executedNames).to.deep.equal(['queue.enqueue', 'lane.void', 'queue.enqueue']);
    expect(fences()).to.deep.equal(['deploy:9', '', '']);
  });

  it('rejects a malformed fence with INVALID before sending anything', async () => {
    await env.result(queue().enqueue('first'));
    const before = fake.nodes.map(({ received }) => received.length);
    for (const fence of ['', 'deploy', 'deploy:', ':5', 'deploy:x', 'deploy:0']) {
      for (const call of [
        () => queue().enqueue(1, { fence }),
        () => queue().dequeue({ fence }),
        () => queue().size({ fence }),
        () => cluster.read('session.list', [], { fence }),
        () => cluster.admin('status', null, { fence }),
      ])
        expect(await errorOf(call()), fence).to.include({ code: 'INVALID', definite: true });
    }
    expect(fake.nodes.map(({ received }) => received.length)).to.deep.equal(before);
  });

  it('rejects a fence on an admin request, because no Raft group would check it', async () => {
    const error = await errorOf(cluster.admin('status', null, { fence: 'deploy:5' }));
    expect(error).to.include({ code: 'INVALID', definite: true });
    expect(error.message).to.include('status');
  });

  it('rejects a read sent as a command and a command sent as a read, even with a fence', async () => {
    const fenced = { fence: 'deploy:5' };
    expect(await errorOf(cluster.command('queue.size', [], fenced))).to.include({ code: 'INVALID' });
    expect(await errorOf(cluster.read('queue.dequeue', [0], fenced))).to.include({ code: 'INVALID' });
  });
});
