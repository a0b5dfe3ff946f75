/** Tests the client's general API: connecting, reads, admin requests, `observe` and `close`. */
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import {
  type CallResponse,
  type Cluster,
  type ConcordError,
  type ConnectOptions,
  connect,
  type NodeEvent,
} from '../../../../protocol/client/index.js';
import { FakeCluster } from '../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../support/client/fake-env.js';
import { queuedValues } from '../../../support/client/queue-state.js';
import { patch } from '../../../support/stub.js';

describe('the client API', () => {
  let env: FakeEnv;
  let fake: FakeCluster;
  let cluster: Cluster | undefined;

  async function connectClient(options: Partial<ConnectOptions> = {}): Promise<Cluster> {
    cluster = await env.result(connect({ nodes: fake.addresses, env, ...options }));
    return cluster;
  }

  async function connectToAllNodes(): Promise<Cluster> {
    const client = await connectClient();
    await env.until(() => client.members.every(({ connected }) => connected));
    return client;
  }

  const countReadsAt = (id: string) => fake.node(id).received.filter(({ kind }) => kind === 'read').length;
  const errorOf = (promise: Promise<unknown>) => env.failure<ConcordError>(promise);

  beforeEach(() => {
    env = new FakeEnv(19);
    fake = new FakeCluster(env);
    cluster = undefined;
  });

  afterEach(async () => {
    if (cluster !== undefined) await env.result(cluster.close());
  });

  describe('connect', () => {
    it('resolves once one node is connected, and discovers the other members from it', async () => {
      const client = await connectClient({ nodes: [fake.node('n2').address] });
      await env.until(() => client.members.every(({ connected }) => connected));
      expect(client.members.map(({ id }) => id)).to.deep.equal(['n2', 'n1', 'n3']);
      expect(client.leaderOf('s0')).to.equal('n1');
      expect(client.clientId).to.match(/^client-[0-9a-f]{8}$/);
    });

    it('succeeds if only one of the addresses is reachable', async () => {
      fake.node('n1').kill();
      fake.node('n3').kill();
      const client = await connectClient();
      expect(client.members.filter(({ connected }) => connected).map(({ id }) => id)).to.deep.equal(['n2']);
    });

    it('keeps one connection to a node that is reachable at two addresses', async () => {
      env.network.listen(
        'alias:1',
        (socket) => {
          const host = fake.node('n1');
          let handlers = {} as ReturnType<Parameters<typeof env.network.listen>[1]>;
          const { listen } = env.network;
          env.network.listen = (_address, accept) => {
            handlers = accept(socket);
          };
          host.listen();
          env.network.listen = listen;
          return handlers;
        },
        () => {},
      );
      const client = await connectClient({ nodes: ['alias:1', fake.node('n1').address] });
      await env.until(() => client.members.filter(({ connected }) => connected).length === 3);
      await env.pass(10_000);
      expect(fake.node('n1').connections.size).to.equal(1);
    });

    it('fails with UNREACHABLE if no node responds before the timeout', async () => {
      for (const node of fake.nodes) node.kill();
      const error = await errorOf(connect({ nodes: fake.addresses, env, timeout_ms: 800 }));
      expect(error).to.include({ code: 'UNREACHABLE', definite: true });
      expect(error.message).to.contain('ECONNREFUSED');
      for (const address of fake.addresses) expect(error.message.split(address).length - 1, address).to.be.at.most(1);
    });

    it('fails immediately if every node rejects the connection', async () => {
      for (const node of fake.nodes) node.rejectHelloWith = 'WRONG_CLUSTER';
      const before = env.scheduler.now();
      expect(await errorOf(connect({ nodes: fake.addresses, env }))).to.include({ code: 'WRONG_CLUSTER' });
      expect(env.scheduler.now() - before).to.be.below(20);
    });

    it('succeeds if only one node rejects the connection', async () => {
      fake.node('n1').rejectHelloWith = 'WRONG_CLUSTER';
      const client = await connectClient();
      expect(client.members.map(({ id }) => id)).to.include.members(['n1', 'n2', 'n3']);
    });

    it('rejects invalid options', async () => {
      for (const invalid of [
        { nodes: [] },
        { nodes: ['nowhere'] },
        { ttl_ms: 10 },
        { clientId: '' },
        { timeout_ms: -1 },
      ])
        expect(await errorOf(connect({ nodes: fake.addresses, env, ...invalid }))).to.include({ code: 'INVALID' });
    });

    it('reconnects to a node that restarts', async () => {
      const client = await connectToAllNodes();
      fake.node('n3').kill();
      await env.until(() => !client.members.every(({ connected }) => connected));
      await env.pass(30_000);
      fake.node('n3').listen();
      await env.until(() => client.members.every(({ connected }) => connected), 2100);
    });
  });

  describe('reads', () => {
    it('sends a read to the nearest node, or to the named node', async () => {
      const client = await connectToAllNodes();
      await env.result(client.queue().enqueue('x'));
      expect(await env.result(client.queue().size())).to.equal(1);
      expect(countReadsAt('n1')).to.equal(1);
      const receipt = await env.result(client.read('queue.size', [], { node: 'n3' }));
      expect(receipt).to.include({ value: 1, node: 'n3', group: 's0' });
    });

    it('retries a read on another node if a node fails or rejects it', async () => {
      const client = await connectToAllNodes();
      fake.node('n1').intercept = (message) => message.kind === 'read';
      const call = client.queue().size();
      await env.until(() => countReadsAt('n1') === 1);
      fake.node('n1').kill();
      expect(await env.result(call)).to.equal(0);
      const second = fake.node('n2');
      second.intercept = (message, connection) => {
        if (message.kind === 'read') second.fail(connection, message.correlation, 'OVERLOADED');
        return message.kind === 'read';
      };
      expect(await env.result(client.read('queue.size', []))).to.include({ node: 'n3' });
    });

    it('waits for a leader until the deadline, and then fails with a definite error', async () => {
      const client = await connectToAllNodes();
      fake.elect('s0', '');
      expect(await errorOf(client.queue().size({ timeout_ms: 2000 }))).to.include({
        code: 'NO_LEADER',
        definite: true,
      });
      const call = client.queue().size();
      await env.pass(1000);
      fake.elect('s0', 'n2');
      expect(await env.result(call)).to.equal(0);
      for (const node of fake.nodes) node.intercept = () => true;
      expect(await errorOf(client.queue().size())).to.include({ code: 'DEADLINE', definite: true });
    });

    it('accepts 16,384 concurrent reads, and rejects more with OVERLOADED', async () => {
      const client = await connectToAllNodes();
      const sizes = Array.from({ length: 16_384 }, () => client.queue().size());
      const tooMany = await errorOf(client.queue().size());
      expect(tooMany).to.include({ code: 'OVERLOADED', definite: true });
      expect(new Set(await env.result(Promise.all(sizes)))).to.deep.equal(new Set([0]));
    });

    it('cancels a read when its signal aborts', async () => {
      const client = await connectToAllNodes();
      for (const node of fake.nodes) node.intercept = () => true;
      const controller = new AbortController();
      const call = errorOf(client.queue().size({ signal: controller.signal }));
      controller.abort();
      expect(await call).to.include({ code: 'CANCELLED', definite: true });
    });
  });

  it('calls `onReceipt` with the serving node before the call resolves', async () => {
    const queue = (await connectClient()).queue();
    const events: string[] = [];
    const onReceipt = ({ node, group, index }: CallResponse) => events.push(`${group} ${node} ${index > 0}`);
    await env.result(queue.enqueue(1, { onReceipt }).then(() => events.push('enqueued')));
    await env.result(queue.size({ onReceipt }).then(() => events.push('read')));
    expect(events).to.deep.equal(['s0 n1 true', 'enqueued', 's0 n1 true', 'read']);
  });

  describe('admin requests', () => {
    it('sends a request only to the named node, without failover', async () => {
      const client = await connectToAllNodes();
      const receipt = await env.result(client.admin('status', null, { node: 'n2' }));
      expect(receipt).to.deep.include({ value: { node: 'n2', word: 'status' }, node: 'n2', group: '' });
      fake.node('n2').intercept = (message) => message.kind === 'admin';
      const call = errorOf(client.admin('transfer', { group: 's0', to: 'n3' }, { node: 'n2' }));
      await env.pass(10);
      fake.node('n2').kill();
      expect(await call).to.include({ code: 'UNREACHABLE', definite: false });
      expect(await errorOf(client.admin('status', null, { node: 'n2', timeout_ms: 500 }))).to.include({
        code: 'UNREACHABLE',
        definite: true,
      });
    });

    it('follows a redirect to the leader if no node was named', async () => {
      const client = await connectToAllNodes();
      const first = fake.node('n1');
      first.intercept = (message, connection) => {
        if (message.kind === 'admin')
          first.fail(connection, message.correlation, 'NOT_LEADER', { leader: 'n3', address: fake.node('n3').address });
        return message.kind === 'admin';
      };
      expect(await env.result(client.admin('transfer', { group: 's0', to: 'n2' }))).to.include({ node: 'n3' });
    });

    it('rejects an argument that cannot be encoded', async () => {
      const client = await connectClient();
      expect(await errorOf(client.admin('log', new Map()))).to.include({ code: 'INVALID', definite: true });
    });
  });

  describe('observe', () => {
    it('reports the full state of each node, then deltas, and nodes that go down or come up', async () => {
      const client = await connectToAllNodes();
      const observations: NodeEvent[] = [];
      const unsubscribe = client.observe((observation) => observations.push(observation), { interval_ms: 50 });
      await env.until(() => observations.filter(({ kind }) => kind === 'status').length === 3);
      expect([...fake.node('n2').subscribers.values()]).to.deep.equal([50]);
      observations.length = 0;
      fake.node('n2').publishStatus({ leads: 2 });
      await env.until(() => observations.length === 1);
      expect(observations[0]).to.deep.equal({ kind: 'status', node: 'n2', whole: false, state: { leads: 2 } });
      fake.node('n2').kill();
      await env.until(() => observations.length === 2);
      expect(observations[1]).to.deep.include({ kind: 'down', node: 'n2', address: fake.node('n2').address });
      await env.pass(5000);
      expect(observations).to.have.length(2);
      fake.node('n2').listen();
      await env.until(() => observations.length === 4);
      expect(observations[2]).to.deep.include({ kind: 'up', node: 'n2' });
      expect(observations[3]).to.deep.include({ kind: 'status', node: 'n2', whole: true });
      unsubscribe();
      await env.until(() => fake.nodes.every(({ subscribers }) => subscribers.size === 0));
    });

    it('reports a member as removed if the node with the newest cluster map no longer lists it', async () => {
      const client = await connectToAllNodes();
      const observations: NodeEvent[] = [];
      client.observe((observation) => observations.push(observation));
      await env.until(() => observations.filter(({ kind }) => kind === 'status').length === 3);
      observations.length = 0;
      for (const node of fake.nodes) node.mapVersion = 8;
      patch(fake.node('n1'), { mapVersion: 9, reportedMembers: ['n1', 'n2'] });
      fake.elect('s0', 'n2');
      await env.until(() => observations.length > 0);
      await env.pass(5000);
      expect(observations).to.deep.equal([{ kind: 'gone', node: 'n3' }]);
      expect(client.members.map(({ id }) => id)).to.deep.equal(['n1', 'n2']);
      expect(fake.node('n3').connections.size).to.equal(0);
    });

    it('sends the current state to a late listener, including nodes that were never up', async () => {
      fake.node('n3').kill();
      const client = await connectClient();
      client.observe(() => {});
      await env.until(() => fake.node('n2').subscribers.size === 1);
      fake.node('n2').publishStatus({ leads: 1, groups: { s0: { role: 'follower' } } });
      fake.node('n2').publishStatus({ groups: { c: { role: 'leader' } } });
      await env.pass(100);
      const observations: NodeEvent[] = [];
      client.observe((observation) => observations.push(observation));
      await env.until(() => observations.length >= 5);
      expect(observations).to.deep.include({
        kind: 'status',
        node: 'n2',
        whole: true,
        state: { node: 'n2', leads: 1, groups: { s0: { role: 'follower' }, c: { role: 'leader' } } },
      });
      expect(observations.find(({ kind }) => kind === 'down')).to.include({ node: 'n3' });
    });
  });

  describe('close', () => {
    it('ends the session, fails the calls in flight, and closes the connections', async () => {
      const client = await connectToAllNodes();
      await env.result(client.queue().enqueue(0));
      fake.node('n1').dropsResponses = true;
      const sent = errorOf(client.queue().enqueue(1));
      await env.until(() => queuedValues(fake.groups.s0).length === 2);
      fake.node('n1').dropsResponses = false;
      const read = errorOf(client.queue().size());
      const closed = client.close();
      const late = errorOf(client.queue().enqueue(2));
      expect(await sent).to.include({ code: 'CLOSED', definite: false });
      expect(await read).to.include({ code: 'CLOSED' });
      expect(await late).to.include({ code: 'CLOSED', definite: true });
      await env.result(closed);
      expect(fake.sessions.length).to.equal(0);
      await env.until(() => fake.nodes.every(({ connections }) => connections.size === 0));
      expect(client.close()).to.equal(closed);
    });

    it('completes calls in flight first, but cancels calls that wait on the server', async () => {
      const client = await connectToAllNodes();
      await env.result(client.queue().enqueue(0));
      const waiting = errorOf(client.queue('empty').dequeue({ wait_ms: 60_000 }));
      const enqueued = client.queue().enqueue(1);
      const lock = await env.result(client.lock('k').acquire());
      const released = lock.release();
      const closed = client.close();
      expect(await waiting).to.include({ code: 'CLOSED' });
      expect(await env.result(enqueued)).to.equal(2);
      await env.result(Promise.all([released, closed]));
    });

    it('completes a call that was made before the session was opened', async () => {
      const client = await connectToAllNodes();
      const enqueued = client.queue().enqueue('first');
      await env.result(client.close());
      expect(await enqueued).to.equal(1);
    });

    it('waits only a few seconds for a cluster that does not respond', async () => {
      const client = await connectToAllNodes();
      await env.result(client.queue().enqueue(0));
      fake.commitsBlocked = true;
      const before = env.scheduler.now();
      const call = errorOf(client.queue().enqueue(1));
      await env.result(client.close());
      expect(await call).to.include({ code: 'CLOSED', definite: false });
      expect(env.scheduler.now() - before).to.be.within(3000, 4100);
    });

    it('does not wait if all nodes are down', async () => {
      const client = await connectToAllNodes();
      await env.result(client.queue().enqueue(0));
      for (const node of fake.nodes) node.kill();
      await env.until(() => client.members.every(({ connected }) => !connected));
      const before = env.scheduler.now();
      const call = errorOf(client.queue().enqueue(1));
      await env.result(client.close());
      expect(await call).to.include({ code: 'CLOSED' });
      expect(env.scheduler.now() - before).to.be.below(10);
    });

    it('leaves no timer running', async () => {
      const client = await connectToAllNodes();
      client.observe(() => {});
      await env.result(client.queue().enqueue(0));
      await env.result(client.close());
      const received = fake.nodes.map(({ received }) => received.length);
      await env.pass(60_000);
      expect(fake.nodes.map(({ received }) => received.length)).to.deep.equal(received);
    });
  });
});
