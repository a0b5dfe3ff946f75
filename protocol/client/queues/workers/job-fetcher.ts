/**
 * Sends a worker's commands. One `queue.work` acknowledges the jobs that have finished and requests the next ones.
 * Unlike an ack, that command can be cancelled or rejected as a whole. Its acks are then sent again separately, which is
 * safe because an ack is idempotent.
 */

import { isLargeResult } from '../../../schema/job-results.js';
import type { ArgumentOf } from '../../../schema/operations.js';
import { CONFIRMATION_MS_MAX } from '../../../schema/services/queues/queue-delivery.js';
import { QUEUE_SERVICE } from '../../../schema/services/queues/queues.js';
import { timeoutWithWait, tryAsync } from '../../session/arguments.js';
import type { CallResponse } from '../../session/types.js';
import type { DeliveryFields, QueueContext } from './delivery.js';
import { PREFETCH_TIMES_MS } from './prefetched-jobs.js';
import type { WorkerTask } from './worker-task.js';

/** The wait while handlers run. If one blocks the event loop for longer, no more jobs go to its worker. */
const LONG_POLL_MS = 30_000;
/** The wait of an idle worker is a day, because each wait that ends without a job costs log entries. */
const IDLE_WAIT_MS = 86_400_000;
const JOBS_PER_COMMAND_MAX = QUEUE_SERVICE.limits.messages_per_command_max.value;
/** No more results are added to a command once they have this total size, which keeps it below the request limit. */
const RESULT_BYTES_MAX = 256 << 10;

export interface FinishedJob<Job> {
  readonly task: WorkerTask<Job>;
  /** The encoded result, or null if there is none to store. */
  readonly result: Buffer | null;
}

export interface JobFetcherHost<Job> {
  canPrefetch(): boolean;
  /** True if no handler is running, and no prefetched job is left to start. */
  isIdle(): boolean;
  /** Returns how many more jobs the worker can accept now, with or without prefetching. */
  freeCapacity(prefetches: boolean): number;
  createTask(message: DeliveryFields): WorkerTask<Job>;
  /** The jobs' arrival is already confirmed, so their handlers must start now. */
  onDelivered(tasks: readonly WorkerTask<Job>[]): void;
  /** `requestedAt_ms` is the monotonic time of the request, before which none of the jobs was delivered. */
  onPrefetched(tasks: readonly WorkerTask<Job>[], requestedAt_ms: number): void;
  /** Called when the cluster has accepted a command that was not withdrawn. */
  onAccepted(): void;
  onAcked(task: WorkerTask<Job>): void;
  /** Acks a job with a command of its own, which is retried until the cluster responds. */
  ackSeparately(job: FinishedJob<Job>): void;
  onFetchError(error: unknown): void;
  /** Called after each response, when `send` may have something to do. */
  onResponse(): void;
}

export class JobFetcher<Job> {
  readonly #context: QueueContext;
  readonly #host: JobFetcherHost<Job>;
  readonly #visibility_ms: number;
  /** Cancels the commands in flight. All commands share it, because creating one for each is slow. */
  #abort = new AbortController();
  #unsentJobs: FinishedJob<Job>[] = [];
  /** The jobs in the one command that has no response yet, or undefined. Later jobs wait for the next command. */
  #jobsInFlight: FinishedJob<Job>[] | undefined;
  /** True while a command requests jobs. It can wait for them after its first response. */
  #isFetching = false;
  /** True if the last wait ended without a job. */
  #wasQueueEmpty = false;

  constructor(context: QueueContext, host: JobFetcherHost<Job>, visibility_ms: number) {
    this.#context = context;
    this.#host = host;
    this.#visibility_ms = visibility_ms;
  }

  get isStopped(): boolean {
    return this.#abort.signal.aborted;
  }

  get isFetching(): boolean {
    return this.#isFetching;
  }

  /** Queues a job's ack for the next `send`. */
  acknowledge(job: FinishedJob<Job>): void {
    const needsUpload = job.result !== null && isLargeResult(job.result);
    if (this.isStopped || needsUpload) this.#host.ackSeparately(job);
    else {
      job.task.beginCombinedAck();
      this.#unsentJobs.push(job);
    }
  }

  /** Sends the queued acks and a request for more jobs, if there is either. With `probes`, sends even an empty command. */
  send(probes: boolean): void {
    if (this.isStopped || this.#jobsInFlight !== undefined) return;
    // The age of a prefetched job counts from its request, so the long wait of an idle worker cannot prefetch.
    const prefetches = this.#host.canPrefetch() && !(this.#wasQueueEmpty && this.#host.isIdle());
    const limit = this.#isFetching ? 0 : Math.min(this.#host.freeCapacity(prefetches), JOBS_PER_COMMAND_MAX);
    if (limit > 0 || this.#unsentJobs.length > 0 || probes) void this.#run(Math.max(limit, 0), prefetches);
  }

  /** Cancels the commands in flight. Their acks are sent separately, and the shard requeues the jobs that they got. */
  withdraw(): void {
    if (this.isStopped) return;
    this.#abort.abort();
    this.#abort = new AbortController();
  }

  /** Cancels the request for jobs. Acks are sent separately from now on, including those without a response. */
  stop(): void {
    this.#abort.abort();
    this.#ackSeparately(this.#jobsInFlight ?? []);
    this.#ackSeparately(this.#unsentJobs);
  }

  /**
   * Call after `stop`. Resolves once the shard has requeued any jobs that it had sent to the cancelled request, which
   * the response to a later command proves. Returns undefined if there was no request, or no leader is connected.
   */
  confirmCancellation(): Promise<unknown> | undefined {
    const { connection, target } = this.#context;
    if (!this.#isFetching || !connection.lane(target.group).canSendNow) return undefined;
    return tryAsync(() => connection.request(target, 'queue.work', [[], 0, 0, 0, false], undefined));
  }

  async #run(limit: number, prefetches: boolean): Promise<void> {
    const requestedAt_ms = this.#context.connection.timers.now();
    const { signal } = this.#abort;
    const jobs = this.#takeUnsentJobs();
    this.#jobsInFlight = jobs;
    this.#isFetching ||= limit > 0;
    try {
      const tasks = await this.#submit(jobs, limit, prefetches);
      if (limit > 0) this.#wasQueueEmpty = tasks.length === 0;
      if (!signal.aborted) this.#host.onAccepted();
      this.#onAcked(jobs);
      if (prefetches) this.#host.onPrefetched(tasks, requestedAt_ms);
      else this.#host.onDelivered(tasks);
    } catch (error) {
      // The acks can be the cause. If they are not, the next command gets the error again.
      if (jobs.length === 0 && !signal.aborted) this.#host.onFetchError(error);
      this.#ackSeparately(jobs);
    }
    if (this.#jobsInFlight === jobs) this.#jobsInFlight = undefined;
    if (limit > 0) this.#isFetching = false;
    this.#host.onResponse();
  }

  #submit(jobs: FinishedJob<Job>[], limit: number, prefetches: boolean): Promise<WorkerTask<Job>[]> {
    const { connection, target } = this.#context;
    const longPoll_ms = this.#host.isIdle() ? IDLE_WAIT_MS : LONG_POLL_MS;
    const wait_ms = limit === 0 ? 0 : prefetches ? PREFETCH_TIMES_MS.longPoll : longPoll_ms;
    // A timeout requeues the jobs of a late response, so it must not be shorter than the time for which they are
    // reserved.
    const timeout_ms = timeoutWithWait(
      undefined,
      Math.max(connection.settings.timeout_ms, CONFIRMATION_MS_MAX),
      wait_ms,
    );
    const options = { timeout_ms, signal: this.#abort.signal };
    const toResult = ({ value }: CallResponse<DeliveryFields[]>) =>
      value.map((message) => this.#host.createTask(message));
    // Confirm the arrival of jobs before their handlers run, because a handler can block the event loop or crash.
    const policy = { confirmsEagerly: true, onPending: () => this.#onPending(jobs), toResult };
    const argument: ArgumentOf<'queue.work'> = [
      jobs.map(({ task, result }) => [task.id, task.deliveryNumber, result]),
      limit,
      wait_ms,
      prefetches ? PREFETCH_TIMES_MS.reserved : this.#visibility_ms,
      prefetches,
    ];
    const response = connection.request(target, 'queue.work', argument, options, policy);
    connection.lane(target.group).flush();
    return response;
  }

  #takeUnsentJobs(): FinishedJob<Job>[] {
    let [count, bytes] = [0, 0];
    for (const { result } of this.#unsentJobs) {
      bytes += result?.length ?? 0;
      if (++count === JOBS_PER_COMMAND_MAX || bytes >= RESULT_BYTES_MAX) break;
    }
    return this.#unsentJobs.splice(0, count);
  }

  /** A command waits for new jobs only after it has acknowledged the finished ones. */
  #onPending(jobs: FinishedJob<Job>[]): void {
    if (this.#jobsInFlight !== jobs) return;
    this.#jobsInFlight = undefined;
    this.#host.onAccepted();
    this.#onAcked(jobs);
    this.#host.onResponse();
  }

  /** Empties `jobs`, so that each job is reported once. */
  #onAcked(jobs: FinishedJob<Job>[]): void {
    for (const { task } of jobs.splice(0)) {
      task.endCombinedAck();
      this.#host.onAcked(task);
    }
  }

  /** Empties `jobs`, so that each job is reported once. */
  #ackSeparately(jobs: FinishedJob<Job>[]): void {
    for (const job of jobs.splice(0)) this.#host.ackSeparately(job);
  }
}
