/**
 * Tests checkpoints: a restart replays only the entries after the last checkpoint, and older log segments are deleted.
 */
import { expect } from 'chai';
import { PAGE_KEY } from '../../../../node/services/messages/row-formats.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import {
  drainQueue,
  EnqueueLoad,
  SMALL_BUDGETS,
  STEP_TIMEOUT_MS,
  startCluster,
  waitForConvergence,
  waitForLeader,
} from '../scenario-helpers.js';

/** Key prefix of the message rows in a Raft group's stored state. */
const MESSAGE_KEY_PREFIX = 'messages\0';

describe('checkpoints with small log budgets', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let load: EnqueueLoad;

  beforeEach(async () => {
    cluster = await startCluster(SMALL_BUDGETS);
    client = await cluster.result(cluster.client('a'));
    load = new EnqueueLoad(cluster, client, { pause_ms: 2 });
    await load.waitForAcks(50);
  });

  const segments = (id: string) => cluster.machine(id).segments();
  const firstSegment = (id: string) => Number(/(\d+)\.log$/.exec(segments(id)[0] ?? '')?.[1]);
  const checkpointIndex = (id: string, group = 's0') => cluster.machine(id).checkpoint(group)?.index ?? 0;

  async function expectNothingLost(): Promise<void> {
    await load.stop();
    for (const group of ['c', 's0']) expect(await waitForConvergence(cluster, group), group).to.equal(true);
    const bodies = await drainQueue(cluster, client.queue());
    expect(bodies).to.have.members(load.acknowledged);
    expect(load.failures).to.deep.equal([]);
  }

  it('applies only the entries after the checkpoint on restart', async () => {
    await load.waitForAcks(600);
    await load.stop();
    expect(await waitForConvergence(cluster)).to.equal(true);
    // Wait for the checkpoint in progress, which survives a kill although `checkpointIndex` does not show it yet.
    await cluster.advance(500);
    cluster.kill('n3');
    const entryCount = (cluster.replica('n1', 's0')?.applied ?? 0) - checkpointIndex('n3');
    expect(checkpointIndex('n3')).to.be.above(300);
    cluster.start('n3');
    const applied = (id: string) => cluster.replica(id, 's0')?.applied;
    await cluster.until(() => applied('n3') === applied('n1'), STEP_TIMEOUT_MS);
    expect(cluster.replica('n3', 's0')?.counts.appliedEntries).to.be.at.least(entryCount);
    expect(cluster.replica('n3', 's0')?.counts.appliedEntries, 'at most a few extra no-op entries').to.be.at.most(
      entryCount + 5,
    );
    await expectNothingLost();
  });

  it('listens on its port before it has loaded its checkpoints', async () => {
    await load.waitForAcks(600);
    cluster.kill('n3');
    cluster.start('n3');
    await cluster.until(() => cluster.network.isListening(cluster.address('n3')), STEP_TIMEOUT_MS);
    expect(cluster.replica('n3', 's0')?.suspended).to.equal(true);
    await cluster.until(() => cluster.replica('n3', 's0')?.suspended === false, STEP_TIMEOUT_MS);
    await expectNothingLost();
  });

  it('keeps the log within its budget under load, even if one Raft group is idle', async () => {
    const idleLastIndex = cluster.replica('n1', 'c')?.raft.log.last;
    const { segment_bytes, budgets } = SMALL_BUDGETS;
    // Two segments in addition to the budget: the active one and the preallocated one.
    const segments_max = budgets.log_budget / segment_bytes + 2;
    for (let round = 0; round < 30; round++) {
      await load.waitForAcks(60);
      for (const id of cluster.ids) expect(segments(id).length, id).to.be.at.most(segments_max);
    }
    expect(cluster.replica('n1', 'c')?.raft.log.last, 'group c stayed idle').to.equal(idleLastIndex);
    for (const id of cluster.ids) expect(firstSegment(id), id).to.be.above(segments_max);
    await expectNothingLost();
  });

  it('keeps acknowledged messages across repeated power cuts of all nodes', async () => {
    for (let round = 0; round < 4; round++) {
      await load.waitForAcks(150);
      for (const id of cluster.ids) cluster.cutPower(id);
      await cluster.advance(50);
      cluster.start(...cluster.ids);
      await waitForLeader(cluster);
    }
    expect(checkpointIndex('n1')).to.be.above(300);
    await load.stop();
    const bodies = (await drainQueue(cluster, client.queue())) as number[];
    expect(load.acknowledged.filter((number) => !bodies.includes(number))).to.deep.equal([]);
    expect(await waitForConvergence(cluster)).to.equal(true);
  });

  it('never persists a message that was enqueued and dequeued between two checkpoints', async () => {
    await load.stop();
    await drainQueue(cluster, client.queue());
    const written = new Set<string>();
    let checkpoints = 0;
    cluster.onCheckpointWritten = (id, { group }, { spaces }) => {
      if (id !== 'n1' || group !== 's0') return;
      checkpoints++;
      for (const rows of spaces.values())
        for (const { key } of rows) {
          if (!key.toString('latin1').startsWith(MESSAGE_KEY_PREFIX)) continue;
          // A message with an unconfirmed delivery has two rows: its body and its state.
          const [queue, store] = PAGE_KEY.decode(key.subarray(MESSAGE_KEY_PREFIX.length));
          written.add(`${queue} ${store}`);
        }
    };
    for (let number = 0; number < 300; number++) {
      await cluster.result(client.queue().enqueue(number));
      expect((await cluster.result(client.queue().dequeue()))?.body).to.equal(number);
    }
    expect(checkpoints).to.be.above(3);
    expect(written.size, 'only messages that were in the queue at a checkpoint').to.be.at.most(checkpoints);
  });

  it('exits if the state store cannot be written, and restarts from the previous checkpoint', async () => {
    cluster.machine('n3').allowExit('EIO');
    cluster.disk('n3').faults.fail({ operation: 'sync', code: 'EIO', path: 'data.mdb' });
    await cluster.until(() => cluster.machine('n3').exitError !== null, STEP_TIMEOUT_MS);
    const before = checkpointIndex('n3');
    await load.waitForAcks(50);
    cluster.start('n3');
    await cluster.until(() => checkpointIndex('n3') > before, STEP_TIMEOUT_MS);
    await expectNothingLost();
  });

  it('postpones checkpoints while the disk is full, and resumes them once there is free space', async () => {
    cluster.disk('n3').faults.setFreeSpace(0);
    await cluster.advance(500);
    const before = checkpointIndex('n3');
    await load.waitForAcks(40);
    expect(checkpointIndex('n3')).to.equal(before);
    cluster.disk('n3').faults.heal();
    await cluster.until(() => checkpointIndex('n3') > before, STEP_TIMEOUT_MS);
    await expectNothingLost();
  });
});

describe('checkpoints under light, steady load', () => {
  it('writes a checkpoint every few seconds to keep restarts short', async () => {
    const cluster = await startCluster();
    const client = await cluster.result(cluster.client('a'));
    const burst = Buffer.alloc(100_000);
    for (let i = 0; i < 3; i++) await cluster.result(client.queue().enqueue(burst));
    const entryCount = cluster.replica('n2', 's0')?.applied ?? 0;
    const checkpointIndex = () => cluster.machine('n2').checkpoint('s0')?.index ?? 0;
    for (let second = 0; second < 12; second++) {
      await cluster.result(client.queue().enqueue(second));
      await cluster.advance(1000);
    }
    expect(checkpointIndex()).to.be.at.least(entryCount);
  });
});

describe('checkpoints under heavy load', () => {
  /** Returns the number of checkpoints during 8 s in which the log grows by 1 MB/s, but the state does not grow. */
  async function countCheckpoints(backlogMegabytes: number): Promise<number> {
    const cluster = await startCluster({ nodeIds: ['n1'] });
    const client = await cluster.result(cluster.client('a'));
    const body = Buffer.alloc(250_000);
    for (let i = 0; i < 4 * backlogMegabytes; i++) await cluster.result(client.queue('backlog').enqueue(body));
    await cluster.advance(7000);
    const indexes = new Set<number | undefined>();
    for (let i = 0; i < 32; i++) {
      indexes.add(cluster.machine('n1').checkpoint('s0')?.index);
      await cluster.result(client.queue().enqueue(body));
      await cluster.result(client.queue().dequeue());
      await cluster.advance(250);
    }
    return indexes.size - 1;
  }

  it('writes a checkpoint every 2 s if the state store is large', async () => {
    expect(await countCheckpoints(140)).to.be.within(3, 5);
  });

  it('writes a checkpoint only every 10 s if the state store is small', async () => {
    expect(await countCheckpoints(1)).to.be.at.most(1);
  });
});
