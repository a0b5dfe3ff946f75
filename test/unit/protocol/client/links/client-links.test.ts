/**
 * Tests the client's connections to nodes: the configured addresses stay in use, and a reconnect never reaches a
 * different cluster.
 */
import { expect } from 'chai';
import { afterEach, beforeEach, describe, it } from 'mocha';
import { type Cluster, type ConcordError, connect } from '../../../../../protocol/client/index.js';
import type { Socket, SocketHandlers } from '../../../../../protocol/platform/env.js';
import { FakeCluster } from '../../../../support/client/fake-cluster.js';
import { FakeEnv } from '../../../../support/client/fake-env.js';
import { queuedValues } from '../../../../support/client/queue-state.js';
import { patch } from '../../../../support/stub.js';

const BALANCER_ADDRESS = 'balancer:7100';
/** Replaces the client's socket handlers, so that its connection attempt never completes. */
const IGNORING_HANDLERS: SocketHandlers = { open() {}, data() {}, drain() {}, close() {} };

describe('client connections to nodes', () => {
  let env: FakeEnv;
  let fake: FakeCluster;
  let cluster: Cluster;

  const connectedIds = () => cluster.members.filter(({ connected }) => connected).map(({ id }) => id);
  const errorOf = (promise: Promise<unknown>) => env.failure<ConcordError>(promise);

  afterEach(async () => {
    await env.result(cluster.close());
  });

  describe('through a load balancer that is the only reachable address', () => {
    /** IDs of the nodes to which the load balancer forwards connections, round-robin. */
    let backends: string[];

    beforeEach(async () => {
      env = new FakeEnv(37);
      const acceptors = new Map<string, (socket: Socket) => SocketHandlers>();
      const { listen, connect: originalConnect } = env.network;
      env.network.listen = (address, accept, done) => {
        acceptors.set(address, accept);
        listen(address, accept, done);
      };
      fake = new FakeCluster(env);
      backends = ['n1', 'n2', 'n3'];
      let nextBackend = 0;
      const next = () => acceptors.get(fake.node(backends[nextBackend++ % backends.length] ?? '').address);
      listen(BALANCER_ADDRESS, (socket) => next()?.(socket) as SocketHandlers, () => {}); // biome-ignore format: short
      env.network.connect = (address, handlers) =>
        originalConnect(address === BALANCER_ADDRESS ? address : 'nowhere:1', handlers);
      cluster = await env.result(connect({ nodes: [BALANCER_ADDRESS], env }));
    });

    it('connects to every node, and reconnects after every disconnect', async () => {
      await env.until(() => connectedIds().length === 3);
      for (let round = 0; round < 5; round++) {
        for (const { connections } of fake.nodes) for (const connection of connections) connection.destroy();
        await env.until(() => connectedIds().length < 3);
        await env.until(() => connectedIds().length === 3, 120_000);
      }
    });

    it('keeps working after the first node that it reached is removed', async () => {
      backends = ['n2', 'n3'];
      const removedNode = fake.node('n1');
      for (const node of fake.nodes) patch(node, { mapVersion: 9, reportedMembers: ['n2', 'n3'] });
      for (const connection of removedNode.connections) connection.destroy();
      for (const name of ['c', 's0']) fake.elect(name, 'n2');
      expect(await env.result(cluster.queue().enqueue(1, { timeout_ms: 60_000 }))).to.equal(1);
    });

    it('keeps working after all known connections are lost and only one node remains reachable', async () => {
      await env.until(() => connectedIds().length === 3);
      for (const node of fake.nodes) for (const connection of node.connections) connection.destroy();
      backends = ['n3'];
      for (const name of ['c', 's0']) fake.elect(name, 'n3');
      expect(await env.result(cluster.queue().enqueue(1, { timeout_ms: 60_000 }))).to.equal(1);
    });
  });

  describe('to a cluster that was bootstrapped again under the same name', () => {
    beforeEach(async () => {
      env = new FakeEnv(41);
      fake = new FakeCluster(env);
      cluster = await env.result(connect({ nodes: fake.addresses, env }));
      await env.result(cluster.queue().enqueue('old'));
    });

    it('rejects the new cluster with WRONG_CLUSTER, and sends it no command', async () => {
      fake.name = 'fake#2';
      for (const node of fake.nodes) node.resetConnections();
      await env.pass(100);
      const error = await errorOf(cluster.queue().enqueue('late'));
      expect(error).to.include({ code: 'UNREACHABLE', definite: true });
      expect(error.message).to.contain('WRONG_CLUSTER');
      expect(error.details).to.include({ reason: 'WRONG_CLUSTER' });
      expect(queuedValues(fake.groups.s0)).to.deep.equal(['old']);
    });

    it('does not connect while the cluster has not finished bootstrapping', async () => {
      fake.name = 'fake';
      for (const node of fake.nodes) node.resetConnections();
      await env.pass(5000);
      expect(connectedIds()).to.deep.equal([]);
      fake.name = 'fake#1';
      expect(await env.result(cluster.queue().enqueue('back'))).to.equal(2);
    });
  });

  describe('to a cluster that stops right after its bootstrap, before the client has learned its unique name', () => {
    beforeEach(async () => {
      env = new FakeEnv(61);
      fake = new FakeCluster(env);
      fake.name = 'fake';
      cluster = await env.result(connect({ nodes: fake.addresses, env }));
      await env.until(() => connectedIds().length === 3);
      fake.name = 'fake#1';
      for (const node of fake.nodes) node.mapVersion = 1;
      fake.elect('s0', 'n2');
      await env.result(cluster.queue().enqueue('old'));
      for (const node of fake.nodes) node.resetConnections();
    });

    const expectRefusal = async (reason: string, state: string) => {
      await env.pass(100);
      const error = await errorOf(cluster.queue().enqueue('late', { timeout_ms: 1000 }));
      expect(error.details).to.include({ reason });
      await env.pass(5000);
      expect(cluster.connection).to.include({ state });
      expect(queuedValues(fake.groups.s0)).to.deep.equal(['old']);
    };

    it('reconnects to the same nodes', async () => {
      expect(await env.result(cluster.queue().enqueue('back'))).to.equal(2);
    });

    it('rejects a restored cluster with the same node ids', async () => {
      for (const node of fake.nodes) node.foreignCluster = 'fake#2';
      await expectRefusal('WRONG_CLUSTER', 'refused');
    });

    it('rejects a restored cluster with other node ids', async () => {
      for (const node of fake.nodes) patch(node, { id: `new-${node.id}`, foreignCluster: 'fake#2' });
      await expectRefusal('WRONG_CLUSTER', 'refused');
    });

    it('does not connect to a restored cluster that is still bootstrapping', async () => {
      for (const node of fake.nodes) node.foreignCluster = 'fake';
      await expectRefusal('NOT_FOUNDED', 'disconnected');
    });
  });

  it('accepts a node that got a new data directory before the bootstrap', async () => {
    env = new FakeEnv(67);
    fake = new FakeCluster(env, 1);
    fake.name = 'fake';
    cluster = await env.result(connect({ nodes: fake.addresses, env }));
    fake.node('n1').foreignCluster = 'fake#2';
    fake.node('n1').resetConnections();
    expect(await env.result(cluster.queue().enqueue('first'))).to.equal(1);
  });

  it('waits for another node to confirm a member that got a new data directory during the bootstrap', async () => {
    env = new FakeEnv(71);
    fake = new FakeCluster(env);
    fake.name = 'fake';
    cluster = await env.result(connect({ nodes: fake.addresses, env }));
    await env.until(() => connectedIds().length === 3);
    fake.name = 'fake#1';
    for (const node of fake.nodes) node.mapVersion = 1;
    fake.elect('s0', 'n2');
    fake.node('n3').foreignCluster = fake.name;
    fake.node('n3').resetConnections();
    await env.pass(300);
    expect(connectedIds()).to.deep.equal(['n1', 'n2']);
    const { value } = await env.result(cluster.admin('status', {}, { node: 'n3' }));
    expect(value).to.include({ node: 'n3' });
  });

  it('restarts a slow connection attempt to a node only once, however often that node is elected leader', async () => {
    env = new FakeEnv(53);
    fake = new FakeCluster(env);
    const { connect: originalConnect } = env.network;
    let attempts = 0;
    env.network.connect = (address, handlers) => {
      if (address !== fake.node('n3').address) return originalConnect(address, handlers);
      attempts++;
      return originalConnect(address, IGNORING_HANDLERS);
    };
    cluster = await env.result(connect({ nodes: fake.addresses, env }));
    const attemptsAfterElection = [];
    for (const pause_ms of [10, 200, 200, 200]) {
      await env.pass(pause_ms);
      fake.elect('s0', 'n3');
      await env.pass(10);
      attemptsAfterElection.push(attempts);
    }
    expect(attemptsAfterElection).to.deep.equal([1, 2, 2, 2]);
  });

  it('does not restart an open connection or a proxied connection attempt when its node is elected leader', async () => {
    env = new FakeEnv(59);
    fake = new FakeCluster(env);
    cluster = await env.result(connect({ nodes: fake.addresses, env }));
    await env.pass(300);
    const { connect: originalConnect } = env.network;
    const [n1, , n3] = fake.addresses;
    const dialedAddresses: string[] = [];
    env.network.connect = (address, handlers) => {
      dialedAddresses.push(address);
      return address === n3 ? originalConnect('nowhere:1', handlers) : originalConnect(address, IGNORING_HANDLERS);
    };
    fake.node('n3').resetConnections();
    for (const id of ['n2', 'n3']) {
      await env.pass(300);
      fake.elect('s0', id);
    }
    await env.pass(10);
    expect(dialedAddresses).to.deep.equal([n3, n1]);
  });

  it("learns the cluster's unique name (`name#id`) if the cluster bootstraps after the client has connected", async () => {
    env = new FakeEnv(43);
    fake = new FakeCluster(env);
    fake.name = 'fake';
    cluster = await env.result(connect({ nodes: fake.addresses, env }));
    fake.name = 'fake#1';
    const down: string[] = [];
    cluster.observe((event) => event.kind === 'down' && down.push(event.node));
    for (const node of fake.nodes) node.mapVersion = 1;
    fake.elect('s0', 'n2');
    await env.result(cluster.queue().enqueue('first'));
    await env.pass(5000);
    expect(down, 'running nodes are not reported as down').to.deep.equal([]);
    fake.name = 'fake#2';
    for (const node of fake.nodes) node.resetConnections();
    await errorOf(cluster.queue().enqueue('late'));
    expect(queuedValues(fake.groups.s0)).to.deep.equal(['first']);
    expect(down.sort()).to.deep.equal(['n1', 'n2', 'n3']);
  });

  it("does not connect to another cluster with the same name that reuses a member's address", async () => {
    env = new FakeEnv(47);
    fake = new FakeCluster(env);
    fake.name = 'fake';
    cluster = await env.result(connect({ nodes: fake.addresses, env }));
    await env.pass(10);
    fake.name = 'fake#1';
    for (const node of fake.nodes) node.mapVersion = 1;
    fake.elect('s0', 'n2');
    await env.pass(10);
    for (const node of fake.nodes.slice(2)) {
      node.foreignCluster = 'fake#2';
      node.resetConnections();
    }
    await env.pass(5000);
    expect(connectedIds()).to.deep.equal(['n1', 'n2']);
  });
});
