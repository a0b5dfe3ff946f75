/** Tests the adapter for native queues through Bull Board's HTTP API, with a real node. */
import type { AppJob, FlowNode } from '@bull-board/api/typings/app';
import { expect } from 'chai';
import { type BoardAdapterOptions, ConcordBoardAdapter } from '../../../protocol/client/adapters/bull-board.js';
import { type Cluster, ConcordError, type Message, type Queue } from '../../../protocol/client/index.js';
import { startTestCluster, type TestCluster } from '../../../tui/testing.js';
import { type BoardServer, startBoardServer } from '../../support/client/board-server.js';
import { stub } from '../../support/stub.js';

const HOUR_MS = 3_600_000;
const range = (length: number) => Array.from({ length }, (_, i) => i);
const take = async (queue: Queue) => (await queue.consume({ visibility_ms: HOUR_MS }))[0] as Message;

describe('Bull Board with native queues', () => {
  let nodes: TestCluster;
  let cluster: Cluster;
  let board: BoardServer;

  before(async () => {
    nodes = await startTestCluster({ nodes: 1 });
    cluster = await nodes.connect({ timeout_ms: 30_000 });
  });
  after(() => nodes?.close());
  beforeEach(async () => {
    board = await startBoardServer();
  });
  afterEach(() => board[Symbol.asyncDispose]());

  function show(name: string, options?: BoardAdapterOptions): Queue {
    board.add(new ConcordBoardAdapter(cluster, name, options));
    return cluster.queue(name);
  }

  /** Gives a new queue one job in each state. Each body is the status under which Bull Board must list the job. */
  async function showAllStates(name: string, options?: BoardAdapterOptions) {
    const queue = show(name, options);
    await queue.settings({ keep_completed: 10 });
    const add = async (status: string, jobOptions = {}) => (await queue.produce(status, jobOptions)).id;
    const ids = {
      completed: await add('completed'),
      failed: await add('failed'),
      active: await add('active'),
      waiting: await add('waiting', { group: 'g' }),
      'waiting-children': await add('waiting-children', { group: 'g' }),
      delayed: await add('delayed', { delay_ms: HOUR_MS }),
    };
    await (await take(queue)).ack();
    await (await take(queue)).reject('no such user');
    await take(queue);
    return { queue, ids };
  }

  async function listStatuses(name: string): Promise<string[]> {
    return (await board.page(name)).jobs.map(({ data }) => data).sort();
  }

  async function expectError(method: string, path: string, body: object | undefined, reason: string): Promise<void> {
    const { status, text } = await board.send(method, path, body);
    expect(status, text).to.be.at.least(400);
    expect(text).to.contain(reason);
  }

  it('counts and lists each job under the status of its state', async () => {
    const { ids } = await showAllStates('states');
    for (const [status, id] of Object.entries(ids)) {
      const { counts, jobs } = await board.page('states', status);
      expect(counts).to.include({ [status]: 1 });
      expect(jobs.map((job) => [job.id, job.data])).to.deep.equal([[String(id), status]]);
      expect((await board.job('states', id)).status).to.equal(status);
    }
    expect(await listStatuses('states')).to.deep.equal(Object.keys(ids).sort());
  });

  it('reads only the jobs of the requested page, also if the queue retains no completed jobs', async () => {
    const queue = cluster.queue('pages');
    await queue.produceMany(range(995));
    let reads = 0;
    const counting = stub<Queue>({
      ...queue,
      get: (job) => {
        reads++;
        return queue.get(job);
      },
    });
    board.add(new ConcordBoardAdapter(stub<Cluster>({ queue: () => counting as never }), 'pages'));
    const bodies = async (status: string, page: number) =>
      (await board.page('pages', status, page)).jobs.map(({ data }) => data);
    expect(await bodies('latest', 1)).to.deep.equal(range(10));
    expect(await bodies('waiting', 2)).to.deep.equal(range(20).slice(10));
    expect(await bodies('waiting', 100)).to.deep.equal(range(995).slice(990));
    expect(await bodies('waiting', 101)).to.deep.equal([]);
    expect(reads).to.equal(25);
  });

  it('shows the name, key, data, result, progress, times and log of a completed job', async () => {
    const queue = show('details');
    await queue.settings({ keep_ms: HOUR_MS });
    const { id } = await queue.produce({ to: 'ada' }, { jobName: 'welcome', jobKey: 'user-7', priority: 9 });
    const worker = queue.work(async (_, task) => {
      await task.log('rendered');
      await task.progress(40);
      return { sent: true };
    });
    await queue.awaitResult(id);
    await worker.close();
    const stored = await queue.get(id);
    const { job } = await board.job('details', id);
    expect(job).to.deep.include({
      name: 'welcome',
      data: { to: 'ada' },
      returnValue: { sent: true },
      progress: 40,
      attempts: 1,
      isFailed: false,
      timestamp: stored?.created_at?.getTime(),
      processedOn: stored?.started_at?.getTime(),
      finishedOn: stored?.finished_at?.getTime(),
    });
    expect(job.opts).to.include({ jobId: 'user-7', priority: 9 });
    expect(await board.call('GET', `/details/${id}/logs`)).to.deep.equal(['rendered']);
  });

  it('lists a failed job with its stack trace, or with its reason if it has no stack trace', async () => {
    const queue = show('errors');
    await queue.produceMany([1, 2], { max_deliver: 1 });
    await (await take(queue)).nack({ error: new Error('mailbox full') });
    await (await take(queue)).reject('no such user');
    const [thrown, rejected] = (await board.page('errors', 'failed')).jobs;
    expect(thrown?.failedReason).to.equal('mailbox full');
    expect(thrown?.stacktrace.join()).to.contain('bull-board.full.test');
    expect(rejected?.stacktrace).to.deep.equal(['no such user']);
  });

  it('responds with 404 and an empty log for an unknown or malformed job id', async () => {
    await show('missing').produce(1);
    for (const id of ['99', '0', '-1', '1e0', 'abc', '9'.repeat(30)]) {
      expect((await board.send('GET', `/missing/${id}`)).status, id).to.equal(404);
      expect(await board.call('GET', `/missing/${id}/logs`)).to.deep.equal([]);
    }
  });

  it('describes values that JSON cannot represent, and refuses to edit a body that has one', async () => {
    const queue = show('values');
    await queue.produce({ bytes: Buffer.from([1, 2]), list: [new Date(0), Number.NaN] });
    // As a client in another language writes them: 2^64 - 1, the map { 1: 2^64 - 1 }, and a string that is not UTF-8.
    for (const hex of ['cfffffffffffffffff', '8101cfffffffffffffffff', 'a1ff'])
      await cluster.command('queue.enqueue', [Buffer.from(hex, 'hex')], { queue: 'values' });
    const { jobs } = await board.page('values');
    expect(jobs.map(({ data }) => data)).to.deep.equal([
      { bytes: '<Buffer 01 02>', list: ['1970-01-01T00:00:00.000Z', 'NaN'] },
      '18446744073709551615n',
      { Map: [[1, '18446744073709551615n']] },
      '<Buffer a1 ff>',
    ]);
    for (const { id } of jobs)
      await expectError('PATCH', `/values/${id}/update-data`, { jobData: {} }, 'use queue.update()');
  });

  it('updates the data of a job', async () => {
    const queue = show('update');
    const { id } = await queue.produce({ to: ['ada'], copy: null });
    await board.call('PATCH', `/update/${id}/update-data`, { jobData: { to: 'bob' } });
    expect((await queue.get(id))?.body).to.deep.equal({ to: 'bob' });
  });

  it('adds a job with its name and options', async () => {
    const queue = show('add');
    const options = { jobId: 'k', delay: HOUR_MS, attempts: 2, priority: 7 };
    const { job } = await board.call<{ job: AppJob }>('POST', '/add/add', { name: 'send', data: { a: 1 }, options });
    const expected = { name: 'send', key: 'k', body: { a: 1 }, state: 'delayed', priority: 7 };
    expect(await queue.get(Number(job.id))).to.deep.include(expected);
    expect(job.opts.delay).to.equal(job.delay);
    await queue.promote(Number(job.id));
    expect((await take(queue)).max_deliver).to.equal(2);
    await board.call('POST', '/add/add', { name: '__default__', data: 2, options: {} });
    expect(await take(queue)).to.include({ name: null, body: 2 });
    await board.call('POST', '/add/add', { name: 'a', data: 3, options: { jobId: null } });
    expect(await take(queue)).to.include({ body: 3 });
  });

  it('adds no job if an option is unsupported or invalid, or the job id is taken', async () => {
    const queue = show('no-add');
    await queue.produce(1, { jobKey: 'k' });
    const refusals = { lifo: { lifo: true }, priority: { priority: 100 }, 'no job was added': { jobId: 'k' } };
    for (const [reason, options] of Object.entries(refusals))
      await expectError('POST', '/no-add/add', { name: 'a', data: 2, options }, reason);
    expect(await queue.size()).to.equal(1);
  });

  it('retries one failed or completed job', async () => {
    const { queue, ids } = await showAllStates('retry');
    for (const id of [ids.failed, ids.completed]) {
      await board.call('PUT', `/retry/${id}/retry`);
      expect((await queue.get(id))?.state).to.equal('ready');
    }
  });

  it('retries all failed and all completed jobs, over several pages', async () => {
    const queue = show('retry-all');
    await queue.settings({ keep_completed: 1000 });
    await queue.produceMany(range(300));
    await Promise.all((await queue.consume({ n: 300 })).map((job, i) => (i < 140 ? job.reject('no') : job.ack())));
    await board.call('PUT', '/retry-all/retry/failed');
    expect(await queue.counts()).to.include({ ready: 140, dead: 0, completed: 160 });
    await board.call('PUT', '/retry-all/retry/completed');
    expect(await queue.counts()).to.include({ ready: 300, completed: 0 });
  });

  for (const status of ['failed', 'completed'])
    it(`retries each ${status} job once if the retried jobs have ${status} again before the next page`, async () => {
      const name = `${status}-again`;
      const queue = cluster.queue(name);
      const finishReady = async () =>
        Promise.all(
          (await queue.consume({ n: 300 })).map((job) => (status === 'failed' ? job.reject('no') : job.ack())),
        );
      const adapter = new ConcordBoardAdapter(cluster, name);
      const getJobs = adapter.getJobs.bind(adapter);
      adapter.getJobs = (...page) => finishReady().then(() => getJobs(...page));
      board.add(adapter);
      await queue.settings({ keep_completed: 1000 });
      await queue.produceMany(range(210));
      await finishReady();
      const { text } = await board.send('PUT', `/${name}/retry/${status}`, undefined);
      expect(JSON.parse(text)).to.eql({ retried: 210, skipped: 0 });
    });

  it('retries the jobs behind a page of parents whose children were removed', async () => {
    const queue = show('{parents}');
    await Promise.all(
      range(101).map((body) =>
        cluster.flow({ queue: '{parents}', body, children: [{ queue: '{parents}children', body, onDead: 'fail' }] }),
      ),
    );
    await Promise.all((await cluster.queue('{parents}children').consume({ n: 101 })).map((job) => job.reject('no')));
    await cluster.queue('{parents}children').purge({ state: 'dead' });
    await queue.produce('last');
    await (await take(queue)).reject('no');
    await board.call('PUT', '/{parents}/retry/failed');
    expect(await queue.counts()).to.include({ ready: 1, dead: 101 });
  });

  it('returns all jobs without a range, which is how Bull Board 9.0 retries all jobs', async () => {
    await cluster.queue('no-range').produceMany(range(300));
    expect(await new ConcordBoardAdapter(cluster, 'no-range').getJobs(['waiting'])).to.have.lengthOf(300);
  });

  it('reschedules and promotes a delayed job, and refuses to promote a ready one', async () => {
    const queue = show('promote');
    const { id } = await queue.produce(1, { delay_ms: HOUR_MS });
    const runAt = Date.now() + 100 * HOUR_MS;
    await board.call('PATCH', `/promote/${id}/delay`, { runAt });
    const { job } = await board.job('promote', id);
    expect(job.timestamp + (job.delay ?? 0)).to.be.closeTo(runAt, HOUR_MS);
    expect(job.opts, 'the options that a duplicate would get').to.deep.equal({ priority: 4 });
    await board.call('PUT', `/promote/${id}/promote`);
    expect(await queue.size()).to.equal(1);
    await expectError('PUT', `/promote/${id}/promote`, undefined, 'cannot promote');
  });

  it('promotes all delayed jobs once, and reports a job that its paused message group holds back', async () => {
    const queue = show('promote-all');
    await queue.produce('held', { group: 'g' });
    await (await take(queue)).throttle({ pause_ms: HOUR_MS, scope: 'group' });
    await queue.produce('recurring', { every_ms: HOUR_MS, delay_ms: HOUR_MS });
    await queue.produceMany(range(250), { delay_ms: HOUR_MS });
    await expectError('PUT', '/promote-all/promote', undefined, 'message group g is paused');
    expect(await queue.counts()).to.include({ ready: 251, delayed: 2 });
  });

  it('removes a job in any state', async () => {
    const { ids } = await showAllStates('remove');
    for (const id of Object.values(ids)) await board.call('PUT', `/remove/${id}/clean`);
    expect(await listStatuses('remove')).to.deep.equal([]);
  });

  it('cleans only the jobs with the given status, and nothing for an unknown status', async () => {
    const { ids } = await showAllStates('clean');
    await expectError('PUT', '/clean/clean/paused', undefined, 'cannot clean the status');
    const left = new Set(Object.keys(ids).sort());
    for (const status of ['failed', 'completed', 'delayed']) {
      await board.call('PUT', `/clean/clean/${status}`);
      left.delete(status);
      expect(await listStatuses('clean')).to.deep.equal([...left]);
    }
  });

  it('empties a queue of its ready and blocked jobs', async () => {
    await showAllStates('empty');
    await board.call('PUT', '/empty/empty');
    expect(await listStatuses('empty')).to.deep.equal(['active', 'completed', 'delayed', 'failed']);
  });

  it('obliterates a queue with a job in flight only with force', async () => {
    const { queue } = await showAllStates('obliterate');
    await queue.pause();
    expect((await board.send('PUT', '/obliterate/obliterate', {})).status).to.equal(409);
    expect(await listStatuses('obliterate')).to.have.lengthOf(6);
    await board.call('PUT', '/obliterate/obliterate', { force: true });
    expect(await listStatuses('obliterate')).to.deep.equal([]);
  });

  it('pauses and resumes a queue, and shows a timed pause', async () => {
    const queue = show('pausing');
    await board.call('PUT', '/pausing/pause');
    expect([(await queue.settings()).paused, (await board.page('pausing')).isPaused]).to.deep.equal([true, true]);
    await board.call('PUT', '/pausing/resume');
    expect((await board.page('pausing')).isPaused).to.equal(false);
    await queue.pause({ for_ms: HOUR_MS });
    expect((await board.page('pausing')).isPaused).to.equal(true);
  });

  it('sets and removes the concurrency limit', async () => {
    show('limit');
    for (const concurrency of [3, 0]) {
      await board.call('PUT', '/limit/concurrency', { concurrency });
      expect((await board.page('limit')).globalConcurrency).to.equal(concurrency || null);
    }
  });

  it('returns an error for each action that it cannot perform', async () => {
    const { id } = await show('unsupported').produce(1);
    await expectError('PUT', '/unsupported/job-schedulers/nightly/remove', undefined, 'use queue.unschedule()');
    await expectError('PUT', '/unsupported/rate-limit/release', undefined, 'use queue.settings');
    await expectError('PUT', '/unsupported/rate-limit', { max: 1, duration: 1000 }, 'NOT_SUPPORTED');
    await expectError('PATCH', `/unsupported/${id}/priority`, { priority: 1 }, 'NOT_SUPPORTED');
    await expectError('PUT', `/unsupported/${id}/remove-unprocessed-children`, undefined, 'NOT_SUPPORTED');
  });

  it('changes nothing in read-only mode', async () => {
    const { queue, ids } = await showAllStates('frozen', { readOnlyMode: true });
    for (const path of ['empty', 'pause', 'clean/failed', `${ids.failed}/retry`, `${ids.waiting}/clean`])
      expect((await board.send('PUT', `/frozen/${path}`)).status, path).to.equal(405);
    await board.call('PUT', '/pause');
    expect((await queue.settings()).paused).to.equal(false);
    expect(await listStatuses('frozen')).to.have.lengthOf(6);
  });

  it('rejects invalid constructor arguments, including a mistyped read-only option', () => {
    for (const [args, message] of [
      [[cluster.queue('a')], 'takes the result of `await connect()` and a queue name'],
      [[cluster], 'takes the result of `await connect()` and a queue name'],
      [[cluster, 'a', true], 'options must be an object'],
      [[cluster, 'a', { readOnly: true }], 'use readOnlyMode'],
      [[cluster, 'a', { writable: false }], 'has no option "writable"'],
      [[cluster, 'a', { readOnlyMode: 'true' }], '`readOnlyMode` must be a boolean'],
    ] as const)
      expect(() => Reflect.construct(ConcordBoardAdapter, args)).to.throw(ConcordError, message);
  });

  describe('flows', () => {
    const outline = (node: FlowNode | null): unknown[] =>
      node ? [`${node.queueName} ${node.name} ${node.state}`, ...node.children.map(outline)] : [];

    async function showFlow(tag: string, prefix = '') {
      const [parents, children] = [show(`ship{${tag}}`, { prefix }), show(`pack{${tag}}`, { prefix })];
      const child = (jobName: string) => ({ queue: `pack{${tag}}`, body: 0, jobName });
      const flow = await cluster.flow({
        ...{ queue: `ship{${tag}}`, body: 0, jobName: 'order' },
        children: [child('lamp'), { ...child('box'), children: [child('tape')] }],
      });
      return { parents, children, rootId: flow.id, leafId: flow.children[1]?.children[0]?.id };
    }

    it('shows the whole flow from its root and from a leaf, with a completed child that is not retained', async () => {
      const { children, rootId, leafId } = await showFlow('a', 'eu.');
      await (await take(children)).ack();
      const expected = [
        'eu.ship{a} order waiting-children',
        ['eu.pack{a}  completed'],
        ['eu.pack{a} box waiting-children', ['eu.pack{a} tape waiting']],
      ];
      expect(outline((await board.flow('eu.ship{a}', rootId)).flowRoot)).to.deep.equal(expected);
      expect(outline((await board.flow('eu.pack{a}', leafId)).flowRoot)).to.deep.equal(expected);
    });

    it('shows only the requested depth and number of children', async () => {
      const { rootId } = await showFlow('b');
      const narrow = (await board.flow('ship{b}', rootId, '?maxChildren=1')).flowRoot;
      expect([narrow?.children.length, narrow?.truncated]).to.deep.equal([1, true]);
      const box = (await board.flow('ship{b}', rootId, '?depth=2')).flowRoot?.children[1];
      expect([box?.children.length, box?.truncated]).to.deep.equal([0, true]);
    });

    it('shows no flow for a single job', async () => {
      const { id } = await show('single').produce(1);
      expect((await board.flow('single', id)).isFlowNode).to.equal(false);
    });

    it('returns an error if a retried parent fails again because its child was removed', async () => {
      const { children, rootId } = await showFlow('c');
      await children.cancel((await take(children)).id);
      await expectError('PUT', `/ship{c}/${rootId}/retry`, undefined, 'one of its children is dead or was removed');
      expect((await board.flow('ship{c}', rootId)).flowRoot?.children[0]?.state).to.equal('unknown');
    });
  });
});
