/** Tests that a worker runs each job, only later, while commits take longer than the client's timeout. */
import { expect } from 'chai';
import type { WorkOptions } from '../../../../protocol/client/types.js';
import { startCluster } from '../scenario-helpers.js';

const HOUR_MS = 3_600_000;

describe('a worker whose shard commits slowly', () => {
  /** Adds three jobs after `delay_ms`, and returns the delivery numbers with which they ran. */
  async function runJobs(sync_ms: number, delay_ms: number, options: WorkOptions<number>): Promise<number[]> {
    const cluster = await startCluster({ nodeIds: ['n1'] });
    const producer = await cluster.result(cluster.client('producer', { timeout_ms: HOUR_MS }));
    const worker = await cluster.result(cluster.client('worker'));
    for (const client of [producer, worker]) await cluster.result(client.queue('warm').enqueue(0));
    cluster.disk('n1').faults.slow({ operation: 'sync', ms: sync_ms });
    const deliveries: number[] = [];
    void worker
      .queue<number>('jobs')
      .work((_, task) => void deliveries.push(task.deliveries), { signals: false, ...options });
    await cluster.advance(delay_ms);
    void producer.queue('jobs').produceMany([1, 2, 3]);
    await cluster.until(() => deliveries.length === 3, 30 * sync_ms);
    await cluster.closeWorkers();
    return deliveries;
  }

  it('keeps the jobs that are delivered at the end of its long poll', async () => {
    expect(await runJobs(8000, 29_000, { concurrency: 3 })).to.deep.equal([1, 1, 1]);
  });

  it('runs jobs that would expire before they arrive if they were prefetched', async () => {
    expect(Math.max(...(await runJobs(21_000, 0, { concurrency: 3, prefetch: 3 })))).to.be.at.most(3);
  });
});
