/** The public types for reading and changing single jobs, and for listing queues. */

import type { JobState } from '../../schema/services/queues/job-admin.js';
import type { MessageState } from '../../schema/services/queues/queue-model.js';
import type { CallOptions, LongRunningOptions } from '../session/types.js';
import type { Diagnosis } from './diagnosis/diagnosis-types.js';

/**
 * Selects a job of a queue: by its id, by an object that has its id, by its `jobKey` or by its `unique` key. A call
 * with a key needs one more round trip, and loses its order among calls that are not awaited.
 */
export type JobReference =
  | number
  | {
      /** The job id, as in the result of `produce()` or `get()`. */
      readonly id: number;
    }
  | {
      /** The `jobKey` of a job that the queue has or retains. */
      readonly key: string;
    }
  | {
      /** Selects the newest job that holds this `unique` key. */
      readonly unique: string;
      /** The job's message group, to which its unique key belongs, or null for none. Default: none. */
      readonly group?: string | null;
    };

/** Options of `queue.awaitResult()`. */
export interface AwaitResultOptions extends CallOptions, LongRunningOptions {
  /** How long to wait for the job to end, in milliseconds. Default: 30,000. */
  readonly wait_ms?: number;
}

/** Options of `queue.retry()` and `queue.cancel()`. */
export interface JobChangeOptions extends CallOptions {
  /** If true, the call also accepts a retained completed job. Default: false. */
  readonly completed?: boolean;
}

/** The options of all listings of jobs. */
export interface ListingOptions extends CallOptions {
  /**
   * The maximum number of jobs to return. Default: 20 in `peek()`. Other listings return all jobs, and fail with TOO_BIG
   * above 10,000 jobs or 64 MiB.
   */
  readonly n?: number;
  /** The number of jobs to skip. The time of the call grows with it, so prefer `after` for deep pages. Default: 0. */
  readonly offset?: number;
  /** If true, the listing starts at its other end. Default: false. */
  readonly reverse?: boolean;
  /** Returns only jobs with this priority. Default: all. */
  readonly priority?: number;
}

/**
 * The last error of a job that is dead or is being retried.
 *
 * `reason` and `stack` include the `cause` chain and the first errors of an `AggregateError`. A long text is truncated,
 * and never makes `nack()` or `reject()` fail. If a thrown or nacked value has no stack trace and is too long for
 * `reason`, `stack` holds its text. `reject()` stores no `stack`. A thrown value without a `message` is stored with its
 * fields, as in `{ status: 502, headers: [Object] }`. Nested objects, except the items of a thrown array, are omitted,
 * because they can contain credentials. So is the text of a field with a name such as `password` or `token`. Beyond a
 * shard's limits `reasons_max` and `stacks_max`, a `reason` or `stack` can be `''`.
 */
export interface JobError {
  /** The message of the error, or the reason passed to `reject()`, up to 255 characters. */
  readonly reason: string;
  /** The stack trace of the error, up to 2,000 characters. `''` if there is none. */
  readonly stack: string;
  /** When the attempt failed, or null if that is unknown. */
  readonly failed_at: Date | null;
}

/**
 * The fields that a job has in every state.
 *
 * Its times come from the cluster's clocks. They are recorded if the job has a name, key or retention option, or its
 * queue has `keep_ms`, `keep_completed`, `keep_completed_ms` or `keep_dead_ms`, but not beyond a shard's limit
 * `job_time_rows_max`. With any settings, a job in flight has `running_ms` and `started_at` once its handler has
 * started. A job with `expire_ms` needs one of the `job_time_rows_max` rows for that.
 */
export interface JobFields {
  /** The job id. */
  readonly id: number;
  /** The job's `jobName`, or null if it has none. */
  readonly name: string | null;
  /** The job's `jobKey`, or null if it has none. */
  readonly key: string | null;
  /** The job's priority, from 0 to 9. Higher priorities are delivered first. */
  readonly priority: number;
  /** The job's message group, or null if it has none. */
  readonly group: string | null;
  /** The number of times that the job has been delivered. */
  readonly deliveries: number;
  /**
   * The number of failed attempts since the job was produced, or since it last left the dead-letter queue. `reject()`
   * does not count.
   */
  readonly failures: number;
  /** The job's last error. Null if the job has not failed, has completed, or its error is not stored. */
  readonly error: JobError | null;
  /** The last value that a handler passed to `task.progress()`. Undefined unless the queue retains it (`keep_ms`). */
  readonly progress: unknown;
  /**
   * The time until a delayed job becomes ready, or until the visibility timeout of a job in flight expires, in
   * milliseconds. 0 in other states. In `work()`, the visibility timeout is 12 hours, and the worker renews it.
   */
  readonly until_ms: number;
  /**
   * How long the current attempt of a job in flight has been running, in milliseconds. Null in other states, and while
   * the job waits in its worker's prefetch buffer. It includes cluster downtime. A heartbeat or extension does not
   * restart it, unless the extension regains the job after its visibility timeout.
   */
  readonly running_ms: number | null;
  /** When the job was produced. Null unless the job has a name or a key, or it or its queue had retention then. */
  readonly created_at: Date | null;
  /**
   * When the job was last delivered. If the job's times are not recorded: when the handler of a running job started,
   * and otherwise null.
   */
  readonly started_at: Date | null;
  /** When the job completed or became dead. Null in other states, or if the job's times are not recorded. */
  readonly finished_at: Date | null;
  /** Further data that only some jobs have, such as `every_ms` for a recurring job. */
  readonly attributes: Readonly<Record<string, unknown>>;
}

/** A job that is in its queue or in the dead-letter queue. */
export interface UnfinishedJob<Job = unknown> extends JobFields {
  /** The job's state: `ready`, `delayed`, `blocked`, `taken` (in flight) or `dead`. */
  readonly state: MessageState;
  /** The value that was produced. */
  readonly body: Job;
  /** Always undefined, because only a completed job has a result. */
  readonly result: undefined;
}

/** A completed job that its queue retains. */
export interface CompletedJob<Job = unknown, Result = unknown> extends JobFields {
  /** Always `completed`. */
  readonly state: 'completed';
  /** The value that was produced. Undefined if the body was not retained. */
  readonly body: Job | undefined;
  /** The value that the handler returned. Undefined if it returned nothing, or if the value could not be stored. */
  readonly result: Result | undefined;
  /** Why the handler's return value could not be stored. Absent if it was stored. */
  readonly resultError?: string;
  /** The job's place in the order of completion. Only `completed()` returns it, for its option `after`. */
  readonly position?: number;
}

/** A job as `queue.get()` returns it. */
export type JobInfo<Job = unknown, Result = unknown> = UnfinishedJob<Job> | CompletedJob<Job, Result>;

/** Options of `queue.completed()`. */
export interface CompletedOptions extends ListingOptions {
  /**
   * Returns only jobs that follow this one in the listing's order. Pass the last job of a page to get the next page.
   * Without its `position`, the page is empty if that job is no longer retained. Default: start at the first job.
   */
  readonly after?: Pick<CompletedJob, 'id' | 'position'>;
}

/** Options of `queue.reschedule()`. */
export interface RescheduleOptions extends CallOptions {
  /** The job's new delay in milliseconds, counted from now. Required. */
  readonly delay_ms: number;
}

/** Options of `cluster.queues()`. */
export interface QueuesOptions extends CallOptions {
  /** A glob for queue names, in which `*` matches any text and `?` one character. Default: all queues. */
  readonly match?: string;
}

/** The methods of a queue that read and change jobs by their ids or keys. */
export interface JobAdmin<Job = unknown, Result = unknown> {
  /**
   * Returns a job without changing it. Resolves with undefined if the job never existed, was cancelled, has expired, or
   * has completed and is not retained. Progress needs the queue setting `keep_ms`.
   */
  get(job: JobReference, options?: CallOptions): Promise<JobInfo<Job, Result> | undefined>;
  /**
   * Explains why a job is not running, and names the command that removes the cause. Without `job`, explains the queue.
   * If the queue has no such job, the cause is `unknown`.
   */
  why(job?: JobReference, options?: CallOptions): Promise<Diagnosis>;
  /**
   * Moves one job from the dead-letter queue back to the queue with its options, and resets its failure count and
   * backoff. Resolves with its new state: `ready`, `blocked` if it must wait for other jobs, or `dead` for a parent
   * with a child that cannot run. With `completed: true`, it also runs a retained completed job again.
   * @throws ConcordError WRONG_STATE if the job is not dead, NOT_FOUND or QUEUE_FULL
   */
  retry(job: JobReference, options?: JobChangeOptions): Promise<MessageState>;
  /**
   * Retries all dead jobs of the flow that contains `job`, atomically. A job that is in no flow counts as a flow of one
   * job. Resolves with the number of jobs that were retried.
   *
   * If the parent was already dead when a child that it needs was removed, the other dead jobs are retried before the
   * call fails, and the error is not `definite`. If a parent is retried separately, it waits for the child that failed
   * it, unless that child was retried since, and dies again if another child cannot run. A retried child with
   * `onDead: 'ignore'` is awaited again only if its parent is still waiting.
   * @throws ConcordError WRONG_STATE if the flow cannot succeed because a child that it needs was removed, NOT_FOUND if
   * `job` has completed or is gone, or QUEUE_FULL
   */
  retryFlow(job: JobReference, options?: CallOptions): Promise<number>;
  /**
   * Removes all unfinished and dead jobs of the flow that contains `job`, atomically, and aborts their handlers. A job
   * that is in no flow counts as a flow of one job. Resolves with the number of jobs that were removed. A retained
   * completed child keeps its key.
   * @throws ConcordError NOT_FOUND if `job` has completed or is gone
   */
  cancelFlow(job: JobReference, options?: CallOptions): Promise<number>;
  /**
   * Makes a delayed job ready now, also if it waits for a retry. A recurring job produces its next copy now.
   * @throws ConcordError WRONG_STATE if the job is not delayed or its message group is throttled, or NOT_FOUND
   */
  promote(job: JobReference, options?: CallOptions): Promise<void>;
  /**
   * Replaces the remaining delay of a delayed job, a pending retry, or a recurring job's next copy. The job's
   * `expire_ms` counts from the end of the new delay.
   * @throws ConcordError WRONG_STATE if the job is not delayed or its message group is throttled for longer than the
   * new delay, or NOT_FOUND
   */
  reschedule(job: JobReference, options: RescheduleOptions): Promise<void>;
  /**
   * Removes a job in any state, and frees its deduplication id. If a handler is processing the job, its `task.signal`
   * is aborted. Resolves with the state that the job had.
   *
   * A running job no longer counts towards the queue's `concurrency`. Its signal is aborted with NOT_FOUND: immediately
   * once any of the worker's handlers has run for 0.2 s, and within about 2 s if the leader cannot notify the worker.
   * The next job of its message group or unique key stays blocked until the handler ends or acknowledges, the delivery
   * times out, or the session ends. `extend()` fails with NOT_FOUND, and limits that wait to 30 s more. The limit
   * `group_holds_max` bounds the number of such waits in a shard.
   * @throws ConcordError NOT_FOUND if the job has completed or is no longer in the queue
   */
  cancel(job: JobReference, options?: CallOptions & Partial<Record<'completed', false>>): Promise<MessageState>;
  /** With `completed: true`, also removes a retained completed job, which frees its key. */
  cancel(job: JobReference, options: JobChangeOptions): Promise<JobState>;
  /**
   * Returns the completed jobs that the queue retains, most recently completed first.
   * @throws ConcordError INVALID if the queue retains no jobs; enable that with `settings({ keep_completed })`
   */
  completed(options?: CompletedOptions): Promise<CompletedJob<Job, Result>[]>;
}
