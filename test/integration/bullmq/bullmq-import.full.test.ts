/** Imports BullMQ queues, and checks the outcome through BullMQ. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import * as bullmq from 'bullmq';
import { expect } from 'chai';
import type { Redis } from 'ioredis';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import type { Cluster } from '../../../protocol/client/types.js';
import { formatReport } from '../../../tui/bullmq-move/format-report.js';
import { importQueues } from '../../../tui/bullmq-move/import-queues.js';
import { type CopyOptions, redactRedisUrls } from '../../../tui/bullmq-move/options.js';
import { connectRedis, parseRedisUrl } from '../../../tui/bullmq-move/redis-connection.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { projectRoot } from '../../mutations/project-files.js';
import { jobHash, RedisKeys } from '../../support/client/bullmq/redis-keys.js';
import { hasRedis, startRedis } from '../../support/client/bullmq/servers.js';
import { itIf } from '../../support/conditional-tests.js';

const DUE = Date.now() + 3_600_000;
const SCHEDULER = {
  'a:repeat': ['s', DUE],
  'a:repeat:s': { name: 'tick', every: '60000', ic: '4', limit: '9' },
  'a:delayed': [`repeat:s:${DUE}`, DUE * 4096],
  [`a:repeat:s:${DUE}`]: jobHash({ rjk: 's', opts: { repeat: { every: 60_000, count: 4, limit: 9 } } }),
};
const ONE_JOB = { 'a:wait': ['1'], 'a:1': jobHash() };

describe('concord import bullmq', function () {
  this.timeout(120_000);
  let nodes: TestCluster;
  let cluster: Cluster;
  let prefix = 'p';
  const opened: { close(): Promise<void> }[] = [];

  before(async () => {
    nodes = await startTestCluster({ nodes: 1 });
    cluster = await nodes.connect({ timeout_ms: 30_000, ttl_ms: 60_000 });
  });
  afterEach(async () => {
    prefix += 'p';
    await Promise.all(opened.splice(0).map((object) => object.close()));
  });
  after(() => nodes?.close());

  function track<T extends (typeof opened)[number]>(object: T): T {
    opened.push(object);
    return object;
  }
  const open = (name = 'a') => track(new bullmq.Queue(name, { prefix, connection: {} }, createBullMQBackend(cluster)));
  const fetchJob = (name = 'a') =>
    track(new bullmq.Worker(name, null, { prefix, connection: {} }, createBullMQBackend(cluster))).getNextJob('token', {
      block: false,
    }) as Promise<bullmq.Job>;
  const run = (keys: RedisKeys['values'], options: CopyOptions = {}, onProgress = (_text: string) => {}) =>
    importQueues(new RedisKeys(prefix, keys), async () => cluster, { prefix, ...options }, onProgress);
  const interrupt = async (keys: RedisKeys['values'], step: string) =>
    expect(await run(keys, {}, (text) => text.startsWith(step) && expect.fail('interrupted')).catch(String)).to.contain(
      'interrupted',
    );
  const childHash = (flags = {}, fields = {}) =>
    jobHash({ parentKey: `${prefix}:b:7`, parent: { id: '7', queueKey: `${prefix}:b`, ...flags }, ...fields });
  const flow = () => ({
    'b:meta': { paused: '1' },
    'b:waiting-children': ['7', 1],
    'b:7': jobHash(),
    'b:7:processed': { [`${prefix}:a:gone`]: '42' },
    'b:7:failed': { [`${prefix}:a:bad`]: 'boom' },
    'b:7:dependencies': [`${prefix}:a:1`],
    'a:wait': ['1'],
    'a:1': childHash(),
    'a:failed': ['bad', 1],
    'a:bad': childHash({ idof: true }, { failedReason: 'boom' }),
  });

  it('keeps the order of the paused list of BullMQ 5, priorities, due times and ids', async () => {
    const report = await run({
      'a:paused': ['1', 'own', '2'],
      'a:prioritized': ['3', 1],
      'a:delayed': ['9', DUE * 4096 + 1],
      ...Object.fromEntries(['1', '2', '9', 'own'].map((id) => [`a:${id}`, jobHash()])),
      'a:3': jobHash({ priority: 500 }),
    });
    expect(formatReport('import', report)).to.contain('Redis and Concord agree').and.not.contain('redis-');
    expect(await open().getRanges(['waiting', 'prioritized'], 0, -1, true)).to.deep.equal(['2', 'own', '1', '3']);
    expect(await open().getCountsPerPriority([500])).to.deep.equal({ 500: 1 });
    expect(await open().getJobState('9')).to.equal('delayed');
  });

  it('keeps the history of a failed job', async () => {
    const history = {
      failedReason: 'boom',
      stacktrace: ['at x'],
      progress: { step: 2 },
      processedOn: 2000,
      finishedOn: 3000,
    };
    await run({ 'a:failed': ['x', 1], 'a:x': jobHash({ ...history, atm: 2, ats: 3, stc: 1 }), 'a:x:logs': ['line'] });
    const job = await open().getJob('x');
    expect(job).to.deep.include({ ...history, attemptsMade: 2, attemptsStarted: 3, stalledCounter: 1 });
    expect((await open().getJobLogs('x')).logs).to.deep.equal(['line']);
    await job?.retry();
    expect(await fetchJob()).to.include({ id: 'x', attemptsMade: 2 });
  });

  it('releases a parent with the results of its finished children, after two interruptions', async () => {
    await interrupt(flow(), 'copying a');
    await interrupt(flow(), 'comparing b');
    expect((await run(flow())).problems).to.deep.equal([]);
    expect(await open('b').getJobState('7')).to.equal('waiting-children');
    const child = await fetchJob();
    expect(child.parentKey).to.equal(`${prefix}:b:7`);
    await child.moveToCompleted(1, 'token', false);
    const parent = await fetchJob('b');
    expect(await parent.getChildrenValues()).to.deep.equal({ [`${prefix}:a:gone`]: 42, [`${prefix}:a:1`]: 1 });
    expect(await parent.getIgnoredChildrenFailures()).to.deep.equal({ [`${prefix}:a:bad`]: 'boom' });
    expect(await open().count()).to.equal(0);
  });

  it('names a job that is too large and its whole flow, and stays paused until a repeat copies them', async () => {
    const { problems } = await run({ ...flow(), 'a:1': childHash({}, { data: 'x'.repeat((16 << 20) + 1) }) });
    expect(problems.map(({ key }) => key.slice(prefix.length))).to.have.members([':a:1', ':b:7', ':a:bad']);
    expect([await open('b').count(), await open('b').isPaused()]).to.deep.equal([0, true]);
    await run(flow());
    expect([await open('b').count(), await open('b').isPaused()]).to.deep.equal([1, false]);
  });

  it('names a job that the cluster rejects, and copies its neighbours', async () => {
    const { problems } = await run({ ...ONE_JOB, 'a:wait': ['1', '2'], 'a:2': jobHash(), 'a:de:': '2' });
    expect([problems.map(({ key }) => key), await open().count()]).to.deep.equal([[`${prefix}:a:2`], 1]);
  });

  it('does not copy children without the queue of their parent', async () => {
    expect((await run(flow(), { queue: ['a'] })).problems).to.have.length(2);
  });

  it('accepts a flow with an active child in a dry run on a running queue', async () => {
    const keys = { ...flow(), 'a:meta': {}, 'a:wait': [], 'a:active': ['1'], 'a:1:lock': 'token' };
    expect((await run(keys, { dryRun: true })).problems).to.deep.equal([]);
  });

  it('copies limits and deduplication ids', async () => {
    const meta = { paused: '1', concurrency: '3', max: '5', duration: '700' };
    await run({ ...ONE_JOB, 'a:meta': meta, 'a:de:held': '1', 'a:de:expiring': '8' });
    const queue = open();
    expect(await queue.getMeta()).to.include({ concurrency: 3, max: 5, duration: 700 });
    expect((await queue.add('job', {}, { deduplication: { id: 'held' } })).id).to.equal('1');
    expect(await queue.getDeduplicationJobId('expiring')).to.equal('8');
  });

  it('continues a scheduler at its iteration count', async () => {
    await interrupt(SCHEDULER, 'copying');
    expect((await run(SCHEDULER)).notes).to.deep.equal([]);
    await open().promoteJobs();
    await fetchJob();
    expect(await open().getJobScheduler('s')).to.include({ iterationCount: 5, limit: 9, next: DUE + 60_000 });
  });

  it('keeps the scheduler and the pause that the Concord queue already has', async () => {
    await open().upsertJobScheduler('s', { every: 5000 });
    await open().pause();
    expect((await run(SCHEDULER)).problems).to.deep.equal([]);
    expect([await open().count(), await open().isPaused()]).to.deep.equal([1, true]);
  });

  it('names a repeatable job of BullMQ 5, and a custom id that Concord already has', async () => {
    await open().add('other', {}, { jobId: 'x' });
    const text = formatReport('import', await run({ 'a:repeat': ['old', DUE], 'a:wait': ['x'], 'a:x': jobHash() }));
    expect(text).to.contain('a:repeat:old: BullMQ 6 cannot').and.contain('a:x: this job on Concord is a duplicate');
  });

  it('copies only new jobs after the imported ones have left the queue', async () => {
    await run(ONE_JOB);
    await open().drain();
    await run({ ...ONE_JOB, 'a:wait': ['2', '1'], 'a:2': jobHash() });
    expect(await open().getRanges(['waiting'], 0, -1)).to.deep.equal(['2']);
  });

  it('names a job that is added during the import', async () => {
    const waiting = ['1'];
    const report = await run({ ...ONE_JOB, 'a:wait': waiting }, {}, () => void waiting.unshift('2'));
    expect(formatReport('import', report)).to.contain('a:2: it was added during the import');
  });

  it('refuses a queue that is running or missing, or was resumed during an unfinished import', async () => {
    expect(await run({ 'a:meta': {} }).catch(String)).to.contain('a is not paused');
    expect(await run({ 'a:active': ['1'], 'a:1:lock': 'token' }).catch(String)).to.contain('a has active jobs');
    expect(await run({ 'a:events': [] }, { prefix: 'bull' }).catch(String)).to.contain(`other prefixes: ${prefix}`);
    await interrupt(ONE_JOB, 'copying');
    await open().resume();
    expect(await run(ONE_JOB).catch(String)).to.contain('was resumed');
  });

  it('needs no cluster in a dry run, which shows the queues of another database', async () => {
    const redis = Object.assign(new RedisKeys('bull', ONE_JOB), { db: 2 });
    const report = await importQueues(redis, undefined, { dryRun: true }, () => {});
    expect(formatReport('import', report)).to.contain('a -> {bull@2}a: waiting 1');
  });

  it('never issues an id of Redis, also not that of a removed job', async () => {
    await run({ ...ONE_JOB, 'a:id': '51' });
    expect(Number((await open().add('job', {})).id)).to.be.above(51);
    expect([(await open().getJob('1'))?.timestamp, await open().getJob('51')]).to.deep.equal([1000, undefined]);
    await open().remove('1');
    expect(await open().count()).to.equal(1);
  });

  it('reserves the ids before it copies the jobs', async () => {
    await interrupt({ ...ONE_JOB, 'a:id': '51' }, 'copying');
    expect(Number((await open().add('job', {})).id)).to.be.above(51);
    expect((await run(ONE_JOB)).queues[0]?.changed_ids).to.deep.equal({});
  });

  it('changes an id that Concord issues while the import reads the jobs', async () => {
    const redis = new RedisKeys(prefix, ONE_JOB);
    const call = redis.call.bind(redis);
    let adding: Promise<unknown> | undefined;
    redis.call = async (command, key) => {
      if (key === `${prefix}:a:1`)
        adding ??= open()
          .add('new', {})
          .then((job) => job.remove());
      await adding;
      return await call(command, key);
    };
    const report = await importQueues(
      redis,
      async () => cluster,
      { prefix },
      () => {},
    );
    expect(report.queues[0]?.changed_ids).to.deep.equal({ 1: 'redis-1' });
  });

  it('does not copy a job again that a killed import of 0.5.0 has renamed', async () => {
    await open().add('job', {}, { jobId: 'redis-1', timestamp: 1000 });
    await open().pause();
    await cluster.cache().set(`{${prefix}}a:meta:import`, { wasPaused: false, isCopying: true });
    expect((await run({ ...ONE_JOB, 'a:id': '1' })).problems).to.deep.equal([]);
    expect([await open().count(), await open().isPaused()]).to.deep.equal([1, false]);
  });

  it('neither pauses a queue nor reserves an id if --prepare is a dry run', async () => {
    const report = await run({ ...ONE_JOB, 'a:id': '1', 'a:meta': {} }, { prepare: true, dryRun: true });
    expect(report).to.include({ dry_run: true, prepared: false });
    expect([await open().isPaused(), (await open().add('new', {})).id]).to.deep.equal([false, '1']);
  });

  it('keeps the ids of the jobs that both sides add after --prepare, and only a pause from before it', async () => {
    const keys = { ...ONE_JOB, 'a:id': '1', 'a:meta': {}, 'b:meta': { paused: '1' } };
    for (const _ of ['first', 'repeated'])
      expect((await run(keys, { prepare: true })).paused).to.deep.equal([`{${prefix}}b`]);
    const { id } = await open().add('new', {});
    const report = await run({ ...keys, 'a:id': '2', 'a:wait': ['2', '1'], 'a:2': jobHash() });
    expect(report).to.deep.include({ problems: [], notes: [], paused: [`{${prefix}}b`] });
    expect(await open().getRanges(['waiting'], 0, -1)).to.have.members([id, '1', '2']);
    expect([await open().isPaused(), await open('b').isPaused()]).to.deep.equal([false, true]);
  });

  it('changes only the ids that Concord has issued before any reservation, also in flows', async () => {
    const id = (await open().add('new', {})).id as string;
    const next = String(Number(id) + 1);
    const keys = {
      ...flow(),
      'a:id': next,
      'a:wait': [next, id],
      'a:de:expiring': id,
      'b:7:dependencies': [`${prefix}:a:${id}`],
      [`a:${id}`]: childHash(),
      [`a:${next}`]: jobHash(),
    };
    await interrupt(keys, 'comparing a');
    const report = await run(keys);
    expect([report.problems, report.queues[0]?.changed_ids]).to.deep.equal([[], { [id]: `redis-${id}` }]);
    expect(await open().getRanges(['waiting'], 0, -1)).to.have.members([id, `redis-${id}`, next]);
    expect(await open().getDeduplicationJobId('expiring')).to.equal(`redis-${id}`);
    const dependencies = await (await open('b').getJob('7'))?.getDependencies();
    expect(dependencies?.unprocessed).to.deep.equal([`${prefix}:a:redis-${id}`]);
  });

  it('keeps a completed job with its result and age, and can retry it', async () => {
    const history = { returnvalue: { n: 1 }, processedOn: 2000, finishedOn: 3000 };
    const done = jobHash({ ...history, atm: 2, ats: 2, priority: 50, opts: { priority: 50 } });
    await run({ 'a:completed': ['4', 1, '5', 2], 'a:4': done, 'a:5': done, 'a:failed': ['6', 1], 'a:6': done });
    const job = await open().getJob('4');
    expect(job).to.deep.include({ ...history, attemptsMade: 2, attemptsStarted: 2 });
    await job?.retry('completed');
    expect(await open().getCountsPerPriority([50])).to.deep.equal({ 50: 1 });
    expect(await open().clean(3_600_000, 0, 'completed')).to.deep.equal(['5']);
    expect(await open().clean(3_600_000, 0, 'failed')).to.deep.equal(['6']);
  });

  it('names what it leaves behind, and still succeeds', async () => {
    const report = await run({
      ...ONE_JOB,
      'a:1:logs': Array.from({ length: 1001 }, String),
      'a:completed': ['2', 1],
      'a:2': jobHash({ returnvalue: 'x'.repeat((16 << 20) + 1) }),
      'a:metrics:completed': {},
    });
    const keys = report.left_behind.map(({ key }) => key.slice(prefix.length + 3));
    expect([keys, report.problems, report.paused]).to.deep.equal([['1', '2', 'events', 'metrics'], [], []]);
  });

  it('keeps a spent rate limit', async () => {
    await run({ ...ONE_JOB, 'a:meta': { paused: '1', max: '5', duration: '3600000' }, 'a:limiter': '5' });
    expect([await fetchJob(), (await open().getRateLimitTtl()) > 0]).to.deep.equal([undefined, true]);
  });

  it('continues a scheduler at its next run if the application has upserted it on Concord', async () => {
    const keys = { ...SCHEDULER, 'a:meta': { paused: '1' } };
    await run(keys, { prepare: true });
    for (const _ of ['one process', 'another']) await open().upsertJobScheduler('s', { every: 60_000, limit: 9 });
    await interrupt(keys, 'copying');
    expect(await run(keys)).to.deep.include({ problems: [], notes: [] });
    expect((await open().getJobs()).map(({ id }) => id)).to.deep.equal([`repeat:s:${DUE}`]);
    expect(await open().getJobScheduler('s')).to.include({ iterationCount: 4, next: DUE });
  });

  it("names the target's limit in a dry run, and copies nothing beyond it", async () => {
    await cluster.queue(`{${prefix}}a`).settings({ max_messages: 1 });
    const keys = { ...ONE_JOB, 'a:wait': ['2', '1'], 'a:2': jobHash() };
    expect((await run(keys, { dryRun: true })).problems[0]?.reason).to.contain(
      '2 unfinished jobs in the queue (maximum: 1)',
    );
    expect(await run(keys).catch(String)).to.contain('nothing was copied');
    expect([await open().count(), await open().isPaused()]).to.deep.equal([0, false]);
  });

  it('parses a URL, and keeps its password out of errors', () => {
    expect(parseRedisUrl('rediss://ada:a%40b@[::1]:7/2', 'other')).to.deep.equal({
      host: '::1',
      port: 7,
      db: 2,
      username: 'ada',
      password: 'a@b',
      tls: {},
    });
    expect(parseRedisUrl('redis://host', 'secret')).to.include({ password: 'secret', port: 6379, db: 0 });
    expect(() => parseRedisUrl('redis://:secret/@host')).to.throw(/^(?!.*secret)/);
    expect(redactRedisUrls("'redis://:se@cret@host'")).to.equal("'redis://host'");
  });

  it('fails before connecting if bullmq is missing', async () => {
    expect(await connectRedis(`redis://${nodes.addresses[0]}`, '/').catch(String)).to.contain(
      'cannot find the package bullmq',
    );
  });

  itIf({ 'redis-server': hasRedis() }, 'copies what BullMQ has written to a real Redis, through the CLI', async () => {
    await using server = await startRedis();
    const connection = server.backendFor(bullmq).connection as Redis;
    const source = new bullmq.Queue('a', { prefix, connection }, bullmq.createRedisBackend);
    await source.add('job', { n: 1 }, { jobId: 'x', priority: 20, keepLogs: 2, deduplication: { id: 'd' } });
    await source.upsertJobScheduler('s', { every: 60_000, startDate: DUE }, { data: 1, opts: { keepLogs: 2 } });
    await source.pause();
    const url = `redis://${connection.options.host}:${connection.options.port}`;
    const args = ['import', 'bullmq', url, '--prefix', prefix, '--connect', nodes.addresses.join()];
    await promisify(execFile)(process.execPath, [join(projectRoot(), 'dist/tui/main.js'), ...args]);
    const read = async (queue: typeof source | ReturnType<typeof open>) =>
      JSON.parse(
        JSON.stringify([await queue.getJobs(), await queue.getJobSchedulers(), await queue.getDeduplicationJobId('d')]),
      );
    expect(await read(open())).to.deep.equal(await read(source));
    await source.close();
  });
});
