/**
 * Tests that a lagging follower gets the entries it missed, including those that the leader has only on disk, while the
 * cluster keeps serving.
 */
import { expect } from 'chai';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import {
  drainQueue,
  EnqueueLoad,
  makeLeader,
  STEP_TIMEOUT_MS,
  startCluster,
  waitForConvergence,
} from '../scenario-helpers.js';

/** Limits low enough that most of the Raft log is only on disk. */
const SMALL_LOG_CACHE = { log_cache_bytes_max: 4096, append_bytes_in_flight_max: 16_384, append_bytes_max: 8192 };

/**
 * Maximum bytes of Raft log in memory. Appended and re-read entry batches can each exceed their limit by one batch. The
 * whole log is three times as large.
 */
const LOG_MEMORY_BYTES_MAX = SMALL_LOG_CACHE.log_cache_bytes_max + 9 * SMALL_LOG_CACHE.append_bytes_max;

describe('follower catch-up after downtime', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let load: EnqueueLoad;

  beforeEach(async () => {
    cluster = await startCluster({ raft: SMALL_LOG_CACHE, segment_bytes: 64 << 10 });
    client = await cluster.result(cluster.client('a'));
    load = new EnqueueLoad(cluster, client, { depth: 16, pause_ms: 0 });
    await load.waitForAcks(10);
  });

  const log = (id: string) => cluster.replica(id, 's0')?.raft.log;
  const applied = (id: string) => cluster.replica(id, 's0')?.applied ?? 0;
  /** Counts the entries of s0 that a node has only on disk. */
  function countDiskOnlyEntries(id: string): number {
    let entries = 0;
    for (let index = 1; index <= (log(id)?.last ?? 0); index++) if (log(id)?.batchAt(index)?.bytes === null) entries++;
    return entries;
  }

  it("catches up from the leader's disk while log memory stays bounded", async () => {
    cluster.kill('n3');
    await load.waitForAcks(2000);
    expect(countDiskOnlyEntries('n1')).to.be.above(1500);
    cluster.start('n3');
    await cluster.until(() => applied('n1') - applied('n3') < 50, STEP_TIMEOUT_MS);
    await load.stop();
    expect(await waitForConvergence(cluster)).to.equal(true);
    for (const id of ['n1', 'n3'])
      expect(log(id)?.cachedBytes, `bytes of log cached on ${id}`).to.be.at.most(LOG_MEMORY_BYTES_MAX);
    expect(load.failures).to.deep.equal([]);
  });

  it('lets the follower become leader and serve messages that were enqueued while it was down', async () => {
    cluster.kill('n3');
    await load.waitForAcks(500);
    await load.stop();
    cluster.start('n3');
    expect(await waitForConvergence(cluster)).to.equal(true);
    await makeLeader(cluster, 'n3', 's0');
    cluster.kill('n1');
    const bodies = await drainQueue(cluster, client.queue());
    expect(new Set(bodies).size).to.equal(bodies.length);
    expect([...bodies].sort()).to.deep.equal([...load.acknowledged].sort());
  });

  it('converges after a power cut of all nodes with a small log cache', async () => {
    await load.waitForAcks(1000);
    await load.stop();
    for (const id of cluster.ids) cluster.cutPower(id);
    cluster.start(...cluster.ids);
    await cluster.until(() => cluster.leaders('s0').length === 1, STEP_TIMEOUT_MS);
    expect(await waitForConvergence(cluster)).to.equal(true);
    expect(await cluster.result(client.queue().size())).to.equal(load.acknowledged.length);
  });

  it('completes if leadership is transferred during the catch-up', async () => {
    cluster.kill('n3');
    await load.waitForAcks(1000);
    cluster.start('n3');
    await cluster.until(() => (log('n3')?.last ?? 0) > 100, STEP_TIMEOUT_MS);
    await makeLeader(cluster, 'n2', 's0');
    await load.waitForAcks(50);
    await load.stop();
    expect(await waitForConvergence(cluster)).to.equal(true);
    expect(load.failures).to.deep.equal([]);
  });
});
