/** Runs producers and workers that have only `produce` or `consume`, through the library and through BullMQ. */
import { once } from 'node:events';
import { FlowProducer, type Job, Queue, QueueEvents, WaitingChildrenError, Worker, type WorkerOptions } from 'bullmq';
import { expect } from 'chai';
import { createBullMQBackend } from '../../../protocol/client/adapters/bullmq.js';
import type { Cluster } from '../../../protocol/client/index.js';
import { CertifiedCluster } from '../../support/processes/certified-cluster.js';
import { until } from '../../support/until.js';

const LARGE = 'x'.repeat(1_500_000);
const WORK = { signals: false } as const;
const codeOf = (call: Promise<unknown>) =>
  call.then(
    () => 'ok',
    ({ code, message }) => code ?? message,
  );

async function expectForbidden(calls: Record<string, () => Promise<unknown>>): Promise<void> {
  for (const [name, call] of Object.entries(calls)) expect(await codeOf(call()), name).to.equal('FORBIDDEN');
}

describe('the verbs produce and consume', function () {
  this.timeout(120_000);
  let certified: CertifiedCluster;
  let opened: AsyncDisposableStack;
  let userCount = 0;

  before(async () => {
    certified = await CertifiedCluster.make({ nodes: 3 });
  });
  after(() => certified?.[Symbol.asyncDispose]());
  beforeEach(() => {
    opened = new AsyncDisposableStack();
  });
  afterEach(() => opened.disposeAsync());

  const connectWith = async (permissions: string): Promise<Cluster> =>
    opened.adopt(
      await certified.cluster.client({ secret: await certified.createUser(`user${++userCount}`, permissions) }),
      (client) => client.close(),
    );

  describe('in the library', () => {
    it('let a producer add jobs with their options, but neither read, take, remove nor configure any', async () => {
      const client = await connectWith('produce queue={a}*');
      const queue = client.queue('{a}mail');
      await Promise.all([queue.enqueue(1), queue.produce(2, { priority: 9 }), queue.produce(3, { group: 'g' })]);
      await queue.produce(LARGE, { keep_completed: 1 });
      for (const body of [5, 6]) await queue.produce(body, { unique: 'u', onDuplicate: 'replace' });
      await client.flow({ queue: '{a}mail', body: 7, children: [{ queue: '{a}part', body: 8 }] });
      await client.transaction(async (tx) => tx.produce('{a}mail', 9));
      await expectForbidden({
        recurring: () => queue.produce(1, { every_ms: 1000 }),
        schedule: () => queue.schedule('daily', 1, { cron: '@daily' }),
        consume: () => queue.consume(),
        dequeue: () => queue.dequeue(),
        get: () => queue.get(1),
        result: () => queue.result(1),
        peek: () => queue.peek(),
        cancel: () => queue.cancel(1),
        update: () => queue.update(1, { body: 0 }),
        purge: () => queue.purge(),
        settings: () => queue.settings({ max_messages: 1000 }),
        resume: () => queue.resume(),
        otherQueue: () => client.queue('mail').produce(1),
      });
      expect(await certified.operator.queue('{a}mail').counts()).to.include({ ready: 6, blocked: 1 });
    });

    it('let a worker use progress, steps, logs, large values, children and results', async () => {
      const operator = certified.operator.queue('{b}sites');
      await operator.settings({ keep_ms: 60_000 });
      const client = await connectWith('consume queue={b}* produce queue={b}pages');
      void client.queue<string>('{b}pages').work((page) => page + LARGE, WORK);
      void client.queue<string>('{b}sites').work(async (body, task) => {
        await task.progress(1);
        await task.log('started');
        // A state of this size is not delivered with the job.
        const step = await task.step('first', () => 's'.repeat(5000));
        await task.sleep('pause', 1);
        const [child] = await task.runChildren<string>('fetch', [{ queue: '{b}pages', body: 'p' }]);
        return [body.length, step.length, child?.value?.length];
      }, WORK);
      const { id } = await operator.produce(LARGE);
      expect(await operator.awaitResult(id)).to.deep.equal([LARGE.length, 5000, LARGE.length + 1]);
    });

    it('need produce for a follow-up, also on the queue of the worker', async () => {
      const client = await connectWith('consume queue={c}in produce queue={c}out');
      await certified.operator.queue('{c}in').produceMany([1, 2]);
      const [first, second] = await client.queue('{c}in').consume({ n: 2 });
      const handOver = (target: string, message = first) =>
        client.transaction(async (tx) => {
          tx.ack(message as never);
          tx.produce(target, 0);
        });
      expect(await codeOf(handOver('{c}in'))).to.equal('FORBIDDEN');
      await handOver('{c}out', second);
      expect(await certified.operator.queue('{c}out').size()).to.equal(1);
    });

    it('keep a worker from the jobs that it has not received', async () => {
      const parent = await certified.operator.flow({ queue: '{d}a', body: 1, children: [{ queue: '{d}b', body: 2 }] });
      const client = await connectWith('consume queue={d}*');
      const queue = client.queue('{d}a');
      await expectForbidden({
        children: () => queue.children(parent.id),
        lookup: () =>
          client.read(
            'queue.lookup',
            [
              ['id', parent.id],
              ['with_body', true],
            ],
            { queue: '{d}a' },
          ),
        get: () => queue.get(parent.id),
        result: () => queue.result(parent.id),
        update: () => queue.update(parent.id, { body: 0 }),
        cancel: () => queue.cancel(parent.id),
        purge: () => queue.purge(),
        produce: () => queue.produce(1),
        resume: () => queue.resume(),
      });
    });
  });

  describe('in BullMQ', () => {
    const connection = {};
    let problems: string[];
    const onWarning = ({ message }: Error) => problems.push(message);

    beforeEach(() => {
      problems = [];
      process.on('warning', onWarning);
    });
    afterEach(() => process.off('warning', onWarning));

    /** Returns constructors for a user. Their errors are `problems`. */
    async function application(permissions: string) {
      const factory = createBullMQBackend(await connectWith(permissions));
      const keep = <T extends { close(): Promise<void>; on(event: 'error', listener: typeof onWarning): unknown }>(
        subject: T,
      ) => {
        subject.on('error', onWarning);
        return opened.adopt(subject, () => subject.close());
      };
      return {
        queue: (name: string) => keep(new Queue(name, { connection }, factory)),
        flows: () => keep(new FlowProducer({ connection }, factory)),
        events: (name: string) => keep(new QueueEvents(name, { connection }, factory)),
        worker: (
          name: string,
          run: ((job: Job, token?: string) => Promise<unknown>) | null,
          options?: Partial<WorkerOptions>,
        ) => keep(new Worker(name, run, { connection, ...options }, factory)),
      };
    }

    it('run an unchanged producer and worker with their usual options', async () => {
      const operator = (await application('operate')).queue('mail');
      const producer = await application('produce queue={bull}mail');
      const consumer = await application('consume queue={bull}mail');
      const queue = producer.queue('mail');
      await queue.add('large', { text: LARGE }, { priority: 1, removeOnComplete: { count: 10 } });
      await queue.add('retried', {}, { attempts: 2, backoff: 1, jobId: 'retried' });
      for (const n of [1, 2])
        await queue.add(
          'debounced',
          { n },
          { delay: 200, deduplication: { id: 'd', ttl: 60_000, replace: true, extend: true } },
        );
      await producer
        .flows()
        .add({ name: 'parent', queueName: 'mail', children: [{ name: 'child', queueName: 'mail' }] });
      const results: Record<string, unknown> = {};
      const worker = consumer.worker(
        'mail',
        async (job) => {
          await job.updateProgress(50);
          await job.log('started');
          await job.updateData({ ...job.data, isStarted: true });
          if (job.name === 'retried' && job.attemptsMade === 0) throw new Error('once');
          return job.data.text?.length ?? job.data.n ?? Object.values(await job.getChildrenValues());
        },
        {
          name: 'w',
          concurrency: 2,
          metrics: { maxDataPoints: 10 },
          stalledInterval: 50,
          lockDuration: 10_000,
          lockRenewTime: 20,
        },
      );
      worker.on('failed', (job) => job?.log('failed').catch(onWarning));
      worker.on('completed', (job, result) => Object.assign(results, { [job.name]: result }));
      await until('five jobs have completed', () => Object.keys(results).length === 5);
      expect(results).to.deep.equal({ large: LARGE.length, retried: [], debounced: 2, child: [], parent: [[]] });
      expect(await operator.getWorkersCount()).to.equal(1);
      await worker.close();
      expect((await operator.getMetrics('completed')).meta.count).to.equal(5);
      expect((await operator.getJobLogs('retried')).logs).to.have.members(['started', 'failed', 'started']);
      expect(problems).to.deep.equal([]);
    });

    it("let a worker add a scheduler's next run, and children to its own job", async () => {
      const operator = (await application('operate')).queue('sites');
      const app = await application('consume queue={bull}sites queue={bull}pages produce queue={bull}pages');
      const pages = app.queue('pages');
      let runs = 0;
      app.worker('pages', async () => 'page');
      app.worker('sites', async (job, token = '') => {
        if (!job.data.hasChild) {
          await pages.add('page', {}, { parent: { id: String(job.id), queue: job.queueQualifiedName } });
          await job.updateData({ hasChild: true });
          if (await job.moveToWaitingChildren(token)) throw new WaitingChildrenError();
        }
        runs += Object.keys(await job.getChildrenValues()).length;
      });
      // BullMQ reads the scheduler of an id with this many colons before it adds the next run.
      await operator.upsertJobScheduler('a:b:c:d:1000', { every: 20 });
      await until('three runs have completed', () => runs >= 3);
      expect(problems).to.deep.equal([]);
    });

    it("store the queue's metadata and enable its events, and keep the operator's limits", async () => {
      const { operator } = certified;
      const { queue: openQueue } = await application('operate');
      await operator.queue('{bull}limited').settings({ keep_ms: 5000 });
      await operator.cache().set('{bull}limited:meta:', { fields: { max: '1', duration: '3600000' } });
      const client = await connectWith('produce queue={bull}limited consume queue={bull}limited');
      const app = await application('produce queue={bull}limited consume queue={bull}limited read queue={bull}limited');
      const queue = app.queue('limited');
      const events = app.events('limited');
      await events.waitUntilReady();
      const completed = once(events, 'completed');
      await queue.addBulk([1, 2].map((n) => ({ name: `${n}`, data: {} })));
      const worker = app.worker('limited', null);
      await (await worker.getNextJob('token'))?.moveToCompleted(1, 'token', false);
      await completed;
      await expectForbidden({
        raise: () => queue.setGlobalRateLimit(1000, 1),
        lift: () => queue.removeGlobalRateLimit(),
        reset: () => queue.removeRateLimitKey(),
        concurrency: () => queue.setGlobalConcurrency(1000),
        overwrite: () => client.cache().set('{bull}limited:meta:', {}),
        delete: () => client.cache().delete('{bull}limited:meta:'),
        similarKey: () => client.cache().get('{bull}limited:client:7'),
      });
      // On Redis, this call would replace the window of one hour.
      await queue.rateLimit(1);
      expect(await queue.getRateLimitTtl()).to.be.above(3_000_000);
      expect(await queue.getVersion()).to.match(/^bullmq:/);
      expect(await openQueue('limited').getGlobalRateLimit()).to.deep.equal({ max: 1, duration: 3_600_000 });
      expect(await operator.queue('{bull}limited').settings()).to.include({ keep_ms: 5000, lifecycle_events: true });
      expect(problems).to.deep.equal([]);
    });

    for (const childCount of [1, 300])
      it(`keep a producer from adopting another job in a flow of ${childCount + 1} jobs`, async () => {
        const name = `invoices${childCount}`;
        const operator = await application('operate');
        await operator.queue(name).add('secret', {}, { jobId: 'taken' });
        await (await operator.worker(name, null).getNextJob('token'))?.moveToCompleted('secret', 'token', false);
        const app = await application(`produce queue={bull}${name} write queue={bull}own`);
        const children = Array.from({ length: childCount }, (_, i) => ({
          name: 'a',
          queueName: name,
          opts: { jobId: i === childCount - 1 ? 'taken' : `new${i}` },
        }));
        const flow = { name: 'parent', queueName: 'own', opts: { jobId: name }, children };
        await app.flows().add(flow);
        const parent = (await app.queue('own').getJob(name)) as Job;
        expect(await parent.getChildrenValues()).to.deep.equal({});
        // Adding the flow again finds its own children.
        await app.flows().add(flow);
        expect((await parent.getDependenciesCount()).unprocessed).to.equal(childCount - 1);
        await parent.remove();
        expect((await operator.queue(name).getJob('taken'))?.returnvalue).to.equal('secret');
      });

    it('name the verb that a worker lacks, and leave the events off for a listener without read', async () => {
      const app = await application('produce queue={bull}quiet');
      await app.events('quiet').waitUntilReady().catch(onWarning);
      await app.worker('other', null).waitUntilReady().catch(onWarning);
      await until('both have failed', () =>
        ['read queue={bull}quiet', 'consume queue={bull}other'].every((needs) => problems.join().includes(needs)),
      );
      expect(problems.join()).to.not.include('key=');
      expect(await certified.operator.queue('{bull}quiet').settings()).to.include({ lifecycle_events: false });
    });

    it("keep a producer from taking the id of a scheduler's run", async () => {
      const queue = (await application('produce queue={bull}daily')).queue('daily');
      await expectForbidden({ add: () => queue.add('a', {}, { jobId: 'repeat:daily:2000000000000' }) });
    });

    it("keep the retry settings of a native queue whose name has the form of BullMQ's", async () => {
      const { operator } = certified;
      await operator.queue('{shop}limited').settings({ max_deliver: 3 });
      await operator.queue('{shop}busy').produce(1);
      const worker = operator.queue('{shop}idle').work(() => {}, WORK);
      opened.defer(async () => void (await worker.close()));
      await until('the worker waits', async () => (await operator.queue('{shop}idle').counts()).workers > 0);
      const factory = createBullMQBackend(await connectWith('produce queue={shop}*'));
      const add = async (name: string) => {
        const queue = opened.adopt(new Queue(name, { connection, prefix: 'shop' }, factory), (queue) => queue.close());
        await queue.add('a', {});
        await queue.add('b', {});
      };
      await expectForbidden({ limited: () => add('limited'), busy: () => add('busy'), idle: () => add('idle') });
      await add('new');
      expect(await operator.queue('{shop}limited').settings()).to.include({ max_deliver: 3 });
    });

    it('keep a worker from the jobs that it has not received', async () => {
      const operator = await application('operate');
      await operator.queue('later').add('a', {}, { jobId: 'a', delay: 3_600_000 });
      await operator.queue('later').add('done', {}, { jobId: 'done' });
      await (await operator.worker('later', null).getNextJob('token'))?.moveToCompleted(1, 'token', false);
      const backend = (await application('consume queue={bull}later')).queue('later').getBackend();
      await expectForbidden({
        progress: () => backend.updateProgress('a', 1),
        log: () => backend.addLog('a', 'line'),
        data: () => backend.updateData({ id: 'a' } as never, {}),
        priority: () => backend.changePriority('a', 1),
        children: () => backend.getProcessedChildrenValues('a'),
        finishedData: () => backend.updateData({ id: 'done' } as never, {}),
        finishedLog: () => backend.clearLogs('done'),
      });
    });
  });
});
