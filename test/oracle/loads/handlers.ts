/** Running workers whose handlers return or throw without awaiting their calls. */
import { type Job, type JobsOptions, type MinimalQueue, UnrecoverableError } from 'bullmq';
import type { RandomChoices } from '../../differential/random-choices.js';
import { abbreviate, largeText } from '../../support/client/bullmq/large-values.js';
import { HOUR_MS } from '../../support/client/bullmq/scenario.js';
import { until } from '../../support/until.js';
import { dataOf, describeJob, JOB_CHANGES, JOB_READS } from './job-calls.js';
import { callAll, type Load, times } from './load.js';

const FINISH_MS_MAX = 120_000;

function planJob(random: RandomChoices, readShare: number) {
  const attempts = 1 + random.below(3);
  const opts: JobsOptions = {
    attempts,
    backoff: random.pick([0, 0, 1]),
    removeOnComplete: random.chance(0.5),
    removeOnFail: random.chance(0.5),
    keepLogs: random.pick([0, 0, 5]),
  };
  const planAttempt = () => ({
    calls: times(random.below(25), () =>
      random.pick(Object.entries(random.chance(readShare) ? JOB_READS : JOB_CHANGES)),
    ),
    failure: random.pick([undefined, undefined, Error, Error, UnrecoverableError]),
  });
  return { opts, attempts: times(attempts, planAttempt) };
}

export const runHandlers: Load = async ({ random, apps }) => {
  const [{ queue }] = apps;
  const readShare = random.pick([0, 0.05, 0.2]);
  const plans = new Map(times(100 + random.below(60), (i) => [`j${i}`, planJob(random, readShare)]));
  const concurrencies = [random.pick([60, 100]), random.pick([1, 30])] as const;
  await queue.addBulk(
    [...plans].map(([jobId, { opts }], i) => ({ name: jobId, data: dataOf(i), opts: { ...opts, jobId } })),
  );

  return async () => {
    const attempts = new Map<string, Promise<unknown>>();
    const held: (() => void)[] = [];
    let finishedCount = 0;

    async function handle(job: Job, worker: MinimalQueue): Promise<string> {
      // The first handlers continue together, so that their calls form one burst.
      if (held.length < concurrencies[0])
        await new Promise<void>((resolve) => {
          if (held.push(resolve) === concurrencies[0]) for (const release of held) release();
        });
      const { calls = [], failure } = plans.get(job.name)?.attempts[job.attemptsMade] ?? {};
      const name = `${job.name} attempt ${job.attemptsStarted}`;
      const received = describeJob(job);
      const outcomes = callAll(
        calls.map(([method, call], i) => [method, () => call(job, 100 * job.attemptsStarted + i, worker)]),
      );
      attempts.set(
        name,
        outcomes.then((results) => ({ received, ...results })),
      );
      if (failure) throw new failure(name);
      return job.name.endsWith('7') ? largeText(name) : name;
    }

    const workers = apps.map((app, i) => {
      const worker: ReturnType<typeof app.worker> = app.worker((job) => handle(job, worker), {
        concurrency: concurrencies[i] ?? 1,
        lockDuration: HOUR_MS,
      });
      worker.on('completed', () => finishedCount++);
      return worker.on('failed', (job) => job?.finishedOn && finishedCount++);
    });
    const describeState = () => `(${finishedCount} of ${plans.size})`;
    await until('all jobs have finished', () => finishedCount >= plans.size, describeState, FINISH_MS_MAX);
    const results: Record<string, unknown> = {};
    for (const name of [...attempts.keys()].sort()) results[name] = await attempts.get(name);
    await Promise.all(workers.map((worker) => worker.close()));
    const readEnd = async (jobId: string) => {
      const [job, { logs }] = await Promise.all([queue.getJob(jobId), queue.getJobLogs(jobId)]);
      return { ...describeJob(job), result: abbreviate(job?.returnvalue), reason: job?.failedReason, logs };
    };
    return { ...results, ...(await callAll([...plans.keys()].map((id) => [`${id} at the end`, () => readEnd(id)]))) };
  };
};
