/** Tests the behaviour of the BullMQ backend that has no counterpart on Redis, with a real node. */
import * as library from 'bullmq';
import { expect } from 'chai';
import { type BullMQBackendOptions, createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import type { Cluster } from '../../../protocol/client/index.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { errorOf, HOUR_MS, namesOf, ScenarioApp, TOKEN } from '../../support/client/bullmq/scenario.js';
import { ChildProgram } from '../../support/processes/program.js';
import { until } from '../../support/until.js';

const BACKEND_URL = new URL('../../../protocol/client/adapters/bullmq.js', import.meta.url).href;

type Rejection = readonly [feature: string, call: (app: ScenarioApp) => Promise<unknown>];

/** Each call finds job a active. */
const REJECTIONS: readonly Rejection[] = [
  [
    'a flow with the prefix bull and the queue other:mail',
    (app) => app.flows().add(app.node('b', {}, [{ name: 'c', queueName: 'mail', prefix: 'other' }])),
  ],
  [
    'the 1025 bytes of a jobId (maximum: 1024)',
    (app) => app.queue.addBulk(['b', 'c'.repeat(1025)].map((jobId) => ({ name: 'b', data: {}, opts: { jobId } }))),
  ],
  [
    'the 65536 bytes of progress of job a (maximum: 65533)',
    (app) => app.queue.updateJobProgress('a', 'x'.repeat(65_534)),
  ],
  ['the global concurrency 0', (app) => app.queue.setGlobalConcurrency(0)],
];

describe('the BullMQ backend', () => {
  let nodes: TestCluster;
  let cluster: Cluster;
  const apps: ScenarioApp[] = [];

  before(async () => {
    nodes = await startTestCluster({ nodes: 1 });
    cluster = await nodes.connect({ timeout_ms: 30_000 });
  });
  afterEach(() => Promise.all(apps.splice(0).map((app) => app.close())));
  after(() => nodes?.close());

  function createApp(options?: BullMQBackendOptions, client = cluster): ScenarioApp {
    const app = new ScenarioApp({ library, factory: createBullMQBackend(client, options), connection: {} });
    apps.push(app);
    return app;
  }

  /** Returns the gauges of what the shards store for jobs and cache keys. */
  async function readUsage(): Promise<unknown[]> {
    const { value } = await cluster.admin('metrics', { pattern: 'concord_*' });
    const isUsage = /^concord_(cache_keys|queue_(messages|bytes|dedup_ids|job_data_bytes|completed_(jobs|bytes)))$/;
    return (value as [string, unknown, number][]).filter(([name]) => isUsage.test(name));
  }

  // This test is the first, because the sessions and timers of other tests change the gauges.
  it('retains nothing of 20,000 jobs with removeOnComplete and custom ids', async () => {
    const app = createApp();
    let completed = 0;
    const worker = app.worker(async () => 'done', { concurrency: 64 }).on('completed', () => completed++);
    const run = async (count: number) => {
      const [first, total] = [completed, completed + count];
      const createJob = (_: unknown, i: number) => ({
        name: 'a',
        data: i,
        opts: { jobId: `job${first + i}`, removeOnComplete: true },
      });
      await app.queue.addBulk(Array.from({ length: count }, createJob));
      await until(
        'all jobs have completed',
        () => completed === total,
        () => `${completed} ${app.errors}`,
        100_000,
      );
    };
    await worker.waitUntilReady();
    await run(1);
    const before = await readUsage();
    await run(20_000);
    expect(before).to.have.length.of.at.least(7);
    expect(await readUsage()).to.eql(before);
    expect(await app.states(['job1', 'job20000'])).to.eql(['unknown', 'unknown']);
  }).timeout(120_000);

  for (const [feature, call] of REJECTIONS)
    it(`rejects ${feature} with an alternative, and changes no job`, async () => {
      const app = createApp();
      await app.add('a');
      await app.take();
      const [problem, alternative] = (await errorOf(call(app))).split(/: (?=\D)/);
      expect(problem).to.equal(`the Concord backend does not support ${feature}`);
      expect(alternative).to.match(/\w+ \w+/);
      expect([await app.states('a'), await app.queue.count()]).to.eql([['active'], 0]);
    });

  it('creates one backend per queue of a flow, because one per job exhausts the heap in a large flow', () => {
    const backend = createApp().flows().getBackend();
    expect(backend.forQueue('mail'))
      .to.equal(backend.forQueue('mail'))
      .and.not.equal(backend.forQueue('mail', 'other'));
  });

  it('stores its jobs in a native queue, and processes the jobs of native producers', async () => {
    const app = createApp();
    const native = cluster.queue(`{bull}${app.name}`);
    const { id } = await app.queue.add('mail', {}, { delay: HOUR_MS });
    expect(await native.get(Number(id))).to.include({ state: 'delayed', name: 'mail' });
    await native.promote(Number(id));
    await native.produce({ to: 'ada' }, { jobName: 'native' });
    const jobs = await app.completeAll();
    expect([namesOf(jobs), jobs[1]?.data]).to.eql([['mail', 'native'], { to: 'ada' }]);
  });

  it('counts a native job with its own max_deliver only once towards the limiter', async () => {
    const app = createApp();
    await cluster.queue(`{bull}${app.name}`).produce({}, { jobName: 'native', max_deliver: 5 });
    const worker = app.worker(null, { limiter: { max: 1, duration: HOUR_MS } });
    expect((await worker.getNextJob('token', { block: false }))?.name).to.equal('native');
  });

  it('reruns the job of a killed worker process when its lock expires, without a stalled check', async () => {
    const app = createApp();
    // With native quarantine, the job would wait for a client that has no active job.
    await app.add('busy');
    await app.take();
    await app.add('a');
    const program = ChildProgram.fromSource(`
      const { Worker } = await import(${JSON.stringify(import.meta.resolve('bullmq'))});
      const { createBullMQBackend } = await import(${JSON.stringify(BACKEND_URL)});
      const cluster = await connect({ nodes: ${JSON.stringify(nodes.addresses)}, ttl_ms: 2000, timeout_ms: 30000 });
      const hang = () => new Promise(() => console.log('started'));
      new Worker('${app.name}', hang, { connection: {}, lockDuration: 6000 }, createBullMQBackend(cluster));`);
    try {
      await program.waitForOutput('started');
    } finally {
      program.process.kill('SIGKILL');
    }
    app.worker(async () => 'done', { skipStalledCheck: true });
    expect(await app.reach('a', 'completed')).to.include({ returnvalue: 'done', attemptsMade: 1, stalledCounter: 1 });
  });

  it('adds no job of a bulk in which a late job has too much data', async () => {
    const { queue } = createApp();
    const jobs = Array.from({ length: 1001 }, (_, i) => ({ name: 'a', data: i < 1000 ? i : 'x'.repeat(16 << 20) }));
    expect(await queue.addBulk(jobs).catch(String)).to.include('16777218 bytes');
    expect(await queue.count()).to.equal(0);
  });

  it('tells a worker that its job will run again if the client was closed first', async () => {
    const client = await nodes.connect({ timeout_ms: 30_000 });
    const app = createApp({}, client);
    await app.add('a');
    const job = await app.take();
    await client.close();
    expect(await job.moveToCompleted(1, TOKEN).catch(String)).to.include('close the workers before the cluster');
  });

  it('fails a call with ConnectionClosedError while the cluster is unavailable, and its worker recovers', async () => {
    const app = createApp();
    await app.worker(async () => 'done', { runRetryDelay: 50 }).waitUntilReady();
    await nodes.kill('n1');
    const impatient = createApp({ timeout_ms: 200 });
    const error = await impatient.add('lost').catch((error: unknown) => error);
    await nodes.start('n1');
    expect(error).to.be.instanceOf(library.ConnectionClosedError);
    await app.add('a');
    await app.reach('a', 'completed');
  });

  it('keeps waiting for a result if an outage fails the first check of the job', async () => {
    const app = createApp({ timeout_ms: 2000 });
    await app.add('a');
    await app.completeNext('sent');
    await nodes.kill('n1');
    // `waitUntilFinished()` makes this call, and would not catch its failure.
    const result = app.queue.getBackend().isFinished('a', true);
    // The second call starts after the check, so it also ends after the check's timeout.
    for (const _ of 'ab') await errorOf(app.queue.count());
    await nodes.start('n1');
    expect(await result).to.eql([1, '"sent"']);
  });

  it('fails each accepted job of a queue that is full of failed jobs, and rejects new jobs instead', async () => {
    const app = createApp();
    await cluster.queue(`{bull}${app.name}`).settings({ max_messages: 1 });
    app.worker(() => Promise.reject(new Error('the upstream service is down')));
    for (const name of ['a', 'b']) {
      await app.add(name);
      await app.reach(name, 'failed');
    }
    expect(await app.add('c').catch(String)).to.contain('redrive or purge dead letters');
  });

  it("runs a scheduler's jobs in a full queue", async () => {
    const app = createApp();
    await cluster.queue(`{bull}${app.name}`).settings({ max_messages: 1 });
    await app.queue.upsertJobScheduler('tick', { every: 50 });
    let runs = 0;
    app.worker(async () => runs++);
    await until('three runs or an error', () => runs >= 3 || app.errors.length > 0);
    expect(app.errors).to.deep.equal([]);
  });

  it('reports how many failed jobs a redrive has moved before it filled the queue', async () => {
    const app = createApp();
    const native = cluster.queue(`{bull}${app.name}`);
    await native.settings({ max_messages: 1 });
    for (const name of ['a', 'b']) {
      await app.add(name);
      await app.failNext();
    }
    const error = await native.redrive().catch((rejection) => rejection);
    expect(error).to.include({ code: 'QUEUE_FULL', definite: false });
    expect(error.details).to.include({ count: 1 });
  });

  it("keeps an operator's native settings when a worker with a limiter and retention runs", async () => {
    const app = createApp();
    const native = cluster.queue(`{bull}${app.name}`);
    await app.add('a');
    const settings = await native.settings({ rate: 50, keep_dead: 7 });
    app.worker(async () => {}, { limiter: { max: 3, duration: HOUR_MS }, removeOnFail: { count: 0 } });
    await app.reach('a', 'completed');
    expect(await native.settings()).to.deep.equal(settings);
  });

  it('fails a job for an oversized result only if the result would be stored', async () => {
    const app = createApp();
    await app.add('a', { removeOnComplete: true });
    await app.add('b', { attempts: 2 });
    app.worker(async () => 'x'.repeat(16 << 20));
    const { failedReason, attemptsMade } = await app.reach('b', 'failed');
    expect(failedReason).to.include('exceeds 16 MiB');
    expect([attemptsMade, await app.states('a')]).to.deep.equal([1, ['unknown']]);
  });

  for (const lastEventId of ['0-0', '1700000000000-0'])
    it(`emits one error and then new events if the events after ${lastEventId} were not recorded`, async () => {
      const app = createApp();
      await app.add('a');
      const added: string[] = [];
      app.queueEvents({ lastEventId }).on('added', ({ jobId }) => added.push(jobId));
      await until('the listener reports the gap', () => app.errors.length > 0);
      await app.add('b');
      await until('the listener receives an event', () => added.length > 0);
      expect([added, app.errors.length]).to.deep.equal([['b'], 1]);
      expect(app.errors[0]).to.include('has not recorded the events');
    });

  describe('if a job starts during a call', () => {
    it('keeps the next run of a cron scheduler, instead of reporting a collision', async () => {
      const app = createApp();
      const upsert = (repeatStrategy: (now: number) => number | Promise<number>) =>
        app.openQueue(app.name, { settings: { repeatStrategy } }).upsertJobScheduler('s', { pattern: '0 0 1 1 *' });
      const second = await upsert(async () => {
        const first = await upsert((now) => now);
        expect((await app.take()).id).to.equal(first.id);
        return Number(first.id?.split(':').at(-1));
      });
      expect((await app.queue.getJobs(['waiting', 'delayed'])).map(({ id }) => id)).to.deep.equal([second.id]);
    });
  });
});
