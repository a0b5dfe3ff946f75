/** Converts the jobs and schedulers of BullMQ for the backend and for tools. It must not import the package `bullmq`. */
import { isDeepStrictEqual } from 'node:util';
import { escapeText, hashIfLonger } from '../../encoding/key-encoding.js';
import { LIMITS } from '../../limits.js';
import {
  type BullMQState,
  isJobBody,
  type JobBody,
  type StoredScheduler,
} from '../../schema/services/queues/bullmq-format.js';
import { PRIORITY } from '../../schema/services/queues/queue-model.js';
import type { SingleJobOptions } from '../queues/job-options.js';
import { throwInvalid } from '../session/arguments.js';
import type { JobInfo, Schedule } from '../types.js';

export const OPTIONS_ATTRIBUTE = 'BullMQ options';
export const SCHEDULER_ATTRIBUTE = 'BullMQ scheduler';
const DEFAULT_BACKOFF_MS = 1000;

/** Also accepts a job that was produced with the native API, whose body becomes its data. */
export function parseBody(body: unknown, nativeName?: string): JobBody {
  if (isJobBody(body)) return body;
  const text = JSON.stringify(body, (_, value) => (typeof value === 'bigint' ? String(value) : value));
  return { name: nativeName ?? '', data: text, opts: '{}', timestamp: 0 };
}

/** Parses JSON text. Returns any other value unchanged, because a native client can have stored it. */
export function decodeJson(value: unknown): unknown {
  try {
    return typeof value === 'string' ? JSON.parse(value) : value;
  } catch {
    return value;
  }
}

/** Returns JSON text, also for a result that a native worker has stored. */
export function toReturnValue(result: unknown): string {
  return decodeJson(result) === result ? parseBody(result ?? null).data : String(result);
}

export const decodeData = (body: unknown) => (isJobBody(body) ? decodeJson(body.data) : body);

/** @throws ConcordError INVALID for a value that JSON would change */
export function encodeData(value: unknown): string {
  const { data } = parseBody(value);
  if (!isJobBody(value) && !isDeepStrictEqual(decodeJson(data), structuredClone(value)))
    throwInvalid('the data of a BullMQ job must be JSON: pass a JSON value, with bytes and dates as strings');
  return data;
}

/** Converts a native priority to that of BullMQ, or back. The highest native priority is BullMQ's 0, its default. */
export const invertPriority = (priority: number) => Math.max(PRIORITY.lowest, PRIORITY.highest - priority);

/** Returns a job of a BullMQ queue as its application sees it. */
export function decodeBullMQJob<Job extends JobInfo>(job: Job): Job {
  const { name, opts, timestamp, repeatJobKey } = parseBody(job.body);
  const options = Object(decodeJson(opts));
  const { saved_state = {}, ...attributes } = job.attributes;
  const { attemptsMade = 0, failedReason, stacktrace, progress, priority } = saved_state as BullMQState;
  // BullMQ retries a job by itself, so only the saved state has its attempts and their errors.
  const stack = String([decodeJson(stacktrace)].flat().at(-1) ?? '');
  const savedError = typeof failedReason === 'string' ? { reason: failedReason, stack, failed_at: null } : null;
  return {
    ...job,
    name: name ? String(name) : job.name,
    body: 'body_bytes' in attributes ? undefined : decodeData(job.body),
    failures: Number(attemptsMade),
    error: job.state === 'dead' ? (job.error ?? savedError) : (savedError ?? job.error),
    progress: decodeJson(progress) ?? job.progress,
    result: decodeJson(job.result),
    created_at: new Date(timestamp).getTime() > 0 ? new Date(timestamp) : job.created_at,
    attributes: {
      ...attributes,
      'BullMQ priority': priority ?? options.priority ?? invertPriority(job.priority),
      [OPTIONS_ATTRIBUTE]: options,
      ...(repeatJobKey !== undefined && { [SCHEDULER_ATTRIBUTE]: repeatJobKey }),
    },
  };
}

/** Returns the body and the native options of a new job. @throws ConcordError INVALID for data or a key that BullMQ cannot read */
export function encodeBullMQJob(value: unknown, job: SingleJobOptions, timestamp: number): [JobBody, SingleJobOptions] {
  const { max_deliver, backoff, backoff_ms, jitter_percent, ...native } = job;
  const { jobName = '', jobKey, unique, delay_ms, priority = PRIORITY.highest } = native;
  if (/^\d+$/.test(jobKey ?? '')) throwInvalid('the key of a BullMQ job must not be an integer: add a prefix');
  const opts = {
    attempts: max_deliver === 0 ? Number.MAX_SAFE_INTEGER : (max_deliver ?? 0),
    jobId: jobKey,
    delay: delay_ms || undefined,
    priority: invertPriority(priority) || undefined,
    deduplication: unique && { id: unique },
    ...((backoff ?? backoff_ms ?? jitter_percent) !== undefined && {
      backoff: {
        type: backoff ?? 'exponential',
        delay: backoff_ms ?? DEFAULT_BACKOFF_MS,
        jitter: jitter_percent && jitter_percent / 100,
      },
    }),
  };
  return [
    isJobBody(value) ? value : { name: jobName, data: encodeData(value), opts: JSON.stringify(opts), timestamp },
    { ...native, priority, ...(unique && { unique: hashIfLonger(escapeText(unique), LIMITS.name_length_max) }) },
  ];
}

export const nextJobIdOf = ({ id, next }: StoredScheduler) => `repeat:${id}:${next}`;

/** A scheduler without an unfinished job has ended, because each job adds the next one. */
export function decodeScheduler(scheduler: StoredScheduler, nextJob: JobInfo | undefined): Schedule {
  const { id, data, opts, pattern, every = 0, tz, startDate, endDate } = scheduler;
  const hasEnded = nextJob === undefined || nextJob.state === 'completed' || nextJob.state === 'dead';
  return {
    name: id,
    body: decodeJson(data),
    ...(pattern === undefined ? { every_ms: every } : { cron: pattern }),
    ...(tz !== undefined && { timezone: tz }),
    ...(startDate !== undefined && { start_at: new Date(startDate) }),
    ...(endDate !== undefined && { end_at: new Date(endDate) }),
    next_ms: hasEnded ? null : nextJob.state === 'delayed' ? nextJob.until_ms : 0,
    state: hasEnded ? 'ended' : 'active',
    priority: invertPriority(Object(decodeJson(opts)).priority ?? 0),
    missed: 'once',
    overlap: 'allow',
  };
}
