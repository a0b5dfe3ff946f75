/** The calls that read or change a job in any state. Each needs one request on Redis. */
import { Job, type MinimalQueue } from 'bullmq';
import { abbreviate, largeText } from '../../support/client/bullmq/large-values.js';

/** `value` differs from that of the job's other calls. `owner` is the queue or worker whose connection `job` uses. */
type JobCall = (job: Job, value: number, owner: MinimalQueue) => Promise<unknown>;

/** A few values are stored in chunks, so that later calls must wait for their upload. */
export const dataOf = (value: number) => ({ value, ...(value % 61 === 58 && { text: largeText(value) }) });

export const describeJob = (job: Job | undefined) =>
  job && { data: abbreviate(job.data), progress: job.progress, attemptsMade: job.attemptsMade };

export const JOB_CHANGES: Readonly<Record<string, JobCall>> = {
  log: (job, value) => job.log(`line ${value}`),
  updateProgress: (job, value) => job.updateProgress(value),
  updateData: (job, value) => job.updateData(dataOf(value)),
};

export const JOB_READS: Readonly<Record<string, JobCall>> = {
  getState: (job) => job.getState(),
  getJob: (job, _, owner) => Job.fromId(owner, String(job.id)).then(describeJob),
  getJobLogs: (job, _, owner) => owner.backend.getJobLogs(String(job.id), -2, -1, true),
};
