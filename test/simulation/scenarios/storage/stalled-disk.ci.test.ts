/** Tests that a node whose disk hangs reports the stall, gives up its leaderships, and counts as no voter to spare. */
import { expect } from 'chai';
import { encode } from '../../../../protocol/encoding/codec.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import type { SimulationOptions } from '../../cluster/nodes.js';
import { EnqueueLoad, leaderOf, SMALL_BUDGETS, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';
import { SoftwareFaults } from './software-faults.js';

const HANG_MS = 30_000;
const DETECTION_MS_MAX = 14_000;

describe('a stalled disk', () => {
  let cluster: SimulatedCluster;

  const stallOf = (id: string) => cluster.node(id).state().stall;
  const metric = (id: string, name: string) => cluster.node(id).metrics.rows(name)[0]?.[2];
  const spareVoters = () => cluster.ids.map((id) => metric(id, 'voters_to_spare'));
  const diskEvents = () => cluster.trace.flatMap((line) => /n\d disk \w+$/.exec(line) ?? []);
  const hang = (id: string, path = '') => cluster.disk(id).faults.slow({ operation: 'sync', path, ms: HANG_MS });
  const startLoad = async () =>
    new EnqueueLoad(cluster, await cluster.result(cluster.client('a')), { depth: 1, pause_ms: 50 });

  async function start(options: SimulationOptions = {}): Promise<void> {
    cluster = await startCluster({ probesQuorum: true, ...options });
    await cluster.advance(3000);
  }

  it('is detected on an idle leader, which transfers its leaderships and is no voter to spare', async () => {
    await start();
    expect(spareVoters()).to.deep.equal([1, 1, 1]);
    hang('n1');
    await cluster.advance(DETECTION_MS_MAX);
    expect(cluster.node('n1').notInQuorumReason()).to.match(/^the disk is stalled: a write to disk-probe/);
    expect(cluster.node('n1').notReadyReason(), '/readyz').to.equal(null);
    expect(metric('n1', 'disk_stalled')).to.equal(1);
    expect(metric('n1', 'disk_oldest_sync_seconds')).to.be.at.least(8);
    expect(spareVoters()).to.deep.equal([0, 0, 0]);
    for (const group of cluster.groups) expect(leaderOf(cluster, group), group).to.be.oneOf(['n2', 'n3']);
  });

  it('transfers its idle leaderships although its peers have stopped replicas of another Raft group', async () => {
    const faults = await SoftwareFaults.start({ probesQuorum: true });
    ({ cluster } = faults);
    faults.makeOperationThrow('queue.enqueue', ...cluster.ids);
    faults.client.command('queue.enqueue', [encode(1)]).catch(() => {});
    await cluster.until(() => cluster.groups.some((group) => faults.stoppedNodes(group).length > 0), STEP_TIMEOUT_MS);
    await cluster.advance(3000);
    expect(leaderOf(cluster, 'c')).to.equal('n1');
    hang('n1', 'disk-probe');
    await cluster.advance(DETECTION_MS_MAX);
    expect(leaderOf(cluster, 'c')).to.be.oneOf(['n2', 'n3']);
  });

  it('is logged once when it starts and once when it ends, and the node then counts again', async () => {
    await start();
    const load = await startLoad();
    hang('n3');
    await cluster.advance(DETECTION_MS_MAX);
    expect(stallOf('n3')?.file).to.equal('log');
    cluster.disk('n3').faults.clearDelays();
    await cluster.advance(HANG_MS);
    expect(diskEvents()).to.deep.equal(['n3 disk stalled', 'n3 disk resumed']);
    expect(cluster.node('n3').notInQuorumReason()).to.equal(null);
    expect(spareVoters()).to.deep.equal([1, 1, 1]);
    expect(load.failures).to.deep.equal([]);
  });

  it('is detected if only checkpoints hang', async () => {
    await start(SMALL_BUDGETS);
    await startLoad();
    hang('n3', '/base');
    await cluster.until(() => diskEvents().length > 0, HANG_MS);
    expect(stallOf('n3')?.file).to.equal('base');
  });

  it('is detected if only file chunks hang', async () => {
    await start();
    const client = await cluster.result(cluster.client('a'));
    hang('n3', '/files');
    await cluster.result(client.files.put('notes.txt', Buffer.from('text')));
    await cluster.until(() => diskEvents().length > 0, HANG_MS);
    expect(stallOf('n3')?.file).to.equal('files');
  });

  it('keeps its leaderships if no quorum could take them over', async () => {
    await start();
    const leaders = cluster.groups.map((group) => leaderOf(cluster, group));
    for (const id of cluster.ids) hang(id);
    await cluster.advance(DETECTION_MS_MAX + 5000);
    expect(cluster.groups.map((group) => leaderOf(cluster, group))).to.deep.equal(leaders);
    expect(spareVoters()).to.deep.equal([-2, -2, -2]);
  });

  it('is not reported for a disk that takes 1 s per sync', async () => {
    await start(SMALL_BUDGETS);
    await startLoad();
    cluster.disk('n3').faults.slow({ operation: 'sync', ms: 1000 });
    await cluster.advance(HANG_MS);
    expect(diskEvents()).to.deep.equal([]);
  });

  it('is not reported after the whole process was paused during a sync', async () => {
    await start();
    await startLoad();
    cluster.disk('n3').faults.slow({ operation: 'sync', ms: 2000 });
    await cluster.advance(1000);
    cluster.pause('n3');
    await cluster.advance(20_000);
    cluster.resume('n3');
    await cluster.advance(STEP_TIMEOUT_MS);
    expect(diskEvents()).to.deep.equal([]);
  });

  it('is not reported for a full disk, which also counts as no voter to spare', async () => {
    await start({ segment_bytes: SMALL_BUDGETS.segment_bytes });
    await startLoad();
    cluster.disk('n3').faults.setFreeSpace(0);
    await cluster.until(() => cluster.node('n3').notInQuorumReason() === 'the disk is full', HANG_MS);
    await cluster.advance(DETECTION_MS_MAX);
    expect(diskEvents()).to.deep.equal([]);
    expect(spareVoters()).to.deep.equal([0, 0, 0]);
  });
});
