/**
 * Tests commands that wait on the server: the outcome arrives exactly once despite lost messages, and the client then
 * confirms it.
 */
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import { result } from '../../../../../node/engine/service.js';
import { type Cluster, type ConcordError, connect } from '../../../../../protocol/client/index.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';
import { acceptedValues } from '../../../../support/client/queue-state.js';

describe('client commands that wait on the server', () => {
  let env: FakeEnv;
  let fake: FakeCluster;
  let cluster: Cluster;
  let otherClient: Cluster;

  const connectClient = () => env.result(connect({ nodes: fake.addresses, env }));
  const dequeue = (wait_ms: number, timeout_ms = 5000) => cluster.queue().dequeue({ wait_ms, timeout_ms });
  const unconfirmedCount = () => fake.groups.s0.pendingCount;

  beforeEach(async () => {
    env = new FakeEnv(13);
    fake = new FakeCluster(env);
    cluster = await connectClient();
    otherClient = await connectClient();
  });

  afterEach(async () => {
    await env.result(Promise.all([cluster.close(), otherClient.close()]));
  });

  it('resolves with the outcome that the leader pushes, and confirms its receipt', async () => {
    const call = dequeue(10_000);
    await env.until(hasUnconfirmed(1));
    await env.pass(100);
    await env.result(otherClient.queue().enqueue('hello'));
    expect(await env.result(call)).to.deep.equal({ id: 1, body: 'hello' });
    await env.until(hasUnconfirmed(0));
  });

  it('resolves with undefined when the wait time expires', async () => {
    expect(await env.result(dequeue(300))).to.equal(undefined);
    await env.until(hasUnconfirmed(0));
  });

  it('runs later commands while an earlier command is waiting', async () => {
    const call = dequeue(10_000);
    expect(await env.result(cluster.queue().enqueue('mine'))).to.equal(1);
    expect(await env.result(call)).to.deep.equal({ id: 1, body: 'mine' });
  });

  it('adds the wait time to the call timeout', async () => {
    const call = cluster.queue().dequeue({ wait_ms: 8000, timeout_ms: 500 });
    await env.pass(7000);
    await env.result(otherClient.queue().enqueue('late'));
    expect(await env.result(call)).to.deep.equal({ id: 1, body: 'late' });
  });

  it('resends the command to recover an outcome that was lost with the connection', async () => {
    await env.result(otherClient.queue().dequeue());
    const call = dequeue(10_000);
    await env.until(hasUnconfirmed(1));
    await env.pass(20);
    fake.node('n1').dropsResponses = true;
    const producer = otherClient.queue().enqueue('hello');
    await env.until(() => acceptedValues(fake.groups.s0).length === 1);
    fake.node('n1').resetConnections();
    fake.node('n1').dropsResponses = false;
    await env.result(producer);
    expect(await env.result(call)).to.deep.equal({ id: 1, body: 'hello' });
    await env.until(hasUnconfirmed(0));
  });

  it('keeps waiting after a leader change', async () => {
    const call = dequeue(20_000);
    await env.until(hasUnconfirmed(1));
    await env.pass(20);
    fake.elect('s0', 'n2');
    fake.elect('c', 'n3');
    await env.pass(100);
    fake.node('n1').kill();
    await env.result(otherClient.queue().enqueue('hello'));
    expect(await env.result(call)).to.deep.equal({ id: 1, body: 'hello' });
    await env.until(hasUnconfirmed(0));
  });

  it('keeps waiting after a leader change that it first learned of from a redirected read', async () => {
    const call = dequeue(20_000);
    await env.until(hasUnconfirmed(1));
    await env.pass(20);
    const [oldLeader, successor] = [fake.node('n1'), fake.node('n2')];
    oldLeader.intercept = (message, connection) => {
      if (message.kind !== 'read') return false;
      oldLeader.fail(connection, message.correlation, 'MOVED', { leader: successor.id, address: successor.address });
      return true;
    };
    const size = cluster.queue().size();
    await env.pass(10);
    fake.elect('s0', successor.id);
    await env.result(size);
    await env.result(otherClient.queue().enqueue('hello'));
    expect(await env.result(call)).to.deep.equal({ id: 1, body: 'hello' });
  });

  it('accepts an outcome that arrives before the "pending" response', async () => {
    const leader = fake.node('n1');
    const send = leader.reply.bind(leader);
    leader.reply = (connection, correlation, envelope, outcome) => {
      if (outcome.form !== 'pending') send(connection, correlation, envelope, outcome);
    };
    const call = dequeue(300);
    expect(await env.result(call)).to.equal(undefined);
    await env.until(hasUnconfirmed(0));
    expect(await env.result(cluster.queue().enqueue(1))).to.equal(1);
  });

  it('confirms an outcome again if the leader pushes it a second time', async () => {
    await env.result(dequeue(100));
    await env.until(hasUnconfirmed(0));
    const { s0 } = fake.groups;
    expect(s0.argumentsOf('lane.confirm')).to.deep.equal([[[1]]]);
    fake.node('n1').pushOutcome(s0, cluster.session.id, 1, result(encode(null)));
    await env.pass(100);
    expect(s0.argumentsOf('lane.confirm')).to.deep.equal([[[1]], [[1]]]);
  });

  it('ignores an outcome that belongs to another session', async () => {
    const call = dequeue(10_000);
    await env.until(hasUnconfirmed(1));
    await env.pass(20);
    const { s0 } = fake.groups;
    const leader = fake.node('n1');
    const { term, index } = s0;
    for (const connection of leader.connections)
      connection.send({
        kind: 'outcome',
        group: 's0',
        session: 999,
        lane: 1,
        term,
        index,
        ok: true,
        result: Buffer.from([0xc0]),
      });
    await env.pass(100);
    await env.result(otherClient.queue().enqueue('mine'));
    expect(await env.result(call)).to.deep.equal({ id: 1, body: 'mine' });
  });

  it('batches confirmations while no command can commit', async () => {
    const calls = Promise.all([100, 200, 300, 400, 500].map((wait_ms) => dequeue(wait_ms)));
    await env.until(hasUnconfirmed(5));
    await env.pass(20);
    fake.commitsBlocked = true;
    await env.result(calls);
    await env.pass(500);
    fake.commitsBlocked = false;
    fake.commit();
    await env.until(hasUnconfirmed(0));
    expect(fake.groups.s0.executedNames.filter((name) => name === 'lane.confirm').length).to.be.below(3);
  });

  it('does not send the confirmations of an ended session in the next session', async () => {
    await env.result(dequeue(50));
    fake.commitsBlocked = true;
    await env.until(() => fake.proposals.length === 1);
    const { id } = cluster.session;
    fake.expireSession(id);
    fake.commitsBlocked = false;
    fake.commit();
    await env.until(() => cluster.session.state === 'ended');
    await env.result(cluster.queue().enqueue('next'));
    await env.pass(200);
    const ran = fake.groups.s0.executedCommands.filter(({ session }) => session !== id);
    expect(ran.map(({ operationName }) => operationName)).to.deep.equal(['queue.enqueue']);
  });

  it('confirms many outcomes with one command', async () => {
    const calls = Promise.all(Array.from({ length: 100 }, () => dequeue(500)));
    await env.result(calls);
    await env.until(hasUnconfirmed(0));
    expect(fake.groups.s0.executedNames.filter((name) => name === 'lane.confirm').length).to.be.below(5);
  });

  it('cancels the wait on the server when the call is aborted, so that no message is lost', async () => {
    const controller = new AbortController();
    const call = env.failure<ConcordError>(cluster.queue().dequeue({ wait_ms: 60_000, signal: controller.signal }));
    await env.until(hasUnconfirmed(1));
    await env.pass(20);
    controller.abort();
    expect(await call).to.include({ code: 'CANCELLED', definite: false });
    await env.pass(100);
    expect(unconfirmedCount()).to.equal(0);
    await env.result(otherClient.queue().enqueue('kept'));
    expect(await env.result(cluster.queue().dequeue())).to.deep.equal({ id: 1, body: 'kept' });
  });

  it('cancels the wait on the server even if the call is aborted before the "pending" response', async () => {
    const controller = new AbortController();
    await env.result(cluster.queue().size());
    await env.result(cluster.queue().dequeue());
    const call = env.failure<ConcordError>(cluster.queue().dequeue({ wait_ms: 60_000, signal: controller.signal }));
    controller.abort();
    expect(await call).to.include({ code: 'CANCELLED' });
    await env.pass(100);
    expect(unconfirmedCount()).to.equal(0);
  });

  function hasUnconfirmed(count: number): () => boolean {
    return () => unconfirmedCount() === count;
  }
});
