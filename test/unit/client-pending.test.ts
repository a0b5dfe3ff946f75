/** Promises about commands that wait: the outcome arrives once, whatever is lost on the way, and is then confirmed. */
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import { type Cluster, type ConcordError, connect } from '../../protocol/client/index.js';
import { FakeCluster } from './fake-cluster.js';
import { FakeWorld } from './fake-world.js';

describe('client commands that wait on the server', () => {
  let world: FakeWorld;
  let fake: FakeCluster;
  let cluster: Cluster;
  let other: Cluster;

  const join = () => world.result(connect({ nodes: fake.addresses, env: world }));
  const dequeue = (wait_ms: number, timeout_ms = 5000) => cluster.queue().dequeue({ wait_ms, timeout_ms });
  const unsettled = () => [...fake.groups.s0.lanes.values()].reduce((sum, lane) => sum + lane.outcomes.size, 0);

  beforeEach(async () => {
    world = new FakeWorld(13);
    fake = new FakeCluster(world);
    cluster = await join();
    other = await join();
  });

  afterEach(async () => {
    await world.result(Promise.all([cluster.close(), other.close()]));
  });

  it('resolves with the pushed outcome, and confirms it', async () => {
    const call = dequeue(10_000);
    await world.until(unsettledIs(1));
    await world.pass(100);
    await world.result(other.queue().enqueue('hello'));
    expect(await world.result(call)).to.deep.equal({ id: 1, body: 'hello' });
    await world.until(unsettledIs(0));
  });

  it('resolves with undefined when the wait time expires', async () => {
    expect(await world.result(dequeue(300))).to.equal(undefined);
    await world.until(unsettledIs(0));
  });

  it('runs later commands while an earlier command is waiting', async () => {
    const call = dequeue(10_000);
    expect(await world.result(cluster.queue().enqueue('mine'))).to.equal(1);
    expect(await world.result(call)).to.deep.equal({ id: 1, body: 'mine' });
  });

  it('adds the wait time to the call timeout', async () => {
    const call = cluster.queue().dequeue({ wait_ms: 8000, timeout_ms: 500 });
    await world.pass(7000);
    await world.result(other.queue().enqueue('late'));
    expect(await world.result(call)).to.deep.equal({ id: 1, body: 'late' });
  });

  it('resends the command to recover an outcome that was lost with the connection', async () => {
    await world.result(other.queue().dequeue());
    const call = dequeue(10_000);
    await world.until(unsettledIs(1));
    await world.pass(20);
    fake.node('n1').mute = true;
    const producer = other.queue().enqueue('hello');
    await world.until(() => fake.groups.s0.enqueued.length === 1);
    fake.node('n1').cut();
    fake.node('n1').mute = false;
    await world.result(producer);
    expect(await world.result(call)).to.deep.equal({ id: 1, body: 'hello' });
    await world.until(unsettledIs(0));
  });

  it('keeps waiting after a leader change', async () => {
    const call = dequeue(20_000);
    await world.until(unsettledIs(1));
    await world.pass(20);
    fake.elect('s0', 'n2');
    fake.elect('c', 'n3');
    await world.pass(100);
    fake.node('n1').kill();
    await world.result(other.queue().enqueue('hello'));
    expect(await world.result(call)).to.deep.equal({ id: 1, body: 'hello' });
    await world.until(unsettledIs(0));
  });

  it('keeps waiting after a leader change that it first learned of from a redirected read', async () => {
    const call = dequeue(20_000);
    await world.until(unsettledIs(1));
    await world.pass(20);
    const [old, successor] = [fake.node('n1'), fake.node('n2')];
    old.intercept = (message, connection) => {
      if (message.kind !== 'read') return false;
      old.fail(connection, message.correlation, 'MOVED', { leader: successor.id, address: successor.address });
      return true;
    };
    const size = cluster.queue().size();
    await world.pass(10);
    fake.elect('s0', successor.id);
    await world.result(size);
    await world.result(other.queue().enqueue('hello'));
    expect(await world.result(call)).to.deep.equal({ id: 1, body: 'hello' });
  });

  it('accepts an outcome that arrives before the "pending" response', async () => {
    const leader = fake.node('n1');
    const send = leader.reply.bind(leader);
    leader.reply = (connection, correlation, envelope, outcome) => {
      if (outcome !== 'pending') send(connection, correlation, envelope, outcome);
    };
    const call = dequeue(300);
    expect(await world.result(call)).to.equal(undefined);
    await world.until(unsettledIs(0));
    expect(await world.result(cluster.queue().enqueue(1))).to.equal(1);
  });

  it('confirms a duplicate outcome again', async () => {
    await world.result(dequeue(100));
    await world.until(unsettledIs(0));
    const { s0 } = fake.groups;
    const [session] = [...s0.lanes.keys()];
    s0.lanes.get(session ?? 0)?.outcomes.set(1, { ok: true, result: Buffer.from([0xc0]) });
    fake.node('n1').pushOutcome(s0, session ?? 0, 1, { ok: true, result: Buffer.from([0xc0]) });
    await world.until(unsettledIs(0));
  });

  it('ignores an outcome that belongs to another session', async () => {
    const call = dequeue(10_000);
    await world.until(unsettledIs(1));
    await world.pass(20);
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
    await world.pass(100);
    await world.result(other.queue().enqueue('mine'));
    expect(await world.result(call)).to.deep.equal({ id: 1, body: 'mine' });
  });

  it('batches confirmations while no command can commit', async () => {
    const calls = Promise.all([100, 200, 300, 400, 500].map((wait_ms) => dequeue(wait_ms)));
    await world.until(unsettledIs(5));
    await world.pass(20);
    fake.stuck = true;
    await world.result(calls);
    await world.pass(500);
    fake.stuck = false;
    fake.commit();
    await world.until(unsettledIs(0));
    expect(fake.groups.s0.ran.filter(([name]) => name === 'lane.confirm').length).to.be.below(3);
  });

  it('does not send the confirmations of an ended session in the next session', async () => {
    await world.result(dequeue(50));
    fake.stuck = true;
    await world.until(() => fake.proposals.length === 1);
    const [session] = [...fake.groups.s0.lanes.keys()];
    fake.expire(session ?? 0);
    fake.stuck = false;
    fake.commit();
    await world.until(() => cluster.session.state === 'ended');
    await world.result(cluster.queue().enqueue('next'));
    await world.pass(200);
    const ran = fake.groups.s0.ran.filter(([, of]) => of !== session).map(([name]) => name);
    expect(ran).to.deep.equal(['queue.enqueue']);
  });

  it('confirms many outcomes with one command', async () => {
    const calls = Promise.all(Array.from({ length: 100 }, () => dequeue(500)));
    await world.result(calls);
    await world.until(unsettledIs(0));
    expect(fake.groups.s0.ran.filter(([name]) => name === 'lane.confirm').length).to.be.below(5);
  });

  it('cancels the wait on the server when the call is aborted, so that no message is lost', async () => {
    const gone = new AbortController();
    const call = world.failure<ConcordError>(cluster.queue().dequeue({ wait_ms: 60_000, signal: gone.signal }));
    await world.until(unsettledIs(1));
    await world.pass(20);
    gone.abort();
    expect(await call).to.include({ code: 'CANCELLED', definite: false });
    await world.pass(100);
    expect(unsettled()).to.equal(0);
    await world.result(other.queue().enqueue('kept'));
    expect(await world.result(cluster.queue().dequeue())).to.deep.equal({ id: 1, body: 'kept' });
  });

  it('cancels the wait on the server even if the call is aborted before the "pending" response', async () => {
    const gone = new AbortController();
    await world.result(cluster.queue().size());
    await world.result(cluster.queue().dequeue());
    const call = world.failure<ConcordError>(cluster.queue().dequeue({ wait_ms: 60_000, signal: gone.signal }));
    gone.abort();
    expect(await call).to.include({ code: 'CANCELLED' });
    await world.pass(100);
    expect(unsettled()).to.equal(0);
  });

  function unsettledIs(count: number): () => boolean {
    return () => unsettled() === count;
  }
});
