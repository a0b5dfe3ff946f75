/**
 * Tests a rolling upgrade: existing features keep working, and new features are enabled once all nodes support them.
 */
import { expect } from 'chai';
import { NEWEST_ENTRY_VERSION } from '../../../../node/raft/entry-batch.js';
import type { Cluster, Queue } from '../../../../protocol/client/types.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, makeLeader, STEP_TIMEOUT_MS, waitForLeader } from '../scenario-helpers.js';

const HOUR_MS = 3_600_000;

describe('a cluster with one member on the first release', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  beforeEach(async () => {
    cluster = new SimulatedCluster(1);
    cluster.machine('n3').entriesVersion = 1;
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c', 's0');
    client = await cluster.result(cluster.client('worker'));
  });

  const countUnconfirmed = () => {
    const jobs = cluster.machine('n1').node?.groups.messageStoresOf('s0')[0]?.find('jobs');
    return (jobs?.size ?? 0) - (jobs?.readyCount ?? 0);
  };
  const write = () => client.cache().set('city', 'Bern', { durability: 'quorum' });

  async function upgradeN3(): Promise<void> {
    cluster.kill('n3');
    cluster.machine('n3').entriesVersion = NEWEST_ENTRY_VERSION;
    cluster.start('n3');
    // Wait until n1 and n2 have learned n3's supported version and recorded its boot ID.
    const hasMetN3 = (id: string) => cluster.machine(id).identity()?.met['n3'] !== undefined;
    await cluster.until(() => hasMetN3('n1') && hasMetN3('n2'), STEP_TIMEOUT_MS);
    await cluster.until(
      () => cluster.replica('n3', 's0') !== undefined && cluster.convergedIndex('s0') !== null,
      STEP_TIMEOUT_MS,
    );
  }

  it('serves queues with the old behaviour, and rejects commands that the old member does not support', async () => {
    await cluster.result(client.queue('jobs').enqueue('job'));
    expect(await cluster.result(client.queue('jobs').dequeue())).to.have.property('body', 'job');
    expect(countUnconfirmed()).to.equal(0);
    const error = await expectFailure(cluster, write());
    expect([error.code, error.definite]).to.deep.equal(['UNKNOWN_COMMAND', true]);
    expect(error.message).to.contain('n3 is not known to run a release that supports this command');
    await cluster.advance(1000);
    expect(cluster.convergedIndex('s0'), 'all replicas converged').to.be.a('number');
  });

  it('enables new features once that member is upgraded', async () => {
    await upgradeN3();
    expect(await cluster.result(write())).to.have.property('version', 1);
    await cluster.result(client.queue('jobs').enqueue('job'));
    const dequeued = client.queue('jobs').dequeue();
    await cluster.until(() => countUnconfirmed() === 1, STEP_TIMEOUT_MS);
    expect(await cluster.result(dequeued)).to.have.property('body', 'job');
  });

  it('remembers the upgrade if the other nodes restart while the upgraded member is down', async () => {
    await upgradeN3();
    for (const id of cluster.ids) cluster.cutPower(id);
    cluster.start('n1', 'n2');
    await waitForLeader(cluster);
    expect(await cluster.result(write())).to.have.property('version', 1);
  });
});

describe('a cluster with one member on an older release that supports log entry format 2 at most', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;

  beforeEach(async () => {
    cluster = new SimulatedCluster(1);
    cluster.machine('n3').entriesVersion = 2;
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c', 's0');
    client = await cluster.result(cluster.client('worker'));
  });

  const usesWallTime = () => cluster.replica('n1', 's0')?.machine.timeline.hasTimestamp;
  const jobs = (id = 'n1') => cluster.machine(id).node?.groups.messageStoresOf('s0')[0]?.find('jobs');
  const produceDelayed = (delay_ms: number) => cluster.result(client.queue('jobs').produce('job', { delay_ms }));
  const upgradeN3 = async () => {
    cluster.kill('n3');
    cluster.machine('n3').entriesVersion = NEWEST_ENTRY_VERSION;
    cluster.start('n3');
    const latestBootId = () => cluster.machine('n3').identity()?.starts.at(-1);
    const hasMetN3 = (id: string) => cluster.machine(id).identity()?.met['n3'] === latestBootId();
    await cluster.until(() => latestBootId() !== undefined && hasMetN3('n1') && hasMetN3('n2'), STEP_TIMEOUT_MS);
    // Wait for the identity files to become durable.
    await cluster.advance(100);
  };
  /** Stops all nodes for eight hours, then starts the given nodes. Returns the leader of the shard. */
  const restartAfterDowntime = async (...ids: readonly string[]) => {
    for (const id of cluster.ids) cluster.cutPower(id);
    cluster.skipWallTime(8 * HOUR_MS);
    cluster.start(...ids);
    return await waitForLeader(cluster);
  };

  it('measures job delays in cluster time instead of wall-clock time', async () => {
    await produceDelayed(3000);
    await cluster.advance(2900);
    expect([usesWallTime(), jobs()?.readyCount]).to.deep.equal([false, 0]);
    await cluster.advance(200);
    expect([usesWallTime(), jobs()?.readyCount]).to.deep.equal([false, 1]);
    await cluster.advance(10_000);
    expect(cluster.convergedIndex('s0'), 'all replicas converged').to.be.a('number');
  });

  it('switches to wall-clock time after the upgrade without a client write, including for existing delayed jobs', async () => {
    await produceDelayed(HOUR_MS);
    await upgradeN3();
    await cluster.until(() => usesWallTime() === true, STEP_TIMEOUT_MS);
    const leader = await restartAfterDowntime(...cluster.ids);
    await cluster.until(() => jobs(leader)?.readyCount === 1, STEP_TIMEOUT_MS);
  });

  it('uses wall-clock time even if the upgraded member is down when the other nodes restart', async () => {
    await upgradeN3();
    await restartAfterDowntime('n1', 'n2');
    await produceDelayed(HOUR_MS);
    const leader = await restartAfterDowntime('n1', 'n2');
    await cluster.until(() => jobs(leader)?.readyCount === 1, STEP_TIMEOUT_MS);
  });

  it('does not use wall-clock time while a down member may still run the previous release', async () => {
    await restartAfterDowntime('n1', 'n2');
    await produceDelayed(HOUR_MS);
    const leader = await restartAfterDowntime('n1', 'n2');
    await cluster.advance(5000);
    expect(jobs(leader)?.readyCount).to.equal(0);
  });

  it('keeps a cache write if the node that owns the key dies, and shuts all nodes down gracefully within 500 ms', async () => {
    await makeLeader(cluster, 'n2', 'c', 's0');
    await cluster.until(() => cluster.ids.every((id) => cluster.node(id).cache.backupNode !== ''), STEP_TIMEOUT_MS);
    await cluster.until(() => client.members.every(({ connected }) => connected), STEP_TIMEOUT_MS);
    await cluster.result(client.cache({ durability: 'memory' }).set('city', 'Bern', { node: 'n1' }));
    cluster.kill('n1');
    expect(await cluster.result(client.cache().get('city', { node: 'n2' }))).to.equal('Bern');
    cluster.start('n1');
    await cluster.until(() => cluster.machine('n1').node?.cache.host.hasLease() === true, STEP_TIMEOUT_MS);
    const startedAt = cluster.time.now();
    for (const id of cluster.ids) cluster.stop(id);
    await cluster.until(() => cluster.ids.every((id) => !cluster.isUp(id)), STEP_TIMEOUT_MS);
    expect(cluster.time.now() - startedAt).to.be.below(500);
  });
});

describe('a client that connected while a member ran release 0.2.0', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let jobs: Queue;

  beforeEach(async () => {
    cluster = new SimulatedCluster(1);
    cluster.machine('n3').entriesVersion = 3;
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c', 's0');
    client = await cluster.result(cluster.client('worker', { ttl_ms: 2000 }));
    jobs = client.queue('jobs');
    await cluster.result(jobs.size());
  });

  it('does not redeliver a consumed message if the worker blocks its event loop, although the shard lacks queue.work', async () => {
    const other = await cluster.result(cluster.client('other'));
    await cluster.result(jobs.produce('job'));
    const consumed = jobs.consume({ visibility_ms: 60_000 });
    await cluster.result(consumed.then(() => cluster.processOf('worker').blockEventLoop()));
    expect(await consumed).to.have.length(1);
    expect(await cluster.result(other.queue('jobs').consume({ wait_ms: 40_000 }))).to.deep.equal([]);
  });

  async function upgradeN3(): Promise<void> {
    cluster.kill('n3');
    cluster.machine('n3').entriesVersion = NEWEST_ENTRY_VERSION;
    cluster.start('n3');
    await cluster.advance(STEP_TIMEOUT_MS);
  }

  it('increments a counter in memory, without a log entry, once all members are upgraded', async () => {
    await upgradeN3();
    const increment = () =>
      cluster.result(client.cache({ durability: 'memory' }).increment('visits', 1, { node: 'n1' }));
    await increment();
    const committed = cluster.raftChecker.committed('s0');
    for (let i = 0; i < 20; i++) await increment();
    expect(cluster.raftChecker.committed('s0') - committed).to.be.below(10);
  });

  it('receives the headers of a consumed job once all members are upgraded', async () => {
    await upgradeN3();
    await cluster.result(jobs.produce('job', { headers: { tenant: 'a' } }));
    const messages = await cluster.result(jobs.consume());
    expect(messages.map(({ headers }) => headers)).to.deep.equal([{ tenant: 'a' }]);
  });
});
