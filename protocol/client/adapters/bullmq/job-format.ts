/** Converts between BullMQ's jobs and native jobs. */
import type { JobJson, JobState, JobsOptions, KeepJobs } from 'bullmq';
import type { JobInfo, JobOptions } from '../../types.js';
import { unsupported } from './failures.js';
import type { SavedState, SharedState } from './native-queue.js';

/** What a child's failure means for its parent. */
export type ChildPolicy = 'wait' | 'fail' | 'ignore' | 'remove';

/** The body of a native job. Data and options stay JSON text, so that values behave as they do on Redis. */
export interface JobBody {
  readonly name: string;
  readonly data: string;
  readonly opts: string;
  readonly timestamp: number;
  readonly repeatJobKey?: string;
  /** The job id of each child, in the order of the native flow, which forgets the keys of children that have ended. */
  readonly children?: readonly (readonly [jobId: string, policy: ChildPolicy])[];
}

export type NewJob = Pick<JobJson, 'name' | 'data' | 'opts' | 'timestamp' | 'repeatJobKey'>;

/** The native priority of jobs without a BullMQ priority, which run first. */
export const UNPRIORITIZED = 9;
/** The highest native count of finished jobs. */
export const KEEP_ALL = 1_000_000;
/** Leaves room for the options within a native body. */
const DATA_BYTES_MAX = 980_000;
/** A longer reason of a failure is whole only in the job's saved state. */
export const NATIVE_REASON_LENGTH_MAX = 255;
/** Native job names are not empty, and have no control characters. */
const NATIVE_NAME = /^[^\p{C}\p{Zl}\p{Zp}]{1,255}$/u;

export function toBody({ name, data, opts, timestamp, repeatJobKey }: NewJob): JobBody {
  const body = { name, data, opts: JSON.stringify(opts), timestamp };
  return repeatJobKey === undefined ? body : { ...body, repeatJobKey };
}

/** Also accepts a job that was produced with the native API or the CLI, whose body becomes its data. */
export function parseBody(body: unknown, nativeName?: string | null): JobBody {
  const { data, opts } = (body ?? {}) as Partial<JobBody>;
  if (typeof data === 'string' && typeof opts === 'string') return body as JobBody;
  const text = JSON.stringify(body, (_, value) => (typeof value === 'bigint' ? String(value) : value));
  return { name: nativeName ?? '', data: text, opts: '{}', timestamp: 0 };
}

/** @throws ConcordError INVALID for an option that Concord does not support */
export function toNativeOptions(shared: SharedState, job: NewJob, jobId?: string): JobOptions {
  const { name, data, opts, timestamp } = job;
  // A character has at most 3 bytes, so only long data needs measuring.
  if (data.length > DATA_BYTES_MAX / 3 && Buffer.byteLength(data) > DATA_BYTES_MAX)
    unsupported(
      `the ${Buffer.byteLength(data)} bytes of data of the job ${name} (maximum: ${DATA_BYTES_MAX})`,
      'store the data elsewhere, such as in cluster.files, and pass a reference',
    );
  if (opts.lifo) unsupported('the option lifo', 'give the other jobs a priority, so that this job runs before them');
  if (opts.continueParentOnFailure)
    unsupported('the option continueParentOnFailure', 'use ignoreDependencyOnFailure or failParentOnFailure');
  const options: { -readonly [Name in keyof JobOptions]: JobOptions[Name] } = {
    priority: toNativePriority(shared, opts.priority),
  };
  if (typeof name === 'string' && name.length <= 255 && NATIVE_NAME.test(name)) options.jobName = name;
  if (jobId) options.jobKey = jobId;
  if (opts.delay)
    options.delay_ms = toMs(Math.min(timestamp - Date.now(), Number.MAX_SAFE_INTEGER) + Number(opts.delay));
  const [completed, dead] = [toRetention(opts.removeOnComplete), toRetention(opts.removeOnFail)];
  if (completed !== undefined) [options.keep_completed, options.keep_completed_ms] = completed;
  if (dead !== undefined) [options.keep_dead, options.keep_dead_ms] = dead;
  return options;
}

export function toMs(duration_ms: number): number {
  return Math.min(Math.max(0, Math.ceil(duration_ms) || 0), Number.MAX_SAFE_INTEGER);
}

/** @throws ConcordError INVALID */
export function toNativePriority({ mapPriority }: SharedState, priority = 0): number {
  if (!priority) return UNPRIORITIZED;
  const mapped = mapPriority === undefined ? priority : mapPriority(priority);
  if (Number.isInteger(mapped) && mapped >= 1 && mapped <= UNPRIORITIZED) return UNPRIORITIZED - mapped;
  return unsupported(
    `the priority ${priority}${mapPriority ? `, which the priority function maps to ${mapped}` : ''}`,
    'use priorities from 1 to 9, or map yours to those with createBullMQBackend(cluster, { priority })',
  );
}

/** An `age_ms` of 0 means no limit. */
export function toRetention(
  keep: boolean | number | KeepJobs | undefined,
): [count: number, age_ms: number] | undefined {
  if (keep === undefined || keep === null) return undefined;
  if (typeof keep === 'boolean') return [keep ? 0 : KEEP_ALL, 0];
  const { count = KEEP_ALL, age }: { count?: number; age?: number } = typeof keep === 'number' ? { count: keep } : keep;
  const age_ms = age === undefined ? 0 : Math.max(1, toMs(age * 1000));
  return [count < 0 ? KEEP_ALL : Math.min(Math.floor(count), KEEP_ALL), age_ms];
}

export function jobIdOf({ id, key }: { readonly id: number; readonly key?: string | null }): string {
  return key ?? String(id);
}

export function stateOf({ state, priority, attributes }: JobInfo): JobState {
  if (state === 'blocked' && attributes['children'] !== undefined) return 'waiting-children';
  if (state === 'blocked' || state === 'ready') return priority === UNPRIORITIZED ? 'waiting' : 'prioritized';
  return state === 'taken' ? 'active' : state === 'dead' ? 'failed' : state;
}

export function savedStateOf({ attributes }: JobInfo): SavedState {
  return attributes['saved_state'] ?? {};
}

/**
 * Returns the job's counters. Only a failed attempt writes them, so that a job that succeeds needs no further write.
 * A failed job has saved its final values.
 */
export function countersOf(state: JobInfo['state'], failures: number, saved: SavedState) {
  const { attemptsMade = 0, starts = 0, stalls = 0 } = saved;
  const newStalls = state === 'dead' ? 0 : failures;
  return {
    attemptsMade: attemptsMade + Number(state === 'completed'),
    attemptsStarted: starts + newStalls + Number(state === 'taken' || state === 'completed'),
    stalledCounter: stalls + newStalls,
  };
}

export function toJobJson(
  jobId: string,
  body: JobBody,
  state: JobInfo['state'],
  failures: number,
  saved: SavedState,
): JobJson {
  const opts = JSON.parse(body.opts) as JobsOptions;
  if (saved.telemetry !== undefined) opts.telemetry = { ...opts.telemetry, metadata: saved.telemetry };
  const { attemptsMade, attemptsStarted, stalledCounter } = countersOf(state, failures, saved);
  // The declaration requires two fields that BullMQ's own backends omit.
  const json = {
    id: jobId,
    name: body.name,
    data: body.data,
    opts,
    timestamp: body.timestamp,
    progress: saved.progress === undefined ? 0 : JSON.parse(saved.progress),
    delay: state === 'delayed' ? (saved.delay ?? opts.delay ?? 0) : 0,
    priority: saved.priority ?? opts.priority ?? 0,
    attemptsMade,
    attemptsStarted,
    stalledCounter,
    failedReason: saved.failedReason,
    stacktrace: saved.stacktrace,
    processedBy: saved.processedBy,
    repeatJobKey: body.repeatJobKey,
  } as JobJson;
  if (opts.parent) {
    json.parentKey = `${opts.parent.queue}:${opts.parent.id}`;
    json.parent = {
      id: opts.parent.id,
      queueKey: opts.parent.queue,
      ...(opts.failParentOnFailure && { fpof: true }),
      ...(opts.removeDependencyOnFailure && { rdof: true }),
      ...(opts.ignoreDependencyOnFailure && { idof: true }),
    };
  }
  return json;
}
