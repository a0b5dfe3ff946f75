/** Tests how often clients dial a node that they cannot use, and how soon they use it again. */
import { expect } from 'chai';
import { ClientProxy } from '../../../../node/network/client-proxy.js';
import { Link } from '../../../../protocol/client/links/link.js';
import { LinkPool } from '../../../../protocol/client/links/links.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { ConcordError } from '../../../../protocol/errors.js';
import { accept } from '../../../../protocol/wire/connection.js';
import { FEATURE_AVOIDED } from '../../../../protocol/wire/messages.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { makeLeader, RawClient, startCluster } from '../scenario-helpers.js';
import { Fleet } from './fleet-fixture.js';

const CLIENTS = 10;
/** The longest redial backoff, and the time in which a node starts and its peers connect. */
const RETURN_MS = 2000;

describe('clients of a cluster that lacks a node', () => {
  let cluster: SimulatedCluster;
  let fleet: Fleet;
  let client: Cluster;
  const { send } = Link.prototype;
  const { buildHello } = LinkPool.prototype;
  const { forward } = ClientProxy.prototype;

  async function connectFleet(): Promise<void> {
    fleet = await new Fleet(cluster).grow(CLIENTS);
    client = fleet.clients[0] as Cluster;
    await cluster.advance(RETURN_MS);
  }

  /** Returns when the pause between the attempts to reach n3 has just grown to 30 s. */
  async function killForLong(): Promise<void> {
    await connectFleet();
    cluster.kill('n3');
    await cluster.advance(55_000);
  }

  function startIsolated(): void {
    for (const peer of ['n1', 'n2']) cluster.network.block('n3', peer);
    cluster.start('n3');
  }

  beforeEach(async () => {
    cluster = await startCluster();
  });

  afterEach(() => {
    Link.prototype.send = send;
    LinkPool.prototype.buildHello = buildHello;
    ClientProxy.prototype.forward = forward;
  });

  for (const [state, fault] of [
    ['dead', 'kill'],
    ['silent', 'cutPower'],
  ] as const)
    it(`rarely dial a ${state} node, never through a relay, and reconnect when it returns`, async () => {
      await connectFleet();
      cluster[fault]('n3');
      await cluster.advance(5000);
      const { atNode, atOthers } = await fleet.countAttempts('n3', 60_000);
      expect(atNode).to.be.within(CLIENTS, 5 * CLIENTS);
      expect(atOthers).to.equal(0);
      cluster.start('n3');
      expect((await fleet.countAttempts('n3', RETURN_MS)).atOthers).to.equal(0);
      expect(fleet.countConnectedTo('n3')).to.equal(CLIENTS);
    });

  it('rarely try a relay if the nodes do not report on each other, as up to release 0.8.0', async () => {
    LinkPool.prototype.buildHello = function (to) {
      const hello = buildHello.call(this, to);
      return { ...hello, features: hello.features.filter((feature) => feature !== FEATURE_AVOIDED) };
    };
    await killForLong();
    expect((await fleet.countAttempts('n3', 60_000)).atOthers).to.be.within(CLIENTS, 3 * CLIENTS);
    cluster.start('n3');
    await cluster.advance(RETURN_MS);
    expect(fleet.countConnectedTo('n3')).to.equal(CLIENTS);
  });

  it('rarely dial a node at its connection limit, and never through a relay', async () => {
    await connectFleet();
    cluster.kill('n3');
    const process = cluster.time.createProcess('full node');
    const authorize = () => new ConcordError('TOO_MANY_CONNECTIONS', 'connection limit reached');
    const handlers = { onReady() {}, onMessage() {}, onClose() {} };
    const network = cluster.network.forProcess(process);
    network.listen(
      cluster.address('n3'),
      (socket) => accept(socket, process, { authorize }, handlers),
      () => {},
    );
    const { atNode, atOthers } = await fleet.countAttempts('n3', 60_000);
    expect(atNode).to.be.within(CLIENTS, 6 * CLIENTS);
    expect(atOthers).to.equal(0);
  });

  it('dial a node that its peers cannot reach as soon as a call names it', async () => {
    await killForLong();
    startIsolated();
    await cluster.advance(RETURN_MS);
    expect(fleet.countConnectedTo('n3')).to.equal(0);
    await cluster.result(client.admin('status', {}, { node: 'n3', timeout_ms: 100 }));
  });

  it('keep dialling a node that its peers cannot reach while they observe the cluster', async () => {
    await killForLong();
    client.observe(() => {});
    startIsolated();
    await cluster.advance(RETURN_MS);
    expect(fleet.countConnectedTo('n3')).to.equal(1);
  });

  it('keep dialling the nodes that a node without a quorum reports as down', async () => {
    await connectFleet();
    for (const id of ['n2', 'n3']) cluster.kill(id);
    await cluster.advance(55_000);
    cluster.isolate('n1');
    cluster.start('n2', 'n3');
    await cluster.advance(RETURN_MS);
    expect(fleet.countConnectedTo('n3')).to.equal(CLIENTS);
  });

  it('reach a returned leader through a relay at once if its address drops their packets', async () => {
    await killForLong();
    for (const name of fleet.names) cluster.network.block(name, 'n3');
    cluster.start('n3');
    await makeLeader(cluster, 'n3', 'c');
    await cluster.advance(600);
    expect(fleet.countConnectedTo('n3')).to.equal(CLIENTS);
  });

  describe('during a long election', () => {
    beforeEach(async () => {
      await connectFleet();
      cluster.kill('n1');
      cluster.network.block('n2', 'n3');
    });

    it('do not poll the nodes for a lost quorum', async () => {
      let polls = 0;
      Link.prototype.send = function (message, bytes) {
        if (message.kind === 'admin' && message.word === 'quorum') polls++;
        send.call(this, message, bytes);
      };
      await cluster.advance(1000);
      expect(polls).to.equal(0);
      await cluster.advance(4000);
      expect(polls).to.be.above(0);
    });

    it('open no connections from the keepalive thread, unless the event loop is blocked', async () => {
      await cluster.advance(1000);
      expect((await fleet.countAttempts('n1', 6000)).atOthers).to.equal(0);
      cluster.processOf('app0').blockEventLoop();
      expect((await fleet.countAttempts('n1', 3000)).atOthers).to.be.above(0);
    });
  });

  it('are refused a relay to a dead node without another connection attempt', async () => {
    cluster.kill('n3');
    await cluster.advance(1000);
    let forwarded = 0;
    ClientProxy.prototype.forward = () => void forwarded++;
    const older = new RawClient(cluster, 'n1', { to: 'n3' });
    await cluster.advance(100);
    expect([older.closeReason, forwarded]).to.deep.equal(['UNREACHABLE', 0]);
  });
});
