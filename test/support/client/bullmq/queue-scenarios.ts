/** Scenarios for listing, retaining and removing jobs, and for the limits of a queue. */
import { until } from '../../until.js';
import { errorOf, HOUR_MS, namesOf, type Scenario, type ScenarioApp, TOKEN } from './scenario.js';

/** Makes job a completed, b failed, c active, d waiting, e prioritized and f delayed. */
async function addJobInEachState(app: ScenarioApp): Promise<void> {
  await app.addAll('abcd');
  await app.completeNext();
  await app.failNext();
  await app.take();
  await app.add('e', { priority: 1 });
  await app.add('f', { delay: HOUR_MS });
}

/** Redis orders finished jobs by their time in milliseconds, and by id within one millisecond. */
const FINISHED_IDS = 'abcd';

export const QUEUE_SCENARIOS: readonly Scenario[] = [
  {
    title: 'counts and lists the jobs of each state',
    async run(app) {
      await addJobInEachState(app);
      const states = ['completed', 'failed', 'active', 'waiting', 'prioritized', 'delayed'] as const;
      const listings = await Promise.all(states.map((state) => app.queue.getJobs(state)));
      return [Object.values(await app.queue.getJobCounts(...states)), await app.queue.count(), listings.map(namesOf)];
    },
    expected: [[1, 1, 1, 1, 1, 1], 3, [['a'], ['b'], ['c'], ['d'], ['e'], ['f']]],
  },
  {
    title: 'lists ranges of waiting, completed and delayed jobs in both directions',
    async run(app) {
      const { queue } = app;
      await app.addAll(FINISHED_IDS);
      const waiting = [
        await queue.getWaiting(1, 2),
        await queue.getJobs('waiting', 0, 1),
        await queue.getWaiting(9, 10),
      ];
      await app.completeAll();
      const completed = [
        await queue.getCompleted(),
        await queue.getCompleted(1, 2),
        await queue.getJobs('completed', 0, 1, true),
      ];
      await app.add('late', { delay: 2 * HOUR_MS });
      await app.add('soon', { delay: HOUR_MS });
      return [...waiting, ...completed, await queue.getDelayed()].map((jobs) => namesOf(jobs).join());
    },
    expected: ['b,c', 'd,c', '', 'd,c,b,a', 'c,b', 'a,b', 'soon,late'],
  },
  {
    title: 'retains as many finished jobs as the options of the jobs ask for',
    async run(app) {
      await app.addAll(FINISHED_IDS, { removeOnComplete: 2 });
      await app.add('e', { removeOnComplete: true });
      await app.completeAll();
      await app.addAll('fg', { removeOnFail: { count: 1 } });
      await app.add('h', { removeOnFail: true });
      for (const _ of 'fgh') await app.failNext();
      return [namesOf(await app.queue.getCompleted()), namesOf(await app.queue.getFailed()), await app.states('aefh')];
    },
    expected: [['d', 'c'], ['g'], Array(4).fill('unknown')],
  },
  {
    title: 'retains as many finished jobs as the options of the worker ask for',
    async run(app) {
      await app.addAll('abcdef');
      const process = async ({ name }: { name: string }) =>
        'ace'.includes(name) ? Promise.reject(new Error('broken')) : 1;
      app.worker(process, { removeOnComplete: { count: 2 }, removeOnFail: { count: 0 } });
      await app.reach('f', 'completed');
      return [namesOf(await app.queue.getCompleted()), await app.queue.getFailedCount()];
    },
    expected: [['f', 'd'], 0],
  },
  {
    title: "prefers a job's retention to that of the worker",
    async run(app) {
      await app.add('a', { removeOnComplete: false });
      app.worker(async () => 1, { removeOnComplete: { count: 0 } });
      await app.reach('a', 'completed');
      await app.add('b');
      await until('job b is removed', async () => (await app.queue.getJobState('b')) === 'unknown');
      return await app.states('a');
    },
    expected: ['completed'],
  },
  {
    title: 'applies the default job options of the queue',
    async run(app) {
      await app.openQueue(app.name, { defaultJobOptions: { attempts: 2 } }).add('a', {}, { jobId: 'a' });
      await app.failNext();
      return await app.states('a');
    },
    expected: ['waiting'],
  },
  {
    title: 'retries all failed jobs',
    async run(app) {
      await app.addAll('abc');
      for (const _ of 'ab') await app.failNext();
      await app.completeNext();
      // By default, only jobs that have failed before the current millisecond are retried.
      await app.queue.retryJobs({ count: 1, timestamp: Date.now() + HOUR_MS });
      return await app.states('abc');
    },
    expected: ['waiting', 'waiting', 'completed'],
  },
  {
    title: 'cleans the jobs of one state that are older than the grace period',
    async run(app) {
      await addJobInEachState(app);
      const tooYoung = await app.queue.clean(HOUR_MS, 0, 'completed');
      const cleaned: string[] = [];
      for (const state of ['completed', 'failed', 'wait', 'prioritized', 'delayed'] as const)
        await until(
          `a ${state} job is cleaned`,
          async () => cleaned.length < cleaned.push(...(await app.queue.clean(0, 0, state))),
        );
      return [tooYoung, cleaned, await app.states('c'), await app.queue.count()];
    },
    expected: [[], [...'abdef'], ['active'], 0],
  },
  {
    title: 'drains waiting jobs, and delayed jobs only on request',
    async run(app) {
      await addJobInEachState(app);
      await app.queue.drain();
      const states = await app.states('abcdef');
      await app.queue.drain(true);
      return [states, await app.states('f')];
    },
    expected: [['completed', 'failed', 'active', 'unknown', 'unknown', 'delayed'], ['unknown']],
  },
  {
    title: 'obliterates a queue with an active job only by force, after which the queue works again',
    async run(app) {
      await addJobInEachState(app);
      const refusal = await errorOf(app.queue.obliterate());
      await app.queue.obliterate({ force: true });
      const states = new Set(await app.states('abcdef'));
      await app.add('a', { attempts: 2 });
      await app.failNext();
      await app.completeNext();
      return [refusal, [...states], await app.queue.isPaused(), await app.states('a')];
    },
    expected: ['Cannot obliterate queue with active jobs', ['unknown'], false, ['completed']],
  },
  {
    title: 'accepts jobs but delivers none while the queue is paused',
    async run(app) {
      await app.queue.pause();
      await app.add('a');
      const paused = [await app.queue.isPaused(), await app.poll(), await app.states('a'), await app.queue.count()];
      await app.queue.resume();
      return [paused, await app.queue.isPaused(), namesOf(await app.completeAll())];
    },
    expected: [[true, undefined, ['waiting'], 1], false, ['a']],
  },
  {
    title: 'starts no more jobs than the global concurrency allows',
    async run(app) {
      await app.queue.setGlobalConcurrency(1);
      await app.addAll('abc');
      const first = await app.take();
      const atLimit = [await app.queue.getGlobalConcurrency(), await app.queue.isMaxed(), await app.poll()];
      await first.moveToCompleted(1, TOKEN, false);
      const second = await app.poll();
      await app.queue.removeGlobalConcurrency();
      return [atLimit, second?.name, (await app.poll())?.name, await app.queue.getGlobalConcurrency()];
    },
    expected: [[1, true, undefined], 'b', 'c', null],
  },
  {
    title: "starts no more jobs than the worker's limiter allows, until the limit is reset",
    async run(app) {
      await app.addAll('abc');
      app.worker(async () => 1, {
        limiter: { max: 2, duration: HOUR_MS },
        maximumRateLimitDelay: 20,
        drainDelay: 0.02,
      });
      await app.reach('b', 'completed');
      const limited = [(await app.queue.getRateLimitTtl(2)) > 0, await app.states('c')];
      const removed = await app.queue.removeRateLimitKey();
      return [limited, removed, (await app.reach('c', 'completed')).name];
    },
    expected: [[true, ['waiting']], 1, 'c'],
  },
  {
    title: 'counts the first job after obliterate() towards the limiter of an existing worker',
    async run(app) {
      const worker = app.worker(null, { limiter: { max: 2, duration: HOUR_MS } });
      const takeNext = () => worker.getNextJob(TOKEN, { block: false });
      await takeNext();
      await app.queue.obliterate();
      await app.addAll('abc');
      const first = await takeNext();
      await takeNext();
      await takeNext();
      return [first?.name, first?.attemptsStarted, await app.states('abc')];
    },
    expected: ['a', 1, ['active', 'active', 'waiting']],
  },
  {
    title: 'starts no more jobs than the global rate limit allows, until it is removed',
    async run(app) {
      await app.queue.setGlobalRateLimit(2, HOUR_MS);
      await app.addAll('abc');
      const limited = [await app.queue.getGlobalRateLimit(), namesOf(await app.completeAll())];
      await app.queue.removeGlobalRateLimit();
      // A worker that has reached the limit can keep waiting for its end.
      return [limited, namesOf([await app.worker(null).getNextJob(TOKEN, { block: false })])];
    },
    expected: [[{ max: 2, duration: HOUR_MS }, ['a', 'b']], ['c']],
  },
];
