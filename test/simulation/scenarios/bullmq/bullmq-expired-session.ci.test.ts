/** Tests the job of a running BullMQ processor whose worker is disconnected for longer than its session lasts. */
// BullMQ's dependencies define globals, which must exist before the first test.
import 'bullmq';
import type * as BullMQ from 'bullmq';
import { expect } from 'chai';
import { linkWorkers } from '../../../../protocol/client/adapters/bullmq/worker-link.js';
import { Latch } from '../../../../protocol/client/session/latch.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { loadBullMQ } from '../../workloads/features/bullmq-backend-loader.js';
import { startCluster } from '../scenario-helpers.js';

const LOCK_MS = 60_000;
/** Longer than a session's TTL, and shorter than half a lock. */
const CUT_MS = 20_000;

describe('a BullMQ worker whose session expires', () => {
  let cluster: SimulatedCluster;
  let queue: BullMQ.Queue;
  /** The client of each run. */
  let runs: string[];
  let stalled: string[];
  /** Ends the processor of the client `a`. */
  let end: Latch;

  async function startWorker(name: string, options: Partial<BullMQ.WorkerOptions>): Promise<void> {
    const { Worker } = loadBullMQ(cluster, await cluster.result(cluster.client(name, { ttl_ms: 10_000 })));
    linkWorkers(Worker);
    const processor = async () => {
      runs.push(name);
      if (name === 'a') await end.promise;
      return name;
    };
    new Worker('payouts', processor, { connection: {}, lockDuration: LOCK_MS, stalledInterval: 5000, ...options })
      .on('error', () => {})
      .on('stalled', (jobId) => stalled.push(jobId));
  }

  /** Cuts off the worker `a` while it runs the job and the worker `b` is idle. */
  async function cutOffRunningJob(options: Partial<BullMQ.WorkerOptions> = {}): Promise<void> {
    cluster = await startCluster();
    [runs, stalled, end] = [[], [], new Latch()];
    const { Queue } = loadBullMQ(cluster, await cluster.result(cluster.client('producer')));
    queue = new Queue('payouts', { connection: {} }).on('error', () => {});
    await cluster.result(queue.add('pay', {}, { jobId: 'job' }));
    await startWorker('a', options);
    await cluster.until(() => runs.length > 0, CUT_MS);
    await startWorker('b', options);
    await cluster.advance(1000);
    for (const node of cluster.ids) {
      cluster.network.block('a', node);
      cluster.network.block(node, 'a');
    }
    await cluster.advance(CUT_MS);
    expect([runs, await cluster.result(queue.getJobState('job'))]).to.eql([['a'], 'active']);
  }

  async function jobAfter(delay_ms: number) {
    await cluster.advance(delay_ms);
    return await cluster.result(queue.getJob('job'));
  }

  it('completes its job after it has reconnected, if the processor ended in the meantime', async () => {
    await cutOffRunningJob();
    end.resolve();
    await cluster.advance(1000);
    cluster.network.heal();
    expect(await jobAfter(CUT_MS)).to.include({ returnvalue: 'a', stalledCounter: 0 });
    expect(runs).to.eql(['a']);
  });

  it('renews its lock in a new session, also after a restart of all nodes', async () => {
    await cutOffRunningJob();
    for (const node of cluster.ids) cluster.kill(node);
    cluster.start(...cluster.ids);
    cluster.network.heal();
    await cluster.advance(2 * LOCK_MS);
    end.resolve();
    expect(await jobAfter(1000)).to.include({ returnvalue: 'a', stalledCounter: 0 });
    expect(runs).to.eql(['a']);
  });

  it('loses its job with one stall when the lock expires, and cannot complete it afterwards', async () => {
    await cutOffRunningJob();
    await cluster.advance(LOCK_MS);
    cluster.network.heal();
    end.resolve();
    expect(await jobAfter(CUT_MS)).to.include({ returnvalue: 'b', stalledCounter: 1 });
    expect([runs, stalled]).to.eql([['a', 'b'], ['job']]);
  });

  it('has its job failed when the lock expires, if that exceeds `maxStalledCount`', async () => {
    await cutOffRunningJob({ maxStalledCount: 0 });
    expect(await jobAfter(LOCK_MS)).to.include({ failedReason: 'job stalled more than allowable limit' });
    expect(runs).to.eql(['a']);
  });
});
