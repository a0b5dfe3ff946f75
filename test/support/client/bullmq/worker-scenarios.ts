/** Scenarios for running workers, and for the events of a queue. */
import { fileURLToPath } from 'node:url';
import { until } from '../../until.js';
import { errorOf, HOUR_MS, namesOf, type Scenario, TOKEN } from './scenario.js';

const SANDBOXED_PROCESSOR = fileURLToPath(new URL('./sandboxed-processor.js', import.meta.url));

export const WORKER_SCENARIOS: readonly Scenario[] = [
  {
    title: 'runs a delayed job, and retries it after a custom backoff',
    async run(app) {
      const backoffs: number[] = [];
      app.worker(async ({ attemptsMade }) => (attemptsMade < 2 ? Promise.reject(new Error('broken')) : 'done'), {
        settings: { backoffStrategy: (attemptsMade) => backoffs.push(attemptsMade) },
      });
      await app.add('a', { delay: 20, attempts: 5, backoff: { type: 'custom' } });
      const job = await app.reach('a', 'completed');
      return [backoffs, job.attemptsMade, job.attemptsStarted, job.returnvalue, job.stacktrace?.length];
    },
    expected: [[1, 2], 3, 3, 'done', 2],
  },
  {
    title: 'does not retry a job after an UnrecoverableError',
    async run(app) {
      app.worker(() => Promise.reject(new app.library.UnrecoverableError('hopeless')));
      await app.add('a', { attempts: 5 });
      const { attemptsMade, failedReason } = await app.reach('a', 'failed');
      return [attemptsMade, failedReason];
    },
    expected: [1, 'hopeless'],
  },
  {
    title: 'resumes a job after moveToDelayed() and a DelayedError, without counting an attempt',
    async run(app) {
      app.worker(async (job, token) => {
        if (job.data.step === 2) return 'done';
        await job.updateData({ step: 2 });
        await job.moveToDelayed(Date.now() + HOUR_MS, token);
        throw new app.library.DelayedError();
      });
      await app.add('a');
      const delayed = await app.reach('a', 'delayed');
      await delayed.promote();
      return [delayed, await app.reach('a', 'completed')].map((job) => [job.attemptsMade, job.attemptsStarted]);
    },
    expected: [
      [0, 1],
      [1, 2],
    ],
  },
  {
    title: 'returns a job to the queue after a manual rate limit, without counting an attempt',
    async run(app) {
      let runs = 0;
      const process = async () => {
        if (++runs > 1) return;
        await app.queue.rateLimit(HOUR_MS);
        throw new app.library.RateLimitError();
      };
      app.worker(process, { limiter: { max: 100, duration: 1000 }, maximumRateLimitDelay: 20, drainDelay: 0.02 });
      await app.add('a');
      await until('the job has run', () => runs > 0);
      await app.reach('a', 'waiting');
      const limited = [runs, (await app.queue.getRateLimitTtl()) > 0];
      await app.queue.removeRateLimitKey();
      return [limited, (await app.reach('a', 'completed')).attemptsMade];
    },
    expected: [[1, true], 1],
  },
  ...[1, 0].map(
    (maxStalledCount): Scenario => ({
      title: `${maxStalledCount ? 'reruns' : 'fails'} a job that has stalled once if maxStalledCount is ${maxStalledCount}`,
      async run(app) {
        await app.add('a');
        const lost = await app.take();
        await lost.extendLock(TOKEN, 1);
        let runs = 0;
        app.worker(async () => ++runs, { maxStalledCount, stalledInterval: 20 });
        const job = await app.reach('a', maxStalledCount ? 'completed' : 'failed');
        return [runs, job.stalledCounter, job.failedReason, await errorOf(lost.moveToCompleted(1, TOKEN, false))];
      },
      expected: [
        maxStalledCount,
        1,
        maxStalledCount ? undefined : 'job stalled more than allowable limit',
        'Missing lock for job a. moveToFinished',
      ],
    }),
  ),
  {
    title: 'puts a postponed job behind the waiting jobs when it is due',
    async run(app) {
      await app.addAll('abc');
      await (await app.take()).moveToDelayed(Date.now() + 1, TOKEN);
      // Redis promotes due jobs in a fetch, also if the queue is paused.
      await app.queue.pause();
      await until('the job is due', () => app.poll().then(async () => (await app.queue.getDelayedCount()) === 0));
      await app.queue.resume();
      return namesOf(await app.completeAll());
    },
    expected: ['b', 'c', 'a'],
  },
  {
    title: 'puts a stalled job before the waiting jobs, and lets only its next worker complete it',
    async run(app) {
      await app.add('a');
      const lost = await app.take();
      await app.add('b', { lifo: true });
      await lost.extendLock(TOKEN, 1);
      const worker = app.worker(null, { stalledInterval: 20, lockDuration: HOUR_MS });
      await worker.startStalledCheckTimer();
      await app.reach('a', 'waiting');
      const completeLate = () => errorOf(lost.moveToCompleted('late', TOKEN, false));
      return [await completeLate(), (await worker.getNextJob('next'))?.id, await completeLate()];
    },
    expected: [
      'Missing lock for job a. moveToFinished',
      'a',
      'Lock mismatch for job a. Cmd moveToFinished from active',
    ],
  },
  {
    title: 'keeps the finished jobs and the limiter if a worker with other options is opened and closed',
    async run(app) {
      await app.addAll('abcd');
      await app.completeNext();
      await app.failNext();
      const limited = app.worker(null, { limiter: { max: 1, duration: HOUR_MS }, lockDuration: HOUR_MS });
      await limited.getNextJob(TOKEN, { block: false });
      const other = app.worker(null, { removeOnComplete: { count: 0 }, removeOnFail: { count: 0 } });
      await other.waitUntilReady();
      await other.close();
      await limited.getNextJob(TOKEN, { block: false });
      return await app.states('abcd');
    },
    expected: ['completed', 'failed', 'active', 'waiting'],
  },
  {
    title: 'gives a retry the data that the previous attempt has saved without waiting, as a sandbox does',
    async run(app) {
      const updates: Promise<void>[] = [];
      app.worker(async (job) => {
        if (job.attemptsMade === 10) return job.data;
        updates.push(job.updateData(job.data + 1));
        throw new Error('broken');
      });
      await app.add('a', { attempts: 11 }, 0);
      const { returnvalue } = await app.reach('a', 'completed');
      await Promise.all(updates);
      return returnvalue;
    },
    expected: 10,
  },
  {
    title: 'runs jobs concurrently, and finishes them before the worker closes',
    async run(app) {
      await app.addAll('abc');
      const finishers: (() => void)[] = [];
      const worker = app.worker(() => new Promise<void>((finish) => finishers.push(finish)), { concurrency: 2 });
      await until('two jobs run', () => finishers.length === 2);
      const closing = worker.close();
      for (const finish of finishers) finish();
      await closing;
      return await app.states('abc');
    },
    expected: ['completed', 'completed', 'waiting'],
  },
  {
    title: 'runs a sandboxed processor in another process',
    async run(app) {
      app.worker(SANDBOXED_PROCESSOR);
      await app.add('a', {}, { value: 21 });
      const { returnvalue, progress } = await app.reach('a', 'completed');
      return [returnvalue.doubled, returnvalue.pid === process.pid, progress, (await app.queue.getJobLogs('a')).logs];
    },
    expected: [42, false, 50, ['in the sandbox']],
  },
  {
    title: 'lists a named worker until it closes, and stores its name in its jobs',
    async run(app) {
      const worker = app.worker(async () => 1, { name: 'first' });
      await app.add('a');
      const { processedBy } = await app.reach('a', 'completed');
      const workers = await app.queue.getWorkers();
      await worker.close();
      await until('the worker is not listed', async () => (await app.queue.getWorkersCount()) === 0);
      return [processedBy, workers.map(({ name, rawname }) => [name === app.name, rawname?.split(':w:')[1]])];
    },
    expected: ['first', [[true, 'first']]],
  },
  {
    title: 'counts completed and failed jobs in the metrics',
    async run(app) {
      await app.addAll('abc');
      const worker = app.worker(async ({ name }) => (name === 'b' ? Promise.reject(new Error('broken')) : 1), {
        metrics: { maxDataPoints: 10 },
      });
      await app.reach('c', 'completed');
      await worker.close();
      return [(await app.queue.getMetrics('completed')).meta.count, (await app.queue.getMetrics('failed')).meta.count];
    },
    expected: [2, 1],
  },
  {
    title: 'emits the events of a job in the order of its lifecycle',
    async run(app) {
      const { summary } = await app.listen([
        'added',
        'waiting',
        'delayed',
        'active',
        'progress',
        'completed',
        'failed',
      ]);
      const job = await app.add('a', { delay: HOUR_MS, attempts: 2 });
      await job.promote();
      await app.failNext();
      const second = await app.take();
      await second.updateProgress(1);
      await second.moveToCompleted(1, TOKEN, false);
      return await summary();
    },
    expected: ['added', 'delayed', 'waiting', 'active', 'waiting', 'active', 'progress', 'completed'].map(
      (event) => `${event} a`,
    ),
  },
  {
    title: 'emits the name, progress, result and failure of a job with its events',
    async run(app) {
      const { read } = await app.listen(['added', 'progress', 'completed', 'failed']);
      await (await app.add('a')).updateProgress({ step: 1 });
      await app.completeNext({ sent: true });
      await app.add('b');
      await app.failNext();
      return (await read()).map(({ fields }) => fields);
    },
    expected: [
      { jobId: 'a', name: 'a' },
      { jobId: 'a', data: { step: 1 } },
      { jobId: 'a', returnvalue: { sent: true }, prev: 'active' },
      { jobId: 'b', name: 'b' },
      { jobId: 'b', failedReason: 'broken', prev: 'active' },
    ],
  },
  {
    title: 'emits events for duplicates, removals and pauses',
    async run(app) {
      const { summary } = await app.listen(['duplicated', 'deduplicated', 'removed', 'paused', 'resumed']);
      await app.addAll('aab', { deduplication: { id: 'key' } });
      await app.queue.remove('a');
      await app.queue.pause();
      await app.queue.resume();
      return await summary();
    },
    expected: ['duplicated a', 'deduplicated a', 'removed a', 'paused', 'resumed'],
  },
  {
    title: 'emits events for a stalled job and for a job without further attempts',
    async run(app) {
      const { summary } = await app.listen(['waiting', 'stalled', 'failed', 'retries-exhausted']);
      await app.add('a');
      await (await app.take()).extendLock(TOKEN, 1);
      app.worker(() => Promise.reject(new Error('broken')), { stalledInterval: 20 });
      await until('the attempts are exhausted', async () => (await summary()).includes('retries-exhausted a'));
      return await summary();
    },
    expected: ['waiting a', 'waiting a', 'stalled a', 'failed a', 'retries-exhausted a'],
  },
  {
    title: 'emits the whole reason of a failure, also if it is long',
    async run(app) {
      const { read } = await app.listen(['failed']);
      await app.add('a');
      await (await app.take()).moveToFailed(new Error('x'.repeat(300)), TOKEN, false);
      return [(await read())[0]?.fields['failedReason'], (await app.get('a')).failedReason].map(
        (text) => `${text}`.length,
      );
    },
    expected: [300, 300],
  },
  {
    title: 'replays the custom events after lastEventId',
    async run(app) {
      const { producer, read } = await app.listen(['custom']);
      for (const text of 'xyz') await producer.publishEvent({ eventName: 'custom', text });
      const resumed = await app.listen(['custom'], { lastEventId: (await read())[0]?.id ?? '' });
      return (await resumed.read()).map(({ fields }) => fields);
    },
    expected: [{ text: 'y' }, { text: 'z' }],
  },
  {
    title: 'settles waitUntilFinished() whether it is called before or after the job has finished',
    async run(app) {
      const { events } = await app.listen([]);
      const jobs = [await app.add('a'), await app.add('b')];
      const wait = () => Promise.all(jobs.map((job) => job.waitUntilFinished(events).catch(({ message }) => message)));
      const early = wait();
      await app.completeNext({ sent: true });
      await app.failNext();
      return [await early, await wait()];
    },
    expected: Array(2).fill([{ sent: true }, 'broken']),
  },
];
