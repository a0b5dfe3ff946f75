/** Tests when the job of a running BullMQ processor goes to another worker after the processor's client has closed. */
// BullMQ's dependencies define globals, which must exist before the first test.
import 'bullmq';
import type * as BullMQ from 'bullmq';
import { expect } from 'chai';
import { linkWorkers } from '../../../../protocol/client/adapters/bullmq/worker-link.js';
import { Latch } from '../../../../protocol/client/session/latch.js';
import type { Cluster } from '../../../../protocol/client/types.js';
import type { SimulatedCluster } from '../../cluster/cluster.js';
import { loadBullMQ } from '../../workloads/features/bullmq-backend-loader.js';
import { startCluster } from '../scenario-helpers.js';

const LOCK_MS = 30_000;
/** Longer than a session's TTL. */
const STEP_MS = 12_000;
/** No stalled check runs, so only the end of the session requeues a job. */
const OPTIONS = { connection: {}, lockDuration: LOCK_MS, skipStalledCheck: true };

describe('a BullMQ worker whose client closes', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let queue: BullMQ.Queue;
  let worker: BullMQ.Worker;
  let started: BullMQ.Job[];
  /** Ends the running processors. */
  let end: Latch;

  async function start(jobIds: string, options: Partial<BullMQ.WorkerOptions> = {}, isLinked = true): Promise<void> {
    cluster = await startCluster();
    client = await cluster.result(cluster.client('a', { ttl_ms: 10_000 }));
    queue = new (loadBullMQ(cluster, await cluster.result(cluster.client('b'))).Queue)('videos', { connection: {} });
    await cluster.result(queue.addBulk([...jobIds].map((jobId) => ({ name: jobId, data: {}, opts: { jobId } }))));
    const { Worker } = loadBullMQ(cluster, client);
    if (isLinked) linkWorkers(Worker);
    started = [];
    end = new Latch();
    const processor = (job: BullMQ.Job) => {
      started.push(job);
      return end.promise;
    };
    worker = new Worker('videos', processor, { ...OPTIONS, ...options }).on('error', () => {});
  }

  async function startJob(options: Partial<BullMQ.WorkerOptions> = {}, isLinked = true): Promise<BullMQ.Job> {
    await start('a', options, isLinked);
    await cluster.until(() => started.length > 0, STEP_MS);
    return started[0] as BullMQ.Job;
  }

  async function stateAfter(delay_ms: number, jobId = 'a'): Promise<string> {
    await cluster.advance(delay_ms);
    return await cluster.result(queue.getJobState(jobId));
  }

  it('renews a lock that is longer than one extension before that extension ends', async () => {
    const HOUR_MS = 3_600_000;
    await startJob({ lockDuration: 48 * HOUR_MS });
    expect(worker.opts.lockRenewTime).to.equal(6 * HOUR_MS);
  });

  for (const outcome of ['resolve', 'reject'] as const)
    it(`keeps the job of a running processor until its promise ${outcome}s`, async () => {
      await startJob();
      await cluster.result(client.close());
      expect(await stateAfter(STEP_MS)).to.equal('active');
      end[outcome](new Error('broken'));
      expect(await stateAfter(1000)).to.equal('waiting');
    });

  it('keeps the job of a processor that never ends until its last renewal has expired', async () => {
    await startJob();
    await cluster.advance(2 * LOCK_MS);
    await cluster.result(worker.close(true));
    await cluster.result(client.close());
    expect([await stateAfter(STEP_MS), await stateAfter(LOCK_MS)]).to.eql(['active', 'waiting']);
  });

  it('keeps the job for the longer duration that its processor has passed to extendLock()', async () => {
    const job = await startJob();
    await cluster.result(job.extendLock(job.token as string, 3 * LOCK_MS));
    await cluster.result(client.close());
    expect([await stateAfter(2 * LOCK_MS), await stateAfter(2 * LOCK_MS)]).to.eql(['active', 'waiting']);
  });

  it('keeps the job until its lock expires if the backend cannot observe the processor', async () => {
    await startJob({}, false);
    await cluster.result(worker.close(true));
    await cluster.result(client.close());
    end.resolve();
    expect([await stateAfter(STEP_MS), await stateAfter(LOCK_MS)]).to.eql(['active', 'waiting']);
  });

  it('does not wait in close() for a running processor', async () => {
    await startJob();
    const order: string[] = [];
    void client.close().then(() => order.push('closed'));
    await cluster.advance(1000);
    expect(order).to.eql(['closed']);
  });

  it('ends its session in close() if its processor has already moved the job', async () => {
    const job = await startJob({}, false);
    await cluster.result(job.moveToDelayed(Date.now() + LOCK_MS, job.token));
    await cluster.result(client.close());
    expect(client.session.state).to.equal('ended');
  });

  it('ends its session in close() after an ordinary worker.close(), even if a job is still locked', async () => {
    await startJob({}, false);
    // BullMQ does not settle a job after this error.
    end.reject(Object.assign(new Error('not moved'), { name: 'DelayedError' }));
    await cluster.result(worker.close());
    await cluster.result(client.close());
    expect(client.session.state).to.equal('ended');
  });

  it('returns the fetched jobs that it has not started, without a stall', async () => {
    await start('abc', { concurrency: 3 });
    worker.once('active', () => void client.close());
    expect(await stateAfter(STEP_MS)).to.equal('active');
    expect(started.map(({ id }) => id)).to.eql(['a']);
    const waiting = await cluster.result(queue.getWaiting());
    expect(waiting.map(({ id, stalledCounter }) => `${id} ${stalledCounter}`)).to.have.members(['b 0', 'c 0']);
  });
});
