/**
 * Tests that a member whose missing log entries were compacted receives a snapshot instead, despite faults during the
 * transfer.
 */
import { expect } from 'chai';
import { decodeCheckpointMetadata } from '../../../../node/storage/checkpoint-metadata.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import { decodeMessage } from '../../../../protocol/wire/message-codec.js';
import type { MessageOf } from '../../../../protocol/wire/messages.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { blockLinks, linksBetween } from '../../faults/fault-context.js';
import {
  drainQueue,
  EnqueueLoad,
  makeLeader,
  runUntilCompacted,
  SMALL_BUDGETS,
  STEP_TIMEOUT_MS,
  startCluster,
  waitForConvergence,
  waitForFirstCheckpoints,
  waitForLeader,
} from '../scenario-helpers.js';

/** Message body that is large enough for the snapshot to have several chunks. */
const LARGE_BODY = 'x'.repeat(4000);
const MESSAGE_COUNT = 150;
/** Bandwidth of a slow link, low enough that a snapshot takes seconds. */
const SLOW_LINK_BYTES_PER_MS = 200;

describe('snapshot transfer to a lagging follower', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let load: EnqueueLoad;
  let rows: (MessageOf<'snapshot_rows'> & { readonly from: string })[];

  beforeEach(async () => {
    cluster = await startCluster(SMALL_BUDGETS);
    client = await cluster.result(cluster.client('a'));
    for (let n = 0; n < MESSAGE_COUNT; n++) await cluster.result(client.queue().enqueue(`${n} ${LARGE_BODY}`));
    rows = [];
    const { tap } = cluster.network;
    cluster.network.tap = (from, to, body) => {
      tap?.(from, to, body);
      const message = decodeMessage(body);
      if (message.kind === 'snapshot_rows' && to === 'n3') rows.push({ ...message, from });
    };
    load = new EnqueueLoad(cluster, client, { pause_ms: 2 });
  });

  const installedCount = () => cluster.faultCounts.get('snapshot installed') ?? 0;
  const lastIndex = (id: string) => cluster.replica(id, 's0')?.raft.log.last ?? 0;
  const logStartIndex = (id: string) => cluster.replica(id, 's0')?.raft.log.start.index ?? 0;
  /** Lists the snapshot transfers that have sent rows, each with its sender. */
  const transfers = () => [...new Set(rows.map(({ from, transfer }) => `${from} ${transfer}`))];
  /** Counts how often the sender went back to resend snapshot rows. */
  const countResends = () => rows.filter(({ sequence }, i) => i > 0 && sequence <= (rows[i - 1]?.sequence ?? 0)).length;

  async function killUntilCompacted(): Promise<void> {
    const previousLastIndex = lastIndex('n3');
    cluster.kill('n3');
    await runUntilCompacted(cluster, load, 'n3', previousLastIndex);
  }

  async function expectConverged(): Promise<void> {
    await load.stop();
    for (const group of ['c', 's0']) expect(await waitForConvergence(cluster, group), group).to.equal(true);
    expect(load.failures).to.deep.equal([]);
  }

  it('lets the follower become leader and serve messages that were enqueued while it was down', async () => {
    await killUntilCompacted();
    cluster.start('n3');
    await cluster.until(() => installedCount() === 1, STEP_TIMEOUT_MS);
    await expectConverged();
    expect(transfers()).to.have.length(1);
    expect(rows.length, 'in chunks').to.be.above(4);
    expect(countResends()).to.equal(0);
    await makeLeader(cluster, 'n3', 's0');
    cluster.kill('n1');
    const bodies = await drainQueue(cluster, client.queue());
    expect(bodies.slice(MESSAGE_COUNT)).to.have.members(load.acknowledged);
  });

  it('resumes the transfer where it stopped if the link is lost', async () => {
    await killUntilCompacted();
    cluster.onSnapshot((from, to) => cluster.network.resetMidTransfer(from, to));
    cluster.start('n3');
    await cluster.until(() => installedCount() === 1, STEP_TIMEOUT_MS);
    await expectConverged();
    expect(transfers()).to.have.length(1);
    expect(countResends(), 'the rows lost with the link were resent').to.equal(1);
  });

  it('restarts the transfer if the follower loses power during it', async () => {
    await killUntilCompacted();
    cluster.onSnapshot(() => {
      cluster.cutPower('n3');
      cluster.time.schedule(300, () => cluster.start('n3'), null);
    });
    cluster.start('n3');
    await cluster.until(() => installedCount() === 1, STEP_TIMEOUT_MS);
    await expectConverged();
    expect(rows.filter(({ sequence }) => sequence === 1)).to.have.length(2);
  });

  it('restarts the transfer from the new leader after a leadership transfer', async () => {
    await killUntilCompacted();
    cluster.network.throttle('n1', 'n3', SLOW_LINK_BYTES_PER_MS);
    cluster.start('n3');
    await cluster.until(() => rows.length > 0, STEP_TIMEOUT_MS);
    await makeLeader(cluster, 'n2', 's0');
    await cluster.until(() => installedCount() === 1, STEP_TIMEOUT_MS);
    cluster.heal();
    await expectConverged();
    expect(transfers().map((entry) => entry.split(' ')[0])).to.deep.equal(['n1', 'n2']);
  });

  it('restarts the transfer if the leader dies, and lets the follower vote while it waits', async () => {
    await killUntilCompacted();
    cluster.network.throttle('n1', 'n3', SLOW_LINK_BYTES_PER_MS);
    cluster.start('n3');
    await cluster.until(() => rows.length > 0, STEP_TIMEOUT_MS);
    cluster.kill('n1');
    cluster.heal();
    // The election needs the vote of n3, which must vote while it is still waiting for a snapshot.
    await waitForLeader(cluster, 's0', 'n1');
    await cluster.until(() => installedCount() === 1, STEP_TIMEOUT_MS);
    cluster.start('n1');
    await load.waitForAcks(20);
    await load.stop();
    expect(await waitForConvergence(cluster)).to.equal(true);
  });

  it("keeps the leader's log within twice its budget if the follower dies during the transfer", async () => {
    await killUntilCompacted();
    cluster.network.throttle('n1', 'n3', SLOW_LINK_BYTES_PER_MS);
    cluster.start('n3');
    await cluster.until(() => rows.length > 0, STEP_TIMEOUT_MS);
    cluster.kill('n3');
    const { segment_bytes, budgets } = SMALL_BUDGETS;
    for (let round = 0; round < 30; round++) {
      await load.waitForAcks(60);
      expect(cluster.machine('n1').segments().length).to.be.at.most((2 * budgets.log_budget) / segment_bytes + 2);
    }
    cluster.heal();
    cluster.start('n3');
    await cluster.until(() => installedCount() > 0, STEP_TIMEOUT_MS);
    await expectConverged();
  });

  it('needs only one snapshot even if the follower is slow to receive the entries after it', async () => {
    await killUntilCompacted();
    cluster.start('n3');
    await cluster.until(() => installedCount() === 1, STEP_TIMEOUT_MS);
    const previousLastIndex = lastIndex('n3');
    cluster.network.throttle('n1', 'n3', 20);
    // The leader keeps the entries that n3 still needs, up to the log limit.
    while (logStartIndex('n2') <= lastIndex('n3')) await load.waitForAcks(50);
    cluster.heal();
    await cluster.until(
      () => lastIndex('n3') > previousLastIndex && lastIndex('n3') >= lastIndex('n1') - 50,
      STEP_TIMEOUT_MS,
    );
    await expectConverged();
    expect(installedCount()).to.equal(1);
  });

  it('installs two snapshots in a row and keeps them across a power cut', async () => {
    for (const round of [1, 2]) {
      await killUntilCompacted();
      cluster.start('n3');
      await cluster.until(() => installedCount() === round, STEP_TIMEOUT_MS);
      await cluster.until(() => lastIndex('n3') > logStartIndex('n3'), STEP_TIMEOUT_MS);
    }
    await expectConverged();
    for (const id of cluster.ids) cluster.cutPower(id);
    cluster.start(...cluster.ids);
    await waitForLeader(cluster);
    expect(await waitForConvergence(cluster)).to.equal(true);
  });

  it('forgets the rows of its first snapshot that the second one lacks', async () => {
    const queue = client.queue('nightly');
    await cluster.result(queue.schedule('report', 'body', { every_ms: 3_600_000 }));
    await killUntilCompacted();
    cluster.start('n3');
    await cluster.until(() => installedCount() === 1 && lastIndex('n3') > logStartIndex('n3'), STEP_TIMEOUT_MS);
    const unblock = blockLinks(cluster, linksBetween('n3', ['n1', 'n2']));
    for (const id of ['n1', 'n2']) cluster.network.resetMidTransfer('n3', id);
    await cluster.result(queue.unschedule('report'));
    await runUntilCompacted(cluster, load, 'n3', lastIndex('n1'));
    unblock();
    await cluster.until(() => installedCount() === 2, STEP_TIMEOUT_MS);
    await expectConverged();
  });

  it('installs a snapshot while the follower is still reading its old log from disk', async () => {
    await load.waitForAcks(50);
    cluster.kill('n3');
    cluster.start('n3');
    await cluster.until(() => cluster.replica('n3', 's0') !== undefined, STEP_TIMEOUT_MS);
    const { faults } = cluster.disk('n3');
    faults.slow({ operation: 'read', path: '/log/', ms: 100 * STEP_TIMEOUT_MS });
    const isReading = () => {
      const { applied = 0, raft } = cluster.replica('n3', 's0') ?? {};
      return applied < (raft?.commit ?? 0);
    };
    await cluster.until(isReading, STEP_TIMEOUT_MS);
    await cluster.advance(50);
    expect(isReading(), 'the follower is waiting for its disk').to.equal(true);
    const unblock = blockLinks(cluster, linksBetween('n3', ['n1', 'n2']));
    for (const id of ['n1', 'n2']) cluster.network.resetMidTransfer('n3', id);
    await runUntilCompacted(cluster, load, 'n3', lastIndex('n3'));
    faults.clearDelays();
    unblock();
    await cluster.until(() => installedCount() === 1, STEP_TIMEOUT_MS);
    await expectConverged();
  });

  it('lets the follower serve the sessions that the snapshot of the coordination group contains', async () => {
    await load.stop();
    const lastKnownIndex = cluster.replica('n3', 'c')?.raft.log.last ?? 0;
    cluster.kill('n3');
    const late = await cluster.result(cluster.client('late'));
    const lock = late.lock('x'.repeat(200));
    while ((cluster.replica('n1', 'c')?.raft.log.start.index ?? 0) <= lastKnownIndex + 20) {
      await cluster.result((await cluster.result(lock.acquire())).release());
      await cluster.result(client.queue().enqueue(LARGE_BODY));
    }
    cluster.start('n3');
    await cluster.until(() => installedCount() === 2, STEP_TIMEOUT_MS);
    await makeLeader(cluster, 'n3', 's0');
    await cluster.result(late.queue('late').enqueue(1));
    expect(await cluster.result(late.queue('late').size())).to.equal(1);
  });

  it('blocks only the affected Raft group on the follower, while the other replicas keep serving', async () => {
    await makeLeader(cluster, 'n2', 'c');
    await killUntilCompacted();
    cluster.network.throttle('n1', 'n3', SLOW_LINK_BYTES_PER_MS);
    cluster.start('n3');
    // The follower first applies the entries of its own log that follow its last checkpoint.
    await cluster.until(
      () => rows.length > 0 && cluster.replica('n3', 's0')?.applied === lastIndex('n3'),
      STEP_TIMEOUT_MS,
    );
    const before = { c: cluster.replica('n3', 'c')?.applied ?? 0, s0: cluster.replica('n3', 's0')?.applied ?? 0 };
    const lock = await cluster.result(client.lock('a').acquire());
    await cluster.result(lock.release());
    await load.waitForAcks(50);
    await cluster.until(() => (cluster.replica('n3', 'c')?.applied ?? 0) > before.c, STEP_TIMEOUT_MS);
    expect(installedCount()).to.equal(0);
    expect(cluster.replica('n3', 's0')?.applied).to.equal(before.s0);
    cluster.heal();
    await cluster.until(() => installedCount() === 1, STEP_TIMEOUT_MS);
    await expectConverged();
  });
});

describe('a checkpoint that becomes due during a snapshot install', () => {
  it('does not replace the snapshot with the older state', async () => {
    const cluster = await startCluster({
      segment_bytes: 64 << 10,
      budgets: { memory_budget: 256 << 20, log_budget: 1 << 20 },
    });
    const queue = (await cluster.result(cluster.client('a'))).queue();
    const enqueue = async (count: number) => {
      for (let n = 0; n < count; n++) await cluster.result(queue.enqueue(LARGE_BODY));
    };
    await waitForFirstCheckpoints(cluster);
    const checkpointIndexes: number[] = [];
    cluster.onCheckpointWritten = (id, { group, bytes }) => {
      if (id === 'n3' && group === 's0') checkpointIndexes.push(decodeCheckpointMetadata(bytes).index);
    };
    // These 80 kB are too few for an immediate checkpoint, but cause one after the shard has been idle for 5 s.
    await enqueue(20);
    await waitForConvergence(cluster);
    const staleIndex = cluster.replica('n3', 's0')?.applied ?? 0;
    const unblock = blockLinks(cluster, linksBetween('n3', ['n1', 'n2']));
    for (const id of ['n1', 'n2']) cluster.network.resetMidTransfer('n3', id);
    while ((cluster.replica('n1', 's0')?.raft.log.start.index ?? 0) <= staleIndex + 100) await enqueue(20);
    const { faults } = cluster.disk('n3');
    faults.slow({ operation: 'sync', path: 'data.mdb', ms: STEP_TIMEOUT_MS });
    unblock();
    await cluster.until(() => cluster.replica('n3', 's0')?.suspended === true, STEP_TIMEOUT_MS);
    expect(checkpointIndexes, 'checkpoints before the install').to.deep.equal([]);
    await cluster.advance(STEP_TIMEOUT_MS / 2);
    faults.clearDelays();
    await cluster.advance(2 * STEP_TIMEOUT_MS);
    expect(cluster.faultCounts.get('snapshot installed')).to.equal(1);
    expect(Math.min(...checkpointIndexes), 'the lowest index that n3 has stored').to.be.above(staleIndex);
    cluster.cutPower('n3');
    cluster.start('n3');
    await cluster.until(() => cluster.replica('n3', 's0') !== undefined, STEP_TIMEOUT_MS);
    expect(await waitForConvergence(cluster)).to.equal(true);
  });
});
