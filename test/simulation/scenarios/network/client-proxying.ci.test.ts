/** Tests that one reachable node is enough for a client, because that node proxies connections to all others. */
import { expect } from 'chai';
import { ClientProxy } from '../../../../node/network/client-proxy.js';
import { NodeNetwork } from '../../../../node/network/network.js';
import { LinkPool } from '../../../../protocol/client/links/links.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { Socket, SocketHandlers } from '../../../../protocol/platform/env.js';
import { COORDINATION_GROUP } from '../../../../protocol/schema/routing.js';
import { hashSecret } from '../../../../protocol/secrets/secret.js';
import { dial } from '../../../../protocol/wire/connection.js';
import { PROTOCOL_VERSION } from '../../../../protocol/wire/messages.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { leaderOf, makeLeader, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';

describe('a client that cannot reach the leader', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let leader: string;

  beforeEach(async () => {
    cluster = await startCluster();
    leader = leaderOf(cluster);
  });

  const blockClientFrom = (...ids: readonly string[]) => {
    for (const id of ids) {
      cluster.network.block('client', id);
      cluster.network.block(id, 'client');
    }
  };

  it('is proxied to the leader by another node', async () => {
    blockClientFrom(...cluster.leaders(COORDINATION_GROUP), leader);
    client = await cluster.result(cluster.client('client'));
    await cluster.result(client.queue().enqueue(Buffer.from('x'), { timeout_ms: 20_000 }));
    expect(await cluster.result(client.queue().size())).to.equal(1);
    expect(client.members.find(({ id }) => id === leader)?.connected).to.equal(true);
  });

  it('reconnects to a new leader immediately if its earlier connection attempt was lost', async () => {
    const next = cluster.ids.find((id) => id !== leader) ?? '';
    blockClientFrom(next);
    client = await cluster.result(cluster.client('client'));
    await cluster.advance(200);
    cluster.heal();
    await makeLeader(cluster, next, 's0');
    const startedAt = cluster.time.now();
    await cluster.result(client.queue().enqueue(Buffer.from('x')));
    expect(cluster.time.now() - startedAt, 'TCP would retry the connection only after a second').to.be.below(200);
  });

  it('connects directly to a node that has started between the refused connection and the proxied one', async () => {
    const { isPeerDown } = NodeNetwork.prototype;
    // Like release 0.8.0, the nodes proxy to a member that is down.
    NodeNetwork.prototype.isPeerDown = () => false;
    cluster.kill('n3');
    client = await cluster.result(cluster.client('client'));
    const { forward } = ClientProxy.prototype;
    const held: (readonly [ClientProxy, Parameters<typeof forward>])[] = [];
    ClientProxy.prototype.forward = function (...args) {
      if (args[1].id === 'client') held.push([this, args]);
      else forward.apply(this, args);
    };
    try {
      while (held.length === 0) await cluster.advance(1);
      cluster.start('n3');
      while (!cluster.network.isListening(cluster.address('n3'))) await cluster.advance(1);
    } finally {
      ClientProxy.prototype.forward = forward;
      NodeNetwork.prototype.isPeerDown = isPeerDown;
    }
    for (const [proxy, args] of held) proxy.forward(...args);
    await cluster.advance(STEP_TIMEOUT_MS);
    expect(client.members.find(({ id }) => id === 'n3')?.connected).to.equal(true);
    expect(held.map(([proxy]) => proxy.size)).to.deep.equal([0]);
  });

  it('connects directly to a node that was bootstrapped between the direct connection and the proxied one', async () => {
    const { checkWelcome } = LinkPool.prototype;
    const { forward } = ClientProxy.prototype;
    const proxies: ClientProxy[] = [];
    ClientProxy.prototype.forward = function (...args) {
      proxies.push(this);
      forward.apply(this, args);
    };
    LinkPool.prototype.checkWelcome = function (welcome) {
      // Until the bootstrap, a node's cluster name lacks its random suffix.
      const isEarly = welcome.id === 'n3' && proxies.length === 0;
      return checkWelcome.call(this, isEarly ? { ...welcome, cluster: welcome.cluster.replace(/#.*/, '') } : welcome);
    };
    try {
      client = await cluster.result(cluster.client('client', { nodes: [cluster.address('n1')] }));
      await cluster.advance(STEP_TIMEOUT_MS);
    } finally {
      LinkPool.prototype.checkWelcome = checkWelcome;
      ClientProxy.prototype.forward = forward;
    }
    expect(client.members.find(({ id }) => id === 'n3')?.connected).to.equal(true);
    expect(proxies.map(({ size }) => size)).to.deep.equal([0]);
  });

  /** Opens a tunnel to a node and returns its address, which belongs to no member. */
  const openTunnel = (id: string) => {
    const address = '127.0.0.1:9000';
    const network = cluster.network.forProcess(cluster.time.createProcess('tunnel'));
    const forwardTo = (to: () => Socket | undefined): SocketHandlers => ({
      open() {},
      data: (bytes) => void to()?.write(Buffer.from(bytes)),
      drain() {},
      close: () => to()?.destroy(),
    });
    network.listen(
      address,
      (incoming) => {
        const outgoing = network.connect(
          cluster.address(id),
          forwardTo(() => incoming),
        );
        return forwardTo(() => outgoing);
      },
      () => {},
    );
    return address;
  };

  it('uses its near cache if it can reach only a tunnel to one node', async () => {
    blockClientFrom(...cluster.ids);
    client = await cluster.result(cluster.client('client', { nodes: [openTunnel('n2')] }));
    await cluster.result(client.cache().set('city', 'Oslo', { timeout_ms: 20_000 }));
    expect(await cluster.result(client.nearCache().get('city', { timeout_ms: 20_000 }))).to.equal('Oslo');
    expect(client.nearCache().peek('city')).to.equal('Oslo');
  });

  it('keeps its session through a tunnel while its event loop is blocked, even across a leader change', async () => {
    blockClientFrom(...cluster.ids);
    client = await cluster.result(cluster.client('client', { nodes: [openTunnel('n2')], ttl_ms: 2000 }));
    const lock = await cluster.result(client.lock('k').acquire({ timeout_ms: 20_000 }));
    cluster.processOf('client').blockEventLoop();
    await cluster.advance(10_000);
    await makeLeader(cluster, 'n3', COORDINATION_GROUP);
    await cluster.advance(10_000);
    cluster.processOf('client').resume();
    await cluster.result(lock.release());
  });

  it('switches to another proxy node if the current one dies', async () => {
    cluster.join('n4');
    await cluster.until(() => cluster.map?.member('n4')?.state === 'member', STEP_TIMEOUT_MS);
    client = await cluster.result(cluster.client('client'));
    const [first = '', second = ''] = cluster.ids.filter((id) => id !== leader);
    blockClientFrom(leader);
    await cluster.result(client.queue().enqueue(Buffer.from('1'), { timeout_ms: 20_000 }));
    for (const id of [first, second]) {
      cluster.kill(id);
      await cluster.result(client.queue().enqueue(Buffer.from(id), { timeout_ms: 30_000 }));
      cluster.start(id);
      // The restarted node must have a replica of the group. Otherwise `convergedIndex` would compare only the other
      // nodes.
      const isCaughtUp = (group: string) =>
        cluster.replica(id, group) !== undefined && cluster.convergedIndex(group) !== null;
      await cluster.until(() => cluster.groups.every(isCaughtUp), STEP_TIMEOUT_MS);
    }
    expect(await cluster.result(client.queue().size())).to.equal(3);
  });

  it('reports the leader as disconnected if proxying also fails', async () => {
    client = await cluster.result(cluster.client('client'));
    blockClientFrom(leader);
    cluster.pause(leader);
    await cluster.until(() => !client.members.find(({ id }) => id === leader)?.connected, STEP_TIMEOUT_MS);
    await cluster.advance(10_000);
    expect(client.members.find(({ id }) => id === leader)?.connected).to.equal(false);
  });
});

describe('a node that proxies a client', () => {
  it('keeps running if the client disconnects while its login is being checked', async () => {
    const cluster = new SimulatedCluster(1);
    cluster.network.hasCertificates = true;
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', COORDINATION_GROUP);
    const operator = await cluster.result(cluster.client('operator'));
    // n3 does not learn of the new user, so it must ask the leader before it accepts the login.
    cluster.network.block('n1', 'n3');
    const secret = `ann@sim/${'x'.repeat(43)}`;
    await cluster.result(operator.command('user.set', ['ann', [['write', 'all', '*']], 0, hashSecret(secret), 0]));

    const process = cluster.time.createProcess('ann');
    const network = cluster.network.forProcess(process);
    const withoutCertificate = {
      ...network,
      connect: (address: string, handlers: SocketHandlers) => network.connect(address, handlers, { asNobody: true }),
    };
    const hello = {
      kind: 'hello',
      protocol: PROTOCOL_VERSION,
      ...{ cluster: '', role: 'client', id: 'ann', incarnation: '', bootstrapped: false, address: '' },
      ...{ features: [], auth: Buffer.from(secret), recorded: '', as_of: 0, to: 'n2' },
    } as const;
    const env = { scheduler: process, random: cluster.random, network: withoutCertificate };
    const connection = dial(env, cluster.address('n3'), hello, { onReady() {}, onMessage() {}, onClose() {} });
    await cluster.advance(50);
    connection.destroy();
    await cluster.advance(50);
    cluster.heal();
    await cluster.advance(500);
    await makeLeader(cluster, 'n3', COORDINATION_GROUP);
    expect(cluster.leaders(COORDINATION_GROUP)).to.deep.equal(['n3']);
  });
});
