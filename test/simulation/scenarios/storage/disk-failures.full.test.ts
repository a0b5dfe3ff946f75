/**
 * Tests disks that fail, are slow, lose unsynced data or are lost. A node must never continue without data that it has
 * acknowledged.
 */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import {
  drainQueue,
  EnqueueLoad,
  STEP_TIMEOUT_MS,
  startCluster,
  waitForConvergence,
  waitForLeader,
} from '../scenario-helpers.js';

describe('disk faults', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let load: EnqueueLoad;

  beforeEach(async () => {
    cluster = await startCluster();
    client = await cluster.result(cluster.client('a'));
    load = new EnqueueLoad(cluster, client, { pause_ms: 20 });
    await load.waitForAcks(50);
  });

  const diskFaults = (id: string) => cluster.disk(id).faults;

  /** Asserts that no acknowledged message is lost or duplicated, and that all replicas converge. */
  async function expectNothingLost(): Promise<void> {
    await load.stop();
    const bodies = (await drainQueue(cluster, client.queue())) as number[];
    expect(new Set(bodies).size, 'nothing twice').to.equal(bodies.length);
    const stored = new Set(bodies);
    expect(
      load.acknowledged.filter((number) => !stored.has(number)),
      'lost',
    ).to.deep.equal([]);
    for (const group of ['c', 's0']) expect(await waitForConvergence(cluster, group), group).to.equal(true);
  }

  describe('I/O errors', () => {
    it('exits the node if a log sync fails, while the other nodes continue without a failed command', async () => {
      cluster.machine('n1').allowExit();
      diskFaults('n1').fail({ operation: 'sync', code: 'EIO', path: '/log/' });
      await cluster.until(() => !cluster.isUp('n1'), STEP_TIMEOUT_MS);
      expect(cluster.machine('n1').exitError).to.have.property('code', 'EIO');
      expect(await waitForLeader(cluster, 's0', 'n1')).to.not.equal('n1');
      await load.waitForAcks(50);
      expect(load.failures).to.deep.equal([]);
      cluster.start('n1');
      await load.waitForAcks(50);
      await expectNothingLost();
    });

    it('exits the node if a log write fails, and keeps acknowledged messages after the restart', async () => {
      cluster.machine('n1').allowExit();
      diskFaults('n1').fail({ operation: 'write', code: 'EIO', path: '/log/' });
      await cluster.until(() => !cluster.isUp('n1'), STEP_TIMEOUT_MS);
      cluster.disk('n1').crash({ random: cluster.random });
      await load.waitForAcks(50);
      cluster.start('n1');
      await expectNothingLost();
    });

    it('exits the node if its identity file cannot be synced', async () => {
      const fresh = new SimulatedCluster(1);
      fresh.machine('n2').allowExit();
      fresh.disk('n2').faults.fail({ operation: 'sync', code: 'EIO', path: 'identity' });
      fresh.start(...fresh.ids);
      await fresh.until(() => fresh.machine('n2').exitError !== null, STEP_TIMEOUT_MS);
      expect(fresh.machine('n2').exitError).to.have.property('code', 'EIO');
      fresh.start('n2');
      await waitForLeader(fresh);
    });
  });

  describe('slow syncs', () => {
    for (const ids of [['n1'], ['n2'], ['n1', 'n2', 'n3']])
      it(`keeps the leader if syncs on ${ids.join(' and ')} take 300 ms`, async () => {
        const term = cluster.replica('n1', 's0')?.raft.term;
        for (const id of ids) diskFaults(id).slow({ operation: 'sync', ms: 300 });
        await cluster.advance(10_000);
        for (const group of ['c', 's0']) expect(cluster.leaders(group), group).to.deep.equal(['n1']);
        expect(cluster.replica('n1', 's0')?.raft.term).to.equal(term);
        expect(load.failures).to.deep.equal([]);
        for (const id of ids) diskFaults(id).heal();
        await expectNothingLost();
      });

    it("transfers leadership without a failed command if the leader's syncs hang", async () => {
      diskFaults('n1').slow({ operation: 'sync', ms: 5000 });
      const startedAt = cluster.time.now();
      await waitForLeader(cluster, 's0', 'n1');
      expect(cluster.time.now() - startedAt, 'slightly more than one election timeout').to.be.below(2500);
      await load.waitForAcks(50);
      diskFaults('n1').heal();
      await cluster.advance(5000);
      await expectNothingLost();
      expect(load.failures).to.deep.equal([]);
    });

    it("keeps committing if a follower's syncs hang", async () => {
      diskFaults('n3').slow({ operation: 'sync', ms: 5000 });
      await load.waitForAcks(300);
      expect(cluster.leaders('s0')).to.deep.equal(['n1']);
      diskFaults('n3').heal();
      await cluster.advance(5000);
      await expectNothingLost();
      expect(load.failures).to.deep.equal([]);
    });
  });

  describe('disk syncs that take 2 s on all nodes', () => {
    const SYNC_MS = 2000;
    const slowAllDisks = (ms: number) => {
      for (const id of cluster.ids) diskFaults(id).slow({ operation: 'sync', ms });
    };
    const healAllDisks = () => {
      for (const id of cluster.ids) diskFaults(id).heal();
    };

    it('keeps the same leader and keeps committing for minutes', async () => {
      const term = cluster.replica('n1', 's0')?.raft.term;
      slowAllDisks(SYNC_MS);
      for (let minute = 0; minute < 3; minute++) {
        await load.waitForAcks(10);
        await cluster.advance(60_000);
      }
      expect([cluster.leaders('s0'), cluster.replica('n1', 's0')?.raft.term]).to.deep.equal([['n1'], term]);
      expect(load.failures).to.deep.equal([]);
      healAllDisks();
      await expectNothingLost();
    });

    it('elects a new leader within the duration of six syncs after the leader is killed', async () => {
      slowAllDisks(SYNC_MS);
      await cluster.advance(10_000);
      cluster.kill('n1');
      const startedAt = cluster.time.now();
      await waitForLeader(cluster, 's0', 'n1');
      expect(cluster.time.now() - startedAt).to.be.below(6 * SYNC_MS);
      await load.waitForAcks(10);
      healAllDisks();
      cluster.start('n1');
      await expectNothingLost();
    });

    it('bootstraps a new cluster in fewer than 15 sequential syncs', async () => {
      const fresh = new SimulatedCluster(1);
      for (const id of fresh.ids) fresh.disk(id).faults.slow({ operation: 'sync', ms: SYNC_MS });
      fresh.start(...fresh.ids);
      const startedAt = fresh.time.now();
      await fresh.until(() => fresh.leaders('s0').length > 0, 60_000);
      expect((fresh.time.now() - startedAt) / SYNC_MS, 'syncs').to.be.below(15);
      expect(fresh.replica(fresh.leaders('s0')[0] ?? '', 's0')?.raft.term, 'the first election succeeds').to.equal(1);
    });
  });

  describe('crashes', () => {
    for (const [crashKind, crash] of [
      ['killed', (id: string) => cluster.kill(id)],
      ['without power', (id: string) => cluster.cutPower(id)],
    ] as const) {
      it(`keeps acknowledged messages if the leader is repeatedly ${crashKind}`, async () => {
        for (let round = 0; round < 3; round++) {
          const leader = await waitForLeader(cluster);
          crash(leader);
          await load.waitForAcks(30);
          cluster.start(leader);
          await load.waitForAcks(30);
        }
        await expectNothingLost();
      });

      it(`keeps acknowledged messages if all nodes are ${crashKind} simultaneously`, async () => {
        for (const id of cluster.ids) crash(id);
        await cluster.advance(200);
        cluster.start(...cluster.ids);
        await load.waitForAcks(30);
        await expectNothingLost();
      });
    }

    it('keeps acknowledged messages if every node loses all unsynced data', async () => {
      for (const id of cluster.ids) {
        cluster.kill(id);
        cluster.disk(id).crash({ random: cluster.random, fate: 'lost' });
      }
      cluster.start(...cluster.ids);
      await load.waitForAcks(30);
      await expectNothingLost();
    });
  });

  describe('lost data directory or identity', () => {
    for (const id of ['n1', 'n3'])
      it(`rejects ${id} after it has lost its data directory, and never counts it towards a quorum`, async () => {
        cluster.kill(id);
        cluster.replaceDisk(id);
        cluster.machine(id).allowExit();
        for (let tries = 0; tries < 2; tries++) {
          cluster.start(id);
          await cluster.until(() => cluster.machine(id).exitError !== null, STEP_TIMEOUT_MS);
          expect(cluster.machine(id).exitError?.message).to.match(
            new RegExp(`${id} connected as incarnation .*lost or replaced`),
          );
        }
        await load.waitForAcks(50);
        // Stop a second node. A leader could now be elected only if the node that lost its disk counted towards the
        // quorum.
        cluster.kill('n2');
        cluster.start(id);
        await cluster.advance(5000);
        expect(cluster.leaders('s0')).to.deep.equal([]);
        cluster.start('n2');
        await load.waitForAcks(50);
        await expectNothingLost();
      });

    it('fails every start of a node that has a log but no identity file', async () => {
      cluster.machine('n3').allowExit();
      cluster.kill('n3');
      const rename = (from: string, to: string) =>
        cluster
          .disk('n3')
          .mount()
          .rename(from, to, () => {});
      rename('/n3/identity.json', '/identity.json');
      for (let tries = 0; tries < 2; tries++) {
        cluster.start('n3');
        await cluster.until(() => cluster.machine('n3').exitError !== null, STEP_TIMEOUT_MS);
        expect(cluster.machine('n3').exitError?.message).to.match(/n3 has a log and no identity\.json/);
      }
      rename('/identity.json', '/n3/identity.json');
      cluster.start('n3');
      await load.waitForAcks(50);
      await expectNothingLost();
    });

    it('elects no leader if a majority of the nodes have lost their disks', async () => {
      for (const id of cluster.ids) cluster.kill(id);
      for (const id of ['n2', 'n3']) {
        cluster.replaceDisk(id);
        cluster.machine(id).allowExit();
      }
      cluster.start('n2', 'n3');
      await cluster.advance(5000);
      expect(cluster.leaders('s0')).to.deep.equal([]);
      cluster.start('n1');
      await cluster.until(() => ['n2', 'n3'].every((id) => !cluster.isUp(id)), STEP_TIMEOUT_MS);
      await cluster.advance(5000);
      expect(cluster.leaders('s0')).to.deep.equal([]);
    });
  });
});
