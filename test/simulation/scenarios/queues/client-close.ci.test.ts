/**
 * Tests a client that closes while it processes jobs: completed jobs stay acknowledged, and all other jobs remain
 * available.
 */
import { once } from 'node:events';
import { expect } from 'chai';
import type { Cluster, Task } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { drainQueue, expectFailure, makeLeader, STEP_TIMEOUT_MS, startCluster } from '../scenario-helpers.js';

const JOB_COUNT = 300;

describe('closing a busy client', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let other: Cluster;

  beforeEach(async () => {
    cluster = await startCluster();
    client = await cluster.result(cluster.client('a'));
    other = await cluster.result(cluster.client('b'));
  });

  const sleep = (ms: number) => new Promise<void>((resolve) => cluster.time.schedule(ms, resolve, cluster.testProcess));

  /** Processes `count` jobs and then closes the worker's client. Returns the completed jobs. */
  async function processThenClose(
    worker: Cluster,
    count: number,
    beforeClose: () => void = () => {},
  ): Promise<number[]> {
    const done: number[] = [];
    const handle = async (job: number, task: Task<number>) => {
      await sleep(cluster.randomBelow(40) / 10);
      if (done.length < count) done.push(job);
      // A job that starts after `count` is reached ends only because of its signal.
      else if (!task.signal.aborted) await once(task.signal, 'abort');
    };
    const work = worker.queue<number>('jobs').work(handle, { concurrency: 16, signals: false, onFailure: () => {} });
    await cluster.until(() => done.length === count, STEP_TIMEOUT_MS);
    beforeClose();
    await cluster.result(Promise.all([worker.close(), work]));
    return done;
  }

  it('acknowledges every job whose handler has completed', async () => {
    await cluster.result(other.queue('jobs').produceMany(Array.from({ length: JOB_COUNT }, (_, i) => i)));
    const done = await processThenClose(client, 100);
    const next = await cluster.result(cluster.client('next'));
    done.push(...(await processThenClose(next, JOB_COUNT - done.length)));
    expect(done.toSorted((a, b) => a - b)).to.deep.equal(Array.from({ length: JOB_COUNT }, (_, i) => i));
    expect(await cluster.result(other.queue('jobs').size())).to.equal(0);
  });

  it("acknowledges completed jobs even if the shard's leader dies at that moment", async () => {
    await cluster.result(other.queue('jobs').produceMany(Array.from({ length: 50 }, (_, i) => i)));
    await makeLeader(cluster, 'n2', 'c');
    const done = await processThenClose(client, 30, () => cluster.kill('n1'));
    const remaining = await cluster.result(other.queue<number>('jobs').consume({ n: 1000, wait_ms: STEP_TIMEOUT_MS }));
    expect([...done, ...remaining.map(({ body }) => body)].toSorted((a, b) => a - b)).to.deep.equal(
      Array.from({ length: 50 }, (_, i) => i),
    );
    expect(remaining.map(({ failures }) => failures)).to.satisfy((counts: number[]) =>
      counts.every((count) => count === 0),
    );
  });

  it('completes pending enqueues and lock releases, and fails a waiting dequeue with CLOSED', async () => {
    const waiting = expectFailure(cluster, client.queue('empty').dequeue({ wait_ms: 60_000 }));
    const lock = await cluster.result(client.lock('k').acquire({ delay_ms: 60_000 }));
    const enqueued = Promise.all([1, 2, 3].map((value) => client.queue().enqueue(value)));
    const released = lock.release();
    const closed = client.close();
    expect((await waiting).code).to.equal('CLOSED');
    expect(await cluster.result(enqueued)).to.deep.equal([1, 2, 3]);
    await cluster.result(Promise.all([released, closed]));
    expect(await drainQueue(cluster, other.queue())).to.deep.equal([1, 2, 3]);
    // If the lock had been lost instead of released, `delay_ms` would block other clients for a minute.
    await cluster.result(other.lock('k').acquire({ wait_ms: 0 }));
  });
});
