/** Scenarios for single jobs. None of them waits for a timer. */
import { errorOf, HOUR_MS, namesOf, type Scenario, TOKEN } from './scenario.js';

export const JOB_SCENARIOS: readonly Scenario[] = [
  {
    title: 'stores the data of a job as JSON, and its result',
    async run(app) {
      const { id = '' } = await app.queue.add('mail', { at: new Date(0), gone: undefined, list: [null, 'é😀'] });
      const before = await app.states([id, 'missing']);
      await app.completeNext({ sent: true });
      const job = await app.get(id);
      const hasTimes = [job.timestamp, job.processedOn, job.finishedOn].every(Boolean);
      return [before, await job.getState(), job.name, job.data, job.returnvalue, job.attemptsMade, hasTimes];
    },
    expected: [
      ['waiting', 'unknown'],
      'completed',
      'mail',
      { at: '1970-01-01T00:00:00.000Z', list: [null, 'é😀'] },
      { sent: true },
      1,
      true,
    ],
  },
  {
    title: 'returns a numeric name as text, a fractional delay as an integer, and no next job as an empty array',
    async run(app) {
      await app.queue.add(5 as never, {}, { jobId: 'a', delay: HOUR_MS + 0.5 });
      await app.add('b');
      const { name, delay } = await app.get('a');
      return [name, delay, await (await app.take()).moveToCompleted(1, TOKEN, false)];
    },
    expected: ['5', HOUR_MS, []],
  },
  {
    title: 'reads the effect of an earlier call that was not awaited',
    async run(app) {
      const job = await app.add('a');
      const [, read] = await Promise.all([job.updateData('new'), app.get('a')]);
      return read.data;
    },
    expected: 'new',
  },
  {
    title: 'delivers the jobs of addBulk() in order, with distinct ids',
    async run(app) {
      const jobs = await app.queue.addBulk([...'abc'].map((name) => ({ name, data: {} })));
      return [new Set(jobs.map(({ id }) => id)).size, namesOf(await app.completeAll())];
    },
    expected: [3, ['a', 'b', 'c']],
  },
  {
    title: 'ignores a job with a taken custom id until the first job is removed',
    async run(app) {
      await app.add('a', {}, 1);
      await app.add('a', {}, 2);
      const first = await app.completeAll();
      await app.add('a', {}, 3);
      const whileRetained = await app.completeAll();
      await app.queue.remove('a');
      await app.add('a', {}, 4);
      return [first, whileRetained, await app.completeAll()].map((jobs) => jobs.map(({ data }) => data));
    },
    expected: [[1], [], [4]],
  },
  {
    title: 'delivers jobs without a priority first, then by ascending priority',
    async run(app) {
      for (const [id, priority] of Object.entries({ a: 9, b: 2, c: 0, d: 2, e: 5 })) await app.add(id, { priority });
      await (await app.get('e')).changePriority({ priority: 1 });
      const counts = await app.queue.getCountsPerPriority([0, 1, 2, 5]);
      return [await app.states('ac'), counts, (await app.get('e')).priority, namesOf(await app.completeAll())];
    },
    expected: [['prioritized', 'waiting'], { 0: 1, 1: 1, 2: 2, 5: 0 }, 1, [...'cebda']],
  },
  {
    title: 'holds a delayed job until it is promoted or its delay is changed',
    async run(app) {
      await app.addAll('abc', { delay: HOUR_MS });
      const [a, b] = [await app.get('a'), await app.get('b')];
      const early = await app.poll();
      await a.promote();
      const promotedTwice = await errorOf(a.promote());
      const promoted = await app.completeNext();
      await b.changeDelay(2 * HOUR_MS);
      const { delay } = await app.get('b');
      await b.changeDelay(0);
      const changed = await app.completeNext();
      await app.queue.promoteJobs();
      return [early, promotedTwice, delay, namesOf([promoted, changed, ...(await app.completeAll())])];
    },
    expected: [undefined, 'Job a is not in the delayed state. promote', 2 * HOUR_MS, [...'abc']],
  },
  {
    title: 'retries a job with exponential backoff until its attempts are used up',
    async run(app) {
      await app.add('a', { attempts: 3, backoff: { type: 'exponential', delay: HOUR_MS }, stackTraceLimit: 2 });
      const attempts = [];
      for (let i = 0; i < 3; i++) {
        await app.failNext();
        const job = await app.get('a');
        const state = await job.getState();
        attempts.push([
          state,
          job.delay,
          job.attemptsMade,
          job.attemptsStarted,
          job.stacktrace?.length,
          job.failedReason,
        ]);
        if (state === 'delayed') await job.promote();
      }
      return attempts;
    },
    expected: [
      ['delayed', HOUR_MS, 1, 1, 1, 'broken'],
      ['delayed', 2 * HOUR_MS, 2, 2, 2, 'broken'],
      ['failed', 0, 3, 3, 2, 'broken'],
    ],
  },
  {
    title: 'lets only the holder of the token extend and complete an active job',
    async run(app) {
      await app.addAll('ab');
      const job = await app.take();
      return [
        [await job.extendLock('other', HOUR_MS), await job.extendLock(TOKEN, HOUR_MS)],
        await errorOf(job.moveToCompleted(1, 'other', false)),
        await app.queue.remove('a'),
        await errorOf((await app.get('b')).moveToCompleted(1, TOKEN, false)),
        await errorOf(job.moveToCompleted(1, TOKEN, false)),
        await app.states('ab'),
      ];
    },
    expected: [
      [0, 1],
      'Lock mismatch for job a. Cmd moveToFinished from active',
      0,
      'Missing lock for job b. moveToFinished',
      'no error',
      ['completed', 'waiting'],
    ],
  },
  {
    title: 'stores logs, progress and changed data, also after the job has completed',
    async run(app) {
      await app.add('a', { keepLogs: 3 });
      const job = await app.take();
      const counts = [];
      for (const line of 'wxyz') counts.push(await job.log(line));
      await job.updateProgress({ step: 2 });
      await job.updateData({ changed: true });
      await job.moveToCompleted(1, TOKEN, false);
      const { progress, data } = await app.get('a');
      const pages = [await app.queue.getJobLogs('a'), await app.queue.getJobLogs('a', 0, 1, false)];
      await job.clearLogs(1);
      return [counts, progress, data, pages.map(({ logs }) => logs.join('')), await app.queue.getJobLogs('a')];
    },
    expected: [[1, 2, 3, 3], { step: 2 }, { changed: true }, ['xyz', 'zy'], { logs: ['z'], count: 1 }],
  },
  {
    title: 'rejects changes to a removed job',
    async run(app) {
      const job = await app.add('a');
      await job.remove();
      return await Promise.all([job.updateData({}), job.updateProgress(1), job.log('line'), job.retry()].map(errorOf));
    },
    expected: ['updateData', 'updateProgress', 'addLog', 'reprocessJob'].map(
      (name) => `Missing key for job a. ${name}`,
    ),
  },
  {
    title: 'retries a failed job and a completed job on request',
    async run(app) {
      await app.addAll('ab');
      const [failed, completed] = [await app.failNext(), await app.completeNext()];
      const wrongState = await errorOf(completed.retry('failed'));
      await failed.retry();
      await completed.retry('completed', { resetAttemptsMade: true });
      const jobs = [await app.get('a'), await app.get('b')];
      const fields = jobs.map((job) => [
        job.attemptsMade,
        job.failedReason ?? null,
        job.returnvalue,
        job.finishedOn ?? null,
      ]);
      return [wrongState, fields, namesOf(await app.completeAll()).sort()];
    },
    expected: [
      'Job b is not in the failed state. reprocessJob',
      [
        [1, null, null, null],
        [0, null, null, null],
      ],
      ['a', 'b'],
    ],
  },
];
