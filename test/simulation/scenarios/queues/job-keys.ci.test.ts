/** Tests job keys, retention, listings, events and the typed API through the client library. */
import { expect } from 'chai';
import { defineQueue } from '../../../../protocol/client/queues/queue-definition.js';
import type { Cluster, JobEvent, Message, Queue } from '../../../../protocol/client/types.js';
import { SimulatedCluster } from '../../cluster/cluster.js';
import { expectFailure, makeLeader, STEP_TIMEOUT_MS } from '../scenario-helpers.js';

const QUIET = { signals: false, onFailure() {} };
const HOUR_MS = 3_600_000;

interface MailJobs {
  welcome: { body: { to: string }; result: string };
  digest: { body: number };
}

describe('jobs with keys and retention', () => {
  let cluster: SimulatedCluster;
  let client: Cluster;
  let jobs: Queue;
  let tag = 0;
  const nameOf = (queue: string) => `${queue}{t${tag}}`;
  const run = <T>(call: Promise<T>) => cluster.result(call);
  const consume = async () => (await run(jobs.consume()))[0] as Message;

  before(async () => {
    cluster = new SimulatedCluster(1);
    cluster.start(...cluster.ids);
    await makeLeader(cluster, 'n1', 'c', 's0');
    client = await run(cluster.client('client'));
  });
  beforeEach(() => {
    tag++;
    jobs = client.queue(nameOf('jobs'));
  });
  after(() => cluster.closeWorkers());

  it('continues a listing of completed jobs after a job that has left it', async () => {
    await run(jobs.settings({ keep_completed: 10 }));
    await run(jobs.produceMany([1, 2, 3, 4, 5]));
    for (let i = 0; i < 5; i++) await run((await consume()).ack());
    const bodies: unknown[] = [];
    for (let page = await run(jobs.completed({ n: 2 })); page.length > 0;) {
      for (const job of page) await run(jobs.cancel(job, { completed: true }));
      bodies.push(...page.map(({ body }) => body));
      page = await run(jobs.completed({ n: 2, after: JSON.parse(JSON.stringify(page.at(-1))) }));
    }
    expect(bodies).to.deep.equal([5, 4, 3, 2, 1]);
  });

  it('returns the results of more concurrent waits than subscriptions, without events', async () => {
    await run(jobs.settings({ keep_completed: 2000 }));
    const produced = await run(Promise.all(Array.from({ length: 1030 }, (_, i) => jobs.produce(i))));
    const results = Promise.all(produced.map((job) => jobs.awaitResult(job)));
    await cluster.advance(1000);
    void jobs.work(async (body) => body, { ...QUIET, concurrency: 100 });
    expect((await run(results)).at(-1)).to.equal(1029);
  });

  it('rejects a reference to a job of another queue', async () => {
    const flow = await run(
      client.flow({ queue: nameOf('jobs'), body: 1, children: [{ queue: nameOf('other'), body: 2 }] }),
    );
    expect(await run(jobs.cancel(flow.children[0] ?? 0).catch(({ code }) => code))).to.equal('INVALID');
    expect(await run(jobs.get(flow))).to.include({ body: 1 });
  });

  it('rejects the used receipt of a completed job that was retried', async () => {
    await run(jobs.settings({ keep_completed: 10 }));
    await run(jobs.produce(1));
    const message = await consume();
    await run(message.ack());
    await run(jobs.retry(message.id, { completed: true }));
    expect(await run(message.ack().catch(({ code }) => code))).to.equal('STALE_RECEIPT');
    await run((await consume()).ack());
    expect(await run(jobs.get(message.id))).to.include({ state: 'completed', deliveries: 2 });
  });

  it('rejects a pause of one partition, which would pause all of them', async () => {
    expect(await run(jobs.pause({ partition: 'a' } as object).catch(({ code }) => code))).to.equal('INVALID');
  });

  it('accepts a key in each call that takes an id', async () => {
    const job = { key: '17' };
    await run(jobs.settings({ keep_ms: HOUR_MS }));
    const { id } = await run(jobs.produce(1, { jobKey: '17', jobName: 'sum', delay_ms: HOUR_MS }));
    await run(jobs.reschedule(job, { delay_ms: 2 * HOUR_MS }));
    await run(jobs.promote(job));
    await run((await consume()).reject('no'));
    expect(await run(jobs.result(job))).to.include({ id, kind: 'dead' });
    expect(await run(jobs.retry(job))).to.equal('ready');
    expect(await run(jobs.get(job))).to.include({ id, name: 'sum', key: '17', state: 'ready' });
    expect([await run(jobs.children(job)), await run(jobs.retryFlow(job))]).to.deep.equal([[], 0]);
    expect(await run(jobs.cancel(job))).to.equal('ready');
    expect([await run(jobs.get(job)), await run(jobs.result(job))]).to.deep.equal([undefined, undefined]);
    expect(await expectFailure(cluster, jobs.cancelFlow(job))).to.include({ code: 'NOT_FOUND' });
  });

  it('cancels a job by its unique key', async () => {
    await run(jobs.produce(1, { unique: 'u', group: 'g' }));
    expect(await expectFailure(cluster, jobs.cancel({ unique: 'u' }))).to.include({ code: 'NOT_FOUND' });
    expect(await run(jobs.cancel({ unique: 'u', group: 'g' }))).to.equal('ready');
  });

  it('acts on the new holder of a key that changes hands during the call', async () => {
    const { id } = await run(jobs.produce(1, { jobKey: 'k' }));
    let isFirst = true;
    const onReceipt = () => {
      if (isFirst) void Promise.all([jobs.cancel(id), jobs.produce(2, { jobKey: 'k', delay_ms: HOUR_MS })]);
      isFirst = false;
    };
    expect(await run(jobs.cancel({ key: 'k' }, { onReceipt }))).to.equal('delayed');
  });

  for (const reference of ['17', {}, { key: '' }, { key: 'é'.repeat(513) }, { key: 'k', unique: 'u' }])
    it(`rejects the job reference ${JSON.stringify(reference).slice(0, 30)}`, async () => {
      expect(await expectFailure(cluster, jobs.get(reference as never))).to.include({ code: 'INVALID' });
    });

  it('adds a flow with a keyed root only once', async () => {
    const flow = { queue: nameOf('jobs'), body: 0, jobKey: 'root', children: [{ queue: nameOf('jobs'), body: 1 }] };
    const { id } = await run(client.flow(flow));
    expect(await run(client.flow(flow))).to.deep.equal({ queue: nameOf('jobs'), id, children: [], duplicate: true });
  });

  it('retries and removes a completed job only with the option `completed`', async () => {
    const job = await run(jobs.produce('x'.repeat(600_000), { keep_completed: 1 }));
    await run((await consume()).ack());
    expect((await run(jobs.completed()))[0]?.body).to.have.length(600_000);
    expect(await expectFailure(cluster, jobs.cancel(job))).to.include({ code: 'NOT_FOUND' });
    expect(await run(jobs.retry(job, { completed: true }))).to.equal('ready');
    await run((await consume()).ack());
    expect(await run(jobs.cancel(job, { completed: true }))).to.equal('completed');
  });

  it('removes a job with `queue.clean` only in the expected state', async () => {
    const { id } = await run(jobs.produce('x', { jobKey: 'k', keep_completed: 1 }));
    const remove = (state: 'ready' | 'taken' | 'completed') =>
      client.command(
        'queue.clean',
        [
          ['id', id],
          ['state', state],
        ],
        { queue: nameOf('jobs') },
      );
    const message = await consume();
    expect(await expectFailure(cluster, remove('ready'))).to.include({ code: 'WRONG_STATE' });
    await run(message.ack());
    expect(await expectFailure(cluster, remove('taken'))).to.include({ code: 'WRONG_STATE' });
    await run(remove('completed'));
    expect(await expectFailure(cluster, remove('completed'))).to.include({ code: 'NOT_FOUND' });
  });

  it('lists jobs by offset and in reverse, with their names', async () => {
    await run(jobs.produceMany([1, 2, 3, 4], { jobName: (body) => `job ${body}` }));
    const page = await run(jobs.peek({ reverse: true, offset: 1, n: 1 }));
    const rest = await run(jobs.peek({ reverse: true, after: page[0] as never }));
    expect([...page, ...rest].map(({ name }) => name)).to.deep.equal(['job 3', 'job 2', 'job 1']);
  });

  describe('awaitResult()', () => {
    it('resolves with the result in a queue that retains jobs but no events', async () => {
      await run(jobs.settings({ keep_completed: 5 }));
      const waiting = jobs.awaitResult(await run(jobs.produce(2, { delay_ms: 500 })), { wait_ms: HOUR_MS });
      const worker = jobs.work((body) => Number(body) * 10, QUIET);
      const startedAt = cluster.time.now();
      expect(await run(waiting)).to.equal(20);
      expect(cluster.time.now() - startedAt, 'simulated ms').to.be.below(2000);
      await run(worker.close());
    });

    it('distinguishes an unknown, a pending, a dead, a removed and an unretained job', async () => {
      const codeOf = async (job: number) =>
        (await expectFailure(cluster, jobs.awaitResult(job, { wait_ms: 100 }))).code;
      const { id: unretained } = await run(jobs.produce(0, { delay_ms: HOUR_MS }));
      expect(await codeOf(unretained)).to.equal('INVALID');
      await run(jobs.settings({ keep_ms: HOUR_MS }));
      const { id } = await run(jobs.produce(1));
      expect([await codeOf(id + 1), await codeOf(id)]).to.deep.equal(['NOT_FOUND', 'JOB_PENDING']);
      const waiting = expectFailure(cluster, jobs.awaitResult(id));
      await run((await consume()).nack({ error: new Error('boom'), delay_ms: 0 }));
      await run((await consume()).reject('bad input'));
      expect((await waiting).details).to.include({ state: 'dead', reason: 'bad input' });
      await run(jobs.cancel(unretained));
      expect(await codeOf(unretained)).to.equal('JOB_FAILED');
    });

    it('follows a replaced job to its replacement', async () => {
      await run(jobs.settings({ keep_ms: HOUR_MS }));
      const waiting = jobs.awaitResult(await run(jobs.produce(1, { unique: 'u' })));
      await run(jobs.produce(2, { unique: 'u', onDuplicate: 'replace' }));
      await run((await consume()).ack({ result: 'second' }));
      expect(await run(waiting)).to.equal('second');
    });
  });

  describe('events', () => {
    const read = async <T>(events: AsyncIterator<T>, count: number) => {
      const values: T[] = [];
      while (values.length < count) values.push((await run(events.next())).value);
      await events.return?.();
      return values;
    };

    it('lose no job of a purge if the listener resumes in the middle of it', async () => {
      await run(jobs.settings({ keep_ms: HOUR_MS }));
      await run(jobs.produceMany([1, 2, 3]));
      await run(jobs.purge());
      const [first, , last] = await read(jobs.events({ after: 0 }), 3);
      expect(await read(jobs.events({ after: first?.number }), 3)).to.have.length(3);
      const later: JobEvent[] = [];
      const stop = await run(jobs.listen((event) => later.push(event), { after: last?.number }));
      await run(jobs.cancel(await run(jobs.produce(4))));
      await cluster.until(() => later.length > 0, STEP_TIMEOUT_MS);
      stop();
      expect(later.map(({ kind }) => kind)).to.deep.equal(['removed']);
    });

    it('of one job start with its history, and pass over thousands of other events', async () => {
      await run(jobs.settings({ keep_ms: HOUR_MS, lifecycle_events: true }));
      await run(jobs.produce(0, { jobKey: 'k', delay_ms: HOUR_MS }));
      for (let i = 0; i < 2; i++) await run(jobs.produceMany(Array(1000).fill(1)));
      const events = jobs.events({ job: { key: 'k' }, lifecycle: true });
      await run(events.ready);
      await run(jobs.promote({ key: 'k' }));
      const received = await read(events, 3);
      expect(received.map(({ kind }) => kind)).to.deep.equal(['added', 'delayed', 'ready']);
      expect(received[1]).to.include({ key: 'k', delay_ms: HOUR_MS });
    });

    it('include an emitted value only with the option `lifecycle`', async () => {
      await run(jobs.settings({ keep_ms: HOUR_MS, lifecycle_events: true }));
      const number = await run(jobs.emit({ deploy: 7 }));
      await run(jobs.cancel(await run(jobs.produce(1))));
      expect((await read(jobs.events({ after: 0, lifecycle: true }), 1))[0]).to.deep.include({
        number,
        value: { deploy: 7 },
      });
      expect((await read(jobs.events({ after: 0 }), 1))[0]).to.include({ kind: 'removed' });
    });
  });

  describe('a queue definition', () => {
    it('passes each job to the handler of its name, from producers, flows, transactions and schedules', async () => {
      const definition = defineQueue<MailJobs>(nameOf('mail'));
      const mail = definition.open(client);
      const digests: number[] = [];
      const worker = mail.work(
        { welcome: ({ to }, task) => `${task.name} ${to}`, digest: (day) => void digests.push(day) },
        QUIET,
      );
      const job = await run(mail.produce({ to: 'ada' }, { jobName: 'welcome', keep_completed: 1 }));
      expect(await run(mail.awaitResult(job))).to.equal('welcome ada');
      await run(client.flow(definition.job('digest', 2, { children: [definition.job('digest', 1)] })));
      await run(client.transaction({ produce: [definition.job('digest', 3, { delay_ms: 500 })] }));
      await run(mail.schedule('digest', 4, { every_ms: 2000 }));
      await cluster.until(() => digests.length === 4, STEP_TIMEOUT_MS);
      await run(Promise.all([worker.close(), mail.unschedule('digest')]));
      expect(digests).to.deep.equal([1, 2, 3, 4]);
    });

    it('fails a job whose name has no handler, even if objects have such a property', async () => {
      await run(jobs.produce(1, { jobName: 'toString', max_deliver: 1 }));
      const worker = jobs.work({ known() {} }, QUIET);
      await cluster.until(() => worker.progress.failed === 1, STEP_TIMEOUT_MS);
      await run(worker.close());
      expect((await run(jobs.dead()))[0]?.reason).to.match(
        /no handler for the job name .toString.; it has handlers for: known/,
      );
    });
  });
});
