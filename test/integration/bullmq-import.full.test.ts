/** Imports BullMQ queues, and checks the outcome through BullMQ. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import * as bullmq from 'bullmq';
import { expect } from 'chai';
import type { Redis } from 'ioredis';
import { createBullMQBackend } from '../../protocol/client/adapters/bullmq.js';
import type { Cluster } from '../../protocol/client/types.js';
import { formatReport } from '../../tui/cli/import-mode.js';
import { startTestCluster, type TestCluster } from '../../tui/testing.js';
import { importQueues } from '../../tui/tools/import/import-queues.js';
import { type ImportOptions, redactRedisUrls } from '../../tui/tools/import/options.js';
import { connectRedis, parseRedisUrl } from '../../tui/tools/import/redis-connection.js';
import { projectRoot } from '../mutations/project-files.js';
import { jobHash, RedisKeys } from '../support/client/bullmq/redis-keys.js';
import { hasRedis, startRedis } from '../support/client/bullmq/servers.js';
import { itIf } from '../support/conditional-tests.js';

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
  const run = (keys: RedisKeys['values'], options: ImportOptions = {}, onProgress = (_text: string) => {}) =>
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

  it('keeps the order of the paused list of BullMQ 5, priorities and due times, and lists the changed ids', async () => {
    const report = await run({
      'a:paused': ['1', 'own', '2'],
      'a:prioritized': ['3', 1],
      'a:delayed': ['9', DUE * 4096 + 1],
      ...Object.fromEntries(['1', '2', '9', 'own'].map((id) => [`a:${id}`, jobHash()])),
      'a:3': jobHash({ priority: 500 }),
    });
    expect(formatReport(report)).to.contain('redis-<id>: 1-3, 9\nRedis and Concord agree');
    expect(await open().getRanges(['waiting', 'prioritized'], 0, -1, true)).to.deep.equal([
      'redis-2',
      'own',
      'redis-1',
      'redis-3',
    ]);
    expect(await open().getCountsPerPriority([500])).to.deep.equal({ 500: 1 });
    expect(await open().getJobState('redis-9')).to.equal('delayed');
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
    expect(await open('b').getJobState('redis-7')).to.equal('waiting-children');
    const child = await fetchJob();
    expect(child.parentKey).to.equal(`${prefix}:b:redis-7`);
    await child.moveToCompleted(1, 'token', false);
    const parent = await fetchJob('b');
    expect(await parent.getChildrenValues()).to.deep.equal({ [`${prefix}:a:gone`]: 42, [`${prefix}:a:redis-1`]: 1 });
    expect(await parent.getIgnoredChildrenFailures()).to.deep.equal({ [`${prefix}:a:bad`]: 'boom' });
    expect(await open().count()).to.equal(0);
  });

  it('names a job that is too large and its whole flow, and stays paused until a repeat copies them', async () => {
    const { problems } = await run({ ...flow(), 'a:1': childHash({}, { data: 'x'.repeat(990_000) }) });
    expect(problems.map(({ key }) => key.slice(prefix.length))).to.have.members([':a:1', ':b:7', ':a:bad']);
    expect([await open('b').count(), await open('b').isPaused()]).to.deep.equal([0, true]);
    await run(flow());
    expect([await open('b').count(), await open('b').isPaused()]).to.deep.equal([1, false]);
  });

  it('names a job that the cluster rejects, and copies its neighbours', async () => {
    const { problems } = await run({ ...ONE_JOB, 'a:wait': ['1', '2'], 'a:2': jobHash({ priority: 2 ** 22 }) });
    expect([problems.map(({ key }) => key), await open().count()]).to.deep.equal([[`${prefix}:a:2`], 1]);
  });

  it('does not copy children without the queue of their parent', async () => {
    expect((await run(flow(), { queue: ['a'] })).problems).to.have.length(2);
  });

  it('copies limits and deduplication ids', async () => {
    const meta = { paused: '1', concurrency: '3', max: '5', duration: '700' };
    await run({ ...ONE_JOB, 'a:meta': meta, 'a:de:held': '1', 'a:de:expiring': '8' });
    const queue = open();
    expect(await queue.getMeta()).to.include({ concurrency: 3, max: 5, duration: 700 });
    expect((await queue.add('job', {}, { deduplication: { id: 'held' } })).id).to.equal('redis-1');
    expect(await queue.getDeduplicationJobId('expiring')).to.equal('redis-8');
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
    const text = formatReport(await run({ 'a:repeat': ['old', DUE], 'a:wait': ['x'], 'a:x': jobHash() }));
    expect(text).to.contain('a:repeat:old: BullMQ 6 cannot').and.contain('a:x: Concord has a different job');
  });

  it('copies only new jobs after the imported ones have left the queue', async () => {
    await run(ONE_JOB);
    await open().drain();
    await run({ ...ONE_JOB, 'a:wait': ['2', '1'], 'a:2': jobHash() });
    expect(await open().getRanges(['waiting'], 0, -1)).to.deep.equal(['redis-2']);
  });

  it('names a job that is added during the import', async () => {
    const waiting = ['1'];
    const report = await run({ ...ONE_JOB, 'a:wait': waiting }, {}, () => void waiting.unshift('2'));
    expect(formatReport(report)).to.contain('a:2: it was added during the import');
  });

  it('refuses a queue that is running or missing, or was resumed during an unfinished import', async () => {
    expect(await run({ 'a:meta': {} }).catch(String)).to.contain('a is not paused');
    expect(await run({ 'a:active': ['1'] }).catch(String)).to.contain('a has active jobs');
    expect(await run({ 'a:events': [] }, { prefix: 'bull' }).catch(String)).to.contain(`other prefixes: ${prefix}`);
    await interrupt(ONE_JOB, 'copying');
    await open().resume();
    expect(await run(ONE_JOB).catch(String)).to.contain('was resumed');
  });

  it('does not connect to Concord in a dry run, which shows the queues of another database', async () => {
    const redis = Object.assign(new RedisKeys('bull', ONE_JOB), { db: 2 });
    const report = await importQueues(
      redis,
      () => expect.fail(),
      { dryRun: true },
      () => {},
    );
    expect(formatReport(report)).to.contain('a -> {bull@2}a: waiting 1');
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

  itIf(hasRedis(), 'copies what BullMQ has written to a real Redis, through the CLI', async () => {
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
