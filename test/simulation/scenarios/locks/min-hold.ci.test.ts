/** Tests minimum holds through the client library: paused holders, restarts and lost grants. */
import { expect } from 'chai';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, makeLeader } from '../scenario-helpers.js';

const min_hold_ms = 600_000;

describe('a minimum hold in a cluster', () => {
  async function start() {
    const cluster = new SimulatedCluster(1);
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c');
    const [first, second] = [await cluster.result(cluster.client('a')), await cluster.result(cluster.client('b'))];
    return { cluster, first: first.lock('k'), second: second.lock('k') };
  }

  it('outlasts the session of a paused holder and a restart of all nodes', async () => {
    const { cluster, first, second } = await start();
    await cluster.result(first.acquire({ min_hold_ms }));
    cluster.processOf('a').pause();
    await cluster.advance(30_000);
    for (const id of cluster.ids) cluster.kill(id);
    cluster.start(...cluster.ids);
    const { message } = await expectFailure(cluster, second.acquire({ wait_ms: 0, timeout_ms: 30_000 }));
    expect(message).to.contain('(minimum hold)');
  });

  async function stopAllNodes(cluster: SimulatedCluster, ms: number): Promise<void> {
    for (const id of cluster.ids) cluster.kill(id);
    await cluster.advance(ms);
    cluster.start(...cluster.ids);
  }

  it('elapses while all nodes are down, and then ends without a further command', async () => {
    const { cluster, first } = await start();
    await cluster.result(first.acquire({ min_hold_ms }).then((lock) => lock.release()));
    await stopAllNodes(cluster, min_hold_ms - 30_000);
    const lock = (await cluster.result(cluster.client('c'))).lock('k');
    expect((await expectFailure(cluster, lock.acquire({ wait_ms: 0 }))).message).to.contain('(minimum hold)');
    await cluster.result(lock.acquire({ wait_ms: 60_000 }));
  });

  it('is dropped if the caller cancels while the grant is in flight', async () => {
    const { cluster, first, second } = await start();
    await cluster.result(first.acquire().then((lock) => lock.release()));
    const cancellation = new AbortController();
    const acquiring = first.acquire({ min_hold_ms, signal: cancellation.signal });
    const index = cluster.convergedIndex('c') ?? 0;
    await cluster.until(() => (cluster.replica('n1', 'c')?.raft.log.last ?? 0) > index, 1000);
    cancellation.abort();
    await expectFailure(cluster, acquiring);
    await cluster.result(second.acquire({ wait_ms: 5000 }));
  });
});
