/**
 * Tests lanes (a session's sequence numbers in one Raft group): commands run exactly once and in order, despite leader
 * changes and lost connections.
 */
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import { type Cluster, type ConnectOptions, connect } from '../../../../../protocol/client/index.js';
import { encode } from '../../../../../protocol/encoding/codec.js';
import type { WireMessage } from '../../../../../protocol/wire/messages.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';
import { queuedValues } from '../../../../support/client/queue-state.js';
import { patch } from '../../../../support/stub.js';

const range = (count: number, first = 0): number[] => Array.from({ length: count }, (_, i) => first + i);

describe('client command ordering and retries', () => {
  let env: FakeEnv;
  let fake: FakeCluster;
  let cluster: Cluster;

  async function connectClient(options: Partial<ConnectOptions> = {}): Promise<void> {
    cluster = await env.result(connect({ nodes: fake.addresses, env, ...options }));
    await env.until(() => cluster.members.every((member) => member.connected));
  }

  // `command` never batches, so each enqueue is a separate command.
  const enqueue = async (body: unknown) => (await cluster.command('queue.enqueue', [encode(body)])).value;
  const enqueueAll = (values: readonly unknown[]) => Promise.all(values.map(enqueue));
  const commandsAt = (id: string) =>
    fake.node(id).received.filter((message: WireMessage) => message.kind === 'command');

  beforeEach(() => {
    env = new FakeEnv(7);
    fake = new FakeCluster(env);
  });

  afterEach(async () => {
    await env.result(cluster.close());
  });

  it('runs commands in call order with many in flight', async () => {
    await connectClient();
    const ids = await env.result(enqueueAll(range(200)));
    expect(ids).to.deep.equal(range(200, 1));
    expect(queuedValues(fake.groups.s0)).to.deep.equal(range(200));
  });

  it('returns the node, Raft group, term and index of a response', async () => {
    await connectClient();
    const index = fake.groups.s0.index + 1;
    const receipt = await env.result(cluster.command('queue.dequeue', [0]));
    expect(receipt).to.include({ value: null, node: 'n1', group: 's0', term: 1, index });
    expect(receipt.ms).to.be.above(0);
  });

  it('keeps at most 1024 unconfirmed commands in flight, and queues further calls', async () => {
    await connectClient();
    await env.result(enqueue('first'));
    fake.commitsBlocked = true;
    const calls = enqueueAll(range(3000));
    await env.until(() => fake.proposals.length > 0);
    await env.pass(50);
    expect(fake.proposals).to.have.length(1024);
    fake.commitsBlocked = false;
    fake.commit();
    await env.result(calls);
    expect(queuedValues(fake.groups.s0).slice(1)).to.deep.equal(range(3000));
  });

  it('rejects calls with OVERLOADED when the send queue is full, and completes the queued calls', async () => {
    await connectClient();
    await env.result(enqueue('first'));
    fake.commitsBlocked = true;
    const calls = range(1024 + 16_384).map(enqueue);
    const rejection = await env.failure<{ code: string; definite: boolean }>(enqueue('one too many'));
    expect(rejection).to.include({ code: 'OVERLOADED', definite: true });
    // A caller that retries at once must not block the event loop, so the rejection takes more than microtasks.
    let isRejected = false;
    const retry = enqueue('again').catch(() => (isRejected = true));
    for (let i = 0; i < 100; i++) await Promise.resolve();
    expect(isRejected).to.equal(false);
    expect(await env.result(retry)).to.equal(true);
    fake.commitsBlocked = false;
    fake.commit();
    await env.result(Promise.all(calls));
    expect(queuedValues(fake.groups.s0)).to.have.length(1 + calls.length);
  });

  it('switches to the new leader if the leader changes while commands are in flight', async () => {
    await connectClient();
    for (const fate of ['carry', 'lose'] as const) {
      fake.inFlightPolicy = fate;
      const before = queuedValues(fake.groups.s0).length;
      const calls = enqueueAll(range(100, before));
      await env.until(() => fake.proposals.length > 0);
      fake.elect('s0', fake.groups.s0.leader === 'n1' ? 'n2' : 'n1');
      await env.result(calls);
      expect(queuedValues(fake.groups.s0), fate).to.deep.equal(range(before + 100));
    }
  });

  it('follows the redirect from a node that is not the leader', async () => {
    await connectClient();
    await env.result(enqueue(0));
    // n2 is the new leader, but no status push reports it. The client learns it only from the redirect by n1.
    for (const node of fake.nodes) node.learnLeader = () => {};
    fake.elect('s0', 'n2');
    for (const id of ['n1', 'n2']) fake.node(id).leaderViews.set('s0', { term: 2, leader: 'n2' });
    await env.result(enqueueAll([1, 2, 3]));
    expect(queuedValues(fake.groups.s0)).to.deep.equal([0, 1, 2, 3]);
    expect(cluster.leaderOf('s0')).to.equal('n2');
  });

  it('resends all pending commands after a reconnect, and runs each once and in order', async () => {
    await connectClient();
    await env.result(enqueue(0));
    fake.node('n1').dropsResponses = true;
    const calls = enqueueAll(range(50, 1));
    await env.until(() => queuedValues(fake.groups.s0).length === 20 + 1 || queuedValues(fake.groups.s0).length === 51);
    fake.node('n1').resetConnections();
    fake.node('n1').dropsResponses = false;
    await env.result(calls);
    expect(queuedValues(fake.groups.s0)).to.deep.equal(range(51));
  });

  it('switches away from a paused leader as soon as another node reports a new leader', async () => {
    await connectClient();
    await env.result(enqueue(0));
    fake.node('n1').stop();
    const calls = enqueueAll([1, 2, 3]);
    await env.pass(100);
    const before = env.scheduler.now();
    fake.elect('s0', 'n3');
    await env.result(calls);
    expect(env.scheduler.now() - before).to.be.below(20);
    // The stale commands that the old leader reads when it resumes must have no effect.
    fake.node('n1').resume();
    await env.pass(100);
    expect(queuedValues(fake.groups.s0)).to.deep.equal([0, 1, 2, 3]);
  });

  it('closes the connection to a leader that is unresponsive for several seconds', async () => {
    await connectClient();
    await env.result(enqueue(0));
    fake.node('n1').stop();
    const call = cluster.queue().enqueue(1, { timeout_ms: 60_000 });
    await env.until(() => cluster.members.find(({ id }) => id === 'n1')?.connected === false, 5000);
    fake.node('n1').resume();
    await env.result(call);
    expect(queuedValues(fake.groups.s0)).to.deep.equal([0, 1]);
  });

  it('does not count a pause of its own process towards the idle timeout of a node', async () => {
    await connectClient();
    await env.result(enqueue(0));
    const leader = fake.node('n1');
    const connections = [...leader.connections];
    const now = env.scheduler.now;
    let paused_ms = 0;
    patch(env.scheduler, { now: () => now() + paused_ms });
    // Simulate a client pause just before the idle timeout. After the pause, the client's timers run before it reads
    // the node's data.
    leader.stop();
    await env.pass(3800);
    paused_ms = 20_000;
    await env.pass(300);
    leader.resume();
    await env.pass(5000);
    expect(connections.every((connection) => leader.connections.has(connection))).to.equal(true);
  });

  it('waits while there is no leader, and resumes as soon as one is reported', async () => {
    await connectClient();
    await env.result(enqueue(0));
    fake.elect('s0', '');
    const calls = enqueueAll([1, 2]);
    await env.pass(2000);
    expect(queuedValues(fake.groups.s0)).to.deep.equal([0]);
    const before = env.scheduler.now();
    fake.elect('s0', 'n2');
    await env.result(calls);
    expect(env.scheduler.now() - before).to.be.below(20);
    expect(queuedValues(fake.groups.s0)).to.deep.equal([0, 1, 2]);
  });

  it('polls the nodes to find a leader that no status push has reported', async () => {
    await connectClient();
    await env.result(enqueue(0));
    fake.elect('s0', '');
    await env.pass(100);
    for (const node of fake.nodes) node.learnLeader = () => {};
    fake.elect('s0', 'n3');
    fake.node('n3').leaderViews.set('s0', { term: fake.groups.s0.term, leader: 'n3' });
    await env.result(enqueueAll([1, 2]));
    expect(cluster.leaderOf('s0')).to.equal('n3');
  });

  it('resends later commands in order if a retryable rejection leaves a gap in the sequence numbers', async () => {
    await connectClient();
    await env.result(enqueue(0));
    const leader = fake.node('n1');
    for (const code of ['RETRY', 'OVERLOADED', 'WINDOW_FULL'] as const) {
      let rejectionsLeft = 1;
      leader.intercept = (message, connection) => {
        if (message.kind !== 'command' || rejectionsLeft === 0) return false;
        rejectionsLeft--;
        leader.fail(connection, message.correlation, code);
        return true;
      };
      const before = queuedValues(fake.groups.s0).length;
      await env.result(enqueueAll(range(20, before)));
      expect(queuedValues(fake.groups.s0), code).to.deep.equal(range(before + 20));
    }
  });

  it('retries a command if the leader returns an indefinite error', async () => {
    await connectClient();
    const leader = fake.node('n1');
    let failuresLeft = 3;
    leader.intercept = (message, connection) => {
      if (message.kind !== 'command' || failuresLeft-- <= 0) return false;
      leader.fail(connection, message.correlation, 'TIMEOUT', {}, false);
      return true;
    };
    await env.result(enqueueAll([0, 1, 2, 3]));
    expect(queuedValues(fake.groups.s0)).to.deep.equal([0, 1, 2, 3]);
  });

  it('ignores a late response to an earlier attempt', async () => {
    await connectClient();
    await env.result(enqueue(0));
    const delayedResponses: (() => void)[] = [];
    const leader = fake.node('n1');
    leader.intercept = (message, connection) => {
      if (message.kind !== 'command') return false;
      delayedResponses.push(() => leader.fail(connection, message.correlation, 'INVALID'));
      return true;
    };
    const call = enqueue(1);
    await env.until(() => delayedResponses.length > 0);
    fake.elect('s0', 'n2');
    const before = commandsAt('n2').length;
    for (const respond of delayedResponses) respond();
    expect(await env.result(call)).to.equal(2);
    expect(commandsAt('n2')).to.have.length(before + 1);
  });

  it('resends all pending commands if the same leader is re-elected in a later term', async () => {
    await connectClient();
    await env.result(enqueue(0));
    fake.inFlightPolicy = 'lose';
    for (let i = 1; i <= 5; i++) {
      const call = enqueue(i);
      await env.until(() => fake.proposals.length > 0);
      const before = env.scheduler.now();
      fake.elect('s0', 'n1');
      await env.result(call);
      expect(env.scheduler.now() - before).to.be.below(50);
    }
    expect(queuedValues(fake.groups.s0)).to.deep.equal([0, 1, 2, 3, 4, 5]);
  });

  it('sends a command to the named node first, and then follows the redirect to the leader', async () => {
    await connectClient();
    await env.result(enqueue(0));
    const before = commandsAt('n3').length;
    const atLeader = commandsAt('n1').length;
    const receipts = await env.result(
      Promise.all([
        cluster.command('queue.dequeue', [0], { node: 'n3' }),
        cluster.command('queue.dequeue', [0]),
        cluster.command('queue.dequeue', [0], { node: 'n1' }),
      ]),
    );
    expect(commandsAt('n3')).to.have.length(before + 1);
    // Later commands wait for the redirect, because they would otherwise arrive with a gap in the sequence numbers.
    expect(commandsAt('n1')).to.have.length(atLeader + 3);
    expect(receipts.map(({ node }) => node)).to.deep.equal(['n1', 'n1', 'n1']);
    expect(receipts[0]?.value).to.be.an('array');
    expect(receipts[1]?.value).to.equal(null);
  });
});
