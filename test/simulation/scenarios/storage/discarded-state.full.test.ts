/** Tests snapshots on disks that cannot hold two copies of a shard, where a follower discards its obsolete state. */
import { expect } from 'chai';
import { decodeStoredMetadata } from '../../../../node/storage/checkpoint-metadata.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { CheckpointChecker } from '../../checkers/checkpoint-checker.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { leaderOf, makeLeader, waitForConvergence } from '../scenario-helpers.js';

const DISK_BYTES = 6 << 20;
const BODY_BYTES = 40_000;
/** The stored messages take 54 % of each disk. */
const STORED_COUNT = 85;
const RECOVERY_MS_MAX = 90_000;
const OPTIONS = { timeout_ms: RECOVERY_MS_MAX };

describe('a follower whose disk cannot hold two copies of a shard', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  /** The bodies of the messages in the queue are the numbers from `first` to before `next`. */
  let [first, next] = [0, 0];
  let onDiscarded: () => void;

  const stateOf = (id: string) => cluster.node(id).state().groups['s0'];
  const hasDiscarded = () => cluster.machine('n3').checkpoint('s0')?.isDiscarded === true;
  const enqueue = () => cluster.result(client.queue().enqueue(String(next++).padEnd(BODY_BYTES), OPTIONS));
  const expectNextMessage = async () =>
    expect(Number((await cluster.result(client.queue().dequeue(OPTIONS)))?.body)).to.equal(first++);

  async function turnOver(count: number): Promise<void> {
    for (let done = 0; done < count; done++) {
      await expectNextMessage();
      await enqueue();
    }
  }

  /** Fills the disks, and runs the queue without n3 until the others have compacted the entries that it needs. */
  async function leaveBehind(seed = 1): Promise<void> {
    cluster = new SimulatedCluster(seed, { segment_bytes: 16 << 20 });
    [first, next, onDiscarded] = [0, 0, () => {}];
    const checker = new CheckpointChecker(cluster.groups, (...range) => cluster.raftChecker.entries(...range));
    cluster.onCheckpointWritten = (id, metadata, content) => {
      if (id === 'n3') checker.onCheckpointWritten(id, metadata, content);
      if (decodeStoredMetadata(metadata.bytes).isDiscarded) onDiscarded();
    };
    for (const id of cluster.ids) {
      cluster.disk(id).faults.total_bytes = DISK_BYTES;
      cluster.disk(id).faults.setFreeSpace(DISK_BYTES);
    }
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c', 's0');
    client = await cluster.result(cluster.client('a'));
    while (next < STORED_COUNT) await enqueue();
    await waitForConvergence(cluster);
    const last = stateOf('n3')?.last ?? 0;
    cluster.kill('n3');
    while (cluster.ids.some((id) => id !== 'n3' && (stateOf(id)?.first ?? 0) <= last + 1)) {
      await turnOver(1);
      // At full speed, the log can fill the follower's disk before its checkpoint is written.
      await cluster.advance(20);
    }
  }

  async function restartUntilDiscarded(): Promise<void> {
    cluster.start('n3');
    await cluster.until(hasDiscarded, RECOVERY_MS_MAX);
  }

  /** Waits until n3 has caught up, and lets it serve all messages as the leader, without `lost`. */
  async function expectRedundancy(lost = 'n1'): Promise<void> {
    await cluster.until(() => cluster.machine('n3').node?.notReadyReason() === null, RECOVERY_MS_MAX);
    expect(await waitForConvergence(cluster)).to.equal(true);
    if (cluster.isUp(lost)) cluster.kill(lost);
    await makeLeader(cluster, 'n3', 's0');
    while (first < next) await expectNextMessage();
  }

  it('catches up over a slow link while the queue keeps turning over, and is not ready until then', async () => {
    await leaveBehind();
    cluster.network.throttle('n1', 'n3', 400);
    await restartUntilDiscarded();
    const checkpoint = stateOf('n1')?.checkpoint ?? 0;
    const progress = new Set<number>();
    while (stateOf('n3')?.installed === null) {
      expect(cluster.node('n3').notReadyReason()).to.match(/catching up/);
      expect(stateOf('n3')).to.include({ installing: true }).and.not.have.property('stopped');
      progress.add(stateOf('n3')?.incoming?.bytes ?? 0);
      await turnOver(1);
      await cluster.advance(400);
    }
    expect(progress.size, 'reports of progress').to.be.above(5);
    expect(stateOf('n3')?.installed?.index, 'a checkpoint that was written during the transfer').to.be.above(
      checkpoint,
    );
    await expectRedundancy();
  });

  it('still has no state after a restart, and does not mistake that for an empty queue', async () => {
    await leaveBehind();
    await restartUntilDiscarded();
    cluster.cutPower('n3');
    for (const id of ['n1', 'n2']) cluster.kill(id);
    cluster.start('n3');
    await cluster.advance(3000);
    expect(cluster.replica('n3', 's0')?.readableIndex).to.equal(0);
    cluster.start('n1', 'n2');
    await expectRedundancy();
  });

  it('keeps its vote, so that the last complete replica is elected and sends the snapshot', async () => {
    await leaveBehind();
    await restartUntilDiscarded();
    cluster.kill('n1');
    cluster.cutPower('n2');
    cluster.start('n2');
    await expectRedundancy();
  });

  for (let seed = 1; seed <= 4; seed++)
    it(`loses nothing if nodes crash at random moments after the state is given up (seed ${seed})`, async () => {
      await leaveBehind(seed);
      const below = (limit: number) => cluster.random.uint32() % limit;
      // The first crash can precede the flush of the discarded checkpoint, or the deletion of its rows.
      let isWritten = false;
      onDiscarded = () => {
        isWritten = true;
      };
      cluster.start('n3');
      await cluster.until(() => isWritten, RECOVERY_MS_MAX);
      for (let crash = 0; crash < 5; crash++) {
        await cluster.advance(crash === 0 ? 2 * (seed - 1) : below(1500));
        const id = crash === 0 || below(2) === 0 ? 'n3' : leaderOf(cluster) || 'n2';
        if (below(3) === 0) cluster.kill(id);
        else cluster.cutPower(id);
        await cluster.advance(below(500));
        cluster.start(id);
        await turnOver(below(3));
      }
      await expectRedundancy(seed % 2 === 0 ? 'n1' : 'n2');
    });
});
