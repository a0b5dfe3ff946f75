/** Scenarios for flows and job schedulers. */
import type { JobNode, JobsOptions } from 'bullmq';
import { until } from '../../until.js';
import { errorOf, HOUR_MS, namesOf, type Scenario, TOKEN } from './scenario.js';

const byJobId = (values: object) =>
  Object.fromEntries(Object.entries(values).map(([key, value]) => [key.split(':').at(-1), value]));
const treeOf = ({ job, children = [] }: JobNode): string =>
  children.length === 0 ? job.name : `${job.name}(${children.map(treeOf).sort()})`;

/** The observations are the state of the parent, the failures that it ignores, and the number of parent runs. */
const failedChildScenario = (title: string, policy: JobsOptions, expected: unknown): Scenario => ({
  title,
  async run(app) {
    const { job } = await app.flows().add(app.node('parent', {}, [app.node('a'), app.node('b', policy)]));
    await app.completeNext();
    await app.failNext();
    return [await job.getState(), byJobId(await job.getIgnoredChildrenFailures()), namesOf(await app.completeAll())];
  },
  expected,
});

export const FLOW_SCENARIOS: readonly Scenario[] = [
  {
    title: 'runs a parent after its children in another queue, with their values',
    async run(app) {
      const queueName = `${app.name}-children`;
      const children = [1, 2].map((data) => ({ ...app.node(`child${data}`), queueName, data }));
      const { job } = await app.flows().add(app.node('parent', {}, children));
      const before = [await job.getState(), await app.queue.getWaitingChildrenCount()];
      app.worker(async (parent) => byJobId(await parent.getChildrenValues()));
      app.worker(async ({ data, parent }) => [data, parent?.id], {}, queueName);
      return [before, (await app.reach('parent', 'completed')).returnvalue];
    },
    expected: [['waiting-children', 1], { child1: [1, 'parent'], child2: [2, 'parent'] }],
  },
  {
    title: 'runs a parent after more children than one command adds, with more values than one response has',
    async run(app) {
      const value = 'x'.repeat(5000);
      app.worker(
        async (job) =>
          job.name === 'parent'
            ? Object.values(await job.getChildrenValues()).filter((text) => text === value).length
            : value,
        { concurrency: 50 },
      );
      await app.flows().add(
        app.node(
          'parent',
          {},
          Array.from({ length: 300 }, (_, i) => app.node(`child${i}`)),
        ),
      );
      return (await app.reach('parent', 'completed')).returnvalue;
    },
    expected: 300,
  },
  {
    title: 'resumes a handler that has added a child and waited for it',
    async run(app) {
      app.worker(async (job, token = '') => {
        if (job.name === 'child') return 'value';
        if (job.attemptsStarted === 1) await app.add('child', { parent: { id: 'a', queue: job.queueQualifiedName } });
        if (await job.moveToWaitingChildren(token)) throw new app.library.WaitingChildrenError();
        return byJobId(await job.getChildrenValues());
      });
      await app.add('a');
      const { returnvalue, attemptsMade, attemptsStarted } = await app.reach('a', 'completed');
      return [returnvalue, attemptsMade, attemptsStarted];
    },
    expected: [{ child: 'value' }, 1, 2],
  },
  {
    title: 'lets a parent run once its children are removed or detached',
    async run(app) {
      const { job } = await app.flows().add(app.node('parent', {}, [app.node('a'), app.node('b'), app.node('c')]));
      await (await app.get('a')).remove();
      const isDetached = await (await app.get('b')).removeChildDependency();
      const before = await job.getState();
      await job.removeUnprocessedChildren();
      return [isDetached, before, (await app.get('b')).parentKey, namesOf(await app.completeAll()).sort()];
    },
    expected: [true, 'waiting-children', undefined, ['b', 'parent']],
  },
  {
    title: 'drains a parent together with its children in the same queue',
    async run(app) {
      await app.flows().add(app.node('parent', {}, [app.node('a'), app.node('b')]));
      await app.queue.drain();
      return await app.queue.getJobCountByTypes();
    },
    expected: 0,
  },
  {
    title: 'reports the tree and the dependencies of a partly processed flow',
    async run(app) {
      const flows = app.flows();
      const { job } = await flows.add(app.node('root', {}, [app.node('a'), app.node('b', {}, [app.node('c')])]));
      await app.completeNext(7);
      const { processed = {}, unprocessed = [] } = await job.getDependencies();
      return [
        treeOf(await flows.getFlow({ id: 'root', queueName: app.name })),
        byJobId(processed),
        unprocessed.map((key) => key.split(':').at(-1)),
        await job.getDependenciesCount({ processed: true, unprocessed: true }),
      ];
    },
    expected: ['root(a,b(c))', { a: 7 }, ['b'], { processed: 1, unprocessed: 1 }],
  },
  {
    title: 'adds several flows with addBulk()',
    async run(app) {
      const trees = await app.flows().addBulk([app.node('a', {}, [app.node('b')]), app.node('c')]);
      return [trees.map(treeOf), await app.states('abc'), namesOf(await app.completeAll()).sort()];
    },
    expected: [['a(b)', 'c'], ['waiting-children', 'waiting', 'waiting'], [...'abc']],
  },
  failedChildScenario('keeps a parent waiting if a child fails', {}, ['waiting-children', {}, []]),
  failedChildScenario(
    'runs a parent if a child with ignoreDependencyOnFailure fails',
    { ignoreDependencyOnFailure: true },
    ['waiting', { b: 'broken' }, ['parent']],
  ),
  failedChildScenario(
    'runs a parent if a child with removeDependencyOnFailure fails',
    { removeDependencyOnFailure: true },
    ['waiting', {}, ['parent']],
  ),
  {
    title: 'fails a parent without running it if a child with failParentOnFailure fails',
    async run(app) {
      await app.flows().add(app.node('parent', {}, [app.node('a', { failParentOnFailure: true })]));
      await app.failNext();
      let runs = 0;
      app.worker(async () => runs++);
      return [(await app.reach('parent', 'failed')).failedReason.replace(app.name, 'queue'), runs];
    },
    expected: ['child bull:queue:a failed', 0],
  },
  {
    title: 'reports a delayed parent as released by its children if a child with failParentOnFailure fails',
    async run(app) {
      const children = ['a', 'b'].map((id) => app.node(id, { failParentOnFailure: true }));
      await app.flows().add(app.node('parent', { delay: HOUR_MS }, children));
      await app.failNext();
      const before = await app.states(['parent']);
      const { read } = await app.listen(['waiting']);
      await app.failNext();
      return [before, (await read()).map(({ fields }) => fields)];
    },
    expected: [['delayed'], [{ jobId: 'parent', prev: 'waiting-children' }]],
  },
  {
    title: 'runs a parent after its failed child was retried, with the value of the child that is not retained',
    async run(app) {
      const { job } = await app.flows().add(app.node('parent', {}, [app.node('a', { removeOnComplete: true })]));
      await (await app.failNext()).retry();
      await app.completeNext(7);
      return [await app.states('a'), (await app.take()).name, byJobId(await job.getChildrenValues())];
    },
    expected: [['unknown'], 'parent', { a: 7 }],
  },
  {
    title: 'reports the whole reason of an ignored failure, also if it is long',
    async run(app) {
      const { job } = await app
        .flows()
        .add(app.node('parent', {}, [app.node('a', { ignoreDependencyOnFailure: true })]));
      await (await app.take()).moveToFailed(new Error('x'.repeat(300)), TOKEN, false);
      return Object.values(await job.getIgnoredChildrenFailures()).map(({ length }) => length);
    },
    expected: [300],
  },
  {
    title: 'removes the children with their parent',
    async run(app) {
      const { job } = await app.flows().add(app.node('a', {}, [app.node('b', {}, [app.node('c')])]));
      await job.remove();
      return await app.states('abc');
    },
    expected: Array(3).fill('unknown'),
  },
];

/** Midnight on 1 January, at least a year from now. */
const NEW_YEAR = Date.UTC(new Date().getUTCFullYear() + 2, 0);

export const SCHEDULER_SCENARIOS: readonly Scenario[] = [
  {
    title: 'runs the first job of an interval scheduler at once, and delays the next',
    async run(app) {
      await app.queue.upsertJobScheduler('s', { every: HOUR_MS }, { name: 'tick', data: 1, opts: { attempts: 3 } });
      const { name, data, opts, repeatJobKey } = await app.completeNext();
      const { every, iterationCount, template } = (await app.queue.getJobScheduler('s')) ?? {};
      return [
        [name, data, opts.attempts, repeatJobKey],
        [every, iterationCount, template?.data],
        namesOf(await app.queue.getDelayed()),
      ];
    },
    expected: [['tick', 1, 3, 's'], [HOUR_MS, 2, 1], ['tick']],
  },
  {
    title: 'delays the job of a cron pattern until the first match after the start date',
    async run(app) {
      const job = await app.queue.upsertJobScheduler('s', { pattern: '0 3 * * *', tz: 'UTC', startDate: NEW_YEAR });
      const schedulers = await app.queue.getJobSchedulers();
      return [await job.getState(), job.id, schedulers.map(({ key, pattern, tz, next }) => [key, pattern, tz, next])];
    },
    expected: ['delayed', `repeat:s:${NEW_YEAR + 3 * HOUR_MS}`, [['s', '0 3 * * *', 'UTC', NEW_YEAR + 3 * HOUR_MS]]],
  },
  {
    title: 'upserts a cron scheduler whose next job was promoted and has completed',
    async run(app) {
      const upsert = () => app.queue.upsertJobScheduler('s', { pattern: '0 3 1 * *', startDate: Date.UTC(2090, 0, 5) });
      await (await upsert()).promote();
      await app.completeNext();
      await upsert();
      return await app.queue.getDelayedCount();
    },
    expected: 1,
  },
  {
    title: 'stops a scheduler at its limit',
    async run(app) {
      await app.queue.upsertJobScheduler('s', { every: 20, limit: 3 });
      app.worker(async () => 1);
      await until('three jobs have completed', async () => (await app.queue.getCompletedCount()) >= 3);
      return await app.queue.getJobCounts('completed', 'delayed', 'waiting', 'active');
    },
    expected: { completed: 3, delayed: 0, waiting: 0, active: 0 },
  },
  {
    title: 'replaces the pending job of a scheduler that is upserted again',
    async run(app) {
      for (const hour of [3, 3, 4])
        await app.queue.upsertJobScheduler(
          's',
          { pattern: `0 ${hour} * * *`, tz: 'UTC', startDate: NEW_YEAR },
          { data: hour },
        );
      return [await app.queue.getJobSchedulersCount(), (await app.queue.getDelayed()).map(({ data }) => data)];
    },
    expected: [1, [4]],
  },
  {
    title: 'removes the pending job of a scheduler only with the scheduler',
    async run(app) {
      const job = await app.queue.upsertJobScheduler('s', { pattern: '0 3 * * *', startDate: NEW_YEAR });
      const refusal = (await errorOf(job.remove())).replace(job.id ?? '', 'ID');
      await app.queue.drain(true);
      const afterDrain = await job.getState();
      const removed = [await app.queue.removeJobScheduler('s'), await app.queue.removeJobScheduler('s')];
      return [refusal, afterDrain, removed, await job.getState(), await app.queue.getJobSchedulersCount()];
    },
    expected: [
      'Job ID belongs to a job scheduler and cannot be removed directly. removeJob',
      'delayed',
      [true, false],
      'unknown',
      0,
    ],
  },
];
