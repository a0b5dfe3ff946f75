/** Compares the jobs of an import with the limits of their queue and shard. */

import type { ResultOf } from '../../protocol/schema/operations.js';
import type { ValuesByName } from '../../protocol/schema/primitives/named-values.js';
import { QUEUE_LIMIT_DECLARATIONS } from '../../protocol/schema/services/queues/queue-model.js';
import { advice, suggest } from '../syntax/advice.js';
import { formatName } from '../syntax/format-value.js';
import { toBody } from './concord-jobs.js';
import { bytesOfField } from './job-values.js';
import type { Excess, Job } from './queue-ends.js';

type Inventory = ValuesByName<ResultOf<'bullmq.inventory'>[0][number]>;

const DEFAULTS: Inventory = {
  queue_jobs: [0, QUEUE_LIMIT_DECLARATIONS.queue_messages_max.value],
  queue_bytes: [0, QUEUE_LIMIT_DECLARATIONS.queue_bytes_max.value],
};
/** An estimate of the job data that an imported job has besides its texts. */
const ROW_BYTES = 300;
const SMALLER = 'remove jobs on Redis, or spread the queues over several prefixes';
const DROPPED = 'the shard will drop its oldest completed jobs';

function measure(jobs: readonly Job[]) {
  const total = { jobs: 0, bytes: 0, data: 0, completed: 0, completedBytes: 0 };
  for (const job of jobs) {
    const { progress = '', stacktrace = '', failedReason = '' } = job.hash;
    const bodyBytes = toBody(job).length + (job.omitted?.data?.bytes ?? 0);
    if (job.state === 'completed') {
      total.completed++;
      total.completedBytes += bodyBytes + bytesOfField(job, 'returnvalue');
      continue;
    }
    total.data +=
      ROW_BYTES + Buffer.byteLength([job.id, job.id, progress, stacktrace, failedReason, ...job.log].join(''));
    if (job.state === 'failed') continue;
    total.jobs++;
    total.bytes += bodyBytes;
  }
  return total;
}

/** `earlier` has the jobs of the queues that are copied before this one, which share its shard. */
export function checkCapacity(
  queue: string,
  inventory: Inventory,
  jobs: readonly Job[],
  earlier: readonly Job[],
  isRepeat: boolean,
): Excess[] {
  const [own, others] = [measure(jobs), measure(earlier)];
  const raise = (setting: string) =>
    advice`raise the limit with ${suggest(`queue ${formatName(queue)} set ${setting}=<n>`)}`;
  const checks = [
    ['queue_jobs', own.jobs, 0, 'unfinished jobs in the queue', raise('max-messages')],
    ['queue_bytes', own.bytes, 0, 'bytes of unfinished jobs in the queue', raise('max-bytes')],
    ['shard_jobs', own.jobs, others.jobs, 'unfinished jobs in the shard', SMALLER],
    ['shard_bytes', own.bytes, others.bytes, 'bytes of unfinished jobs in the shard', SMALLER],
    ['job_data_bytes', own.data, others.data, 'bytes of logs and other job data in the shard', SMALLER],
    ['completed_jobs', own.completed, others.completed, 'completed jobs in the shard', DROPPED],
    ['completed_bytes', own.completedBytes, others.completedBytes, 'bytes of completed jobs in the shard', DROPPED],
  ] as const;
  return checks.flatMap(([figure, added, addedEarlier, subject, remedy]) => {
    const [held, limit] = inventory[figure] ?? DEFAULTS[figure] ?? [0, Number.POSITIVE_INFINITY];
    const total = (isRepeat ? 0 : held) + addedEarlier + added;
    if (added === 0 || total <= limit) return [];
    return [
      {
        text: advice`Concord would have ${total} ${subject} (maximum: ${limit}): ${remedy}`,
        isFatal: remedy !== DROPPED,
      },
    ];
  });
}
