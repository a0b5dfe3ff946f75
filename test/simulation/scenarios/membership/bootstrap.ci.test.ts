/** Tests bootstrap while nodes are killed or lose power, links or disks. At most one cluster may be formed. */
import { expect } from 'chai';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, STEP_TIMEOUT_MS, waitForLeader } from '../scenario-helpers.js';

const FAULT_STEPS = 14;

describe('cluster bootstrap', () => {
  /** Injects random faults while three nodes bootstrap. Returns the node that lost its disk, or '' if none did. */
  async function injectFaults(cluster: SimulatedCluster, canLoseDisk: boolean): Promise<string> {
    let lost = '';
    const randomNode = () => cluster.ids[cluster.randomBelow(3)] ?? 'n1';
    for (let step = 0; step < FAULT_STEPS; step++) {
      const id = randomNode();
      switch (cluster.randomBelow(canLoseDisk ? 8 : 7)) {
        case 0:
          cluster.kill(id);
          break;
        case 1:
          cluster.cutPower(id);
          break;
        case 2:
          cluster.network.block(id, randomNode());
          break;
        case 3:
          cluster.heal();
          break;
        case 7:
          if (lost !== '') break;
          lost = id;
          cluster.kill(id);
          cluster.replaceDisk(id);
          cluster.machine(id).allowExit();
          break;
        default:
          cluster.start(id);
      }
      await cluster.advance(cluster.randomBelow(70));
    }
    return lost;
  }

  for (const [from, to] of [
    [1, 6],
    [7, 12],
  ] as const)
    it(`forms exactly one cluster despite kills, power cuts and partitions (seeds ${from} to ${to})`, async () => {
      for (let seed = from; seed <= to; seed++) {
        const cluster = new SimulatedCluster(seed);
        await injectFaults(cluster, false);
        cluster.heal();
        cluster.start(...cluster.ids);
        for (const group of ['c', 's0']) await waitForLeader(cluster, group);
        await cluster.until(() => cluster.convergedIndex('c') !== null, STEP_TIMEOUT_MS);
        expect(cluster.clusterNames.size, `seed ${seed}\n${cluster.trace.join('\n')}`).to.equal(1);
      }
    });

  it('forms at most one cluster if a disk is lost during bootstrap, and does not readmit the member that lost it', async () => {
    let lostMembers = 0;
    for (let seed = 101; seed <= 170; seed++) {
      const cluster = new SimulatedCluster(seed);
      const lost = await injectFaults(cluster, true);
      const describeRun = () => `seed ${seed}\n${cluster.trace.join('\n')}`;
      const before = cluster.clusterNames.size;
      cluster.heal();
      cluster.start(...cluster.ids);
      await cluster.advance(4000);
      expect(cluster.clusterNames.size, describeRun()).to.be.at.most(1);
      if (lost === '' || before === 0) continue;
      lostMembers++;
      const diskLossIndex = cluster.trace.lastIndexOf(
        cluster.trace.find((line) => line.includes(`${lost} loses its disk`)) ?? '',
      );
      const joinedAfter = cluster.trace.slice(diskLossIndex).some((line) => line.includes(`${lost} is a member`));
      const joinedBefore = cluster.trace.slice(0, diskLossIndex).some((line) => line.includes(' is a member'));
      expect(joinedAfter && joinedBefore, describeRun()).to.equal(false);
    }
    expect(lostMembers, 'seeds in which a disk was lost and the cluster had bootstrapped').to.be.above(1);
  });

  it('elects no leader if a member lost its disk and the only node that knew its old incarnation is down', async () => {
    const cluster = new SimulatedCluster(1);
    cluster.start('n1', 'n2');
    await cluster.advance(500);
    // n2 has met n1 and is down when n3 starts. Then n3 loses its disk before n2 restarts.
    cluster.kill('n2');
    cluster.start('n3');
    await cluster.advance(2000);
    expect(cluster.leaders('s0'), 'no leader, because n2 has not agreed to the bootstrap').to.deep.equal([]);
    cluster.kill('n1');
    cluster.kill('n3');
    cluster.replaceDisk('n3');
    cluster.start('n2', 'n3');
    await cluster.advance(3000);
    expect(cluster.leaders('s0'), 'no leader, because n1 may have state that n2 and n3 lack').to.deep.equal([]);
  });

  it('fails requests with NO_LEADER until the last initial member starts, then elects a leader within 500 ms', async () => {
    const cluster = new SimulatedCluster(1);
    cluster.start('n1', 'n2');
    const client = await cluster.result(cluster.client('a', { follow: false }));
    const error = await expectFailure(cluster, client.queue().size());
    expect(error).to.include({ code: 'NO_LEADER', definite: true });
    expect(error.message).to.contain('is waiting for all initial members');
    cluster.start('n3');
    const startedAt = cluster.time.now();
    await waitForLeader(cluster);
    expect(cluster.time.now() - startedAt).to.be.below(500);
  });

  it('completes within 1 s on a node that reconnects after its peers have bootstrapped', async () => {
    const cluster = new SimulatedCluster(1);
    cluster.start('n1');
    await cluster.until(() => cluster.replica('n1', 's0') !== undefined, STEP_TIMEOUT_MS);
    // n1 is slow to persist what it learns about its peers. During that sync it loses its links and reconnects.
    cluster.disk('n1').faults.slow({ operation: 'sync', path: 'identity', ms: 300 });
    cluster.start('n2', 'n3');
    await cluster.advance(100);
    for (const id of ['n2', 'n3']) {
      cluster.network.block(id, 'n1');
      cluster.network.reset(id, 'n1');
    }
    await cluster.until(() => cluster.clusterNames.size > 0, STEP_TIMEOUT_MS);
    cluster.heal();
    const startedAt = cluster.time.now();
    await waitForLeader(cluster);
    expect(cluster.time.now() - startedAt).to.be.below(1000);
  });

  it('elects no leader until the identity file is durable', async () => {
    const cluster = new SimulatedCluster(1, { nodeIds: ['n1'] });
    cluster.disk('n1').faults.slow({ operation: 'sync', path: 'identity', ms: 300 });
    cluster.start('n1');
    await cluster.until(() => cluster.replica('n1', 's0') !== undefined, STEP_TIMEOUT_MS);
    await cluster.advance(250);
    expect([cluster.clusterNames.size, cluster.leaders('s0')]).to.deep.equal([0, []]);
    await waitForLeader(cluster);
  });

  it('fails to start a bootstrapped member with a different list of initial members', async () => {
    const cluster = new SimulatedCluster(1);
    cluster.start(...cluster.ids);
    await waitForLeader(cluster);
    for (const id of cluster.ids) cluster.kill(id);
    cluster.machine('n1').allowExit();
    // With this member list, n1 alone would be a majority.
    cluster.startWithMembers('n1', ['n1']);
    await cluster.until(() => cluster.machine('n1').exitError !== null, STEP_TIMEOUT_MS);
    expect(cluster.machine('n1').exitError?.message).to.contain(
      'belongs to a cluster whose initial members are n1, n2, n3, not n1',
    );
    cluster.start(...cluster.ids);
    await waitForLeader(cluster);
  });

  it('forms a cluster from a single member', async () => {
    const cluster = new SimulatedCluster(1, { nodeIds: ['n1'] });
    cluster.start('n1');
    await waitForLeader(cluster);
    const client = await cluster.result(cluster.client('a'));
    expect(await cluster.result(client.queue().enqueue('alone'))).to.equal(1);
  });
});
