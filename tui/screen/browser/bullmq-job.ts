/** Unwraps the jobs of the BullMQ backend. The backend's own decoder needs the optional package `bullmq`. */
import type { JobInfo } from '../../../protocol/client/types.js';
import { parseJson } from './value-text.js';

export const SCHEDULER_ATTRIBUTE = 'BullMQ scheduler';

/** Returns a job as its BullMQ application sees it, and any other job unchanged. */
export function unwrapBullMQJob(job: JobInfo): JobInfo {
  const { name, data, opts, timestamp, repeatJobKey } = (job.body ?? {}) as Record<string, unknown>;
  const [body, options] = [parseJson(data), parseJson(opts)];
  if (body === undefined || options === undefined || typeof timestamp !== 'number') return job;
  const { saved_state = {}, ...attributes } = job.attributes;
  const { attemptsMade, failedReason, stacktrace, progress } = saved_state as Record<string, unknown>;
  // BullMQ retries a job by itself, so only the saved state has its attempts and their errors.
  const stack = String([parseJson(stacktrace)].flat().at(-1) ?? '');
  const savedError = typeof failedReason === 'string' ? { reason: failedReason, stack, failed_at: null } : null;
  const result = parseJson(job.result);
  return {
    ...job,
    name: typeof name === 'string' ? name : job.name,
    body,
    failures: typeof attemptsMade === 'number' ? attemptsMade : 0,
    error: job.error ?? savedError,
    progress: parseJson(progress) ?? job.progress,
    result: result === undefined ? job.result : result,
    attributes: {
      ...attributes,
      'BullMQ options': options,
      ...(typeof repeatJobKey === 'string' && { [SCHEDULER_ATTRIBUTE]: repeatJobKey }),
    },
  } as JobInfo;
}
