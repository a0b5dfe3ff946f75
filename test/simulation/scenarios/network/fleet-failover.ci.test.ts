/** Tests that a fleet of clients adds little work to a failover or to an overloaded leader. */
import { expect } from 'chai';
import { ReadHandler } from '../../../../node/requests/reads.js';
import { Link } from '../../../../protocol/client/links/link.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { makeLeader, RawClient, startCluster } from '../scenario-helpers.js';
import { Fleet } from './fleet-fixture.js';

describe('a fleet of clients', () => {
  let cluster: SimulatedCluster;
  const { send } = Link.prototype;
  const { keepalive } = ReadHandler.prototype;

  /** Returns the kinds of the messages that clients send from now on. */
  function recordSentKinds(): string[] {
    const kinds: string[] = [];
    Link.prototype.send = function (message, bytes) {
      kinds.push(message.kind);
      send.call(this, message, bytes);
    };
    return kinds;
  }

  function delayKeepalives(delay_ms: number): void {
    const scheduler = cluster.time.createProcess('delay');
    ReadHandler.prototype.keepalive = function (client, message) {
      scheduler.after(delay_ms, () => keepalive.call(this, client, message));
    };
  }

  beforeEach(async () => {
    cluster = await startCluster();
    await makeLeader(cluster, 'n1', 'c');
  });

  afterEach(() => {
    Link.prototype.send = send;
    ReadHandler.prototype.keepalive = keepalive;
  });

  it('gets the leader changes of a failover in few messages, of which the last is current', async () => {
    const connect = async (count: number) => {
      const clients = Array.from({ length: count }, () => new RawClient(cluster, 'n2'));
      await cluster.advance(1000);
      return clients;
    };
    const [client] = await connect(200);
    for (let i = 0; i < 4; i++) await connect(200);
    const received = client?.received ?? [];
    received.length = 0;
    cluster.kill('n1');
    await cluster.advance(3000);
    const reports = received.filter((message) => message.kind === 'leaders');
    expect(reports).to.have.length(1);
    const [, , leader] = reports[0]?.groups.find(([group]) => group === 'c') ?? [];
    expect(leader).to.be.oneOf(['n2', 'n3']);
  });

  it('retries its keepalives slowly during an election', async () => {
    await new Fleet(cluster).grow(10);
    cluster.kill('n1');
    cluster.network.block('n2', 'n3');
    const kinds = recordSentKinds();
    await cluster.advance(6700);
    expect(kinds.filter((kind) => kind === 'keepalive').length).to.be.within(10, 80);
  });

  it('opens no connections from the keepalive threads while the leader responds late', async () => {
    const fleet = await new Fleet(cluster).grow(10);
    delayKeepalives(2800);
    expect(await fleet.countAttempts('n1', 30_000)).to.deep.equal({ atNode: 0, atOthers: 0 });
    expect(fleet.lostLocks).to.equal(0);
  });

  it('keeps its locks through the keepalive threads if only those get responses', async () => {
    const fleet = await new Fleet(cluster).grow(10);
    Link.prototype.send = function (message, bytes) {
      if (message.kind !== 'keepalive') send.call(this, message, bytes);
    };
    expect((await fleet.countAttempts('n1', 30_000)).atNode).to.be.above(0);
    expect(fleet.lostLocks).to.equal(0);
  });

  it('lets the keepalive threads try only briefly if the leader stops responding to keepalives', async () => {
    const fleet = await new Fleet(cluster).grow(10);
    delayKeepalives(600_000);
    const { atNode, atOthers } = await fleet.countAttempts('n1', 9000);
    expect(atNode + atOthers).to.be.within(10, 40);
  });

  it('does not test the direct path only because it was relayed before', async () => {
    cluster.network.block('app0', 'n3');
    const fleet = await new Fleet(cluster).grow(1);
    const client = fleet.clients[0] as Cluster;
    await cluster.until(() => client.members.every(({ connected }) => connected), 10_000);
    cluster.kill('n3');
    cluster.network.heal();
    await cluster.advance(1000);
    const kinds = recordSentKinds();
    cluster.start('n3');
    await cluster.advance(3000);
    expect(fleet.countConnectedTo('n3')).to.equal(1);
    expect(kinds.filter((kind) => kind === 'ping').length).to.be.below(100);
  });
});
