/**
 * Tests a node whose data directory is replaced by an older copy. Nothing that the node has acknowledged since may be
 * lost.
 */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { drainQueue, EnqueueLoad, STEP_TIMEOUT_MS, startCluster, waitForConvergence } from '../scenario-helpers.js';

describe('a node restored from an older copy of its data directory', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let load: EnqueueLoad;
  let restoreCopy: () => void;

  beforeEach(async () => {
    cluster = await startCluster();
    client = await cluster.result(cluster.client('a'));
    load = new EnqueueLoad(cluster, client);
    await load.waitForAcks(20);
    cluster.kill('n1');
    restoreCopy = cluster.machine('n1').snapshotData();
    cluster.start('n1');
    await load.waitForAcks(50);
    // Restart every node that exits with an error, as a supervisor would.
    cluster.onNodeExit = (id, error) => {
      if (error !== null) cluster.time.schedule(100, () => cluster.start(id), null);
    };
  });

  const isRepaired = () => (cluster.faultCounts.get('repaired') ?? 0) > 0;

  async function expectNothingLost(): Promise<void> {
    await cluster.until(isRepaired, STEP_TIMEOUT_MS);
    await load.waitForAcks(20);
    await load.stop();
    expect(await drainQueue(cluster, client.queue())).to.include.members(load.acknowledged);
    for (const group of ['c', 's0']) expect(await waitForConvergence(cluster, group), group).to.equal(true);
  }

  it('resyncs from its peers under load without a failed command', async () => {
    cluster.kill('n1');
    restoreCopy();
    cluster.start('n1');
    await expectNothingLost();
    expect(load.failures).to.deep.equal([]);
  });

  it('does not elect another lagging node, and waits for the up-to-date node', async () => {
    cluster.kill('n3');
    await load.waitForAcks(50);
    cluster.kill('n2');
    cluster.kill('n1');
    restoreCopy();
    cluster.start('n1', 'n3');
    await cluster.advance(5000);
    expect(cluster.leaders('s0')).to.deep.equal([]);
    cluster.start('n2');
    await expectNothingLost();
  });

  it('detects the rollback even after several starts without any peer', async () => {
    cluster.kill('n3');
    await load.waitForAcks(50);
    cluster.kill('n2');
    cluster.kill('n1');
    restoreCopy();
    for (let i = 0; i < 5; i++) {
      cluster.start('n1');
      await cluster.advance(500);
      cluster.kill('n1');
    }
    cluster.start('n1', 'n3');
    await cluster.advance(3000);
    cluster.start('n2');
    await expectNothingLost();
  });

  it('resyncs only once, even if a peer still reports a boot ID from before the rollback', async () => {
    const fiveNodes = await startCluster({ nodeIds: ['n1', 'n2', 'n3', 'n4', 'n5'] });
    let exits = 0;
    fiveNodes.onNodeExit = (id, error) => {
      if (error === null) return;
      exits++;
      fiveNodes.time.schedule(100, () => fiveNodes.start(id), null);
    };
    fiveNodes.kill('n1');
    const restoreOldData = fiveNodes.machine('n1').snapshotData();
    fiveNodes.start('n1');
    await fiveNodes.advance(2000);
    fiveNodes.kill('n1');
    restoreOldData();
    // n5 cannot persist the new boot ID of n1, so it keeps reporting the previous one.
    fiveNodes.disk('n5').faults.slow({ operation: 'sync', path: 'identity', ms: 60_000 });
    fiveNodes.start('n1');
    await fiveNodes.until(() => (fiveNodes.faultCounts.get('repaired') ?? 0) > 0, STEP_TIMEOUT_MS);
    fiveNodes.network.resetMidTransfer('n1', 'n5');
    await fiveNodes.advance(5000);
    expect(exits).to.equal(1);
  });
});
