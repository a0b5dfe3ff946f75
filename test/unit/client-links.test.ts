/** Promises about the ways to the nodes: the addresses that a user gave stay in use, and a link never ends at another cluster than before. */
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import { type Cluster, type ConcordError, connect } from '../../protocol/client/index.js';
import type { Socket, SocketHandlers } from '../../protocol/env.js';
import { FakeCluster } from './fake-cluster.js';
import { FakeWorld } from './fake-world.js';

const BALANCER = 'balancer:7100';
/** In place of a caller's handlers: its call is never answered. */
const UNHEARD: SocketHandlers = { open() {}, data() {}, drain() {}, close() {} };

describe('client connections to nodes', () => {
  let world: FakeWorld;
  let fake: FakeCluster;
  let cluster: Cluster;

  const up = () => cluster.members.filter(({ connected }) => connected).map(({ id }) => id);
  const failure = (promise: Promise<unknown>) => world.failure<ConcordError>(promise);

  afterEach(async () => {
    await world.result(cluster.close());
  });

  describe('through a load balancer that is the only reachable address', () => {
    /** Nodes that it hands connections to, in turn. */
    let behind: string[];

    beforeEach(async () => {
      world = new FakeWorld(37);
      const doors = new Map<string, (socket: Socket) => SocketHandlers>();
      const { listen, connect: call } = world.network;
      world.network.listen = (address, accept, done) => {
        doors.set(address, accept);
        listen(address, accept, done);
      };
      fake = new FakeCluster(world);
      behind = ['n1', 'n2', 'n3'];
      let turn = 0;
      const next = () => doors.get(fake.node(behind[turn++ % behind.length] ?? '').address);
      listen(BALANCER, (socket) => next()?.(socket) as SocketHandlers, () => {}); // biome-ignore format: short
      world.network.connect = (address, handlers) => call(address === BALANCER ? address : 'nowhere:1', handlers);
      cluster = await world.result(connect({ nodes: [BALANCER], env: world }));
    });

    it('connects to every node, and reconnects after every disconnect', async () => {
      await world.until(() => up().length === 3);
      for (let round = 0; round < 5; round++) {
        for (const { connections } of fake.nodes) for (const connection of connections) connection.destroy();
        await world.until(() => up().length < 3);
        await world.until(() => up().length === 3, 120_000);
      }
    });

    it('keeps working after the first node that it reached is removed', async () => {
      behind = ['n2', 'n3'];
      const gone = fake.node('n1');
      for (const node of fake.nodes) Object.assign(node, { map: 9, tells: ['n2', 'n3'] });
      for (const connection of gone.connections) connection.destroy();
      for (const name of ['c', 's0']) fake.elect(name, 'n2');
      expect(await world.result(cluster.queue().enqueue(1, { timeout_ms: 60_000 }))).to.equal(1);
    });

    it('keeps working after all known connections are lost and only one node remains reachable', async () => {
      await world.until(() => up().length === 3);
      for (const node of fake.nodes) for (const connection of node.connections) connection.destroy();
      behind = ['n3'];
      for (const name of ['c', 's0']) fake.elect(name, 'n3');
      expect(await world.result(cluster.queue().enqueue(1, { timeout_ms: 60_000 }))).to.equal(1);
    });
  });

  describe('to a cluster that was bootstrapped again under the same name', () => {
    beforeEach(async () => {
      world = new FakeWorld(41);
      fake = new FakeCluster(world);
      cluster = await world.result(connect({ nodes: fake.addresses, env: world }));
      await world.result(cluster.queue().enqueue('old'));
    });

    it('rejects the new cluster with WRONG_CLUSTER, and sends it no command', async () => {
      fake.name = 'fake#2';
      for (const node of fake.nodes) node.cut();
      await world.pass(100);
      const error = await failure(cluster.queue().enqueue('late'));
      expect(error).to.include({ code: 'UNREACHABLE', definite: true });
      expect(error.message).to.contain('WRONG_CLUSTER');
      expect(error.details).to.include({ reason: 'WRONG_CLUSTER' });
      expect(fake.groups.s0.enqueued).to.deep.equal(['old']);
    });

    it('does not connect while the cluster has not finished bootstrapping', async () => {
      fake.name = 'fake';
      for (const node of fake.nodes) node.cut();
      await world.pass(5000);
      expect(up()).to.deep.equal([]);
      fake.name = 'fake#1';
      expect(await world.result(cluster.queue().enqueue('back'))).to.equal(2);
    });
  });

  it('restarts a slow connection attempt only once, however often its member is elected', async () => {
    world = new FakeWorld(53);
    fake = new FakeCluster(world);
    const { connect: call } = world.network;
    let calls = 0;
    world.network.connect = (address, handlers) => {
      if (address !== fake.node('n3').address) return call(address, handlers);
      calls++;
      return call(address, UNHEARD);
    };
    cluster = await world.result(connect({ nodes: fake.addresses, env: world }));
    const callsAfter = [];
    for (const pause_ms of [10, 200, 200, 200]) {
      await world.pass(pause_ms);
      fake.elect('s0', 'n3');
      await world.pass(10);
      callsAfter.push(calls);
    }
    expect(callsAfter).to.deep.equal([1, 2, 2, 2]);
  });

  it('keeps an open connection and a proxied connection attempt when their member is elected', async () => {
    world = new FakeWorld(59);
    fake = new FakeCluster(world);
    cluster = await world.result(connect({ nodes: fake.addresses, env: world }));
    await world.pass(300);
    const { connect: call } = world.network;
    const [n1, , n3] = fake.addresses;
    const called: string[] = [];
    world.network.connect = (address, handlers) => {
      called.push(address);
      return address === n3 ? call('nowhere:1', handlers) : call(address, UNHEARD);
    };
    fake.node('n3').cut();
    for (const id of ['n2', 'n3']) {
      await world.pass(300);
      fake.elect('s0', id);
    }
    await world.pass(10);
    expect(called).to.deep.equal([n3, n1]);
  });

  it('learns the full name of a cluster that bootstraps after the client has connected', async () => {
    world = new FakeWorld(43);
    fake = new FakeCluster(world);
    fake.name = 'fake';
    cluster = await world.result(connect({ nodes: fake.addresses, env: world }));
    fake.name = 'fake#1';
    const down: string[] = [];
    cluster.observe((news) => news.kind === 'down' && down.push(news.node));
    for (const node of fake.nodes) node.map = 1;
    fake.elect('s0', 'n2');
    await world.result(cluster.queue().enqueue('first'));
    await world.pass(5000);
    expect(down, 'running nodes are not reported as down').to.deep.equal([]);
    fake.name = 'fake#2';
    for (const node of fake.nodes) node.cut();
    await failure(cluster.queue().enqueue('late'));
    expect(fake.groups.s0.enqueued).to.deep.equal(['first']);
    expect(down.sort()).to.deep.equal(['n1', 'n2', 'n3']);
  });

  it('does not take the full name from another cluster of the same name that reuses a member address', async () => {
    world = new FakeWorld(47);
    fake = new FakeCluster(world);
    fake.name = 'fake';
    cluster = await world.result(connect({ nodes: fake.addresses, env: world }));
    await world.pass(10);
    fake.name = 'fake#1';
    for (const node of fake.nodes) node.map = 1;
    fake.elect('s0', 'n2');
    await world.pass(10);
    for (const node of fake.nodes.slice(2)) {
      node.namesake = 'fake#2';
      node.cut();
    }
    await world.pass(5000);
    expect(up()).to.deep.equal(['n1', 'n2']);
  });
});
