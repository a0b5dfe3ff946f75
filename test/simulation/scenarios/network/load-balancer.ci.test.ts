/** Tests clients that can reach the cluster only through one load balancer address. */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { Socket, SocketHandlers } from '../../../../protocol/platform/env.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { makeLeader, startCluster } from '../scenario-helpers.js';
import { Fleet } from './fleet-fixture.js';

const BALANCER = '127.0.0.1:9000';
const CLIENTS = 10;
const JOB = Buffer.from('job');

describe('clients behind a load balancer', () => {
  let cluster: SimulatedCluster;
  let fleet: Fleet;
  let client: Cluster;
  /** The nodes that receive the balancer's new connections, in turn. */
  let backends: readonly string[];
  let accepted = 0;

  function startBalancer(): void {
    const network = cluster.network.forProcess(cluster.time.createProcess('balancer'));
    const forwardTo = (other: () => Socket): SocketHandlers => ({
      open() {},
      data: (bytes) => void other().write(Buffer.from(bytes)),
      drain() {},
      close: () => other().end(),
    });
    const accept = (inbound: Socket) => {
      const address = cluster.address(backends[accepted++ % backends.length] ?? '');
      const outbound = network.connect(
        address,
        forwardTo(() => inbound),
      );
      return forwardTo(() => outbound);
    };
    network.listen(BALANCER, accept, () => {});
  }

  /** Connects all clients to n1, which relays to the other nodes. */
  async function connectFleet(nodeIds = ['n1', 'n2', 'n3']): Promise<void> {
    cluster = await startCluster({ nodeIds });
    backends = ['n1'];
    startBalancer();
    for (let i = 0; i < CLIENTS; i++) for (const id of cluster.ids) cluster.network.block(`app${i}`, id);
    fleet = await new Fleet(cluster).grow(CLIENTS, { nodes: [BALANCER] });
    client = fleet.clients[0] as Cluster;
    await cluster.advance(8000);
  }

  function cut(node: string, ...peers: string[]): void {
    for (const peer of peers) {
      cluster.network.block(node, peer);
      cluster.network.block(peer, node);
    }
  }

  async function countAttemptsPerClientMinute(): Promise<number> {
    accepted = 0;
    await cluster.advance(60_000);
    return accepted / CLIENTS;
  }

  async function expectRecovery(): Promise<void> {
    await cluster.advance(20_000);
    await cluster.result(Promise.all(fleet.clients.map((each) => each.queue().enqueue(JOB, { timeout_ms: 1000 }))));
    expect(fleet.lostLocks).to.equal(0);
  }

  it('leave a node that is isolated from its peers', async () => {
    await connectFleet();
    cut('n1', 'n2', 'n3');
    backends = ['n2', 'n3'];
    await expectRecovery();
  });

  it('keep their locks while blocked, although the balancer first sends their threads to a follower', async () => {
    await connectFleet();
    await makeLeader(cluster, 'n1', 'c');
    await cluster.advance(4000);
    for (const name of fleet.names) cluster.processOf(name).blockEventLoop();
    backends = ['n2'];
    await cluster.advance(5100);
    backends = ['n1'];
    await cluster.advance(30_000);
    for (const name of fleet.names) cluster.processOf(name).resume();
    await expectRecovery();
  });

  it('dial again after 2 s if the balancer has sent them to a frozen node', async () => {
    await connectFleet();
    cluster.pause('n3');
    await cluster.advance(20_000);
    backends = ['n3'];
    for (const name of fleet.names) cluster.network.reset(name, 'balancer');
    await cluster.advance(500);
    backends = ['n1'];
    await cluster.advance(2000);
    expect(fleet.countConnectedTo('n1')).to.equal(CLIENTS);
  });

  it('reach a leader that their node cannot reach', async () => {
    await connectFleet();
    await makeLeader(cluster, 'n3', 'c', 's0');
    cut('n1', 'n3');
    backends = cluster.ids;
    await expectRecovery();
    expect(fleet.countConnectedTo('n3')).to.equal(CLIENTS);
  });

  it('do not slow their attempts while their only node is isolated', async () => {
    await connectFleet();
    cut('n1', 'n2', 'n3');
    await cluster.advance(30_000);
    expect(await countAttemptsPerClientMinute()).to.be.above(80);
  });

  it('move their near cache off an isolated node', async () => {
    await connectFleet();
    await cluster.result(client.cache().set('city', 'Oslo'));
    expect(await cluster.result(client.nearCache().get('city'))).to.equal('Oslo');
    cut('n1', 'n2', 'n3');
    backends = ['n2', 'n3'];
    await expectRecovery();
    await cluster.result(client.cache().set('city', 'Bergen'));
    expect(await cluster.result(client.nearCache().get('city'))).to.equal('Bergen');
    expect(client.nearCache().peek('city')).to.equal('Bergen');
  });

  it('rarely ask for a relay to a dead node, and reconnect when it returns', async () => {
    await connectFleet();
    await cluster.result(Promise.all(fleet.clients.map((each) => each.nearCache().get('city'))));
    cluster.kill('n3');
    backends = ['n1', 'n2'];
    await cluster.advance(5000);
    expect(await countAttemptsPerClientMinute()).to.be.at.most(12);
    cluster.start('n3');
    await cluster.advance(8000);
    expect([fleet.countConnectedTo('n3'), fleet.lostLocks]).to.deep.equal([CLIENTS, 0]);
  });

  it('forget a removed node, and rarely ask for a relay to a dead one beside it', async () => {
    await connectFleet(['n1', 'n2', 'n3', 'n4', 'n5']);
    await cluster.result(client.command('member.leave', ['n5']));
    await cluster.advance(30_000);
    expect(client.members.map(({ id }) => id)).to.have.members(['n1', 'n2', 'n3', 'n4']);
    for (const id of ['n4', 'n5']) cluster.kill(id);
    backends = ['n1', 'n2', 'n3'];
    await expectRecovery();
    expect(await countAttemptsPerClientMinute()).to.be.at.most(6);
    expect((await fleet.countAttempts('n5', 30_000)).atNode).to.equal(0);
    cluster.start('n4');
    await cluster.advance(8000);
    expect(fleet.countConnectedTo('n4')).to.equal(CLIENTS);
  });
});
