/** The public types of durable steps, and of the saved state and the log of a job. */
import type { CallOptions } from '../../session/types.js';
import type { JobReference } from '../job-types.js';

/** The methods with which a consumer reads and writes the saved state and the log of a delivered job. */
export interface JobRecorder {
  /**
   * Appends a line of up to 16,384 characters to the job's log, and resolves with the number of lines in the log. The
   * log keeps its newest 1,000 lines, up to 128 KiB. The call need not be awaited: lines arrive in order and before the
   * job's end, and an ignored failure becomes a process warning.
   * @throws ConcordError STALE_RECEIPT if the job has been redelivered, NOT_FOUND, TOO_BIG or QUEUE_FULL
   */
  log(line: string, options?: CallOptions): Promise<number>;
  /**
   * Stores entries in the job's saved state, atomically, and keeps its other entries. An entry whose value is undefined
   * is deleted. When encoded, a value can have up to 64 KiB, and all entries and step results up to 256 KiB. The state
   * survives retries and redrives.
   * @throws ConcordError STALE_RECEIPT if the job has been redelivered, NOT_FOUND, TOO_BIG or QUEUE_FULL
   */
  save(entries: Readonly<Record<string, unknown>>, options?: CallOptions): Promise<void>;
  /**
   * Returns the job's saved state as it was delivered, with the changes of this delivery's completed `save()` calls.
   * Only a state of more than 4 KiB needs a request, which returns the current state.
   * @throws ConcordError STALE_RECEIPT or NOT_FOUND from that request, if the job was redelivered or removed
   */
  state<State extends object = Record<string, unknown>>(options?: CallOptions): Promise<Partial<State>>;
}

/**
 * The retry policy of one step. With `max_deliver`, the step's failures do not count against its job.
 *
 * Each failure adds a line to the job's log, and a redrive gives the step new attempts. A job timeout (`limit_ms`) or a
 * crash counts against the job, not against the step. The backoff frees the worker unless another step is running.
 * Parallel backoffs then last for the longest delay, and a parallel sleep begins after them.
 */
export interface StepOptions {
  /**
   * The maximum number of attempts of the step, up to 255 (0: no limit). The last failure is stored and thrown to the
   * handler. Default: each failure is thrown to the handler.
   */
  readonly max_deliver?: number;
  /** `exponential` doubles the retry delay with each failure, and `fixed` does not. Default: `exponential`. */
  readonly backoff?: 'exponential' | 'fixed';
  /** The delay before the step's first retry, in milliseconds. Default: 1,000. */
  readonly backoff_ms?: number;
  /** The retry delay at which exponential backoff stops growing, in milliseconds. Default: 300,000. */
  readonly backoff_max_ms?: number;
  /** Shortens each retry delay by a random amount of up to this percentage. Default: 50. */
  readonly jitter_percent?: number;
}

/**
 * The methods with which a handler divides a job into durable steps.
 *
 * Names have up to 255 characters. `limit_ms` applies to each delivery. Once the handler has returned or thrown, or
 * `task.signal` is aborted, no further step starts. The attempt ends when the running steps have settled, or at
 * `limit_ms`. A running step still stores its result, unless the job has been redelivered, or the step has called
 * `nack()` or `throttle()`.
 *
 * In a replay, a stored step returns its result whatever its arguments. Parallel steps settle in their earlier order,
 * so a race keeps its winner. If a branch awaits something other than a step, the replay waits for it, for up to 500 ms
 * per delivery.
 *
 * A failed step throws its error again, without running, if it has used up its own attempts, or if the handler caught
 * the error and a sleep, a later step's error or a timeout then ended the delivery. The step runs again if its error
 * ended the attempt, directly or as a `cause`. If the handler ended the attempt with an error of its own, `nack()`,
 * `reject()` or `throttle()`, each step that has failed since the last sleep runs again. If the worker crashed or lost
 * the job, each step that failed after the last stored result runs again.
 *
 * A replayed error keeps its fields two levels deep, up to 2 KiB. Only a process in which a step has thrown the error's
 * class can restore that class. If the handler rethrows an error that has lost its class, the worker emits a warning,
 * and the job's failed steps run again.
 */
export interface DurableSteps {
  /**
   * Calls `run`, stores its result with the job, and resolves with the stored result. Later deliveries of the job get
   * that result without calling `run`. A failure that the handler catches before a sleep is thrown again after
   * that sleep. A step can run twice if its worker dies or loses the job before the result is stored. `name` must
   * differ from the job's other step and sleep names.
   * @throws ConcordError INVALID if the name was already used; INVALID or TOO_BIG if the result cannot be stored, which
   * moves the job to the dead-letter queue unless the handler catches the error; STALE_RECEIPT; or the error of `run`
   */
  step<T>(name: string, run: () => T | PromiseLike<T>, options?: StepOptions): Promise<T>;
  /**
   * Frees the worker, and delays the job by `ms` milliseconds without counting a failure. The handler then starts again
   * from its beginning, and this call resolves immediately. In the delivery that starts the sleep, the promise never
   * settles, so no `catch` or `finally` block runs, and `task.signal` is aborted. Running steps finish first; if the
   * handler throws during that time, the attempt fails. A job that replaces a sleeping job starts without steps. If the
   * sleep cannot be stored, or is inside a step, the attempt fails. A negative `ms` returns immediately.
   * @throws ConcordError INVALID if the name was already used
   */
  sleep(name: string, ms: number): Promise<void>;
}

/** The change that `queue.update()` applies to a job. It must have at least one of `body`, `priority` and `state`. */
export interface JobChange<Job = unknown> extends CallOptions {
  /** The job's new body. A handler that is already running keeps the old one. Default: unchanged. */
  readonly body?: Job;
  /** The job's new priority, from 0 to 9. Higher priorities are delivered first. Default: unchanged. */
  readonly priority?: number;
  /** Entries to store in the job's saved state. An entry whose value is undefined is deleted. Default: none. */
  readonly state?: Readonly<Record<string, unknown>>;
}

/** Options of `queue.logs()`. */
export interface JobLogOptions extends CallOptions {
  /** The maximum number of lines to return. Default: all lines. */
  readonly n?: number;
  /** The number of lines to skip, counted from the oldest line, or with `reverse` from the newest. Default: 0. */
  readonly offset?: number;
  /** If true, the newest line comes first. Default: false. */
  readonly reverse?: boolean;
}

/** A part of a job's log, as `queue.logs()` returns it. */
export interface JobLog {
  /** The requested lines. */
  readonly lines: string[];
  /** The number of lines in the whole log. */
  readonly total: number;
}

/** The methods of a queue that change a stored job and read its log. */
export interface JobUpdates<Job = unknown> {
  /**
   * Changes the body, priority or saved state of a job atomically. The job keeps its id, its state, its delay, its
   * steps and its place in its message group, and is ordered by id within its new priority. A recurring job passes the
   * change to later copies. A completed job's priority cannot change.
   * @throws ConcordError NOT_FOUND, TOO_BIG or QUEUE_FULL; WRONG_STATE for a large change of a job that is just being
   * delivered
   */
  update(job: JobReference, change: JobChange<Job>): Promise<void>;
  /**
   * Returns the lines that handlers have appended with `task.log()`, oldest first.
   * @throws ConcordError NOT_FOUND if the queue has no job with this id
   */
  logs(job: JobReference, options?: JobLogOptions): Promise<JobLog>;
}

/** The properties of a job that are delivered with its body. */
export interface DeliveredJob {
  /** The name of the queue that delivered the job. */
  readonly queue: string;
  /** The job's name, or null if it has none. */
  readonly name: string | null;
  /** The key that the producer chose for the job, or null if it has none. */
  readonly key: string | null;
  /** When the job was produced, or null if that time was not recorded. */
  readonly created_at: Date | null;
  /** The number of failed attempts after which the job moves to the dead-letter queue. 0: no limit. */
  readonly max_deliver: number;
}
