/** The public types of queues. */
import type { ConcordError } from '../../errors.js';
import type { JobState } from '../../schema/services/queues/job-admin.js';
import type { MessageState } from '../../schema/services/queues/queue-model.js';
import type { CallOptions, Defined, LongRunningOptions } from '../session/types.js';
import type { ChildJob } from './flows/child-job.js';
import type { AwaitResultOptions, JobAdmin, JobReference, ListingOptions } from './job-types.js';
import type { RetryPolicy } from './retry-policy.js';
import type { DeliveredJob, DurableSteps, JobRecorder, JobUpdates } from './steps/step-types.js';
import type {
  MessageGroupOptions,
  PartitionStatus,
  PauseOptions,
  ThrottleOptions,
  Throttling,
} from './throttle-types.js';

/** The options of one job, wherever it is added. */
export interface JobOptions extends Partial<RetryPolicy> {
  /**
   * The job's name, of up to 255 characters, such as `welcome`. A worker gets it as `task.name`, and can have a handler
   * for each name. Default: none.
   */
  readonly jobName?: string | undefined;
  /**
   * A key of up to 1,024 bytes that identifies the job in its queue, as `{ key }` in place of its id. While the queue
   * has or retains the job, adding a job with this key returns that job. Default: none.
   */
  readonly jobKey?: string;
  /**
   * How many of the queue's completed jobs with the same retention options are retained, up to 1,000,000. With 0, the job
   * is not retained. Default: the queue's settings, or no limit if the job has `keep_completed_ms`.
   */
  readonly keep_completed?: number;
  /**
   * How long the job is retained after it has completed, in milliseconds. Default: the queue's settings, or no limit if
   * the job has `keep_completed`.
   */
  readonly keep_completed_ms?: number;
  /**
   * How many of the queue's dead letters with the same retention options are kept, up to 1,000,000. With 0, the job is
   * deleted when it dies. Default: the queue's settings, or no limit if the job has `keep_dead_ms`.
   */
  readonly keep_dead?: number;
  /**
   * How long the job is kept as a dead letter, in milliseconds. Default: the queue's settings, or no limit if the job
   * has `keep_dead`.
   */
  readonly keep_dead_ms?: number;
  /** The delay before the message can be delivered, in milliseconds. Default: 0. */
  readonly delay_ms?: number;
  /** The message's priority, from 0 to 9. Higher priorities are delivered first. Default: 4. */
  readonly priority?: number;
  /**
   * Removes the job if it has not started this many milliseconds after its delay, even if it was blocked or a worker
   * returned it unstarted. A started job never expires. An expired job in a message group stays `blocked` until its
   * turn, so `awaitResult()` and a parent learn of the expiry only then. Default: Infinity.
   */
  readonly expire_ms?: number;
  /**
   * The message group. Jobs of one message group run one at a time, in the order in which they were produced: the next
   * job is delivered when the previous one has completed or moved to the dead-letter queue. Cannot be combined with
   * `delay_ms` or `every_ms`. Default: none.
   */
  readonly group?: string | null;
  /**
   * The partition, such as a tenant, of up to 255 characters. Partitions take turns, and the queue's
   * `partition_concurrency` and `partition_rate` apply to each. Cannot be combined with `every_ms`. Default: none.
   */
  readonly partition?: string;
  /**
   * A key of up to 255 characters that the job holds until it completes, is dead, expires or is removed. Another job
   * with this key in the same queue and message group is a duplicate. Cannot be combined with `dedup` or `every_ms`, or
   * used in a flow. Default: none.
   */
  readonly unique?: string;
  /**
   * What happens if the `unique` key is held. `ignore`: nothing is added. `replace`: the job replaces the waiting job,
   * and is due when that job was due. `debounce`: the job replaces the waiting job, and is due after its own
   * `delay_ms`. A job in flight is never replaced: the new job runs after it. `debounce` requires `delay_ms`, so it
   * cannot be combined with `group`. Default: `ignore`.
   */
  readonly onDuplicate?: 'ignore' | 'replace' | 'debounce';
  /**
   * With `onDuplicate: 'debounce'`, the longest time that duplicates can postpone the job, in milliseconds, counted
   * from the first of the jobs that replace each other. It must be at least `delay_ms`. Default: 0 (no limit).
   */
  readonly max_wait_ms?: number;
  /**
   * String metadata that is delivered with the job as `task.headers`, such as a tenant or a request id: up to 32
   * headers, with 8 KiB of names and values in total. An undefined value is left out. Default: none.
   */
  readonly headers?: Readonly<Record<string, string | undefined>>;
}

/** A job option of `queue.produceMany()`: one value for all jobs, or a function of a job's body and index. */
export type PerJob<Job, Value> = Value | ((body: Job, index: number) => Value);

/** The job options of `queue.produceMany()`. */
export type PerJobOptions<Job> = { readonly [Name in keyof JobOptions]?: PerJob<Job, JobOptions[Name]> };

/** Options of `queue.produceMany()`. */
export interface ProduceManyOptions<Job = unknown> extends Omit<ProduceOptions, keyof JobOptions>, PerJobOptions<Job> {
  /** Returns the deduplication id of a body, or `''` for none. Default: no deduplication. */
  readonly dedup?: (body: Job, index: number) => string;
}

/** Options of `queue.produce()`. */
export interface ProduceOptions extends JobOptions, CallOptions {
  /**
   * Makes the message recur at this interval, in milliseconds, until `queue.cancel()` removes it by its id. The first
   * copy is added after `delay_ms`, or else after one interval. With `dedup`, a repeated call returns the same
   * recurring message, or replaces it if the body, interval, priority or expiry differs. Can be combined only with
   * `delay_ms`, `priority`, `expire_ms` and `dedup`. Default: 0 (does not recur).
   */
  readonly every_ms?: number;
}

/** Options of `queue.consume()`. */
export interface ConsumeOptions extends CallOptions, LongRunningOptions {
  /** The maximum number of messages to receive, from 1 to 1,000. Default: 1. */
  readonly n?: number;
  /** How long to wait for the first message if none is ready, in milliseconds. Default: 0. */
  readonly wait_ms?: number;
  /**
   * The visibility timeout: how long the messages are withheld from other consumers, in milliseconds, up to 12 hours.
   * Default: the queue's `visibility_ms` setting (30,000 unless changed).
   */
  readonly visibility_ms?: number;
}

/** The result of producing one message. */
export interface ProduceResult {
  /** The message id. For a duplicate, this is the id of the original message. */
  readonly id: number;
  /** True if nothing was added, because the `jobKey` or `unique` key is taken, or the `dedup` id is within its window. */
  readonly duplicate: boolean;
  /** The id of the waiting job with the same `unique` key that this job replaced. Absent if it replaced none. */
  readonly replaced?: number;
  /** The id of the job with the same `unique` key that must end before this job can run. Absent if there is none. */
  readonly blockedBy?: number;
}

/** A message that `message.ack({ produce })` produces atomically with the acknowledgement. */
export interface FollowUpMessage extends JobOptions {
  /**
   * The destination queue. It must be in the same shard as the acknowledged message, which holds if both queue names
   * have the same part in braces, such as `jobs{a}` and `done{a}`.
   */
  readonly queue: string;
  /** The body of the new message. */
  readonly body: unknown;
  /** The new message's deduplication id. Default: none. */
  readonly dedup?: string;
}

/** The state of a message after it was returned to its queue, for example by `message.nack()`. */
export interface NackResult {
  /** The message's new state. A `dead` message is in the dead-letter queue, and is not delivered until redriven. */
  readonly state: MessageState;
  /** The time until the message can be redelivered, in milliseconds. */
  readonly again_ms: number;
}

/** Options of `message.ack()`. */
export interface AckOptions<Result = unknown> extends CallOptions {
  /**
   * Messages to produce atomically with the acknowledgement. The acknowledged job's `unique` key is freed first.
   * Default: none.
   */
  readonly produce?: readonly FollowUpMessage[];
  /**
   * The job's result, of up to 16 MiB. It is stored if the job is retained or is a child in a flow, or if the queue has
   * a `keep_ms` setting. Default: none.
   */
  readonly result?: Result;
}

/** Options of `message.nack()`. */
export interface NackOptions extends CallOptions {
  /** The delay before redelivery, in milliseconds. Default: the retry policy's backoff, or none with `release`. */
  readonly delay_ms?: number;
  /** If true, the message is requeued without counting a failure. Default: false. */
  readonly release?: boolean;
  /**
   * The cause of the failure: an Error or any other value. The queue stores its message and stack trace, with
   * those of its `cause` chain, as the job's last error. With `release`, the call fails with INVALID. Default: none.
   */
  readonly error?: unknown;
}

/**
 * A message that was delivered to this client. It is withheld from other consumers until its visibility timeout expires
 * (30 s, unless the queue or `consume()` sets another) or the session ends. If it has not been acknowledged by then, it
 * is redelivered. If a call of one of its methods is not awaited, a failure becomes one process warning per message
 * (none for a plain `ack()`), and never an unhandled rejection.
 */
export interface Message<Job = unknown, Result = unknown> extends DeliveredJob, JobRecorder {
  /** The message id, as returned when the message was produced. */
  readonly id: number;
  /** The value that was produced. */
  readonly body: Job;
  /** The number of times that the message has been delivered, including this delivery. */
  readonly deliveries: number;
  /** The number of failed attempts so far. */
  readonly failures: number;
  /** The job's headers, including the trace context if its producer uses `telemetry`. Empty if it has none. */
  readonly headers: Readonly<Record<string, string>>;
  /** Identifies this delivery, so that it can be acknowledged elsewhere, for example with `concord ack`. */
  readonly receipt: string;
  /**
   * Acknowledges the message, which removes it from the queue. With `produce`, either the acknowledgement and all
   * follow-up messages take effect, or none does.
   * @throws ConcordError STALE_RECEIPT if the message has been redelivered; with `produce`, NOT_FOUND if the message
   * was already acknowledged
   */
  ack(options?: AckOptions<Result>): Promise<{
    /**
     * True if the acknowledgement was late: the visibility timeout had expired but the message had not been redelivered
     * yet, or the message was already acknowledged.
     */
    readonly late: boolean;
  }>;
  /**
   * Reports a failed attempt. The message is retried after `delay_ms`, or by default after the backoff of its retry
   * policy. After `max_deliver` failures it moves to the dead-letter queue. With `release`, the message is requeued and
   * no failure is counted.
   * @throws ConcordError STALE_RECEIPT if the message has been redelivered
   */
  nack(options?: NackOptions): Promise<NackResult>;
  /**
   * Atomically requeues the message at its position, without counting a failure, and stops the queue's deliveries to
   * all workers for `pause_ms`. Use it if a service responds with HTTP status 429. A handler should then return.
   * @throws ConcordError STALE_RECEIPT if the message has been redelivered, in which case nothing is paused
   */
  throttle(options: ThrottleOptions): Promise<NackResult>;
  /**
   * Restarts the visibility timeout, so that it expires `visibility_ms` milliseconds from now. The default is the
   * queue's `visibility_ms` setting. Resolves with the new timeout in milliseconds.
   * @throws ConcordError STALE_RECEIPT if the message has been redelivered
   */
  extend(visibility_ms?: number, options?: CallOptions): Promise<number>;
  /**
   * Moves the message to the dead-letter queue without retrying it. `queue.dead()` returns `reason`, which ends in
   * `... [truncated]` if it exceeded 255 characters. For an error, the reason is its message and those of its causes.
   * @throws ConcordError STALE_RECEIPT if the message has been redelivered
   */
  reject(reason?: string | Error, options?: CallOptions): Promise<void>;
  /**
   * Returns the job's children with their results, in the order in which `cluster.flow()` declared them. The array is
   * empty if the job has no children. Once the parent has stopped waiting, every retry reads the same states and
   * results. A child has no result if it was dequeued, consumed with `--auto-ack`, or acknowledged by `ack()` without
   * `result`.
   * @throws ConcordError NOT_FOUND if the job has completed or was removed
   */
  children<Result = unknown>(options?: CallOptions): Promise<ChildJob<Result>[]>;
}

/**
 * The message that a `queue.work()` handler is processing. It stays with the worker for as long as the handler runs, or
 * until the worker's `limit_ms` expires. `extend()` postpones that limit, by default to `limit_ms` from now, and never
 * shortens it.
 *
 * That also holds after `cluster.close()`, and after a shutdown without `drain_ms`, so the next job of its message
 * group stays blocked too. After `cluster.close()`, the handler can still call `ack()`, `nack()` and `reject()`, and
 * the job's last command can keep the process alive for up to 3 s.
 */
export interface Task<Job = unknown, Result = unknown> extends Message<Job, Result>, DurableSteps {
  /**
   * Adds children to the job, and frees the worker until they have ended, like a sleep. The handler then starts again
   * from its beginning, and this call resolves with those children and their results. The children are added only once,
   * and a parallel sleep begins after they have ended. If they cannot be added, or the call is inside a step, the
   * attempt fails.
   * @throws ConcordError INVALID if the name was already used, or `children` is not an array
   */
  runChildren<Result = unknown>(name: string, children: readonly FlowChild[]): Promise<ChildJob<Result>[]>;
  /**
   * Aborted if the job was removed or purged (within about 2 s), if it may have been redelivered to another worker, if
   * `limit_ms` or `drain_ms` has expired, or if the client is closed.
   */
  readonly signal: AbortSignal;
  /**
   * Reports the job's progress to listeners: a percentage, or any other value of up to 64 KiB when encoded. The call
   * need not be awaited: reports arrive in order and before the job's end, and an ignored failure becomes a process
   * warning. If more than 8 reports are waiting to be sent, only the latest is sent. It does nothing if the queue has
   * no `keep_ms` setting or the job has ended.
   * @throws ConcordError STALE_RECEIPT, INVALID or TOO_BIG
   */
  progress(value: unknown, options?: CallOptions): Promise<void>;
  /** Reports a failed attempt. A handler with any result type can return this call, whose value the worker ignores. */
  nack<R extends NackResult | Result = NackResult>(options?: NackOptions): Promise<R>;
  /** Reports a failed attempt, as `Message.nack()` does. */
  nack(options?: NackOptions): Promise<NackResult>;
  /**
   * Requeues the job without a failure, and pauses its queue. A handler with any result type can return this call,
   * whose value the worker ignores.
   */
  throttle<R extends NackResult | Result = NackResult>(options: ThrottleOptions): Promise<R>;
  /** Requeues the job without a failure, and pauses its queue, as `Message.throttle()` does. */
  throttle(options: ThrottleOptions): Promise<NackResult>;
  /** Moves the job to the dead-letter queue without a retry. A handler with any result type can return this call. */
  reject<R = void>(reason?: string | Error, options?: CallOptions): Promise<R>;
  /** Moves the job to the dead-letter queue without a retry, as `Message.reject()` does. */
  reject(reason?: string | Error, options?: CallOptions): Promise<void>;
}

/** A worker's counters since it started. */
export interface WorkProgress {
  /** The number of handlers that are currently running. */
  readonly running: number;
  /** The number of jobs that the worker has completed. */
  readonly done: number;
  /** The number of attempts that failed, including those whose handler called `nack()` or `reject()`. */
  readonly failed: number;
}

/** A failure that is passed to a worker's `onFailure` callback. The worker continues after it. */
export interface WorkFailure<Job = unknown> {
  /** The value that the handler threw, or the error of a request to the cluster. */
  readonly error: unknown;
  /** The affected job. Absent if the worker failed to fetch messages, which it then retries with backoff. */
  readonly task?: Task<Job>;
  /**
   * The message's state after the failure. Absent if the handler had acknowledged the message, or if the cluster has
   * not confirmed the failure.
   */
  readonly outcome?: NackResult;
  /** True if the job has completed and is not retried, but its result was not stored. `error` is the reason. */
  readonly completed?: true;
}

/** Options of `queue.work()`. An exception in `onFailure` or `onProgress` becomes a process warning. */
export interface WorkOptions<Job = unknown> {
  /** The maximum number of handlers that this worker runs concurrently, from 1 to 1,000. Default: 1. */
  readonly concurrency?: number;
  /**
   * How many jobs the worker fetches ahead of its running handlers, from 0 to 1,000. Prefetching raises the throughput
   * of short jobs, but other workers cannot take a prefetched job for up to 20 s. A prefetched job counts as a delivery
   * and towards the queue's limits, but `limit_ms` starts only with its handler. It is requeued without a failure after
   * those 20 s, or if its worker pauses, closes or crashes. Default: 0.
   */
  readonly prefetch?: number;
  /**
   * Starts a graceful shutdown when aborted: the worker fetches no more messages, lets running handlers finish for up
   * to `drain_ms`, and stops. Default: none.
   */
  readonly signal?: AbortSignal;
  /**
   * If true, SIGTERM and SIGINT start a graceful shutdown of the worker. If false, the application must stop the worker
   * with its `close()`, `signal` or `cluster.close()`. With true, the library terminates the process with the same
   * signal 5 s after its last worker has finished. A listener that the application added with `on()` prevents that, and
   * one added with `once()` postpones it by 25 s. A repeated signal within 0.2 s is ignored, because npm sends two for
   * one Ctrl-C. A worker thread receives no signals, so true causes one warning per thread. Default: true.
   */
  readonly signals?: boolean;
  /**
   * The job timeout, in milliseconds, from 1,000 to 12 hours. When it expires, `task.signal` is aborted, the attempt
   * counts as failed whatever the handler does, and the worker continues with other jobs. Default: 0 (no limit).
   */
  readonly limit_ms?: number;
  /**
   * How long running handlers can continue after a graceful shutdown has started, in milliseconds. Their messages are
   * then requeued without counting a failure, even if the handlers still run. The worker waits up to `timeout_ms` for
   * the cluster to confirm that. Default: the worker aborts their signals and ends after 25 s, but each handler keeps
   * its job until it ends.
   */
  readonly drain_ms?: number;
  /** Called with the worker's counters after each attempt has ended. Default: none. */
  readonly onProgress?: (progress: WorkProgress) => void;
  /**
   * Called after each failure of a job, and without `task` if the worker cannot fetch jobs or ends with a permanent
   * error. Default: emits a process warning.
   */
  readonly onFailure?: (failure: WorkFailure<Job>) => void;
}

/**
 * The function that a worker calls for each job. If it returns or resolves, the message is acknowledged, and the return
 * value is the job's result. If it throws or rejects, the attempt has failed and the job is retried with backoff. If
 * the handler has accessed `task.signal` and that signal was aborted, returning does not acknowledge the message.
 * Delivery is at least once, so a handler must be idempotent.
 */
export type Handler<Job = unknown, Result = unknown> = (
  job: Job,
  task: Task<Job, Result>,
) => Result | PromiseLike<Result>;

/**
 * The state of a worker. `starting`: the cluster has not accepted a request yet. `running`: the worker takes jobs.
 * `pausing` and `closing`: the worker takes no jobs, and finishes those that it has started. `paused`: the worker is
 * idle until `resume()`. `closed`: the worker has shut down or failed, and cannot be restarted.
 */
export type WorkerState = 'starting' | 'running' | 'pausing' | 'paused' | 'closing' | 'closed';

/** Options of `worker.close()`. */
export interface WorkerCloseOptions {
  /**
   * How long running handlers can continue, in milliseconds. Their messages are then requeued without counting a
   * failure, even if the handlers still run. It can shorten a shutdown that has started, but not prolong it. Default:
   * the worker's `drain_ms` option.
   */
  readonly drain_ms?: number;
}

/**
 * Controls a worker. It is returned by `queue.work()`, and is also a promise that resolves with the worker's counters
 * once the worker has shut down. An async function that returns the handle therefore waits for the shutdown.
 *
 * It rejects after an invalid option or a permanent error. Until the worker is ready, the application must catch that
 * error on either the handle or `ready`. Later, the error also goes to `onFailure`. A handler can await its own
 * worker's `pause()` or `close()`, but only through a chain of native `await`s. With a callback, a promise that is
 * awaited twice, or a compiler target of ES2016 or older, the call would wait for its own handler until `resume()` or
 * `drain_ms`.
 */
export interface WorkerHandle extends Promise<WorkProgress> {
  /**
   * Resolves once the cluster has accepted the worker's first request, so the worker is connected and permitted to take
   * jobs. If the worker ends before that, it rejects with the worker's error, or with CANCELLED. Awaiting it is optional.
   */
  readonly ready: Promise<void>;
  /** The worker's current state. */
  readonly state: WorkerState;
  /** The worker's current counters. */
  readonly progress: WorkProgress;
  /**
   * The maximum number of handlers that the worker runs concurrently. Assign an integer from 1 to 1,000 to change it;
   * any other value throws INVALID. A lower value does not interrupt running handlers.
   */
  concurrency: number;
  /**
   * Stops this worker from starting handlers, and returns its prefetched jobs to the queue without a failure. Other
   * workers continue. Resolves when the running handlers have finished or timed out and the cluster has confirmed their
   * outcomes, or when `resume()` is called. It waits up to the client's `timeout_ms` for that confirmation. If a
   * handler awaits the call, the call does not wait for that handler.
   */
  pause(): Promise<void>;
  /** Lets a paused worker take jobs again. It does nothing if the worker is not paused, or is closing or closed. */
  resume(): void;
  /**
   * Starts a graceful shutdown, and resolves with the worker's counters once the worker has shut down. It can be called
   * repeatedly and in any state. If a handler awaits the call, the call does not wait for that handler.
   */
  close(options?: WorkerCloseOptions): Promise<WorkProgress>;
  /** Calls `close()` at the end of an `await using` block. */
  [Symbol.asyncDispose](): Promise<void>;
}

/** The number of messages in a queue by state, and other statistics. */
export interface QueueCounts {
  /** The number of messages that can be delivered now. */
  readonly ready: number;
  /** The number of messages that are waiting for a delay or a retry. */
  readonly delayed: number;
  /** The number of messages that are waiting for an earlier message of their message group, or for their children. */
  readonly blocked: number;
  /** The number of messages in flight: delivered, but not yet acknowledged. */
  readonly taken: number;
  /** The number of messages in the dead-letter queue. */
  readonly dead: number;
  /** How long the oldest ready message has been waiting, in milliseconds. */
  readonly oldest_ms: number;
  /** The number of clients that have messages of this queue in flight or are waiting for messages. */
  readonly workers: number;
}

/** The result of `queue.counts()`. */
export interface JobCounts extends QueueCounts {
  /** The number of completed jobs that the queue retains. */
  readonly completed: number;
}

/** Options of `queue.counts()`. */
export interface CountsOptions extends CallOptions {
  /** Counts only the jobs with this priority. `oldest_ms` and `workers` still cover the whole queue. Default: all. */
  readonly priority?: number;
}

/** A queue as `cluster.queues()` lists it. */
export interface QueueSummary extends QueueCounts {
  /** The queue's name. */
  readonly name: string;
  /** True if the queue is paused, so that it delivers no messages. */
  readonly paused: boolean;
  /**
   * The approximate bytes that each replica stores for the queue: its jobs in all states, including dead letters and
   * retained completed jobs, with their results, progress and logs, and its events and deduplication IDs. Null while a
   * node runs release 0.10.0.
   */
  readonly bytes: number | null;
}

/**
 * The settings of a queue. They are stored in the cluster and apply to all clients.
 *
 * Lowering `max_messages` or `max_bytes` removes no job. In a full queue, a running job can still change its body,
 * become a dead letter, or be acknowledged with a follow-up job that takes its place. A BullMQ scheduler keeps running
 * until its queue is at twice the limit, including dead letters.
 */
export interface QueueSettings extends RetryPolicy {
  /** The maximum number of messages in flight, over all workers. Default: 0 (no limit). */
  readonly concurrency: number;
  /** The visibility timeout of `consume()` calls that set none, in milliseconds, up to 12 hours. Default: 30,000. */
  readonly visibility_ms: number;
  /** How long the queue remembers a `dedup` id, in milliseconds. Default: 300,000 (5 minutes). */
  readonly dedup_window_ms: number;
  /** If true, no messages are delivered. Producers can still add messages. Default: false. */
  readonly paused: boolean;
  /**
   * The retention period of job events, in milliseconds. It also applies to completed jobs, unless `keep_completed` or
   * `keep_completed_ms` is set. Default: 0 (not retained).
   */
  readonly keep_ms: number;
  /** How many of the most recently completed jobs are retained, up to 1,000,000. Default: 0 (no retention by count). */
  readonly keep_completed: number;
  /** How long completed jobs are retained, in milliseconds. Default: 0 (no retention by age). */
  readonly keep_completed_ms: number;
  /** How many of the most recent dead letters are kept. 0 keeps none. Default: 1,000,000 (keeps all, even if more). */
  readonly keep_dead: number;
  /** How long dead letters are kept, in milliseconds. Default: 0 (no limit). */
  readonly keep_dead_ms: number;
  /**
   * If true, the queue also records the events `added`, `ready`, `delayed`, `taken`, `drained`, `paused`, `resumed` and
   * `custom`, for listeners with the option `lifecycle`. Needs `keep_ms`. Default: false.
   */
  readonly lifecycle_events: boolean;
  /**
   * If true, the jobs of a worker that has died are retried one at a time on idle workers, to find a poison message. If
   * false, each counts a failed attempt, and is ready at once. Default: true.
   */
  readonly quarantine: boolean;
  /**
   * The rate limit: maximum deliveries in any `rate_period_ms` over all workers, up to 100,000. A new limit applies
   * immediately, and inherits the count, which also survives a cluster restart. The count starts again if the limit is
   * set to 0, or `rate_period_ms` changes from or to 1,000. Default: 0 (no limit).
   */
  readonly rate: number;
  /**
   * The period of `rate`, in milliseconds, from 100 to 31 days. Only the default period spreads deliveries evenly. With
   * any other period, all of `rate` can be delivered at once. Default: 1,000.
   */
  readonly rate_period_ms: number;
  /**
   * The rate limit of each message group: maximum deliveries in any `group_rate_period_ms`, up to 100,000. Default: 0
   * (no limit).
   */
  readonly group_rate: number;
  /** The period of `group_rate`, in milliseconds, from 100 to 31 days. Default: 1,000. */
  readonly group_rate_period_ms: number;
  /** The maximum number of jobs in flight from each partition, up to 1,000,000. Default: 0 (no limit). */
  readonly partition_concurrency: number;
  /**
   * The rate limit of each partition: maximum deliveries in any `partition_rate_period_ms`, up to 100,000. Default: 0
   * (no limit).
   */
  readonly partition_rate: number;
  /** The period of `partition_rate`, in milliseconds, from 100 to 31 days. Default: 1,000. */
  readonly partition_rate_period_ms: number;
  /**
   * The maximum number of unfinished jobs, up to the limit of a shard. Including dead letters, the queue holds twice as
   * many. Further jobs fail with `QUEUE_FULL`. Default: 1,000,000.
   */
  readonly max_messages: number;
  /**
   * The maximum total size of the bodies of unfinished jobs, in bytes, up to the limit of a shard. Including dead
   * letters, the queue holds twice as much. Further jobs fail with `QUEUE_FULL`. Default: 1,073,741,824 (1 GiB).
   */
  readonly max_bytes: number;
  /**
   * If true, a job goes to the back of its priority when its delay or retry backoff ends, and to the front if it fails
   * without a backoff. Jobs with a partition keep their position. Default: false (jobs are ordered by id).
   */
  readonly reposition: boolean;
}

/** A message as `queue.peek()` returns it, without delivering it. */
export interface QueuedMessage<Job = unknown> {
  /** The message id. */
  readonly id: number;
  /** The job's `jobName`. Absent if it has none. */
  readonly name?: string;
  /** The job's `jobKey`. Absent if it has none. */
  readonly key?: string;
  /**
   * `ready`: can be delivered now. `delayed`: waiting for a delay or a retry. `blocked`: waiting for an earlier message
   * of its message group, or for its children. `taken`: in flight. `dead`: in the dead-letter queue.
   */
  readonly state: MessageState;
  /** The value that was produced. */
  readonly body: Job;
  /** The number of times that the message has been delivered. */
  readonly deliveries: number;
  /** The number of failed attempts so far. */
  readonly failures: number;
  /** The message's priority, from 0 to 9. Higher priorities are delivered first. */
  readonly priority: number;
  /**
   * The time until a delayed message becomes ready, or until the visibility timeout of a message in flight expires, in
   * milliseconds. 0 in other states.
   */
  readonly until_ms: number;
  /** How long the current attempt has been running, in milliseconds. Absent unless a handler has the message. */
  readonly running_ms?: number;
  /**
   * Why the last attempt failed: the message of the error and of its causes, or the reason passed to `reject()`, up to
   * 255 characters. `''` if there is none.
   */
  readonly reason: string;
}

/** A message in the dead-letter queue. It is not delivered again until it is redriven. */
export interface DeadLetter<Job = unknown> extends QueuedMessage<Job> {
  /** The stack trace of the last error and of its causes, up to 2,000 characters. `''` if there is none. */
  readonly stack: string;
}

/** Options of `queue.peek()` and `queue.dead()`. */
export interface PeekOptions extends ListingOptions {
  /** Returns only messages in this state: `ready`, `delayed`, `blocked`, `taken` or `dead`. Default: all states. */
  readonly state?: MessageState;
  /**
   * Returns only messages that follow this one in the listing's order. Pass the last message of a page to get the next page.
   * Default: start at the first message.
   */
  readonly after?: Pick<QueuedMessage, 'id' | 'priority'>;
}

/** The result of `queue.peek()`. */
export interface PeekedMessages<Job = unknown> extends Array<QueuedMessage<Job>> {
  /** True if the call had no `n`, and further messages follow these 20. Absent otherwise. */
  readonly hasMore?: boolean;
}

/** What `queue.delete()` has deleted. */
export interface QueueDeletion {
  /** The number of jobs that were deleted, not counting completed jobs. */
  readonly jobs: number;
  /** The number of schedules that were deleted. */
  readonly schedules: number;
}

/** The methods of a queue that inspect and administer it. None of them consumes or produces a message. */
export interface QueueAdmin<Job = unknown, Result = unknown> extends JobAdmin<Job, Result>, JobUpdates<Job> {
  /** Returns the number of messages in each state, the age of the oldest ready message and the number of workers. */
  counts(options?: CountsOptions): Promise<JobCounts>;
  /** Returns messages in delivery order, apart from the turns of partitions, without delivering or changing them. */
  peek(options?: PeekOptions): Promise<PeekedMessages<Job>>;
  /** Returns messages of the dead-letter queue, each with the reason and stack trace of its last failure. */
  dead(options?: Omit<PeekOptions, 'state'>): Promise<DeadLetter<Job>[]>;
  /**
   * Moves messages from the dead-letter queue back to the queue with their options, and resets their failure counts and
   * backoff. A message that fails again during the call is not moved again. Resolves with the number of messages moved.
   * The call needs space only among the unfinished jobs.
   * @throws ConcordError QUEUE_FULL if it fills the queue; `details.count` is the number of messages that it has moved
   */
  redrive<Given = unknown>(
    options?: Defined<
      CallOptions & {
        /** The maximum number of messages to move. Default: all. */
        readonly n?: number;
      },
      Given
    >,
  ): Promise<number>;
  /**
   * Removes messages in bulk and frees their deduplication ids. Resolves with the number of messages removed. It acts
   * like `cancel()` on the jobs that existed when it began. If a message group's next job becomes ready as a result,
   * that job stays.
   */
  purge<Given = unknown>(
    options?: Defined<
      CallOptions & {
        /**
         * Removes the jobs that `counts()` reports in this state: `ready`, `delayed`, `blocked`, `taken`, `dead` or
         * `completed`. Default: all states except `taken` and `completed`.
         */
        readonly state?: JobState;
        /**
         * Removes only jobs of at least this age, in milliseconds: since they ended for completed and dead jobs, and since
         * `created_at` for others. If that is null for a selected job, the job stays, and the call fails with
         * WRONG_STATE after it has removed the other jobs. Default: 0 (any age).
         */
        readonly older_than_ms?: number;
      },
      Given
    >,
  ): Promise<number>;
  /**
   * Deletes the queue: its schedules, its jobs in all states, its settings and its pauses. Aborts the handlers of the
   * jobs in flight. It takes several commands, so call it again if it fails. A later job creates the queue again.
   */
  delete(options?: CallOptions): Promise<QueueDeletion>;
  /**
   * An alias of `cancel()`: removes one message, and aborts the `task.signal` of a handler that is processing it.
   * Resolves with the state that the message had.
   * @throws ConcordError NOT_FOUND if the queue has no message with this id
   */
  remove: JobAdmin['cancel'];
  /**
   * Stops deliveries for all clients, until `resume()` or for `for_ms`. Messages in flight can still complete, and
   * producers can still add messages.
   */
  pause<Given = unknown>(options?: Defined<PauseOptions, Given>): Promise<void>;
  /** Ends every pause of the queue and its message groups, or only the pause of `group`. Rate limits still apply. */
  resume<Given = unknown>(options?: Defined<MessageGroupOptions, Given>): Promise<void>;
  /** Returns for how long a timed pause or the rate limit stops the queue, or one message group, from delivering. */
  throttling(options?: MessageGroupOptions): Promise<Throttling>;
  /**
   * Returns how many jobs of one partition are ready and in flight, and which limit holds the partition back.
   *
   * The attribute `partition_limit` of a job also names that limit. A partition that becomes deliverable takes the last
   * turn. A job stops counting towards `partition_concurrency` when it is cancelled or its visibility timeout expires,
   * even if its handler still runs. Unique keys, deduplication ids and message groups span partitions. A child does not
   * inherit its parent's partition.
   */
  partition(name: string, options?: CallOptions): Promise<PartitionStatus>;
  /**
   * Changes the settings in `change`, such as `{ concurrency: 3 }`, and resolves with all settings of the queue.
   * Without `change`, it only reads them. The change is atomic.
   */
  settings(change?: Partial<QueueSettings>, options?: CallOptions): Promise<QueueSettings>;
}

/**
 * Options of `queue.schedule()`. Exactly one of `cron` and `every_ms` is required.
 *
 * If the nodes' clocks jump back to at most 1 minute before a cron schedule's last run, no run is repeated. Up to 3
 * hours before it, the runs of that period are repeated, but a single run, such as a nightly job's, is not. After a
 * larger jump, the schedule follows the new time.
 */
export interface ScheduleOptions extends CallOptions {
  /**
   * A cron expression, such as `0 3 * * *` (every day at 03:00), `@daily`, or `30 0 3 * * *` with a leading seconds
   * field. Default: none.
   */
  readonly cron?: string;
  /**
   * The time zone of `cron`: an IANA name such as `Europe/Berlin`, or an offset such as `+02:00`. The ambiguous
   * abbreviations ACT, ART, AST, BST, CST, ECT, EST, IST, MST, NST and SST are rejected: Node.js reads BST as
   * Bangladesh time. Default: UTC.
   */
  readonly timezone?: string;
  /**
   * The interval between runs, in milliseconds. Below 1,000, one job replaces all overdue runs, however short the delay
   * was. Default: none.
   */
  readonly every_ms?: number;
  /**
   * What happens to runs that are more than a minute overdue, for example after the cluster was down. `once`: one job
   * replaces all of them. `skip`: no job is produced for them. Default: `once`.
   */
  readonly missed?: 'once' | 'skip';
  /**
   * What happens to a run while the schedule's previous job is waiting, running or waiting for a retry. `allow`: the
   * run adds another job. `skip`: the run adds no job. A cancelled job counts as finished, even if its handler still
   * runs. An update that keeps `skip` still tracks the previous job. Default: `allow`.
   */
  readonly overlap?: 'allow' | 'skip';
  /**
   * The schedule has no runs before this time: a Date, or milliseconds since 1970. With `every_ms`, the runs are at
   * this time plus multiples of the interval. Runs since a past time are not made up, except the first run of an
   * `every_ms` schedule within the last 5 s. Default: none.
   */
  readonly start_at?: Date | number;
  /**
   * The schedule has no runs after this time: a Date, or milliseconds since 1970. A missed run can still add its job
   * later. A past time is valid. An ended schedule counts towards the limit `schedules_max`, and a later `end_at`
   * resumes it. Default: none.
   */
  readonly end_at?: Date | number;
  /** The priority of the produced jobs, from 0 to 9. Higher priorities are delivered first. Default: 4. */
  readonly priority?: number;
}

/** A schedule as `queue.schedules()` returns it. It has either `cron` and `timezone`, or `every_ms`. */
export interface Schedule<Job = unknown> extends Omit<ScheduleOptions, keyof CallOptions> {
  /** The schedule's name, which is unique within its queue. */
  readonly name: string;
  /** The body of each job that the schedule produces. */
  readonly body: Job;
  /** The policy for runs that are over a minute overdue. `once`: one job replaces them all. `skip`: none is run. */
  readonly missed: 'once' | 'skip';
  /** The priority of the produced jobs, from 0 to 9. Higher priorities are delivered first. */
  readonly priority: number;
  /** The policy for a run while the previous job is unfinished. `allow`: add another job. `skip`: add none. */
  readonly overlap: 'allow' | 'skip';
  /** With `overlap: 'skip'`, the number of runs that were skipped because the previous job was unfinished. */
  readonly skipped?: number;
  /** With `overlap: 'skip'`, the id of the last job that the schedule produced. Missing before its first job. */
  readonly lastJobId?: number;
  /** The time before which the schedule has no runs, if it has one. */
  readonly start_at?: Date;
  /** The time after which the schedule has no runs, if it has one. */
  readonly end_at?: Date;
  /** `pending`: `start_at` is in the future. `ended`: the schedule has no further runs. Otherwise `active`. */
  readonly state: 'pending' | 'active' | 'ended';
  /**
   * Milliseconds until the next run, or null if the schedule has ended. For a cron schedule, it is also briefly null
   * after the schedule is set or has run.
   */
  readonly next_ms: number | null;
  /**
   * Present if the schedule cannot run, for example because the leader does not know its time zone, or if it may run at
   * unintended times. The text gives the reason and the next step.
   */
  readonly problem?: string;
}

/** The fields that all events of a queue have. */
export interface EventFields {
  /** The job's message id, or 0 for an event of the whole queue. */
  readonly id: number;
  /** The age of the event, in milliseconds. It excludes the time in the buffer of an iterator. */
  readonly ago_ms: number;
  /** Store it, and pass it as the option `after` to continue after this event. Absent only in `queue.result()`. */
  readonly number?: number;
  /** The job's `jobName`. Absent if it has none, in `queue.result()`, and after a purge or a redrive of several jobs. */
  readonly name?: string;
  /** The job's `jobKey`. Absent if it has none, in `queue.result()`, and after a purge or a redrive of several jobs. */
  readonly key?: string;
}

/**
 * An event that a queue records only with the setting `lifecycle_events`, and sends only with the option `lifecycle`.
 * Duplicates and timed pauses cause none, and `queue.result()` never returns one.
 */
export type LifecycleEvent = EventFields & {
  /** A fixed description of the event, such as `the job was added`. */
  readonly reason: string;
} & (
    | {
        /**
         * `added`: the job was produced. `ready`: it can be delivered. `taken`: it was delivered. `drained`: a job has
         * ended, and no other is ready or in flight. `paused` and `resumed`: the queue's setting `paused` has changed.
         */
        readonly kind: 'added' | 'ready' | 'taken' | 'drained' | 'paused' | 'resumed';
        /**
         * For `ready` in a queue with the setting `reposition`: the state that the job has left, unless it is new. It
         * is `blocked` for a parent that a child fails, even if the parent was delayed.
         */
        readonly previous?: string;
      }
    | {
        /** The job waits for a delay or a retry. */
        readonly kind: 'delayed';
        /** The time from the event until the job is due, in milliseconds. */
        readonly delay_ms: number;
      }
    | {
        /** A client called `queue.emit()`. */
        readonly kind: 'custom';
        /** The value that was passed to `queue.emit()`. */
        readonly value: unknown;
      }
  );

/**
 * The status of one job, as an event. `queue.result()` returns the latest one. A queue records events only if it has a
 * `keep_ms` setting.
 */
export type JobStatus<Result = unknown> = EventFields &
  (
    | {
        /** The handler called `task.progress()`. */
        readonly kind: 'progress';
        /** The value that the handler passed to `task.progress()`. */
        readonly value: unknown;
      }
    | {
        /** The job was acknowledged or dequeued. */
        readonly kind: 'completed';
        /** The handler's return value; undefined if it returned nothing, or if `resultError` is set. */
        readonly value: Result;
        /** Why the handler's return value was not stored, for example because it exceeds 16 MiB. Absent otherwise. */
        readonly resultError?: string;
      }
    | {
        /** An attempt failed, and the job will be retried. */
        readonly kind: 'failed';
        /** The message of the attempt's error, or `''` if there is none. */
        readonly reason: string;
      }
    | {
        /** The job moved to the dead-letter queue. */
        readonly kind: 'dead';
        /** The message of the last error, or the reason passed to `reject()`. `''` if there is none. */
        readonly reason: string;
      }
    | {
        /** The job ended without a result: by `cancel()`, by `purge()` or deletion of its queue, or by `expire_ms`. */
        readonly kind: 'removed' | 'purged' | 'expired';
        /** The state that the job had, if the BullMQ backend has removed it. */
        readonly previous?: string;
        /** A fixed description of the event, such as `the job was removed`. */
        readonly reason: string;
      }
    | {
        /** The job ended without a result, because a job with the same `unique` key replaced it. */
        readonly kind: 'replaced';
        /** A description of the event, such as `the job was replaced by job 8`. */
        readonly reason: string;
        /** The id of the job that replaced this job. */
        readonly replacedBy: number;
      }
    | {
        /** The job will be delivered again: it was redriven from the dead-letter queue, or released without a failure. */
        readonly kind: 'redriven' | 'released';
        /** A fixed description of the event, such as `the job was redriven`. */
        readonly reason: string;
      }
  );

/**
 * An event that is passed to the listener of `queue.listen()`: a `JobStatus`, or a notice about the subscription
 * itself. The listener receives each event once and in order.
 */
export type JobEvent<Result = unknown> =
  | JobStatus<Result>
  | {
      /** The queue discarded events before this client could read them. */
      readonly kind: 'missed';
      /** The number of events that were discarded. */
      readonly count: number;
      /** Store it, and pass it as the option `after` to continue after the discarded events. */
      readonly number?: number;
    }
  | {
      /** The final event: the subscription has ended, such as after the client closed or retention was disabled. */
      readonly kind: 'over';
      /** Why the subscription ended. */
      readonly error: ConcordError;
    };

/** Options of `queue.listen()`. */
export interface ListenOptions extends LongRunningOptions {
  /**
   * Starts after the event with this `number`. 0 starts at the queue's first event. Default: after the latest event, or
   * with `job`, at the job's oldest retained event.
   */
  readonly after?: number | undefined;
  /** Selects the events of one job: its id, or `{ key }` of a job that the queue has or retains. Default: all events. */
  readonly job?: JobReference;
}

/** The option of `queue.listen()` and `queue.events()` that adds each `LifecycleEvent`. */
export interface LifecycleOption {
  /** If true, the lifecycle events are included. The queue must have the setting `lifecycle_events`. Default: false. */
  readonly lifecycle: boolean;
}

/** Options of `queue.events()`. */
export interface JobEventsOptions extends ListenOptions {
  /** Ends the iteration without an error when aborted, and discards unread events. Default: none. */
  readonly signal?: AbortSignal;
}

/**
 * The events of a queue, in order, as returned by `queue.events()`. The iteration ends when its `signal` is aborted or
 * the client closes. It throws if the subscription fails, for example because the user loses permission.
 */
export interface JobEventIterator<Result = unknown, OtherEvent = never>
  extends AsyncIterableIterator<Exclude<JobEvent<Result>, Record<'kind', 'over'>> | OtherEvent> {
  /**
   * Resolves once the subscription is active: the iterator then yields every later event. Rejects if the subscription
   * fails or is ended before that. Awaiting it is optional.
   */
  readonly ready: Promise<void>;
  /** Unsubscribes and ends the iteration. Leaving a `for await` loop calls it. */
  return(): Promise<IteratorReturnResult<undefined>>;
  /** Unsubscribes at the end of an `await using` block. */
  [Symbol.asyncDispose](): Promise<void>;
}

/**
 * A durable job queue, returned by `cluster.queue()`. `Job` is the type of its message bodies, and `Result` is the type
 * of its job results. Both follow the rules of `JSON.stringify`, and can also contain `Date` and `Buffer` values.
 *
 * The client batches the calls of one event loop iteration that produce, acknowledge, fail or extend jobs, or report
 * progress. Batching adds no delay, and each call keeps its own result, timeout, signal and order. A call is sent
 * separately if it has `fence`, `node` or `trace`, exceeds about 60 kB, or is an ack with `produce`.
 */
export interface Queue<Job = unknown, Result = unknown> extends QueueAdmin<Job, Result> {
  /**
   * An alias of `produce()` that takes no job options, and resolves with only the id, once the message is durable on a
   * majority of replicas. Calls that are made in the same event loop iteration are sent as one batch.
   * @throws ConcordError QUEUE_FULL or TOO_BIG
   */
  enqueue<Given = unknown>(value: Job, options?: Defined<CallOptions, Given>): Promise<number>;
  /**
   * Removes and returns the next ready message, which needs no acknowledgement. Resolves with undefined if there is
   * none within `wait_ms`. Bodies from clients in other languages can contain `BigInt`, `Date` and `Map`. A body that
   * JavaScript cannot represent exactly is returned as a `Buffer` of its MessagePack bytes. Unlike `work()` and
   * `consume()`, it never retries a message: if the caller crashes, the message is lost.
   *
   * A call that is cancelled, times out or is closed leaves the message queued. The message is redelivered only if the
   * caller's process dies, is paused or is disconnected moments after the call. If that may have happened during a
   * pause, the call fails with the message in `details.message`.
   */
  dequeue(
    options?: CallOptions &
      LongRunningOptions & {
        /** How long to wait for a message if none is ready, in milliseconds. Default: 0. */
        readonly wait_ms?: number;
      },
  ): Promise<
    | {
        /** The id of the dequeued message. */
        id: number;
        /** The body of the dequeued message. */
        body: Job;
      }
    | undefined
  >;
  /** Returns the number of ready messages. The read is linearizable. */
  size(options?: CallOptions): Promise<number>;
  /**
   * Adds a message, with an optional delay, priority, expiry, message group or unique key. Resolves once the message is
   * durable on a majority of replicas.
   *
   * With `unique`, a replacement has a new id, inherits no options, failures, backoff or quarantine, and joins the back
   * of its priority and message group. If the replaced job was delivered before, as when it waits for a retry,
   * `replace` uses the new `delay_ms`. The successor of a running job also waits for its own `delay_ms`. If the running
   * job fails or is released, an unexpired successor replaces it, and `nack()` reports `ready`. A job that is rejected
   * or has no attempts left still becomes a dead letter. A blocked job that expires frees its key, but is removed only
   * at its turn or when its key is produced again.
   *
   * A full queue accepts ignored duplicates, and replacements that are no larger. A successor needs space for one job.
   * A `unique` key counts about 110 bytes plus twice its length towards the shard's per-job data. At that limit, only
   * ignored duplicates succeed. A call that fails with QUEUE_FULL replaces nothing.
   * @throws ConcordError QUEUE_FULL or TOO_BIG
   */
  produce<Given = unknown>(
    body: Job,
    options?: Defined<
      ProduceOptions & {
        /**
         * A deduplication id, of up to 255 characters. Within the queue's `dedup_window_ms` (5 minutes unless changed),
         * only the first message with this id is added. Prefer `unique`, which holds its key until the job ends. `dedup`
         * holds its id for the fixed window, whether or not the job has ended. Default: none.
         */
        readonly dedup?: string;
      },
      Given
    >,
  ): Promise<ProduceResult>;
  /**
   * Adds up to 1,000 messages atomically: all of them or none. Resolves with one result per body. The jobs are added in
   * order, and can duplicate each other. A function for `unique`, `jobKey`, `group` or `partition` can return undefined
   * for a job that has none. A body can have 16 MiB, and the bodies of up to 64 KiB can total just under 1 MB when
   * encoded.
   * @throws ConcordError QUEUE_FULL or TOO_BIG
   */
  produceMany<Given = unknown>(
    bodies: Iterable<Job>,
    options?: Defined<ProduceManyOptions<Job>, Given>,
  ): Promise<ProduceResult[]>;
  /**
   * Returns the children of a job with their states and results, in the order in which `cluster.flow()` declared
   * them. The array is empty if the job has no children.
   * @throws ConcordError NOT_FOUND if the queue neither has nor retains the job
   */
  children<Result = unknown>(job: JobReference, options?: CallOptions): Promise<ChildJob<Result>[]>;
  /**
   * Receives up to `n` messages. The caller must settle each with `ack()`, `nack()` or `reject()` before its visibility
   * timeout expires. Resolves with an empty array if no message is ready within `wait_ms`.
   */
  consume(options?: ConsumeOptions): Promise<Message<Job, Result>[]>;
  /**
   * Starts a worker, which calls `handler` for each job. `handler` can also be an object with a handler for each
   * `jobName`. A job is acknowledged when the handler returns, and is retried if the handler throws or the process
   * dies. The worker runs until its `close()`, SIGTERM, SIGINT, `signal` or `cluster.close()` stops it. Returns the
   * worker's handle, which is also a promise that resolves with the worker's counters once it has shut down.
   *
   * An idle worker waits in the cluster, and causes neither log entries nor reads. If its process blocks the event
   * loop, the next jobs can still go to that worker, once. They return to the queue without a failure after at most
   * 30 s. If a process was suspended until its session expired, `task.signal` is aborted when it resumes, and
   * `onFailure` is called.
   *
   * If a worker crashes with one job in flight, that job counts a failure, unless the worker never received it. If it
   * had several, each is quarantined. For a minute, such a job goes only to an idle worker: one whose client has no job
   * of that shard in flight. If all workers are busy, one worker per quarantined job gets no new jobs until it is idle.
   * While that worker runs the job, its client gets no other job of the shard, for up to a minute. Each further crash
   * with several jobs in flight makes these times four times as long.
   * @throws ConcordError if fetching messages fails permanently, for example with FORBIDDEN; after any other failure
   * the worker continues
   */
  work(
    handler: Handler<Job, Result> | Readonly<Record<string, Handler<Job, Result>>>,
    options?: WorkOptions<Job>,
  ): WorkerHandle;
  /**
   * Creates or updates a schedule, which produces `body` periodically even while no client is connected. Setting the
   * same schedule again changes nothing, so an application can set its schedules at each start.
   *
   * An update keeps the next run if the times are unchanged, and resets omitted options. These cron expressions are
   * rejected:
   * - The AWS forms `0 12 * * ? *` and `cron(...)`, whose six fields start with minutes. Use `0 12 * * *`.
   * - `0 0 12 ? * 2`, because weekday 2 is Monday in Quartz but Tuesday in Spring. Use `0 0 12 ? * MON`.
   * - A step over `*` as the day, together with a weekday, because Vixie cron then requires both to match. Write
   *   the weekday as `+1` if both must match, or the day as `1-31/2` if either can.
   * - `rate(5 minutes)` and `@every 5m`. Use `every_ms`.
   * - `CRON_TZ=...` and `TZ=...`. Use `timezone`.
   * - `@reboot`, `H`, `L-3`, and a date that never occurs, as in `0 0 30 2 *`.
   * @throws ConcordError INVALID if `cron` or `timezone` is invalid
   */
  schedule(name: string, body: Job, options: ScheduleOptions): Promise<void>;
  /** Returns all schedules of the queue, ordered by name. */
  schedules(options?: CallOptions): Promise<Schedule<Job>[]>;
  /** Removes a schedule. Resolves with false if the queue has no schedule with this name. */
  unschedule(name: string, options?: CallOptions): Promise<boolean>;
  /**
   * Subscribes to the events of all jobs in the queue. `listener` receives every event from the time that the promise
   * resolves, also across reconnects. Resolves with a function that removes the listener. An exception in `listener`
   * becomes a process warning.
   * @throws ConcordError INVALID if the queue retains no events; enable that with `settings({ keep_ms })`
   */
  listen<Given = unknown>(
    listener: (event: JobEvent<Result>) => void,
    options?: Defined<ListenOptions, Given>,
  ): Promise<() => void>;
  /** With `lifecycle: true`, the listener also receives lifecycle events, such as `added` and `taken`. */
  listen<Given = unknown>(
    listener: (event: JobEvent<Result> | LifecycleEvent) => void,
    options: Defined<ListenOptions & LifecycleOption, Given>,
  ): Promise<() => void>;
  /**
   * Subscribes to the events of all jobs in the queue, and returns them as an async iterator. If the consumer is slow,
   * the iterator buffers about 1,000 events or 1 MiB, and reads the later events from the queue when the buffer is empty.
   * @throws ConcordError INVALID from `ready` and the iteration if the queue retains no events; enable that with
   * `settings({ keep_ms })`
   */
  events<Given = unknown>(options?: Defined<JobEventsOptions, Given>): JobEventIterator<Result>;
  /** With `lifecycle: true`, the iterator also yields lifecycle events, such as `added` and `taken`. */
  events<Given = unknown>(
    options: Defined<JobEventsOptions & LifecycleOption, Given>,
  ): JobEventIterator<Result, LifecycleEvent>;
  /**
   * Sends a `custom` event with a value of up to 64 KiB, when encoded, to the listeners of the queue's lifecycle
   * events. Resolves with the event's number.
   * @throws ConcordError INVALID if the queue does not have the setting `lifecycle_events`
   */
  emit(value: unknown, options?: CallOptions): Promise<number>;
  /**
   * Waits for a job to end, and resolves with the value that its handler returned. If a unique job is replaced, the call
   * waits for the replacement, provided that the queue has `keep_ms`.
   * @throws ConcordError JOB_FAILED if the job is dead, was removed or has expired; JOB_PENDING if it has not ended within
   * `wait_ms`; NOT_FOUND if the queue neither has nor retains it; INVALID if the job will not be retained
   */
  awaitResult(job: JobReference, options?: AwaitResultOptions): Promise<Result>;
  /**
   * Returns the latest retained event of a job, or undefined if there is none.
   * @throws ConcordError INVALID with `wait_ms` if the queue retains neither events nor the job; enable that with
   * `settings({ keep_ms })`
   */
  result(
    job: JobReference,
    options?: CallOptions &
      LongRunningOptions & {
        /**
         * How long to wait for the job to end (`completed`, `dead`, `removed`, `purged` or `expired`), in milliseconds.
         * If the job has not ended by then, the call returns its latest event. Default: 0.
         */
        readonly wait_ms?: number;
      },
  ): Promise<JobStatus<Result> | undefined>;
}

/**
 * A job of a flow, for `cluster.flow()`. A job with `children` is a parent: it is `blocked` until they have ended, and
 * cannot have `delay_ms`, `expire_ms` or `group`. No job can have `unique` or `dedup`, because a duplicate would leave
 * the flow incomplete, or `every_ms`, because the job would never end.
 */
export interface FlowJob extends JobOptions {
  /** The job's queue. All queues of a flow must have the same part in braces, such as `ship{shop}` and `pay{shop}`. */
  readonly queue: string;
  /** The job's body. */
  readonly body: unknown;
  /** The jobs that must end before this job is delivered. They can have children of their own. Default: none. */
  readonly children?: readonly FlowChild[];
}

/** A job of a flow that has a parent. */
export interface FlowChild extends FlowJob {
  /**
   * What happens to the parent if this job moves to the dead-letter queue. `fail`: the parent becomes a dead letter
   * too. `ignore`: the parent stops waiting for this job. `wait`: the parent waits until this job is redriven and
   * completes. If this job is removed, is purged or expires, `wait` acts as `fail`. Default: `fail`.
   */
  readonly onDead?: 'fail' | 'ignore' | 'wait';
}

/** The jobs that `cluster.flow()` has added, in the shape of the flow. */
export interface FlowResult {
  /** The job's queue. */
  readonly queue: string;
  /** The job's message id. */
  readonly id: number;
  /** The job's children, in the order in which the flow declared them. Empty for a duplicate. */
  readonly children: readonly FlowResult[];
  /** True if nothing was added, because the job `id` has the root's `jobKey`. Absent otherwise. */
  readonly duplicate?: true;
}
