/** Tests that a running cluster compares its replicas, reports a difference, and repairs it only if that is safe. */
import { expect } from 'chai';
import { type LongRead, LongReaders } from '../../../../node/storage/long-readers.js';
import type { ComparisonResult } from '../../../../protocol/schema/node-state.js';
import { alterLastByte } from '../../../support/storage/stored-rows.js';
import {
  drainQueue,
  EnqueueLoad,
  makeLeader,
  SMALL_BUDGETS,
  STEP_TIMEOUT_MS,
  waitForConvergence,
} from '../scenario-helpers.js';
import { SoftwareFaults } from './software-faults.js';

const ALL_NODES = ['n1', 'n2', 'n3'];

describe('replica comparison', () => {
  let faults: SoftwareFaults;
  const queue = () => faults.client.queue(faults.queueIn('s0'));
  const differenceAt = (id: string) => faults.status(id, 's0')?.differs;
  const waitUntilReplicasEqual = () =>
    faults.cluster.until(() => faults.cluster.ids.every((id) => !differenceAt(id)), 6 * STEP_TIMEOUT_MS);

  async function startWithAlteredRow(
    ids: readonly string[],
    members = ALL_NODES,
    alter = (value: Buffer, _: string) => alterLastByte(value),
  ) {
    faults = await SoftwareFaults.start({ nodeIds: members, copies: members.length });
    await faults.cluster.result(queue().enqueue(20));
    await faults.compareReplicas('s0');
    await faults.restartWithAlteredRow(ids, 's0', 'messages', alter);
  }

  it('finds no difference under load, although the replicas checkpoint and restart at different times', async () => {
    faults = await SoftwareFaults.start({ ...SMALL_BUDGETS, shards: 2 });
    const { cluster, client } = faults;
    const load = new EnqueueLoad(cluster, client);
    for (const id of ALL_NODES) {
      await load.waitForAcks(200);
      await cluster.result(client.queue().consume({ n: 7 }));
      cluster.kill(id);
      cluster.start(id);
      await cluster.advance(3000);
      for (const group of cluster.groups)
        expect(await faults.compareReplicas(group)).to.deep.include({ nodes: [], compared: ALL_NODES });
    }
    await load.stop();
  });

  it('lists a replica that is down as absent', async () => {
    faults = await SoftwareFaults.start();
    faults.cluster.kill('n3');
    expect(await faults.compareReplicas('s0')).to.deep.include({ nodes: [], compared: ['n1', 'n2'], absent: ['n3'] });
  });

  it('keeps comparing at the configured interval while a member is connected but sends no digest', async () => {
    faults = await SoftwareFaults.start({ compare_ms: 2000 });
    const { cluster } = faults;
    const completed = () => cluster.node('n1').integrity.comparer.completedCount;
    cluster.node('n3').integrity.comparer.onDigestEntryApplied = () => {};
    await cluster.advance(10_000);
    const before = completed();
    await cluster.advance(10_000);
    expect(completed()).to.be.above(before);
  });

  it('reports a follower that differs, and rebuilds it without touching its log, term or vote', async () => {
    await startWithAlteredRow(['n3']);
    const { cluster } = faults;
    // Leader balancing returns s0 to n2 a few seconds after the restart, which changes the term.
    await cluster.until(() => cluster.replica('n3', 's0')?.raft.leader === 'n2', STEP_TIMEOUT_MS);
    const durableState = () => {
      const { term, vote, log } = cluster.replica('n3', 's0')?.raft ?? {};
      return [term, vote, log?.first];
    };
    const before = durableState();
    expect(await faults.compareReplicas('s0')).to.deep.include({
      nodes: ['n3'],
      majority: ['n1', 'n2'],
      tables: ['messages'],
    });
    expect(faults.stoppedNodes('s0'), 'one comparison is not enough').to.deep.equal([]);
    await faults.waitUntilStopped('s0', 'n3');
    expect(differenceAt('n2')).to.deep.include({ nodes: ['n3'] });
    await waitUntilReplicasEqual();
    expect(await waitForConvergence(cluster)).to.equal(true);
    expect(durableState()).to.deep.equal(before);
    expect(cluster.disk('n3').contents('/n3/replaced/s0.first.rows').includes('messages')).to.equal(true);
    await makeLeader(cluster, 'n3', 's0');
    expect(await drainQueue(cluster, queue())).to.deep.equal([20]);
  });

  /** Runs the cluster until a node opens a long reader for `task`, and aborts it as if it held too much space. */
  async function abortLongReader(task: LongRead['task']): Promise<void> {
    const { open } = LongReaders.prototype;
    const openedBy: LongReaders[] = [];
    LongReaders.prototype.open = function (request) {
      if (request.task === task) openedBy.push(this);
      return open.call(this, request);
    };
    try {
      await faults.cluster.until(
        () => openedBy[0]?.enforce({ spareBytes: -1, toleratedBytes: -1 }) === true,
        6 * STEP_TIMEOUT_MS,
      );
    } finally {
      LongReaders.prototype.open = open;
    }
  }

  it('reports no difference for a replica whose digest was aborted, and compares it again', async () => {
    faults = await SoftwareFaults.start();
    await faults.cluster.result(queue().enqueue(20));
    const comparison = faults.client.admin('compare', { group: 's0' }, { node: faults.client.leaderOf('s0') });
    await abortLongReader('comparison');
    const { nodes, compared } = (await faults.cluster.result(comparison)).value as ComparisonResult;
    expect([nodes, compared.length]).to.deep.equal([[], 2]);
    expect(await faults.compareReplicas('s0')).to.deep.include({ nodes: [], compared: ALL_NODES });
  });

  it('rebuilds a replica without a copy of its state if the copy is aborted', async () => {
    await startWithAlteredRow(['n3']);
    await faults.compareReplicas('s0');
    await abortLongReader('state copy');
    await waitUntilReplicasEqual();
    expect(() => faults.cluster.disk('n3').contents('/n3/replaced/s0.first.rows')).to.throw();
  });

  it('reports but does not rebuild a leader that differs, until leadership is transferred', async () => {
    await startWithAlteredRow(['n3']);
    await makeLeader(faults.cluster, 'n3', 's0');
    await faults.compareReplicas('s0');
    await faults.cluster.advance(60_000);
    expect(differenceAt('n1')).to.deep.include({ nodes: ['n3'] });
    expect(await waitForConvergence(faults.cluster)).to.equal(false);
    await makeLeader(faults.cluster, 'n1', 's0');
    await waitUntilReplicasEqual();
    expect(await drainQueue(faults.cluster, queue())).to.deep.equal([20]);
  });

  it('reports a difference but rebuilds nothing if no majority agrees', async () => {
    await startWithAlteredRow(['n2', 'n3'], ALL_NODES, (value, id) => value.fill(Number(id[1]), value.length - 1));
    expect(await faults.compareReplicas('s0')).to.deep.include({ nodes: ALL_NODES, majority: [] });
    await faults.cluster.advance(60_000);
    expect(new Set(faults.cluster.fingerprints('s0')).size).to.equal(3);
  });

  it('rebuilds two divergent replicas out of five, one at a time', async () => {
    await startWithAlteredRow(['n4', 'n5'], [...ALL_NODES, 'n4', 'n5']);
    await faults.compareReplicas('s0');
    await faults.waitUntilStopped('s0', 'n4');
    await faults.waitUntilStopped('s0');
    await faults.waitUntilStopped('s0', 'n5');
    await waitUntilReplicasEqual();
    expect(await waitForConvergence(faults.cluster)).to.equal(true);
  });
});
