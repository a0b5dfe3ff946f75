/** Tests the admin request `compact`, which returns a node's unused disk space to the file system. */
import { expect } from 'chai';
import type { Cluster } from '../../protocol/client/types.js';
import type { CompactionState } from '../../protocol/schema/compaction.js';
import type { SimulatedCluster } from './cluster.js';
import { drainQueue, EnqueueLoad, startCluster, waitForConvergence } from './scenario-helpers.js';

const BODY = 'x'.repeat(10_000);
const BACKLOG_BYTES = 50 * BODY.length;

describe('compaction', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  const request = async (command: string, node: string, argument = {}) =>
    (await cluster.result(client.admin(command, argument, { node }))).value as CompactionState;

  async function compact(node: string, argument = {}): Promise<CompactionState> {
    let state = await request('compact', node, argument);
    while (state.step !== 'done') {
      await cluster.advance(20);
      state = await request('compaction', node);
    }
    return state;
  }

  beforeEach(async () => {
    cluster = await startCluster();
    client = await cluster.result(cluster.client('a'));
    for (let i = 0; i < 50; i++) await cluster.result(client.queue('backlog').enqueue(BODY));
    // An idle Raft group writes its checkpoint after 5 s.
    await cluster.advance(7000);
  });

  it('frees the space of messages that were purged just before, while the node serves writes', async () => {
    const load = new EnqueueLoad(cluster, client, { pause_ms: 50 });
    await cluster.result(client.queue('backlog').purge());
    for (const node of cluster.ids) {
      const { before, after, error } = await compact(node);
      expect([error, before.store > BACKLOG_BYTES], node).to.deep.equal([null, true]);
      expect(after?.store, node).to.be.below(BACKLOG_BYTES / 10);
    }
    await load.stop();
    expect(load.failures).to.deep.equal([]);
    expect(await drainQueue(cluster, client.queue())).to.have.members(load.acknowledged);
  });

  it('refuses if the copy does not fit, and takes no disk space', async () => {
    const { faults } = cluster.disk('n2');
    faults.setFreeSpace(BACKLOG_BYTES / 2);
    const { before, after, error } = await compact('n2');
    expect(error).to.match(/does not fit on the disk.*unchanged/);
    expect(after?.store).to.be.closeTo(before.store, 10_000);
    expect(faults.free_bytes).to.be.closeTo(BACKLOG_BYTES / 2, 10_000);
  });

  it('loses nothing and frees the copy if the node loses power during the copy', async () => {
    const { faults } = cluster.disk('n2');
    const freeBytes = 1 << 30;
    faults.setFreeSpace(freeBytes);
    await request('compact', 'n2');
    await cluster.until(() => faults.free_bytes < freeBytes - BACKLOG_BYTES, 5000);
    cluster.cutPower('n2');
    const freeAtCrash = faults.free_bytes;
    cluster.start('n2');
    await cluster.until(() => faults.free_bytes > freeAtCrash + BACKLOG_BYTES / 2, 5000);
    expect(await waitForConvergence(cluster)).to.equal(true);
    expect(await cluster.result(client.queue('backlog').size())).to.equal(50);
  });

  it('lets a second request join the running compaction', async () => {
    await request('compact', 'n2');
    while ((await request('compaction', 'n2')).step !== 'copying');
    expect(await request('compact', 'n2')).to.include({ step: 'copying' });
  });
});
