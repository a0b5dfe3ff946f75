/** Thousands of unawaited reads and changes on one `Queue`. Each read must see all earlier changes and no later one. */
import { Job, type JobsOptions } from 'bullmq';
import { HOUR_MS } from '../../support/client/bullmq/scenario.js';
import { dataOf, JOB_CHANGES, JOB_READS } from './job-calls.js';
import { callAll, type Load, times } from './load.js';

type Calls = Readonly<Record<string, (job: Job, value: number) => Promise<unknown>>>;

export const runBurst: Load = async ({ random, apps: [{ queue }] }) => {
  const jobIds = times(random.pick([5, 30, 100]), (i) => `j${i}`);
  const optionsOf = ({ id: jobId = '' }: Job, value: number): JobsOptions => ({
    jobId,
    ...[{}, {}, { priority: 1 + (value % 7) }, { delay: HOUR_MS * (1 + value) }][value % 4],
  });
  const add = (job: Job, value: number) => queue.add('job', dataOf(value), optionsOf(job, value)).then(({ id }) => id);
  const changes: Calls = {
    add,
    addBulk: async (job, value) =>
      (await queue.addBulk([{ name: 'job', data: dataOf(value), opts: optionsOf(job, value) }])).length,
    remove: ({ id = '' }) => queue.remove(id),
    promote: (job) => job.promote(),
    changeDelay: (job, value) => job.changeDelay(HOUR_MS * (1 + value)),
    clearLogs: (job) => job.clearLogs(1),
  };
  const queueChanges: Calls = {
    pause: () => queue.pause(),
    resume: () => queue.resume(),
    setGlobalConcurrency: (_, value) => queue.setGlobalConcurrency(1 + value),
    setGlobalRateLimit: (_, value) => queue.setGlobalRateLimit(1 + value, HOUR_MS),
    drain: (_, value) => queue.drain(value % 2 === 0),
  };
  const reads: Calls = {
    getJobCounts: () => queue.getJobCounts('waiting', 'prioritized', 'delayed'),
    // A range from the end takes several requests on Concord.
    getRanges: (_, value) => queue.getRanges([value % 2 === 0 ? 'waiting' : 'delayed'], 1, 3, value % 3 === 0),
    isPaused: () => queue.isPaused(),
    getGlobalConcurrency: () => queue.getGlobalConcurrency(),
    getGlobalRateLimit: () => queue.getGlobalRateLimit(),
  };

  const calls: [string, () => Promise<unknown>][] = [];
  for (const count = 2000 + random.below(1000); calls.length < count;) {
    const groups = random.pick([[JOB_CHANGES], [JOB_CHANGES, changes], [changes], [JOB_READS], [JOB_READS, reads]]);
    // Long runs of one kind fill the backend's limit of calls in flight, and short ones alternate reads and changes.
    for (let left = random.chance(0.005) ? 600 : 1 + random.below(12); left > 0; left--) {
      const [method, call] = random.pick(Object.entries(random.chance(0.02) ? queueChanges : random.pick(groups)));
      const [job, value] = [new Job(queue, 'job', {}, {}, random.pick(jobIds)), calls.length];
      calls.push([`${method} (${job.id})`, () => call(job, value, queue)]);
    }
  }
  await queue.addBulk(jobIds.map((jobId) => ({ name: 'job', data: {}, opts: { jobId } })));
  return () => callAll(calls);
};
