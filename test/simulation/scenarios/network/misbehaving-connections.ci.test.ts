/** Tests that invalid input and connection floods from unknown peers do not affect members or clients. */

import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import { LIMITS } from '../../../../protocol/limits.js';
import type { Socket } from '../../../../protocol/platform/env.js';
import { OLDEST_PEER_ENTRY_VERSION } from '../../../../protocol/wire/version-floor.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { type LoadedCluster, RawClient, STEP_TIMEOUT_MS, startClusterUnderLoad } from '../scenario-helpers.js';

describe('misbehaving connections to a node', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let load: LoadedCluster['load'];
  let term: number | undefined;

  beforeEach(async () => {
    ({ cluster, client, load, term } = await startClusterUnderLoad());
  });

  afterEach(async () => {
    await load.waitForAcks(20);
    await load.stop();
    expect(load.failures, 'no command failed').to.deep.equal([]);
    expect(cluster.replica('n1', 's0')?.raft.term, 'no election took place').to.equal(term);
    for (const id of cluster.ids) expect(cluster.isUp(id), id).to.equal(true);
  });

  /** Sends bytes to every node. Returns the connections, and a function that counts the closed ones. */
  function sendToAllNodes(bytes: Buffer): { sockets: Socket[]; closed: () => number } {
    let closed = 0;
    const sockets = cluster.ids.map((id) => {
      const process = cluster.time.createProcess('stranger');
      const socket = cluster.network.forProcess(process).connect(cluster.address(id), {
        open: () => void socket.write(bytes),
        data() {},
        drain() {},
        close: () => {
          closed++;
        },
      });
      return socket;
    });
    return { sockets, closed: () => closed };
  }

  it('closes a connection that sends random bytes', async () => {
    for (let round = 0; round < 50; round++) {
      const bytes = Buffer.from(Array.from({ length: 1 + cluster.randomBelow(300) }, () => cluster.randomBelow(256)));
      const { closed } = sendToAllNodes(bytes);
      await cluster.until(() => closed() === 3, LIMITS.hello_ms_max + LIMITS.linger_ms_max + STEP_TIMEOUT_MS);
    }
  });

  it('closes a connection with an incomplete hello after the handshake timeout', async () => {
    const { closed } = sendToAllNodes(Buffer.from([0, 0, 0, 27, 0x9b, 1]));
    await cluster.advance(LIMITS.hello_ms_max - 100);
    expect(closed()).to.equal(0);
    await cluster.advance(LIMITS.linger_ms_max + 200);
    expect(closed()).to.equal(3);
  });

  it('immediately closes a connection that announces an oversized frame', async () => {
    const { closed } = sendToAllNodes(Buffer.from([0x7f, 0xff, 0xff, 0xff, 1, 2, 3]));
    await cluster.until(() => closed() === 3, LIMITS.linger_ms_max + 100);
  });

  it('admits members and clients despite 1,500 idle connections to each node', async () => {
    const floods = Array.from({ length: 1500 }, () => sendToAllNodes(Buffer.alloc(0)));
    await cluster.advance(100);
    const closed = floods.reduce((sum, flood) => sum + flood.closed(), 0);
    expect(3 * 1500 - closed, 'idle connections that are still open').to.be.at.most(3 * 256);
    cluster.network.reset('n2', 'n3');
    const lateClient = cluster.result(cluster.client('late'));
    const startedAt = cluster.time.now();
    expect(await cluster.result((await lateClient).queue().size())).to.be.above(0);
    await waitForLink('n2', 'n3');
    expect(cluster.time.now() - startedAt, 'no wait for the idle connections to time out').to.be.below(1000);
  });

  it('lets a member reconnect while clients use up the connection limit', async () => {
    const openClients = (count: number) => Array.from({ length: count }, () => new RawClient(cluster, 'n3'));
    // Connect in batches, because a connection that is slow to send its hello is evicted in favour of newer ones.
    const rawClients: RawClient[] = [];
    while (!rawClients.some(({ closeReason }) => closeReason === 'TOO_MANY_CONNECTIONS')) {
      rawClients.push(...openClients(100));
      await cluster.advance(10);
      expect(rawClients.length).to.be.below(2 * LIMITS.connections_max);
    }
    // A lost link must be re-established, even though clients compete for every free connection slot.
    cluster.network.reset('n3', 'n2');
    openClients(20);
    await cluster.advance(5);
    expect(await isLinked('n2', 'n3')).to.equal(false);
    await waitForLink('n2', 'n3');
  });

  async function isLinked(from: string, to: string): Promise<boolean> {
    const { value } = await cluster.result(client.admin('status', null, { node: from }));
    const { members } = value as { members: { id: string; connected: boolean }[] };
    return members.find(({ id }) => id === to)?.connected === true;
  }

  /** Waits until the two nodes have a link. */
  async function waitForLink(from: string, to: string): Promise<void> {
    for (const deadline = cluster.time.now() + 1000; !(await isLinked(from, to)); await cluster.advance(10))
      expect(cluster.time.now(), `${from} and ${to}`).to.be.below(deadline);
  }

  it("rejects a peer with a wrong incarnation, ID or cluster name, and keeps the real member's link", async () => {
    const impostor = new RawClient(cluster, 'n1', { role: 'peer', id: 'n2', cluster: 'sim', incarnation: 'other' });
    await cluster.until(() => impostor.closeReason !== '', STEP_TIMEOUT_MS);
    expect(impostor.closeReason).to.equal('UNKNOWN_MEMBER');
    const unknown = new RawClient(cluster, 'n1', { role: 'peer', id: 'n9', cluster: 'sim', incarnation: 'x' });
    await cluster.until(() => unknown.closeReason !== '', STEP_TIMEOUT_MS);
    expect(unknown.closeReason).to.equal('UNKNOWN_MEMBER');
    const wrongCluster = new RawClient(cluster, 'n1', { role: 'peer', id: 'n2', cluster: 'else', incarnation: 'x' });
    await cluster.until(() => wrongCluster.closeReason !== '', STEP_TIMEOUT_MS);
    expect(wrongCluster.closeReason).to.equal('WRONG_CLUSTER');
    expect(await isLinked('n1', 'n2')).to.equal(true);
  });

  it('disconnects an accepted peer that sends a malformed append, and relinks to the real member', async () => {
    const identity = (id: string) => JSON.parse(cluster.disk(id).contents(`/${id}/identity.json`).toString());
    const { cluster: name, incarnation } = identity('n2');
    const recorded = identity('n1').incarnation;
    const hello = {
      role: 'peer',
      id: 'n2',
      cluster: name,
      incarnation,
      bootstrapped: true,
      recorded,
      features: [`entries:${OLDEST_PEER_ENTRY_VERSION}`],
    };
    const impostor = await new RawClient(cluster, 'n1', hello).waitUntilConnected();
    const header = { group: 's0', term: (term ?? 0) + 1, previousIndex: 0, previousTerm: 0, commit: 0 };
    impostor.send({ kind: 'append', ...header, runs: [Buffer.from('this is no run')] });
    await cluster.until(() => impostor.closeReason !== '', STEP_TIMEOUT_MS);
    expect(impostor.closeReason).to.equal('BAD_MESSAGE');
    await waitForLink('n1', 'n2');
  });

  it('disconnects a client that sends a peer-only message, which has no effect', async () => {
    const rawClient = await new RawClient(cluster, 'n1').waitUntilConnected();
    rawClient.send({ kind: 'timeout_now', group: 's0', term: term ?? 0 });
    await cluster.until(() => rawClient.closeReason !== '', STEP_TIMEOUT_MS);
    expect(rawClient.closeReason).to.equal('NOT_ALLOWED');
  });

  it('responds to 20,000 pipelined requests without disturbing other clients', async () => {
    const rawClient = await new RawClient(cluster, 'n1').waitUntilConnected();
    for (let correlation = 1; correlation <= 20_000; correlation++)
      rawClient.send({ kind: 'keepalive', correlation, session: 1 });
    await load.waitForAcks(50);
    await cluster.until(() => rawClient.received.length >= 20_000, STEP_TIMEOUT_MS);
  });
});
