/** The expected contents of the data directories and the backup of release 0.4.0. */
import * as bullmq from 'bullmq';
import { expect } from 'chai';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import { errorOf, namesOf, ScenarioApp, TOKEN } from '../client/bullmq/scenario.js';
import { until } from '../until.js';
import type { ReleasedCluster } from './clusters.js';

/** Registers the tests of release 0.4.0's data. Its archive and its backup come from one cluster. */
export function testContentsOfRelease040(released: ReleasedCluster): void {
  it('preserves a completed job with its key, result, saved state and log', async () => {
    const exports = released.cluster.queue('exports');
    const job = await exports.get({ key: 'july' });
    expect(job).to.include({ state: 'completed', result: 'july.csv' });
    expect({ ...(job?.attributes['saved_state'] as object) }).to.deep.equal({ page: 1 });
    expect(JSON.stringify(await exports.logs({ key: 'july' }))).to.contain('page 1');
  });

  it('continues a sleeping job without repeating its stored step', async () => {
    const orders = released.cluster.queue('orders');
    expect(await orders.why({ key: 'order 7' })).to.include({ cause: 'sleeping' });
    await orders.promote({ key: 'order 7' });
    const results: string[] = [];
    const worker = orders.work(async (_, task) => results.push(await task.step('charge', () => 'ran again')), {
      signals: false,
    });
    await until('the handler has run', () => results.length > 0);
    await worker.close();
    expect(results).to.deep.equal(['paid']);
  });

  it('lets the partitions of a queue take turns', async () => {
    const jobs = await released.cluster.queue('reports').consume({ n: 10 });
    expect(jobs.map(({ body }) => body)).to.deep.equal(['big 1', 'small 1', 'big 2']);
  });

  it('preserves keys', async () => {
    for (const n of [0, 3000, 5999]) expect(await released.cluster.cache().get(`k{t}:${n}`)).to.equal(n);
  });

  describe('through BullMQ', () => testBullMQContents(released));
}

function testBullMQContents(released: ReleasedCluster): void {
  let app: ScenarioApp;
  const takeFrom = (queue: string) => app.worker(null, {}, queue).getNextJob(TOKEN);

  before(async () => {
    app = new ScenarioApp({ library: bullmq, factory: createBullMQBackend(released.cluster), connection: {} });
    await until(
      'the leader knows the release of each member',
      async () => !(await errorOf(app.queue.promoteJobs())).includes('on all nodes'),
    );
  });
  after(() => app.close());

  it('preserves a completed job with its data, result, progress and log', async () => {
    const mail = app.openQueue('mail');
    expect(await mail.getJobState('sent-1')).to.equal('completed');
    expect(await mail.getJob('sent-1')).to.deep.include({ data: { to: 'a' }, returnvalue: { ok: 1 }, progress: 50 });
    expect((await mail.getJobLogs('sent-1')).logs).to.deep.equal(['hello']);
  });

  it('preserves a failed job with its reason and stack trace', async () => {
    const mail = app.openQueue('mail');
    const job = await mail.getJob('bounced-1');
    expect(await job?.getState()).to.equal('failed');
    expect(job).to.include({ failedReason: 'no mailbox', attemptsMade: 1 });
    expect(job?.stacktrace?.[0]).to.contain('Error: no mailbox');
  });

  it('preserves the global concurrency, a delayed job and a deduplication id', async () => {
    const mail = app.openQueue('mail');
    expect(await mail.getGlobalConcurrency()).to.equal(20);
    expect(namesOf(await mail.getDelayed())).to.deep.equal(['later']);
    const counts = await mail.getJobCounts();
    await mail.add('duplicate', {}, { deduplication: { id: 'once', ttl: 60_000 } });
    expect(await mail.getJobCounts()).to.deep.equal(counts);
  });

  it('orders stored priorities among new ones', async () => {
    const mail = app.openQueue('mail');
    await mail.add('priority 5', {}, { priority: 5 });
    await mail.add('new plain', {});
    for (const name of ['plain', 'new plain', 'priority 2', 'priority 5', 'priority 7'])
      expect(await takeFrom('mail')).to.include({ name });
  });

  it('continues a job scheduler', async () => {
    const digest = app.openQueue('digest');
    const [scheduler] = await digest.getJobSchedulers();
    expect(scheduler).to.include({ key: 'yearly', tz: 'Europe/Berlin' });
    expect(scheduler?.template?.data).to.deep.equal({ n: 1 });
    await digest.promoteJobs();
    expect(await takeFrom('digest')).to.include({ name: 'digest' });
    expect(await digest.getDelayedCount()).to.equal(1);
  });

  it('finishes a half-finished flow', async () => {
    await (await takeFrom('reserve'))?.moveToCompleted('shelf 3', TOKEN, false);
    const values = await (await takeFrom('ship'))?.getChildrenValues();
    expect(Object.values(values ?? {})).to.have.members(['paid', 'shelf 3']);
  });
}
