/** Disks that fail, lose what was not synced, are slow, or are gone: a node never goes on with less than it has promised. */
import { expect } from 'chai';
import type { Cluster } from '../../protocol/client/types.js';
import { SimulatedCluster } from './cluster.js';
import { agreed, drained, Load, led, running, SOON_MS } from './words.js';

describe('disk faults', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let load: Load;

  beforeEach(async () => {
    cluster = await running();
    client = await cluster.result(cluster.client('a'));
    load = new Load(cluster, client, { pause_ms: 20 });
    await load.flows(50);
  });

  const faults = (id: string) => cluster.disk(id).faults;

  /** Checks that nothing that was acknowledged is lost or there twice, and that all replicas agree. */
  async function kept(): Promise<void> {
    await load.stop();
    const bodies = (await drained(cluster, client.queue())) as number[];
    expect(new Set(bodies).size, 'nothing twice').to.equal(bodies.length);
    const there = new Set(bodies);
    expect(
      load.acknowledged.filter((number) => !there.has(number)),
      'lost',
    ).to.deep.equal([]);
    for (const group of ['c', 's0']) expect(await agreed(cluster, group), group).to.equal(true);
  }

  describe('I/O errors', () => {
    it('exits the node if a log sync fails, while the other nodes continue without a failed command', async () => {
      cluster.machine('n1').mayEnd();
      faults('n1').fail({ operation: 'sync', code: 'EIO', path: '/log/' });
      await cluster.until(() => !cluster.isUp('n1'), SOON_MS);
      expect(cluster.machine('n1').end).to.have.property('code', 'EIO');
      expect(await led(cluster, 's0', 'n1')).to.not.equal('n1');
      await load.flows(50);
      expect(load.failures).to.deep.equal([]);
      cluster.start('n1');
      await load.flows(50);
      await kept();
    });

    it('exits the node if a log write fails, and keeps acknowledged messages after the restart', async () => {
      cluster.machine('n1').mayEnd();
      faults('n1').fail({ operation: 'write', code: 'EIO', path: '/log/' });
      await cluster.until(() => !cluster.isUp('n1'), SOON_MS);
      cluster.disk('n1').crash({ random: cluster.random });
      await load.flows(50);
      cluster.start('n1');
      await kept();
    });

    it('exits the node if its identity file cannot be synced', async () => {
      const fresh = new SimulatedCluster(1);
      fresh.machine('n2').mayEnd();
      fresh.disk('n2').faults.fail({ operation: 'sync', code: 'EIO', path: 'identity' });
      fresh.start(...fresh.ids);
      await fresh.until(() => fresh.machine('n2').end !== null, SOON_MS);
      expect(fresh.machine('n2').end).to.have.property('code', 'EIO');
      fresh.start('n2');
      await led(fresh);
    });
  });

  describe('slow syncs', () => {
    for (const ids of [['n1'], ['n2'], ['n1', 'n2', 'n3']])
      it(`keeps the leader if syncs on ${ids.join(' and ')} take 300 ms`, async () => {
        const term = cluster.replica('n1', 's0')?.raft.term;
        for (const id of ids) faults(id).slow({ operation: 'sync', ms: 300 });
        await cluster.pass(10_000);
        for (const group of ['c', 's0']) expect(cluster.leaders(group), group).to.deep.equal(['n1']);
        expect(cluster.replica('n1', 's0')?.raft.term).to.equal(term);
        expect(load.failures).to.deep.equal([]);
        for (const id of ids) faults(id).heal();
        await kept();
      });

    it("transfers leadership without a failed command if the leader's syncs hang", async () => {
      faults('n1').slow({ operation: 'sync', ms: 5000 });
      const began = cluster.time.now();
      await led(cluster, 's0', 'n1');
      expect(cluster.time.now() - began, 'slightly more than one election timeout').to.be.below(2500);
      await load.flows(50);
      faults('n1').heal();
      await cluster.pass(5000);
      await kept();
      expect(load.failures).to.deep.equal([]);
    });

    it("keeps committing if a follower's syncs hang", async () => {
      faults('n3').slow({ operation: 'sync', ms: 5000 });
      await load.flows(300);
      expect(cluster.leaders('s0')).to.deep.equal(['n1']);
      faults('n3').heal();
      await cluster.pass(5000);
      await kept();
      expect(load.failures).to.deep.equal([]);
    });
  });

  describe('2 s syncs on all nodes', () => {
    const SYNC_MS = 2000;
    const slow = (ms: number) => {
      for (const id of cluster.ids) faults(id).slow({ operation: 'sync', ms });
    };
    const hasten = () => {
      for (const id of cluster.ids) faults(id).heal();
    };

    it('keeps the same leader and keeps committing for minutes', async () => {
      const term = cluster.replica('n1', 's0')?.raft.term;
      slow(SYNC_MS);
      for (let minute = 0; minute < 3; minute++) {
        await load.flows(10);
        await cluster.pass(60_000);
      }
      expect([cluster.leaders('s0'), cluster.replica('n1', 's0')?.raft.term]).to.deep.equal([['n1'], term]);
      expect(load.failures).to.deep.equal([]);
      hasten();
      await kept();
    });

    it('elects a new leader within six syncs after the leader is killed', async () => {
      slow(SYNC_MS);
      await cluster.pass(10_000);
      cluster.kill('n1');
      const began = cluster.time.now();
      await led(cluster, 's0', 'n1');
      expect(cluster.time.now() - began).to.be.below(6 * SYNC_MS);
      await load.flows(10);
      hasten();
      cluster.start('n1');
      await kept();
    });

    it('bootstraps a new cluster in fewer than 15 sequential syncs', async () => {
      const fresh = new SimulatedCluster(1);
      for (const id of fresh.ids) fresh.disk(id).faults.slow({ operation: 'sync', ms: SYNC_MS });
      fresh.start(...fresh.ids);
      const began = fresh.time.now();
      await fresh.until(() => fresh.leaders('s0').length > 0, 60_000);
      expect((fresh.time.now() - began) / SYNC_MS, 'syncs').to.be.below(15);
      expect(fresh.replica(fresh.leaders('s0')[0] ?? '', 's0')?.raft.term, 'the first election succeeds').to.equal(1);
    });
  });

  describe('crashes', () => {
    for (const [how, end] of [
      ['killed', (id: string) => cluster.kill(id)],
      ['without power', (id: string) => cluster.cutPower(id)],
    ] as const) {
      it(`keeps acknowledged messages if the leader is repeatedly ${how}`, async () => {
        for (let round = 0; round < 3; round++) {
          const leader = await led(cluster);
          end(leader);
          await load.flows(30);
          cluster.start(leader);
          await load.flows(30);
        }
        await kept();
      });

      it(`keeps acknowledged messages if all nodes are ${how} simultaneously`, async () => {
        for (const id of cluster.ids) end(id);
        await cluster.pass(200);
        cluster.start(...cluster.ids);
        await load.flows(30);
        await kept();
      });
    }

    it('keeps acknowledged messages if every node loses all unsynced data', async () => {
      for (const id of cluster.ids) {
        cluster.kill(id);
        cluster.disk(id).crash({ random: cluster.random, fate: 'lost' });
      }
      cluster.start(...cluster.ids);
      await load.flows(30);
      await kept();
    });
  });

  describe('lost data directory or identity', () => {
    for (const id of ['n1', 'n3'])
      it(`rejects ${id} after it has lost its data directory, and never counts it towards a quorum`, async () => {
        cluster.kill(id);
        cluster.loseDisk(id);
        cluster.machine(id).mayEnd();
        for (let tries = 0; tries < 2; tries++) {
          cluster.start(id);
          await cluster.until(() => cluster.machine(id).end !== null, SOON_MS);
          expect(cluster.machine(id).end?.message).to.match(
            new RegExp(`${id} connected as incarnation .*lost or replaced`),
          );
        }
        await load.flows(50);
        // With this node there would be a majority.
        cluster.kill('n2');
        cluster.start(id);
        await cluster.pass(5000);
        expect(cluster.leaders('s0')).to.deep.equal([]);
        cluster.start('n2');
        await load.flows(50);
        await kept();
      });

    it('fails every start of a node that has a log but no identity file', async () => {
      cluster.machine('n3').mayEnd();
      cluster.kill('n3');
      const rename = (from: string, to: string) =>
        cluster
          .disk('n3')
          .mount()
          .rename(from, to, () => {});
      rename('/n3/identity.json', '/identity.json');
      for (let tries = 0; tries < 2; tries++) {
        cluster.start('n3');
        await cluster.until(() => cluster.machine('n3').end !== null, SOON_MS);
        expect(cluster.machine('n3').end?.message).to.match(/n3 has a log and no identity\.json/);
      }
      rename('/identity.json', '/n3/identity.json');
      cluster.start('n3');
      await load.flows(50);
      await kept();
    });

    it('elects no leader if a majority of the nodes have lost their disks', async () => {
      for (const id of cluster.ids) cluster.kill(id);
      for (const id of ['n2', 'n3']) {
        cluster.loseDisk(id);
        cluster.machine(id).mayEnd();
      }
      cluster.start('n2', 'n3');
      await cluster.pass(5000);
      expect(cluster.leaders('s0')).to.deep.equal([]);
      cluster.start('n1');
      await cluster.until(() => ['n2', 'n3'].every((id) => !cluster.isUp(id)), SOON_MS);
      await cluster.pass(5000);
      expect(cluster.leaders('s0')).to.deep.equal([]);
    });
  });
});
