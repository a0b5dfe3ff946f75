/** Promises of the rest of the surface: connecting, reads, admin words, observing, closing. */
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import {
  type Cluster,
  type ConcordError,
  type ConnectOptions,
  connect,
  type Observation,
  type Receipt,
} from '../../protocol/client/index.js';
import { FakeCluster } from './fake-cluster.js';
import { FakeWorld } from './fake-world.js';

describe('the client API', () => {
  let world: FakeWorld;
  let fake: FakeCluster;
  let cluster: Cluster | undefined;

  async function start(options: Partial<ConnectOptions> = {}): Promise<Cluster> {
    cluster = await world.result(connect({ nodes: fake.addresses, env: world, ...options }));
    return cluster;
  }

  async function startAll(): Promise<Cluster> {
    const started = await start();
    await world.until(() => started.members.every(({ connected }) => connected));
    return started;
  }

  const readsAt = (id: string) => fake.node(id).received.filter(({ kind }) => kind === 'read').length;
  const failure = (promise: Promise<unknown>) => world.failure<ConcordError>(promise);

  beforeEach(() => {
    world = new FakeWorld(19);
    fake = new FakeCluster(world);
    cluster = undefined;
  });

  afterEach(async () => {
    if (cluster !== undefined) await world.result(cluster.close());
  });

  describe('connect', () => {
    it('resolves once one node is connected, and discovers the other members from it', async () => {
      const started = await start({ nodes: [fake.node('n2').address] });
      await world.until(() => started.members.every(({ connected }) => connected));
      expect(started.members.map(({ id }) => id)).to.deep.equal(['n2', 'n1', 'n3']);
      expect(started.leaderOf('s0')).to.equal('n1');
      expect(started.clientId).to.match(/^client-[0-9a-f]{8}$/);
    });

    it('succeeds if only one of the addresses is reachable', async () => {
      fake.node('n1').kill();
      fake.node('n3').kill();
      const started = await start();
      expect(started.members.filter(({ connected }) => connected).map(({ id }) => id)).to.deep.equal(['n2']);
    });

    it('keeps one connection to a node that is reachable at two addresses', async () => {
      world.network.listen(
        'alias:1',
        (socket) => {
          const host = fake.node('n1');
          let handlers = {} as ReturnType<Parameters<typeof world.network.listen>[1]>;
          const { listen } = world.network;
          world.network.listen = (_address, accept) => {
            handlers = accept(socket);
          };
          host.listen();
          world.network.listen = listen;
          return handlers;
        },
        () => {},
      );
      const started = await start({ nodes: ['alias:1', fake.node('n1').address] });
      await world.until(() => started.members.filter(({ connected }) => connected).length === 3);
      await world.pass(10_000);
      expect(fake.node('n1').connections.size).to.equal(1);
    });

    it('fails with UNREACHABLE if no node responds before the timeout', async () => {
      for (const node of fake.nodes) node.kill();
      const error = await failure(connect({ nodes: fake.addresses, env: world, timeout_ms: 800 }));
      expect(error).to.include({ code: 'UNREACHABLE', definite: true });
      expect(error.message).to.contain('ECONNREFUSED');
      for (const address of fake.addresses) expect(error.message.split(address).length - 1, address).to.be.at.most(1);
    });

    it('fails immediately if every node rejects the connection', async () => {
      for (const node of fake.nodes) node.refuses = 'WRONG_CLUSTER';
      const before = world.scheduler.now();
      expect(await failure(connect({ nodes: fake.addresses, env: world }))).to.include({ code: 'WRONG_CLUSTER' });
      expect(world.scheduler.now() - before).to.be.below(20);
    });

    it('succeeds if only one node rejects the connection', async () => {
      fake.node('n1').refuses = 'WRONG_CLUSTER';
      const started = await start();
      expect(started.members.map(({ id }) => id)).to.include.members(['n1', 'n2', 'n3']);
    });

    it('rejects invalid options', async () => {
      for (const wrong of [{ nodes: [] }, { nodes: ['nowhere'] }, { ttl_ms: 10 }, { clientId: '' }, { timeout_ms: -1 }])
        expect(await failure(connect({ nodes: fake.addresses, env: world, ...wrong }))).to.include({ code: 'INVALID' });
    });

    it('reconnects to a node that restarts', async () => {
      const started = await startAll();
      fake.node('n3').kill();
      await world.until(() => !started.members.every(({ connected }) => connected));
      await world.pass(30_000);
      fake.node('n3').listen();
      await world.until(() => started.members.every(({ connected }) => connected), 2100);
    });
  });

  describe('reads', () => {
    it('sends a read to the nearest node, or to the named node', async () => {
      const started = await startAll();
      await world.result(started.queue().enqueue('x'));
      expect(await world.result(started.queue().size())).to.equal(1);
      expect(readsAt('n1')).to.equal(1);
      const receipt = await world.result(started.read('queue.size', [], { node: 'n3' }));
      expect(receipt).to.include({ value: 1, node: 'n3', group: 's0' });
    });

    it('retries a read on another node if a node fails or rejects it', async () => {
      const started = await startAll();
      fake.node('n1').intercept = (message) => message.kind === 'read';
      const call = started.queue().size();
      await world.until(() => readsAt('n1') === 1);
      fake.node('n1').kill();
      expect(await world.result(call)).to.equal(0);
      const second = fake.node('n2');
      second.intercept = (message, connection) => {
        if (message.kind === 'read') second.fail(connection, message.correlation, 'OVERLOADED');
        return message.kind === 'read';
      };
      expect(await world.result(started.read('queue.size', []))).to.include({ node: 'n3' });
    });

    it('waits for a leader until the deadline, and then fails with a definite error', async () => {
      const started = await startAll();
      fake.elect('s0', '');
      expect(await failure(started.queue().size({ timeout_ms: 2000 }))).to.include({
        code: 'NO_LEADER',
        definite: true,
      });
      const call = started.queue().size();
      await world.pass(1000);
      fake.elect('s0', 'n2');
      expect(await world.result(call)).to.equal(0);
      for (const node of fake.nodes) node.intercept = () => true;
      expect(await failure(started.queue().size())).to.include({ code: 'DEADLINE', definite: true });
    });

    it('accepts 16,384 concurrent reads, and rejects more with OVERLOADED', async () => {
      const started = await startAll();
      const sizes = Array.from({ length: 16_384 }, () => started.queue().size());
      const tooMany = await failure(started.queue().size());
      expect(tooMany).to.include({ code: 'OVERLOADED', definite: true });
      expect(new Set(await world.result(Promise.all(sizes)))).to.deep.equal(new Set([0]));
    });

    it('cancels a read when its signal aborts', async () => {
      const started = await startAll();
      for (const node of fake.nodes) node.intercept = () => true;
      const gone = new AbortController();
      const call = failure(started.queue().size({ signal: gone.signal }));
      gone.abort();
      expect(await call).to.include({ code: 'CANCELLED', definite: true });
    });
  });

  it('calls `onReceipt` with the serving node before the call resolves', async () => {
    const queue = (await start()).queue();
    const heard: string[] = [];
    const onReceipt = ({ node, group, index }: Receipt) => heard.push(`${group} ${node} ${index > 0}`);
    await world.result(queue.enqueue(1, { onReceipt }).then(() => heard.push('enqueued')));
    await world.result(queue.size({ onReceipt }).then(() => heard.push('read')));
    expect(heard).to.deep.equal(['s0 n1 true', 'enqueued', 's0 n1 true', 'read']);
  });

  describe('admin requests', () => {
    it('sends a request only to the named node, without failover', async () => {
      const started = await startAll();
      const receipt = await world.result(started.admin('status', null, { node: 'n2' }));
      expect(receipt).to.deep.include({ value: { node: 'n2', word: 'status' }, node: 'n2', group: '' });
      fake.node('n2').intercept = (message) => message.kind === 'admin';
      const call = failure(started.admin('transfer', { group: 's0', to: 'n3' }, { node: 'n2' }));
      await world.pass(10);
      fake.node('n2').kill();
      expect(await call).to.include({ code: 'UNREACHABLE', definite: false });
      expect(await failure(started.admin('status', null, { node: 'n2', timeout_ms: 500 }))).to.include({
        code: 'UNREACHABLE',
        definite: true,
      });
    });

    it('follows a redirect to the leader if no node was named', async () => {
      const started = await startAll();
      const first = fake.node('n1');
      first.intercept = (message, connection) => {
        if (message.kind === 'admin')
          first.fail(connection, message.correlation, 'NOT_LEADER', { leader: 'n3', address: fake.node('n3').address });
        return message.kind === 'admin';
      };
      expect(await world.result(started.admin('transfer', { group: 's0', to: 'n2' }))).to.include({ node: 'n3' });
    });

    it('rejects an argument that cannot be encoded', async () => {
      const started = await start();
      expect(await failure(started.admin('log', new Map()))).to.include({ code: 'INVALID', definite: true });
    });
  });

  describe('observe', () => {
    it('reports the full state of each node, then deltas, and nodes that go down or come up', async () => {
      const started = await startAll();
      const news: Observation[] = [];
      const stop = started.observe((one) => news.push(one), { interval_ms: 50 });
      await world.until(() => news.filter(({ kind }) => kind === 'status').length === 3);
      expect([...fake.node('n2').subscribers.values()]).to.deep.equal([50]);
      news.length = 0;
      fake.node('n2').publish({ leads: 2 });
      await world.until(() => news.length === 1);
      expect(news[0]).to.deep.equal({ kind: 'status', node: 'n2', whole: false, state: { leads: 2 } });
      fake.node('n2').kill();
      await world.until(() => news.length === 2);
      expect(news[1]).to.deep.include({ kind: 'down', node: 'n2', address: fake.node('n2').address });
      await world.pass(5000);
      expect(news).to.have.length(2);
      fake.node('n2').listen();
      await world.until(() => news.length === 4);
      expect(news[2]).to.deep.include({ kind: 'up', node: 'n2' });
      expect(news[3]).to.deep.include({ kind: 'status', node: 'n2', whole: true });
      stop();
      await world.until(() => fake.nodes.every(({ subscribers }) => subscribers.size === 0));
    });

    it('reports a removed member according to the node with the newest cluster map', async () => {
      const started = await startAll();
      const news: Observation[] = [];
      started.observe((one) => news.push(one));
      await world.until(() => news.filter(({ kind }) => kind === 'status').length === 3);
      news.length = 0;
      for (const node of fake.nodes) node.map = 8;
      Object.assign(fake.node('n1'), { map: 9, tells: ['n1', 'n2'] });
      fake.elect('s0', 'n2');
      await world.until(() => news.length > 0);
      await world.pass(5000);
      expect(news).to.deep.equal([{ kind: 'gone', node: 'n3' }]);
      expect(started.members.map(({ id }) => id)).to.deep.equal(['n1', 'n2']);
      expect(fake.node('n3').connections.size).to.equal(0);
    });

    it('sends the current state to a late listener, including nodes that were never up', async () => {
      fake.node('n3').kill();
      const started = await start();
      started.observe(() => {});
      await world.until(() => fake.node('n2').subscribers.size === 1);
      fake.node('n2').publish({ leads: 1, groups: { s0: { role: 'follower' } } });
      fake.node('n2').publish({ groups: { c: { role: 'leader' } } });
      await world.pass(100);
      const news: Observation[] = [];
      started.observe((one) => news.push(one));
      await world.until(() => news.length >= 5);
      expect(news).to.deep.include({
        kind: 'status',
        node: 'n2',
        whole: true,
        state: { node: 'n2', leads: 1, groups: { s0: { role: 'follower' }, c: { role: 'leader' } } } as never,
      });
      expect(news.find(({ kind }) => kind === 'down')).to.include({ node: 'n3' });
    });
  });

  describe('close', () => {
    it('ends the session, fails the calls in flight, and closes the connections', async () => {
      const started = await startAll();
      await world.result(started.queue().enqueue(0));
      fake.node('n1').mute = true;
      const sent = failure(started.queue().enqueue(1));
      await world.until(() => fake.groups.s0.enqueued.length === 2);
      fake.node('n1').mute = false;
      const read = failure(started.queue().size());
      const closed = started.close();
      const late = failure(started.queue().enqueue(2));
      expect(await sent).to.include({ code: 'CLOSED', definite: false });
      expect(await read).to.include({ code: 'CLOSED' });
      expect(await late).to.include({ code: 'CLOSED', definite: true });
      await world.result(closed);
      expect(fake.groups.c.sessions.size).to.equal(0);
      await world.until(() => fake.nodes.every(({ connections }) => connections.size === 0));
      expect(started.close()).to.equal(closed);
    });

    it('completes calls in flight first, but cancels calls that wait on the server', async () => {
      const started = await startAll();
      await world.result(started.queue().enqueue(0));
      const waiting = failure(started.queue('empty').dequeue({ wait_ms: 60_000 }));
      const enqueued = started.queue().enqueue(1);
      const lock = await world.result(started.lock('k').acquire());
      const released = lock.release();
      const closed = started.close();
      expect(await waiting).to.include({ code: 'CLOSED' });
      expect(await world.result(enqueued)).to.equal(2);
      await world.result(Promise.all([released, closed]));
    });

    it('completes a call that was made before the session was opened', async () => {
      const started = await startAll();
      const enqueued = started.queue().enqueue('first');
      await world.result(started.close());
      expect(await enqueued).to.equal(1);
    });

    it('waits only a few seconds for a cluster that does not respond', async () => {
      const started = await startAll();
      await world.result(started.queue().enqueue(0));
      fake.stuck = true;
      const before = world.scheduler.now();
      const call = failure(started.queue().enqueue(1));
      await world.result(started.close());
      expect(await call).to.include({ code: 'CLOSED', definite: false });
      expect(world.scheduler.now() - before).to.be.within(3000, 4100);
    });

    it('does not wait if all nodes are down', async () => {
      const started = await startAll();
      await world.result(started.queue().enqueue(0));
      for (const node of fake.nodes) node.kill();
      await world.until(() => started.members.every(({ connected }) => !connected));
      const before = world.scheduler.now();
      const call = failure(started.queue().enqueue(1));
      await world.result(started.close());
      expect(await call).to.include({ code: 'CLOSED' });
      expect(world.scheduler.now() - before).to.be.below(10);
    });

    it('leaves no timer running', async () => {
      const started = await startAll();
      started.observe(() => {});
      await world.result(started.queue().enqueue(0));
      await world.result(started.close());
      const received = fake.nodes.map(({ received }) => received.length);
      await world.pass(60_000);
      expect(fake.nodes.map(({ received }) => received.length)).to.deep.equal(received);
    });
  });
});
