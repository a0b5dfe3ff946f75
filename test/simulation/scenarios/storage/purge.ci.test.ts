/** Tests that `compact --purge` erases the Raft log and the replicas of shards that have moved away. */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import { findOnDisk } from '../../checkers/disk-chunks.js';
import { findPlacementProblem } from '../../checkers/placement-checks.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { compactWithPurge } from '../files/file-client.js';
import {
  drainQueue,
  EnqueueLoad,
  makeLeader,
  membersOf,
  runUntilCompacted,
  SMALL_BUDGETS,
  STEP_TIMEOUT_MS,
  startCluster,
  waitForConvergence,
} from '../scenario-helpers.js';

const SECRET = 'a secret body';
const SHARDS = ['s0', 's1', 's2', 's3'];
const QUEUES = Array.from({ length: 16 }, (_, i) => `queue ${i}`);

describe('a compaction with a purge', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  const nodesWithSecret = () =>
    cluster.ids.filter((id) => findOnDisk(cluster.machine(id).disk, `/${id}/log`, SECRET).length > 0);
  const waitForMembers = (members: string) =>
    cluster.until(() => membersOf(cluster) === members && findPlacementProblem(cluster, 3) === '', 6 * STEP_TIMEOUT_MS);
  const forEachQueue = (call: (name: string) => Promise<unknown>) => cluster.result(Promise.all(QUEUES.map(call)));

  async function purgeAll(): Promise<void> {
    for (const id of cluster.ids) expect(await compactWithPurge(cluster, client, id), id).to.equal(null);
  }

  beforeEach(async () => {
    cluster = await startCluster({ shards: SHARDS.length });
    client = await cluster.result(cluster.client('a'));
    await forEachQueue((name) => client.queue(name).enqueue(SECRET));
  });

  it('erases the log under load, and a restart of all nodes then loses nothing', async () => {
    const load = new EnqueueLoad(cluster, client, { pause_ms: 50 });
    await forEachQueue((name) => client.queue(name).purge());
    expect(nodesWithSecret()).to.deep.equal(cluster.ids);
    await purgeAll();
    await load.stop();
    expect([nodesWithSecret(), load.failures]).to.deep.equal([[], []]);
    for (const id of cluster.ids) cluster.kill(id);
    for (const id of cluster.ids) cluster.start(id);
    await cluster.advance(5000);
    expect(await drainQueue(cluster, client.queue())).to.have.members(load.acknowledged);
  });

  for (const isRestarted of [false, true])
    it(`discards a shard that has moved away, which can return${isRestarted ? ' after a restart' : ''}`, async () => {
      cluster.join('n4');
      await waitForMembers('n1,n2,n3,n4');
      await forEachQueue((name) => client.queue(name).purge());
      await purgeAll();
      const discarded = () =>
        cluster.ids.flatMap((id) => SHARDS.filter((shard) => cluster.machine(id).checkpoint(shard)?.isDiscarded));
      expect([nodesWithSecret(), discarded().length > 0]).to.deep.equal([[], true]);
      if (isRestarted)
        for (const id of ['n1', 'n2', 'n3']) {
          cluster.kill(id);
          cluster.start(id);
          await cluster.advance(3000);
        }
      await forEachQueue((name) => client.queue(name).enqueue('kept'));
      await cluster.result(client.command('member.leave', ['n4']));
      await waitForMembers('n1,n2,n3');
      await cluster.advance(5000);
      for (const shard of SHARDS) await waitForConvergence(cluster, shard);
      for (const id of ['n1', 'n2', 'n3'])
        expect(
          SHARDS.filter((shard) => cluster.machine(id).checkpoint(shard)?.isDiscarded),
          id,
        ).to.deep.equal([]);
      expect(await forEachQueue((name) => client.queue(name).dequeue())).to.deep.equal(
        QUEUES.map(() => ({ id: 2, body: 'kept' })),
      );
    });
});

describe('a node that falls behind after its purge', () => {
  it('gets no removed body in the snapshot of a leader that is not yet purged', async () => {
    const cluster = await startCluster(SMALL_BUDGETS);
    const client = await cluster.result(cluster.client('a'));
    const queue = client.queue('mail');
    const hasSecret = (id: string) => {
      const { stores } = cluster.machine(id);
      const spaces = stores.directories().flatMap((directory) => [...stores.flushedContent(directory).spaces.values()]);
      return spaces.flat().some(({ sealed }) => sealed.includes(SECRET));
    };
    const load = new EnqueueLoad(cluster, client, { pause_ms: 2 });
    const compactLogs = () => runUntilCompacted(cluster, load, 'n3', cluster.replica('n1', 's0')?.raft.log.last ?? 0);
    for (const body of [SECRET, 'kept']) await cluster.result(queue.enqueue(body));
    await compactLogs();
    await cluster.result(client.command('queue.discard', [1], { queue: 'mail' }));
    expect(await compactWithPurge(cluster, client, 'n3')).to.equal(null);
    cluster.kill('n3');
    await compactLogs();
    await load.stop();
    cluster.start('n3');
    await cluster.until(() => cluster.faultCounts.has('snapshot installed'), STEP_TIMEOUT_MS);
    expect(await waitForConvergence(cluster)).to.equal(true);
    // A simulated store's copy zeroes nothing, so the former state of n3 has the body.
    await cluster.until(() => cluster.machine('n3').countOrphanedSpaces() === 0, STEP_TIMEOUT_MS);
    expect([hasSecret('n1'), hasSecret('n3')]).to.deep.equal([true, false]);
    await makeLeader(cluster, 'n3', 's0');
    expect(await drainQueue(cluster, queue)).to.deep.equal(['kept']);
  });
});
