/** Tests a cluster on full copy-on-write file systems, where every write fails, even into a preallocated segment. */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import type { DiskOperation } from '../../environment/disk-faults.js';
import {
  drainQueue,
  EnqueueLoad,
  expectFailure,
  startCluster,
  waitForConvergence,
  waitForLeader,
} from '../scenario-helpers.js';

describe('a full copy-on-write disk', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  async function setUp(seed = 1, nodeIds = ['n1', 'n2', 'n3']): Promise<void> {
    cluster = await startCluster({ nodeIds }, seed);
    client = await cluster.result(cluster.client('a'));
  }

  /**
   * Fills a node's disk so that `operation` fails. With 'sync', writes reach the page cache but may never reach the
   * disk.
   */
  function fillDisk(id: string, operation: DiskOperation = 'write'): void {
    const { faults } = cluster.disk(id);
    faults.setFreeSpace(0);
    const always = { code: 'ENOSPC', times: Number.POSITIVE_INFINITY };
    // Unlike the real state store, the simulated one treats every failed sync as fatal.
    faults.fail({ ...always, operation, path: operation === 'sync' ? '/log/' : '' });
    faults.fail({ ...always, operation: 'syncDirectory' });
  }

  function freeDisks(): void {
    for (const id of cluster.ids) cluster.disk(id).faults.heal();
  }

  async function expectNothingLost(load: EnqueueLoad): Promise<void> {
    await load.waitForAcks();
    await load.stop();
    const stored = await drainQueue(cluster, client.queue());
    expect(stored).to.include.members(load.acknowledged);
    expect(new Set(stored).size, 'distinct messages').to.equal(stored.length);
    for (const group of cluster.groups) expect(await waitForConvergence(cluster, group), group).to.equal(true);
  }

  for (const operation of ['write', 'sync'] as const)
    it(`fails over without a failed command if every ${operation} on the leader's disk fails`, async () => {
      await setUp();
      const load = new EnqueueLoad(cluster, client, { pause_ms: 50 });
      await load.waitForAcks(10);
      fillDisk('n1', operation);
      await waitForLeader(cluster, 's0', 'n1');
      await cluster.advance(2000);
      await load.waitForAcks(10);
      expect([cluster.isUp('n1'), cluster.node('n1').state().space]).to.deep.equal([true, 'full']);
      freeDisks();
      await expectNothingLost(load);
      expect(load.failures).to.deep.equal([]);
    });

  it('acknowledges no enqueue while all disks are full, and loses no acknowledged message in a power cut during that time', async () => {
    for (let seed = 1; seed <= 4; seed++) {
      await setUp(seed);
      const load = new EnqueueLoad(cluster, client, { pause_ms: 50 });
      await load.waitForAcks(10);
      for (const id of cluster.ids) fillDisk(id, 'sync');
      await cluster.advance(100);
      const acknowledged = load.acknowledged.length;
      await cluster.advance(seed * 300);
      expect(load.acknowledged).to.have.lengthOf(acknowledged);
      for (const id of cluster.ids) cluster.cutPower(id);
      freeDisks();
      cluster.start(...cluster.ids);
      await expectNothingLost(load);
    }
  });

  it('resumes a single-node cluster automatically once there is free space', async () => {
    await setUp(1, ['n1']);
    const load = new EnqueueLoad(cluster, client, { pause_ms: 50 });
    await load.waitForAcks(10);
    fillDisk('n1');
    await cluster.advance(20_000);
    freeDisks();
    await expectNothingLost(load);
  });

  it('rejects enqueues with NO_SPACE but serves dequeues after the node has deleted its preallocated segment', async () => {
    await setUp(1, ['n1']);
    await cluster.result(client.queue().enqueue('first'));
    cluster.disk('n1').faults.setFreeSpace(0);
    cluster.disk('n1').faults.fail({ operation: 'write', path: '/log/', code: 'ENOSPC' });
    await cluster.result(client.queue().enqueue('second'));
    expect(await expectFailure(cluster, client.queue().enqueue('third'))).to.include({
      code: 'NO_SPACE',
      definite: true,
    });
    expect(await drainQueue(cluster, client.queue())).to.deep.equal(['first', 'second']);
  });

  it('makes a restarted node wait for free space and then catch up', async () => {
    await setUp();
    const load = new EnqueueLoad(cluster, client, { pause_ms: 50 });
    await load.waitForAcks(10);
    fillDisk('n1');
    await waitForLeader(cluster, 's0', 'n1');
    cluster.kill('n1');
    cluster.disk('n1').faults.heal();
    cluster.disk('n1').faults.fail({ operation: 'write', code: 'ENOSPC', times: Number.POSITIVE_INFINITY });
    cluster.start('n1');
    await cluster.advance(2000);
    freeDisks();
    await cluster.until(() => cluster.machine('n1').node !== null, 2000);
    await expectNothingLost(load);
  });

  it('lets the node stop without waiting for a log append that is blocked', async () => {
    await setUp(1, ['n1']);
    fillDisk('n1');
    client
      .queue()
      .enqueue(1)
      .catch(() => {});
    await cluster.advance(1000);
    let hasStopped = false;
    cluster.node('n1').stop(() => {
      hasStopped = true;
    });
    await cluster.until(() => hasStopped, 10_000);
  });
});
