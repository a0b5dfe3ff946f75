/** Tests the gateway's routes that administer queues and schedules, and its listings. */
import { Queue, Worker } from 'bullmq';
import { expect } from 'chai';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import { ROUTES_BY_TAG } from '../../../tui/gateway/routes/routes.js';
import { useSharedCluster } from '../../support/processes/cluster.js';
import { GatewayProcess } from '../../support/processes/gateway.js';
import { until } from '../../support/until.js';

const ROUTES = Object.values(ROUTES_BY_TAG).flat();
const HOUR_MS = 3_600_000;
const range = (length: number) => Array.from({ length }, (_, i) => i + 1);
const idsOf = (jobs: { id: number }[]) => jobs.map(({ id }) => id);
const namesOf = (items: { name: string }[]) => items.map(({ name }) => name);

describe('administration through the HTTP gateway', function () {
  this.timeout(120_000);
  const shared = useSharedCluster({ secured: true, nodes: 1, shards: 4 });
  const queueOf = (name: string) => shared().client.queue(name);
  let http: GatewayProcess;
  before(async () => {
    http = await new GatewayProcess(shared().cluster.addresses).ready(shared().cluster);
  });
  after(() => http.stop());

  /** Also checks that a successful response has exactly the fields of its route's schema. */
  async function send(line: string, body?: unknown) {
    const { status, json } = await http.call(line, body);
    const { result } =
      ROUTES.find(({ method, path }) =>
        new RegExp(`^${method} ${path.replace(/\{\w+\}/g, '[^/]+')}(\\?|$)`).test(line),
      ) ?? {};
    if (status === 200 && typeof result === 'object') expect(result.parse(json)).to.deep.equal(json);
    return json;
  }

  async function readPages(path: string, field: string, afterPage = async (_page: { id: number }[]) => {}) {
    const pages = [];
    for (let after: string | null = ''; after !== null;) {
      const page = await send(`GET ${path}&after=${encodeURIComponent(after)}`);
      pages.push(page[field]);
      await afterPage(page[field]);
      after = page.next;
    }
    return pages;
  }

  async function settleAll(queue: string, action: string, fields = {}) {
    for (const { receipt } of (await send(`POST /queues/${queue}/consume`, { n: 100 })).jobs)
      await send(`POST /queues/${queue}/${action}`, { receipt, ...fields });
  }

  describe('listings', () => {
    it('pages through jobs in delivery order, in reverse, and by state and priority', async () => {
      const jobs = [{}, { priority: 9 }, {}, { delay_ms: HOUR_MS }].map((options) => ({ body: 1, ...options }));
      await send('POST /queues/order/jobs/bulk', { jobs });
      const list = async (query: string) => (await readPages(`/queues/order/jobs?${query}`, 'jobs')).map(idsOf);
      expect((await list('n=2')).map(String)).to.deep.equal(['2,1', '3,4']);
      expect((await list('n=3&reverse=true')).map(String)).to.deep.equal(['4,3,1', '2']);
      expect(await list('state=ready&priority=4')).to.deep.equal([[1, 3]]);
      expect(await list('state=dead')).to.deep.equal([[]]);
    });

    for (const [state, action, ids] of [
      ['dead', 'reject', [1, 2, 3, 4, 5]],
      ['completed', 'ack', [5, 4, 3, 2, 1]],
    ] as const)
      it(`continues a listing of ${state} jobs after the jobs of a page were removed`, async () => {
        await queueOf(state).settings({ keep_completed: 9 });
        await queueOf(state).produceMany(range(5));
        await settleAll(state, action);
        const pages = await readPages(`/queues/${state}/jobs?state=${state}&n=2`, 'jobs', async (jobs) => {
          for (const { id } of jobs) await send(`DELETE /queues/${state}/jobs/${id}?completed=true`);
        });
        expect(idsOf(pages.flat())).to.deep.equal(ids);
      });

    it('limits a page by the size of its JSON, and gives a larger job a page of its own', async () => {
      for (const body of ['a'.repeat(400_000), 'b'.repeat(400_000), 'c'.repeat(400_000), Buffer.alloc(900_000), 5])
        await queueOf('large').produce(body);
      const pages = await readPages('/queues/large/jobs?n=1000', 'jobs');
      expect(pages.map(idsOf)).to.deep.equal([[1, 2], [3], [4], [5]]);
      expect(pages[2][0].body.$bytes).to.have.length(1_200_000);
    });

    it("shows a job's progress, error and stack trace in the listing and in the lookup", async () => {
      await queueOf('progress').settings({ keep_ms: HOUR_MS, max_deliver: 1 });
      const { id } = await queueOf('progress').produce(1, { group: 'g' });
      let isSeen = false;
      const worker = queueOf('progress').work(async (_, job) => {
        await job.progress({ done: 3 });
        await until('the test has seen the progress', () => isSeen);
        throw new Error('broken');
      });
      const lookUp = () => send(`GET /queues/progress/jobs/${id}`);
      await until('the job has progress', async () => (await lookUp()).progress?.done === 3);
      expect((await send('GET /queues/progress/jobs?state=taken')).jobs[0].progress).to.deep.equal({ done: 3 });
      isSeen = true;
      await until('the job is dead', async () => (await lookUp()).state === 'dead');
      await worker.close();
      const [listed] = (await send('GET /queues/progress/jobs?state=dead')).jobs;
      expect(listed).to.deep.equal(await lookUp());
      expect(listed.error).to.include('broken');
      expect(listed.stack).to.include('gateway-queues');
    });

    it('lists the stored bytes of a queue', async () => {
      await queueOf('sized').produce('x'.repeat(5000));
      expect((await send('GET /queues?match=sized')).queues[0].bytes).to.be.within(5000, 5500);
    });

    it('pages through the keys and the queues of all shards in sorted order', async () => {
      const names = range(21).map((i) => `many/é ${i + 10}`);
      for (const name of names) await Promise.all([shared().client.cache().set(name, 1), queueOf(name).produce(1)]);
      const keys = await readPages('/keys?prefix=many/&n=7', 'keys');
      expect(keys).to.deep.equal([names.slice(0, 7), names.slice(7, 14), names.slice(14)]);
      expect((await readPages('/queues?match=many*&n=7', 'queues')).map(namesOf)).to.deep.equal(keys);
    });
  });

  it('retries one dead letter, redrives some or all, and reruns a completed job only on request', async () => {
    await queueOf('letters').produceMany(range(5), { keep_completed: 9 });
    await settleAll('letters', 'reject');
    expect(await send('POST /queues/letters/jobs/5/retry')).to.deep.equal({ state: 'ready' });
    expect(await send('POST /queues/letters/redrive', { n: 1 })).to.deep.equal({ count: 1 });
    expect(await send('POST /queues/letters/redrive')).to.deep.equal({ count: 3 });
    await settleAll('letters', 'ack');
    expect(await send('POST /queues/letters/jobs/5/retry')).to.include({ status: 409, code: 'WRONG_STATE' });
    expect(await send('POST /queues/letters/jobs/5/retry', { completed: true })).to.deep.equal({ state: 'ready' });
  });

  it('pauses and resumes a queue or a message group, and explains each pause', async () => {
    await queueOf('held').produce(1, { group: 'g' });
    for (const [pause, resume, scope] of [
      [{}, {}, 'queue'],
      [{ for_ms: HOUR_MS }, {}, 'queue'],
      [{ for_ms: HOUR_MS, group: 'g' }, { group: 'g' }, 'group'],
    ] as const) {
      await send('POST /queues/held/pause', pause);
      const why = await send('GET /queues/held/jobs/1/why');
      expect(why).to.include({ cause: 'paused', scope, id: 1 });
      expect(why.until_ms !== null).to.equal('for_ms' in pause);
      await send('POST /queues/held/resume', resume);
      expect(await send('GET /queues/held/why')).to.include({ cause: 'no-workers' });
    }
    expect(await send('GET /queues/held/jobs/2/why')).to.include({ cause: 'unknown' });
  });

  it('changes only the given settings, and accepts the settings that it has returned', async () => {
    const { settings } = await send('GET /queues/tuned/settings');
    const changed = { ...settings, concurrency: 3, backoff: 'fixed' };
    expect(await send('POST /queues/tuned/settings', { concurrency: 3, backoff: 'fixed' })).to.deep.equal({
      settings: changed,
      notes: [],
    });
    expect(await queueOf('tuned').settings()).to.deep.equal(changed);
    expect((await send('POST /queues/tuned/settings', settings)).settings).to.deep.equal(settings);
  });

  it('creates, replaces, pages through and removes schedules', async () => {
    const options = { body: { $bytes: 'AP8=' }, every_ms: HOUR_MS, priority: 7, missed: 'skip', overlap: 'skip' };
    for (const name of ['a%2Fb', 'c', 'd'])
      await send(`PUT /queues/timed/schedules/${name}`, { body: 1, cron: '@yearly' });
    await send('PUT /queues/timed/schedules/c', { ...options, start_at: '2090-01-01T01:00:00+01:00' });
    const pages = await readPages('/queues/timed/schedules?n=2', 'schedules');
    expect(pages.map(namesOf)).to.deep.equal([['a/b', 'c'], ['d']]);
    expect(pages[0][1]).to.deep.include({
      ...options,
      cron: null,
      start_at: '2090-01-01T00:00:00.000Z',
      state: 'pending',
    });
    expect((await queueOf('timed').schedules())[1]?.body).to.deep.equal(Buffer.of(0, 255));
    await send('DELETE /queues/timed/schedules/a%2Fb');
    expect(namesOf(await queueOf('timed').schedules())).to.deep.equal(['c', 'd']);
  });

  it('refuses an invalid request or a missing object with a definite client error', async () => {
    for (const [status, line, body] of [
      [400, 'GET /queues/none/jobs?state=completed'],
      [400, 'GET /queues/none/jobs?after=x'],
      [400, 'GET /queues/none/jobs?n=1001'],
      [400, 'GET /queues/none/schedules?after=x'],
      [400, 'POST /queues/none/redrive', { n: 0 }],
      [400, 'POST /queues/none/pause', { group: 'g' }],
      [400, 'POST /queues/none/settings', { max_deliver: 256 }],
      [400, 'PUT /queues/none/schedules/s', { cron: '@daily' }],
      [400, 'PUT /queues/none/schedules/s', { body: 1 }],
      [400, 'PUT /queues/none/schedules/s', { body: 1, cron: '61 * * * *' }],
      [400, 'PUT /queues/none/schedules/s', { body: 1, cron: '@daily', timezone: 'Mars/Olympus' }],
      [400, 'PUT /queues/none/schedules/s', { body: 1, cron: '@daily', end_at: '2090-01-01T00:00:00' }],
      [404, 'DELETE /queues/none/schedules/s'],
      [404, 'POST /queues/none/jobs/1/retry'],
    ] as const)
      expect(await send(line, body), `${line} ${JSON.stringify(body)}`).to.include({ status, definite: true });
  });

  describe('a BullMQ queue', () => {
    const open = (name: string) => {
      const backend = createBullMQBackend(shared().client);
      return [new Queue(name, { connection: {} }, backend), backend] as const;
    };

    it('lists data, attempts and large results, and keeps the attempts in a retry', async () => {
      const [queue, backend] = open('mail');
      const result = 'r'.repeat(100_000);
      const process = async ({ name }: { name: string }) =>
        name === 'good' ? result : Promise.reject(new Error('no'));
      const worker = new Worker('mail', process, { connection: {} }, backend);
      await queue.add('good', { to: 'ada' });
      const bad = [await queue.add('bad', { to: 'bob' }, { attempts: 2 }), await queue.add('bad', {})];
      await until('two jobs have failed', async () => (await queue.getFailedCount()) === 2);
      await worker.close();
      const list = async (state: string) => (await send(`GET /queues/%7Bbull%7Dmail/jobs?state=${state}`)).jobs;
      expect((await list('completed'))[0]).to.deep.include({ name: 'good', body: { to: 'ada' }, result, error: null });
      const dead = (await list('dead')).find(({ failures }: { failures: number }) => failures === 2);
      expect(dead).to.deep.include({ body: { to: 'bob' }, error: 'no' });
      await send(`POST /queues/%7Bbull%7Dmail/jobs/${dead.id}/retry`);
      expect(await send('POST /queues/%7Bbull%7Dmail/redrive')).to.deep.equal({ count: 1 });
      expect(await queue.getWaitingCount()).to.equal(2);
      expect((await queue.getJob(bad[0]?.id ?? ''))?.attemptsMade).to.equal(2);
      await send('POST /queues/%7Bbull%7Dmail/pause');
      expect(await queue.isPaused()).to.equal(true);
      await queue.close();
    });

    it('lists and removes job schedulers, warns of a native schedule, and refuses a setting without effect', async () => {
      const [queue] = open('cron');
      const path = '/queues/%7Bbull%7Dcron';
      for (const id of ['a', 'b:é']) await queue.upsertJobScheduler(id, { pattern: '0 0 1 1 *' }, { data: { id } });
      expect((await send(`PUT ${path}/schedules/z`, { body: 1, cron: '@yearly' })).notes[0]).to.include(
        'upsertJobScheduler',
      );
      const refused = await http.call(`POST ${path}/settings`, { backoff_ms: 1 });
      expect(refused.status).to.equal(400);
      expect(JSON.stringify(refused.json)).to.include('`attempts`');
      const pages = await readPages(`${path}/schedules?n=1`, 'schedules');
      expect(pages.map(namesOf)).to.deep.equal([['z'], ['a'], ['b:é']]);
      await send(`DELETE ${path}/schedules/b:%C3%A9`);
      expect(await queue.getJobSchedulersCount()).to.equal(1);
      await queue.close();
    });

    it('is explained under its short name, which changes refuse', async () => {
      const [queue] = open('short');
      await queue.add('job', {});
      await queue.close();
      expect(await send('GET /queues/short/why')).to.include({ queue: '{bull}short' });
      for (const line of ['POST pause', 'POST resume', 'POST redrive', 'POST jobs/1/retry', 'DELETE schedules/s'])
        expect((await send(line.replace(' ', ' /queues/short/'))).detail, line).to.include("'{bull}short'");
    });
  });
});
