/** A worker fetches a queue's messages and runs a handler for each. No message is lost if worker or handler fails. */

import { ConcordError, type ErrorCode } from '../../errors.js';
import { CallbackTimer } from '../../platform/timer-heap.js';
import { QUEUE_SERVICE } from '../../schema/services/queues.js';
import { Backoff } from '../links/backoff.js';
import { onAbort } from '../session/abort.js';
import {
  checkDuration,
  checkFunction,
  describeValue,
  resolveOptions,
  throwInvalid,
  timeoutWithWait,
} from '../session/arguments.js';
import type { CommandPolicy } from '../session/call.js';
import { callListener, emitErrorWarning } from '../session/callbacks.js';
import type { CallResponse } from '../session/types.js';
import { AckBatcher } from './ack-batcher.js';
import { checkMessageCount } from './arguments.js';
import type { DeliveryFields, QueueContext } from './delivery.js';
import { RemovalPoller } from './removal-poller.js';
import { shutdownSignals } from './shutdown-signals.js';
import type { Handler, WorkFailure, WorkOptions, WorkProgress } from './types.js';
import { visibilityForJobTimeout, WorkerTask } from './worker-task.js';

// Capture `queueMicrotask` now, because an application's tests may replace the global with a fake.
const { queueMicrotask } = globalThis;

const LONG_POLL_MS = 30_000;
const FETCH_BACKOFF_MS = { first: 100, last: 5000 };
const DEFAULT_DRAIN_MS = 25_000;
const JOB_TIMEOUT_MS_MIN = 1000;
/** The longest delay that a timer supports, so that an ack effectively never times out. */
const ACK_TIMEOUT_MS = 2 ** 31 - 1;
/** Confirm receipt of messages before a handler gets them, because the handler may then block the event loop. */
const EAGER_CONFIRM_POLICY: CommandPolicy = { confirmsEagerly: true };
/** Errors that a retry cannot fix. UNKNOWN_COMMAND is not included, because an upgrade may be in progress. */
const PERMANENT_ERROR_CODES: ReadonlySet<ErrorCode> = new Set(['INVALID', 'NOT_ALLOWED', 'FORBIDDEN', 'CLOSED']);

export class QueueWorker<Job> {
  readonly #context: QueueContext;
  readonly #handler: Handler<Job>;
  readonly #concurrency: number;
  /** The job timeout, or 0 for none. */
  readonly #jobTimeout_ms: number;
  readonly #acks: AckBatcher;
  readonly #drain_ms: number;
  readonly #handlesSignals: boolean;
  readonly #onProgress: ((progress: WorkProgress) => void) | undefined;
  readonly #onFailure: (failure: WorkFailure<Job>) => void;
  /** All messages in flight, including those whose handler has returned but whose ack is pending. */
  readonly #inFlightTasks = new Set<WorkerTask<Job>>();
  readonly #running = new Set<WorkerTask<Job>>();
  readonly #fetchAbort = new AbortController();
  readonly #backoff: Backoff;
  readonly #removalPoller: RemovalPoller<Job>;
  readonly #backoffTimer = new CallbackTimer(() => this.#fetchOrEnd());
  readonly #drainTimer = new CallbackTimer(() => this.#onDrainTimeout());
  #fatalFetchError: ConcordError | undefined;
  #resolveRun: (() => void) | undefined;
  #isFetching = false;
  #isFetchScheduled = false;
  #doneCount = 0;
  #failedCount = 0;
  #cleanups: (() => void)[] = [];

  /** @throws ConcordError INVALID */
  constructor(context: QueueContext, handler: Handler<Job>, options: Partial<WorkOptions<Job>>) {
    checkFunction('the job handler', handler);
    for (const name of ['onProgress', 'onFailure'] as const)
      if (options[name] !== undefined && options[name] !== null) checkFunction(`\`${name}\``, options[name]);
    this.#context = context;
    this.#handler = handler;
    this.#concurrency = checkMessageCount('`concurrency`', options.concurrency);
    this.#jobTimeout_ms = checkDuration('limit_ms', options.limit_ms, QUEUE_SERVICE.limits.visibility_ms_max.value);
    if (this.#jobTimeout_ms > 0 && this.#jobTimeout_ms < JOB_TIMEOUT_MS_MIN)
      throwInvalid(
        `\`limit_ms\` must be 0 (no limit) or at least ${JOB_TIMEOUT_MS_MIN}, got ${describeValue(options.limit_ms)}`,
      );
    this.#acks = new AckBatcher(context.inFlight, context.target, false, { timeout_ms: ACK_TIMEOUT_MS });
    this.#drain_ms = checkDuration('drain_ms', options.drain_ms ?? DEFAULT_DRAIN_MS);
    if (typeof (options.signals ?? true) !== 'boolean')
      throwInvalid(`\`signals\` must be a boolean, got ${describeValue(options.signals)}`);
    this.#handlesSignals = options.signals ?? true;
    this.#onProgress = options.onProgress ?? undefined;
    this.#onFailure = options.onFailure ?? ((failure) => warnOfFailure(context.target.name, failure));
    this.#removalPoller = new RemovalPoller(context, this.#running);
    this.#backoff = new Backoff(context.connection.random, FETCH_BACKOFF_MS.first, FETCH_BACKOFF_MS.last);
    const { signal } = resolveOptions(options.signal === undefined ? {} : { signal: options.signal }, 1);
    this.#cleanups.push(onAbort(signal, () => this.stop()));
    if (signal?.aborted) this.stop();
  }

  /** Runs the worker until it is stopped. Rejects if the cluster rejects a fetch with a permanent error. */
  async run(): Promise<WorkProgress> {
    const { workers } = this.#context.inFlight;
    workers.add(this);
    this.#cleanups.push(() => workers.delete(this));
    if (this.#handlesSignals) this.#cleanups.push(shutdownSignals.listen(() => this.stop()));
    await new Promise<void>((resolve) => {
      this.#resolveRun = resolve;
      this.#fetchOrEnd();
    });
    if (this.#fatalFetchError !== undefined) throw this.#fatalFetchError;
    return this.#progress;
  }

  /** Stops fetching messages, and ends the worker once all messages in flight are settled. */
  stop(): void {
    if (this.#fetchAbort.signal.aborted) return;
    this.#fetchAbort.abort();
    this.#context.connection.timers.clear(this.#backoffTimer);
    this.#context.connection.timers.set(this.#drainTimer, this.#drain_ms);
    this.#fetchOrEnd();
  }

  abortHandlers(error: ConcordError): void {
    for (const task of this.#running) task.abort(error);
  }

  onSessionLost(): void {
    for (const task of this.#inFlightTasks) task.onSessionLost();
  }

  /** Called when the client closes and requeues the running jobs. The worker ends once its finished jobs are acked. */
  close(): void {
    this.#fetchAbort.abort();
    const running = [...this.#running];
    this.#running.clear();
    for (const task of running) {
      this.#inFlightTasks.delete(task);
      task.abort(new ConcordError('CLOSED'));
    }
    this.#removeListeners();
    this.#fetchOrEnd();
  }

  get #progress(): WorkProgress {
    return { running: this.#running.size, done: this.#doneCount, failed: this.#failedCount };
  }

  /** Fetches messages if the worker has free capacity, or ends a stopped worker once it is idle. */
  #fetchOrEnd(): void {
    if (this.#fetchAbort.signal.aborted) {
      if (this.#inFlightTasks.size === 0 && !this.#isFetching) this.#end();
      return;
    }
    // New handlers can start while acks are pending, but at most twice `concurrency` messages can be in flight.
    const capacity = Math.min(this.#concurrency - this.#running.size, 2 * this.#concurrency - this.#inFlightTasks.size);
    if (this.#isFetching || capacity < 1 || this.#backoffTimer.slot >= 0) return;
    this.#isFetching = true;
    void this.#fetchMessages(capacity);
  }

  /** Defers `#fetchOrEnd` to the end of the loop iteration, so that one fetch serves all handlers that end in it. */
  #scheduleFetch(): void {
    if (this.#isFetchScheduled) return;
    this.#isFetchScheduled = true;
    this.#context.connection.timers.defer(() => {
      this.#isFetchScheduled = false;
      this.#fetchOrEnd();
    });
  }

  async #fetchMessages(limit: number): Promise<void> {
    const { connection, target } = this.#context;
    const { timers, settings } = connection;
    try {
      const options = {
        timeout_ms: timeoutWithWait(undefined, settings.timeout_ms, LONG_POLL_MS),
        signal: this.#fetchAbort.signal,
      };
      const argument: [number, number, number, boolean] = [
        limit,
        LONG_POLL_MS,
        visibilityForJobTimeout(this.#jobTimeout_ms),
        false,
      ];
      const decode = ({ value }: CallResponse) => {
        const now_ms = timers.now();
        const toTask = (message: DeliveryFields) =>
          new WorkerTask<Job>(this.#context, this.#acks, message, this.#jobTimeout_ms, now_ms);
        return (value as DeliveryFields[]).map(toTask);
      };
      const tasks = await connection.runAt(target, 'queue.consume', argument, options, decode, EAGER_CONFIRM_POLICY);
      this.#backoff.reset();
      if (this.#fetchAbort.signal.aborted) await Promise.all(tasks.map((task) => this.#requeue(task)));
      else {
        for (const task of tasks) void this.#runHandler(task);
        // Defer the timers, because many handlers finish immediately and their messages then need no extension.
        timers.defer(() => {
          for (const task of tasks) task.scheduleExtension();
          this.#removalPoller.ensurePolling();
        });
      }
    } catch (error) {
      this.#onFetchError(error);
    }
    this.#isFetching = false;
    this.#scheduleFetch();
  }

  #onFetchError(error: unknown): void {
    if (this.#fetchAbort.signal.aborted) return;
    if (error instanceof ConcordError && PERMANENT_ERROR_CODES.has(error.code)) {
      this.#fatalFetchError = error;
      this.stop();
      return;
    }
    this.#context.connection.timers.set(this.#backoffTimer, this.#backoff.nextDelayMs());
    this.#reportFailure({ error });
  }

  async #runHandler(task: WorkerTask<Job>): Promise<void> {
    this.#inFlightTasks.add(task);
    this.#running.add(task);
    try {
      const result = await task.withTimeout(this.#handler(task.body, task));
      // The client has closed and requeued the message, which may be why the handler returned.
      if (!this.#running.has(task)) return;
      // A handler that saw its signal aborted may have returned without finishing the job.
      if (task.finalState === undefined && task.mayHaveSeenAbort) throw task.signal.reason;
      // The handler may have called `nack()` or `reject()` without awaiting it. An ack now would remove the message.
      if (task.pendingSettlement !== undefined) await task.pendingSettlement;
      if (result !== undefined && task.finalState === undefined && !task.isSettleRequested)
        await this.#ackWithResult(task, result);
      this.#ack(task);
    } catch (error) {
      if (!this.#running.has(task)) return;
      void this.#fail(task, error).then(() => this.#removeTask(task));
    }
    this.#running.delete(task);
    this.#scheduleFetch();
  }

  /** Acks a message with its handler's result, if the queue retains results. */
  async #ackWithResult(task: WorkerTask<Job>, result: unknown): Promise<void> {
    if (!(await this.#context.retentionCheck.isEnabled())) return;
    try {
      await task.finishWithResult(result, { timeout_ms: ACK_TIMEOUT_MS });
    } catch (error) {
      if (task.finalState === 'done') this.#reportFailure({ error, task, completed: true });
      else if (task.finalState !== 'lost') this.#reportFailure({ error, task });
    }
  }

  /** Acks a message with no timeout, so that the job is not rerun. Uses no promise, because this is a hot path. */
  #ack(task: WorkerTask<Job>): void {
    if (task.finalState !== undefined || task.isSettleRequested) {
      this.#onSettled(task);
      return;
    }
    const onError = (error: unknown) => {
      // Do not report the failure if the client has closed, because the application no longer expects callbacks.
      if (!(error instanceof ConcordError && error.code === 'CLOSED')) {
        this.#failedCount++;
        this.#reportFailure({ error, task });
      }
      this.#removeTask(task);
    };
    task.finish(() => this.#onSettled(task), onError);
  }

  /** Records the outcome of a job whose handler has returned, once the cluster has responded. */
  #onSettled(task: WorkerTask<Job>): void {
    if (task.finalState === 'done') this.#doneCount++;
    else this.#failedCount++;
    // The handler continued after its signal was aborted, and another worker may run the same job again.
    if (task.finalState === 'lost')
      this.#reportFailure({ error: task.signal.reason ?? new ConcordError('STALE_RECEIPT'), task });
    this.#removeTask(task);
  }

  #removeTask(task: WorkerTask<Job>): void {
    // If the job was removed, its message group waits until the cluster learns that the handler has ended.
    if (task.finalState === 'lost' && !task.isSettleRequested) task.nack({ release: true }).catch(() => undefined);
    task.stopExtending();
    this.#inFlightTasks.delete(task);
    if (this.#onProgress !== undefined) this.#notify('onProgress', this.#onProgress, this.#progress);
    this.#scheduleFetch();
  }

  /** Nacks a failed job, unless the handler has already settled it, and reports the failure. */
  async #fail(task: WorkerTask<Job>, error: unknown): Promise<void> {
    // A message that was requeued during a graceful shutdown does not count as a failure.
    if (this.#fetchAbort.signal.aborted && task.isAborted && task.isSettleRequested && task.finalState !== 'lost')
      return;
    this.#failedCount++;
    if (task.finalState === undefined && !task.isSettleRequested) await task.nack({ error }).catch(() => undefined);
    const { nackResult } = task;
    this.#reportFailure(nackResult === undefined ? { error, task } : { error, task, outcome: nackResult });
  }

  /** Requeues the messages of handlers that are still running after `drain_ms`. Pending acks are not affected. */
  #onDrainTimeout(): void {
    const running = [...this.#running];
    for (const task of this.#inFlightTasks) task.abort(shutdownError());
    void Promise.all(running.map((task) => this.#requeue(task))).then(() => this.#end());
  }

  async #requeue(task: WorkerTask<Job>): Promise<void> {
    task.abort(shutdownError());
    await task.nack({ release: true }).catch(() => undefined);
  }

  #end(): void {
    this.#removalPoller.stop();
    this.#context.connection.timers.clear(this.#drainTimer);
    this.#context.connection.timers.clear(this.#backoffTimer);
    this.#removeListeners();
    this.#resolveRun?.();
  }

  #removeListeners(): void {
    for (const cleanup of this.#cleanups.splice(0)) cleanup();
  }

  #reportFailure(failure: WorkFailure<Job>): void {
    this.#notify('onFailure', this.#onFailure, failure);
  }

  /** Calls a listener in a microtask, because it runs application code. */
  #notify<T>(name: string, listener: (event: T) => void, event: T): void {
    queueMicrotask(() => callListener(`queue ${this.#context.target.name}: ${name}`, listener, event));
  }
}

function shutdownError(): ConcordError {
  return new ConcordError('CANCELLED', 'the worker shut down before the job finished (see `drain_ms`)', {
    definite: true,
  });
}

/** The default `onFailure`. Without a warning, a job that always fails would go unnoticed. */
function warnOfFailure(queue: string, { error, task, outcome, completed }: WorkFailure): void {
  const subject = task === undefined ? 'fetching messages failed' : `message ${task.id} failed`;
  if (completed)
    emitErrorWarning(`queue ${queue}: message ${task?.id} completed, but its result was not stored`, error);
  else emitErrorWarning(`queue ${queue}: ${subject} ${describeOutcome(task, outcome)}`, error);
}

function describeOutcome(task: WorkFailure['task'], outcome: WorkFailure['outcome']): string {
  if (outcome?.state === 'dead') return 'and is now in the dead-letter queue (see dead() and redrive())';
  if (outcome !== undefined) return `and will be retried in ${Math.ceil(outcome.again_ms / 1000)} s`;
  if (task instanceof WorkerTask && task.isRemoved) return 'and will not be retried, because it was removed';
  return task instanceof WorkerTask && task.finalState === 'done'
    ? 'after it had been acknowledged'
    : 'and will be retried';
}
