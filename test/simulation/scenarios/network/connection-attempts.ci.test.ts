/** Counts the connections that a client opens, each of which costs a node with TLS a handshake. */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { makeLeader, startCluster } from '../scenario-helpers.js';
import { Fleet } from './fleet-fixture.js';

describe("a client's connection attempts", () => {
  let cluster: SimulatedCluster;
  let fleet: Fleet;

  beforeEach(async () => {
    cluster = await startCluster();
    await makeLeader(cluster, 'n1', 'c');
    fleet = new Fleet(cluster);
  });

  async function countAttempts(duration_ms: number): Promise<number> {
    const { atNode, atOthers } = await fleet.countAttempts('n1', duration_ms);
    return atNode + atOthers;
  }

  async function expectLockHeld(): Promise<void> {
    cluster.processOf('app0').resume();
    await cluster.advance(2000);
    expect(fleet.lostLocks).to.equal(0);
  }

  describe('from the event loop', () => {
    let client: Cluster;

    beforeEach(async () => {
      client = await cluster.result(cluster.client('app0'));
      await cluster.advance(2000);
    });

    it('are one for each node while all nodes are busy', async () => {
      for (const id of cluster.ids) cluster.pause(id);
      expect(await countAttempts(15_000)).to.equal(3);
    });

    it('are one more in total if a command waits while all nodes are busy', async () => {
      await cluster.result(client.queue().enqueue(1));
      for (const id of cluster.ids) cluster.pause(id);
      client
        .queue()
        .enqueue(2, { timeout_ms: 60_000 })
        .catch(() => {});
      expect(await countAttempts(12_000)).to.equal(4);
    });

    /** Resets the link to n3, and leaves the next attempt in the accept queue of n3. */
    async function queueAtNode(): Promise<void> {
      cluster.network.throttleAccepts('n3', 600_000);
      await cluster.result(cluster.client('other'));
      await cluster.advance(100);
      cluster.network.reset('app0', 'n3');
    }

    it('include no relay for 10 s if a busy node leads no Raft group', async () => {
      await cluster.result(client.command('member.drain', ['n3', true]));
      await cluster.advance(10_000);
      await queueAtNode();
      expect(await fleet.countAttempts('n3', 9500)).to.deep.equal({ atNode: 1, atOthers: 0 });
      expect(await fleet.countAttempts('n3', 5000)).to.deep.equal({ atNode: 0, atOthers: 1 });
    });

    it('include a relay as soon as a call needs a busy node that leads no Raft group', async () => {
      await cluster.result(client.command('member.drain', ['n3', true]));
      await cluster.advance(10_000);
      await queueAtNode();
      await cluster.advance(3200);
      const counting = fleet.countAttempts('n3', 100);
      client.admin('status', {}, { node: 'n3' }).catch(() => {});
      expect(await counting).to.deep.equal({ atNode: 0, atOthers: 1 });
    });

    for (const [fault, timeout_ms] of [
      ['kill', 1000],
      ['pause', 3000],
      ['cutPower', 3000],
    ] as const)
      it(`delay no call beyond ${timeout_ms} ms after \`${fault}\` of the leader`, async () => {
        await cluster.result(client.lock('a').acquire());
        cluster[fault]('n1');
        await cluster.result(client.lock('b').acquire({ timeout_ms }));
      });

    it('include a relay after 2 s if the unresponsive address is that of a leader', async () => {
      await makeLeader(cluster, 'n3', 'c');
      await queueAtNode();
      expect(await fleet.countAttempts('n3', 2200)).to.deep.equal({ atNode: 1, atOthers: 1 });
      expect(await fleet.countAttempts('n3', 10_000)).to.deep.equal({ atNode: 0, atOthers: 0 });
    });
  });

  describe('from the keepalive thread', () => {
    beforeEach(async () => {
      await fleet.grow(1);
      await cluster.advance(2000);
      cluster.processOf('app0').blockEventLoop();
    });

    it('are one in a block of any length', async () => {
      expect(await countAttempts(120_000)).to.equal(1);
      await expectLockHeld();
    });

    it('end with a closed connection after the event loop has resumed', async () => {
      const countClients = () => cluster.node('n1').metrics.rows('concord_client_connections')[0]?.[2];
      const before = countClients();
      await cluster.advance(20_000);
      await expectLockHeld();
      await cluster.advance(10_000);
      expect(countClients()).to.equal(before);
    });

    it('are one for each node while all nodes accept connections without responding', async () => {
      for (const id of cluster.ids) cluster.pause(id);
      expect(await countAttempts(9000)).to.equal(3);
    });

    const FAULTS: Record<string, () => void> = {
      'is killed': () => cluster.kill('n1'),
      'is frozen': () => cluster.pause('n1'),
      'is cut off from its peers': () => {
        for (const id of ['n2', 'n3']) {
          cluster.network.block('n1', id);
          cluster.network.block(id, 'n1');
        }
      },
      'loses the open connections without notice': () => cluster.network.blackhole('app0', 'n1'),
    };
    for (const [name, inject] of Object.entries(FAULTS))
      for (const delay_ms of [10_000, 11_700, 13_400])
        it(`stay few and keep the lock if the leader ${name} after ${delay_ms} ms`, async () => {
          await cluster.advance(delay_ms);
          inject();
          expect(await countAttempts(60_000)).to.be.within(1, 6);
          await expectLockHeld();
        });

    it('are none after the first keepalive if the leader is reached through a relay', async () => {
      cluster.network.block('app1', 'n1');
      await fleet.grow(1);
      cluster.processOf('app1').blockEventLoop();
      await cluster.advance(10_000);
      expect(await countAttempts(60_000)).to.equal(0);
      cluster.processOf('app1').resume();
      await expectLockHeld();
    });

    it('are one for each follower during a long election', async () => {
      cluster.kill('n1');
      cluster.network.block('n2', 'n3');
      expect((await fleet.countAttempts('n1', 30_000)).atOthers).to.equal(2);
    });
  });
});
