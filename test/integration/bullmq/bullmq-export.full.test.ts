/** Exports BullMQ queues to a real Redis, and checks the outcome through BullMQ. */
import { hash, randomBytes } from 'node:crypto';
import * as bullmq from 'bullmq';
import { expect } from 'chai';
import type { Redis } from 'ioredis';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import type { Cluster } from '../../../protocol/client/types.js';
import { exportQueues } from '../../../tui/bullmq-move/export-queues.js';
import { importQueues } from '../../../tui/bullmq-move/import-queues.js';
import type { CopyOptions } from '../../../tui/bullmq-move/options.js';
import { connectRedis } from '../../../tui/bullmq-move/redis-connection.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { projectRoot } from '../../mutations/project-files.js';
import { hasRedis, type Server, startRedis } from '../../support/client/bullmq/servers.js';
import { describeIf } from '../../support/conditional-tests.js';

type Side = 'redis' | 'concord';

const DUE = Date.now() + 3_600_000;
const REPLACE = { replace: true, yes: true };

describeIf({ 'redis-server': hasRedis() }, 'concord export bullmq', function () {
  this.timeout(120_000);
  let nodes: TestCluster;
  let cluster: Cluster;
  let server: Server;
  let connection: Redis;
  let redis: Awaited<ReturnType<typeof connectRedis>>;
  let prefix = 'p';
  const opened: { close(): Promise<void> }[] = [];

  before(async () => {
    [nodes, server] = await Promise.all([startTestCluster({ nodes: 1 }), startRedis()]);
    cluster = await nodes.connect({ timeout_ms: 30_000, ttl_ms: 60_000 });
    connection = server.backendFor(bullmq).connection as Redis;
    redis = await connectRedis(`redis://${connection.options.host}:${connection.options.port}`, projectRoot());
  });
  afterEach(async () => {
    prefix += 'p';
    await Promise.all(opened.splice(0).map((object) => object.close()));
  });
  after(async () => {
    redis?.close();
    await Promise.all([nodes?.close(), server?.[Symbol.asyncDispose]()]);
  });

  function track<T extends (typeof opened)[number]>(object: T): T {
    opened.push(object);
    return object;
  }
  const factoryOf = (side: Side) =>
    (side === 'redis' ? bullmq.createRedisBackend : createBullMQBackend(cluster)) as typeof bullmq.createRedisBackend;
  const open = (side: Side, name = 'a') => track(new bullmq.Queue(name, { prefix, connection }, factoryOf(side)));
  const fetchJob = (side: Side, name = 'a') =>
    track(new bullmq.Worker(name, null, { prefix, connection }, factoryOf(side))).getNextJob('token', {
      block: false,
    }) as Promise<bullmq.Job>;
  const runExport = (options: CopyOptions = {}, onProgress = (_text: string) => {}) =>
    exportQueues(redis, cluster, { prefix, ...options }, onProgress);
  const runImport = (options: CopyOptions = {}) =>
    importQueues(
      redis,
      async () => cluster,
      { prefix, ...options },
      () => {},
    );
  async function move(run: typeof runImport, options: CopyOptions = {}): Promise<void> {
    await run({ ...options, prepare: true });
    expect((await run(options)).problems).to.deep.equal([]);
  }
  const waitingNames = async (side: Side) => (await open(side).getWaiting()).map(({ name }) => name);

  async function readAll(side: Side) {
    const queue = open(side);
    const states = ['waiting', 'prioritized', 'delayed', 'waiting-children', 'completed', 'failed'] as const;
    const describeJob = async (job: bullmq.Job) => {
      // Only Redis sets these two, from the options.
      const { deduplicationId: _id, debounceId: _old, ...json } = job.toJSON() as Record<string, unknown>;
      // On Redis, the unprocessed children are a set.
      const { unprocessed, ...children } = await job.getDependencies();
      return [json, await queue.getJobLogs(job.id ?? ''), children, unprocessed?.sort()];
    };
    const jobs = await Promise.all(
      states.map(async (state) => Promise.all((await queue.getJobs([state])).map(describeJob))),
    );
    const holders = await Promise.all(['held', 'a {ttl}'].map((id) => queue.getDeduplicationJobId(id)));
    const limits = [await queue.getGlobalConcurrency(), await queue.getGlobalRateLimit()];
    return JSON.parse(JSON.stringify({ jobs, holders, limits, schedulers: await queue.getJobSchedulers() }));
  }

  async function addAllStates(side: Side): Promise<void> {
    const queue = open(side);
    const children = [{ ignoreDependencyOnFailure: true }, {}, {}].map((opts) => ({
      name: 'child',
      queueName: 'a',
      opts,
    }));
    await track(new bullmq.FlowProducer({ prefix, connection }, factoryOf(side))).add({
      name: 'parent',
      queueName: 'a',
      children,
    });
    await (await fetchJob(side)).moveToFailed(new Error('boom'), 'token');
    const job = await fetchJob(side);
    await Promise.all([job.log('line'), job.updateProgress({ step: 1 })]);
    await job.moveToCompleted({ n: 1 }, 'token', false);
    await queue.add('held', 1, { deduplication: { id: 'held' }, keepLogs: 2, telemetry: { metadata: 'm' } });
    await queue.add('expiring', [], { deduplication: { id: 'a {ttl}', ttl: 3_600_000 }, lifo: true });
    for (const priority of [500, 2, 500]) await queue.add('prioritized', {}, { priority });
    for (const delay of [7_200_000, 1_800_000]) await queue.add('delayed', {}, { delay });
    await queue.upsertJobScheduler('s', { every: 60_000, startDate: DUE }, { data: 1, opts: { keepLogs: 2 } });
    await Promise.all([queue.setGlobalConcurrency(3), queue.setGlobalRateLimit(50, 700)]);
  }

  it('refuses to prepare a Redis queue that has only other jobs than the imported ones', async () => {
    await open('redis').add('imported', {});
    await move(runImport);
    await open('redis').obliterate();
    await open('redis').add('unrelated', {});
    expect((await runExport({ dryRun: true })).problems[0]?.reason).to.contain('another server or database');
    expect(await runExport({ prepare: true, replace: true, yes: true }).catch(String)).to.contain(
      'nothing was changed',
    );
    expect([await open('redis').isPaused(), await open('concord').isPaused()]).to.deep.equal([false, false]);
  });

  it('reports the jobs that --replace deletes', async () => {
    await open('redis').add('imported', {});
    await move(runImport);
    expect((await runExport({ prepare: true, replace: true, yes: true })).notes).to.include(
      'deleted the earlier jobs (1) and schedulers (0) of queue a on Redis',
    );
  });

  it('copies jobs of all states after two interruptions, and Redis continues their flow and ids', async () => {
    await addAllStates('concord');
    await open('concord').pause();
    for (const step of ['copying', 'comparing'])
      expect(await runExport({}, (text) => text.startsWith(step) && expect.fail('killed')).catch(String)).to.contain(
        'killed',
      );
    expect((await runExport()).problems).to.deep.equal([]);
    expect(await readAll('redis')).to.deep.equal(await readAll('concord'));
    const [last] = await open('concord').getDelayed(-1, -1);
    const due = Number(await connection.zscore(`${prefix}:a:delayed`, last?.id ?? '')) / 4096;
    expect(due - (last?.timestamp ?? 0)).to.be.within(7_200_000, 7_260_000);
    expect(Number((await open('redis').add('new', {}, { delay: 3_600_000 })).id)).to.be.above(Number(last?.id));
    for (const _ of ['expiring', 'child']) await (await fetchJob('redis')).moveToCompleted(2, 'token', false);
    expect(Object.values(await (await fetchJob('redis')).getChildrenValues())).to.have.deep.members([{ n: 1 }, 2]);
  });

  it('returns the jobs of Redis unchanged from Concord, and takes them there a second time', async () => {
    await addAllStates('redis');
    const original = await readAll('redis');
    await move(runImport);
    expect(await readAll('concord')).to.deep.equal(original);
    await move(runExport, REPLACE);
    expect([await readAll('redis'), await open('redis').isPaused()]).to.deep.equal([original, false]);
    await (await fetchJob('redis')).moveToCompleted(1, 'token', false);
    expect(await runImport({ prepare: true }).catch(String)).to.contain('on Concord still has its earlier jobs');
    await move(runImport, REPLACE);
    expect([await readAll('concord'), await open('concord').isPaused()]).to.deep.equal([await readAll('redis'), false]);
  });

  it('carries data and return values of 16 MiB each to Concord and back, also in a flow', async () => {
    // As JSON, with its quotes, a text has `bytes` bytes.
    const createText = (bytes: number) => `é${randomBytes(bytes / 2 - 2).toString('hex')}`;
    const sizes = [16 << 20, 600_000];
    await track(new bullmq.FlowProducer({ prefix, connection }, factoryOf('redis'))).add({
      name: 'parent',
      queueName: 'a',
      data: createText(1_500_000),
      children: [...sizes, 10, 2_000_000, 10].map((bytes) => ({
        name: 'child',
        queueName: 'a',
        data: createText(bytes),
      })),
    });
    for (const bytes of sizes) await (await fetchJob('redis')).moveToCompleted(createText(bytes), 'token', false);
    const readDigests = async (side: Side) =>
      JSON.parse(
        JSON.stringify(await readAll(side), (_, value) => (value?.length > 1000 ? hash('sha256', value) : value)),
      );
    const original = await readDigests('redis');
    await move(runImport);
    expect(await readDigests('concord')).to.deep.equal(original);
    await open('redis').obliterate();
    await move(runExport);
    expect(await readDigests('redis')).to.deep.equal(original);
  });

  it('refuses a Redis that still has the imported jobs, and with --replace --yes deletes only those', async () => {
    await open('redis').add('has run', {}, { removeOnComplete: true, deduplication: { id: 'd' } });
    await move(runImport);
    await (await fetchJob('concord')).moveToCompleted(1, 'token', false);
    await open('redis').add('never imported', {});
    await open('concord').add('new', {});
    expect(await runExport({ prepare: true }).catch(String)).to.contain('still has its earlier jobs (1)');
    expect(await runExport({ prepare: true, replace: true }).catch(({ code }) => code)).to.equal('CONFIRM');
    expect((await runExport({ ...REPLACE, dryRun: true })).notes.join()).to.contain('--replace --yes deletes');
    expect(await open('concord').isPaused()).to.equal(false);
    await move(runExport, REPLACE);
    expect([await waitingNames('redis'), await open('redis').getDeduplicationJobId('d')]).to.deep.equal([
      ['never imported', 'new'],
      null,
    ]);
  });

  it('neither deletes nor copies a job again if --replace --yes is repeated', async () => {
    await open('concord').add('exported', {}, { removeOnComplete: true });
    await move(runExport);
    await (await fetchJob('redis')).moveToCompleted(1, 'token', false);
    await open('redis').add('new', {});
    await move(runExport, REPLACE);
    expect([await waitingNames('redis'), await open('redis').isPaused()]).to.deep.equal([['new'], false]);
  });

  it('keeps the jobs on Redis if nothing was imported, and changes an id that both sides have generated', async () => {
    const { id } = await open('concord').add('new', 'new');
    await connection.set(`${prefix}:a:id`, Number(id) - 1);
    await open('redis').add('old', 'old');
    await move(runExport, REPLACE);
    expect(await waitingNames('redis')).to.deep.equal(['old', 'new']);
    expect((await open('redis').getJob(`concord-${id}`))?.name).to.equal('new');
  });

  it('refuses to import into the outdated jobs of a queue that 0.5.0 had imported', async () => {
    await open('concord').add('job', {});
    await cluster.cache().set(`{${prefix}}a:meta:import:0`, ['limits']);
    await move(runExport);
    expect(await runImport({ prepare: true }).catch(String)).to.contain('still has its earlier jobs (1)');
  });

  it('undoes an import that was only prepared', async () => {
    await open('redis').add('old', {});
    await open('redis').upsertJobScheduler('s', { every: 60_000, startDate: DUE });
    await open('redis').setGlobalConcurrency(3);
    await runImport({ prepare: true });
    await open('concord').add('new', {});
    await open('concord').upsertJobScheduler('s', { every: 60_000 });
    await move(runExport);
    expect([await waitingNames('redis'), await open('redis').isPaused()]).to.deep.equal([['old', 'new'], false]);
    expect([
      (await open('redis').getJobScheduler('s'))?.next,
      await open('redis').getGlobalConcurrency(),
    ]).to.deep.equal([DUE, 3]);
  });

  it("keeps a spent rate limit, and the user's pause of an empty queue", async () => {
    await Promise.all([open('concord').rateLimit(3_600_000), open('concord', 'b').pause()]);
    await move(runExport);
    expect(await open('redis').getRateLimitTtl(1)).to.be.above(0);
    expect([await open('redis').isPaused(), await open('redis', 'b').isPaused()]).to.deep.equal([false, true]);
  });

  it("refuses a running queue, and names Redis's maxmemory in a dry run", async () => {
    await open('concord').add('large', 'x'.repeat(900_000));
    expect(await runExport().catch(String)).to.contain('a is not paused on Concord');
    const [, used] = /used_memory:(\d+)/.exec(await connection.info('memory')) ?? [];
    await connection.config('SET', 'maxmemory', Math.floor(Number(used) / 2));
    const { problems } = await runExport({ dryRun: true }).finally(() => connection.config('SET', 'maxmemory', 0));
    expect(problems[0]?.reason).to.contain('raise its maxmemory');
  });
});
