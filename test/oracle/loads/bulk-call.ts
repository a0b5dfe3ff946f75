/** A bulk call over thousands of jobs. The calls that are made right after it run after its first page. */
import { setTimeout as sleep } from 'node:timers/promises';
import { Job } from 'bullmq';
import { HOUR_MS, type ScenarioApp } from '../../support/client/bullmq/scenario.js';
import { until } from '../../support/until.js';
import { describeJob } from './job-calls.js';
import { callAll, type Load, times } from './load.js';

type State = 'waiting' | 'delayed' | 'completed' | 'failed';

interface BulkCall {
  readonly states: readonly State[];
  start(queue: ScenarioApp['queue'], state: State): Promise<unknown>;
  /** Describes the number of jobs that the call has not changed yet, as far as timing cannot affect it. */
  describeRest(count: number, total: number): unknown;
}

const PAGE_JOBS = 1000;
const FINISH_MS_MAX = 120_000;

const isAfterFirstPage = (count: number, total: number) => count <= total - PAGE_JOBS;
const describePaged = (count: number, total: number) =>
  count === 0 ? 'after the last page' : isAfterFirstPage(count, total) ? 'between two pages' : 'within the first page';

const BULK_CALLS: Readonly<Record<string, BulkCall>> = {
  retryJobs: {
    states: ['failed', 'completed'],
    start: (queue, state) => queue.retryJobs({ state: state as 'failed' | 'completed' }),
    describeRest: describePaged,
  },
  promoteJobs: { states: ['delayed'], start: (queue) => queue.promoteJobs(), describeRest: describePaged },
  // A page of `clean()` has 10,000 jobs on Redis.
  clean: {
    states: ['waiting', 'delayed', 'completed', 'failed'],
    start: async (queue, state) => (await queue.clean(0, 0, state)).length,
    describeRest: isAfterFirstPage,
  },
  drain: { states: ['waiting', 'delayed'], start: (queue) => queue.drain(true), describeRest: (count) => count },
};

async function fill(app: ScenarioApp, state: State, total: number): Promise<void> {
  const toJob = (i: number) => ({
    name: 'job',
    data: {},
    opts: { jobId: `j${i}`, delay: state === 'delayed' ? HOUR_MS * (1 + i) : 0 },
  });
  await app.queue.addBulk(times(total, toJob));
  if (state === 'completed' || state === 'failed') {
    const failure = Object.assign(new Error('broken'), { stack: '' });
    const handle = async () => (state === 'failed' ? await Promise.reject(failure) : 'done');
    const worker = app.worker(handle, { concurrency: 250, lockDuration: HOUR_MS });
    let count = 0;
    worker.on(state, () => count++);
    await until(`all jobs are ${state}`, () => count === total, undefined, FINISH_MS_MAX);
    await worker.close();
  }
  // A bulk call selects jobs by the millisecond.
  await sleep(3);
}

export const runBulkCall: Load = async ({ random, apps: [app] }) => {
  const { queue } = app;
  const [method, { states, start, describeRest }] = random.pick(Object.entries(BULK_CALLS));
  const [state, total] = [random.pick(states), 3 * PAGE_JOBS + random.below(PAGE_JOBS)];
  await fill(app, state, total);
  // The order of finished jobs depends on timing, so the results name a job by its position.
  const jobIds = await queue.getRanges([state], 0, -1, true);
  const jobAt = (position: number) => new Job(queue, 'job', {}, {}, jobIds[position]);
  const [first, lastOfPage, last] = [jobAt(0), jobAt(PAGE_JOBS - 1), jobAt(total - 1)];
  const succeeds = (call: Promise<unknown>) =>
    call.then(
      () => true,
      () => false,
    );

  return async () => ({
    ...(await callAll([
      ['updateData of the first job', () => first.updateData({ isEarlier: true })],
      ['count before', () => queue.getJobCountByTypes(state)],
      [`${method} of ${total} ${state} jobs`, () => start(queue, state)],
      [`count after ${method}`, async () => describeRest(await queue.getJobCountByTypes(state), total)],
      ['state of the first job', () => first.getState()],
      ['state of the last job of the first page', () => lastOfPage.getState()],
      ['log of the first job', () => succeeds(first.log('line'))],
      // No later page can select a prioritized job.
      ['add with the id of the first job', () => succeeds(app.add(String(first.id), { priority: 1 }))],
      ['add', () => succeeds(app.add('new', { priority: 1 }))],
      ['state of the new job', () => queue.getJobState('new')],
    ])),
    counts: await queue.getJobCounts(),
    first: describeJob(await queue.getJob(String(first.id))),
    last: await last.getState(),
  });
};
