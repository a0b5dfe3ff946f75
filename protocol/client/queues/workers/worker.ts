/** A worker fetches a queue's messages and runs a handler for each. No message is lost if worker or handler fails. */

import { encodeValue } from '../../../encoding/user-value.js';
import { ConcordError } from '../../../errors.js';
import { bindContext, runDetached } from '../../../platform/async-context.js';
import { CallbackTimer } from '../../../platform/timer-heap.js';
import { QUEUE_SERVICE } from '../../../schema/services/queues/queues.js';
import { cancelledError, onAbort } from '../../session/abort.js';
import {
  checkDuration,
  checkFunction,
  checkInteger,
  describeValue,
  resolveOptions,
  throwInvalid,
} from '../../session/arguments.js';
import { callListener, emitErrorWarning } from '../../session/callbacks.js';
import { runInHandlerScope } from '../../session/guard-scope.js';
import { Latch } from '../../session/latch.js';
import { isPermanent, type LongRunningCall } from '../../session/long-running-calls.js';
import { Retrier } from '../../session/retrier.js';
import { checkMessageCount } from '../arguments.js';
import { traceProcess } from '../job-spans.js';
import { QUEUE_OPTION_NAMES } from '../options.js';
import type { Handler, WorkerCloseOptions, WorkerState, WorkFailure, WorkOptions, WorkProgress } from '../types.js';
import { AckBatcher } from './ack-batcher.js';
import { Delivery, type QueueContext } from './delivery.js';
import { type FinishedJob, JobFetcher, type JobFetcherHost } from './job-fetcher.js';
import { PrefetchedJobs } from './prefetched-jobs.js';
import { RemovalPoller } from './removal-poller.js';
import { isTemporaryRefusal } from './result-retries.js';
import { shutdownSignals } from './shutdown-signals.js';
import type { ControlledWorker } from './worker-handle.js';
import { ACK_TIMEOUT_MS, visibilityForJobTimeout, WorkerTask } from './worker-task.js';
import { WaitingHandlers, WorkerPause } from './worker-waits.js';

// Capture `queueMicrotask` now, because an application's tests may replace the global with a fake.
const { queueMicrotask } = globalThis;

const DEFAULT_DRAIN_MS = 25_000;
const JOB_TIMEOUT_MS_MIN = 1000;
/** Prefetched jobs run back to back for at most this long. The worker then yields to the event loop and sends acks. */
const PREFETCH_BURST_MS = 1;
/** The maximum of `concurrency` and of `prefetch`. */
const JOBS_MAX = QUEUE_SERVICE.limits.messages_per_command_max.value;

export class QueueWorker<Job> implements ControlledWorker {
  readonly #context: QueueContext;
  readonly #handler: Handler<Job>;
  readonly #prefetch: number;
  readonly #fetcher: JobFetcher<Job>;
  readonly #prefetched: PrefetchedJobs<Job>;
  /** Undefined if the application has set no limit, so that a running handler never loses its job. */
  readonly #drain_ms: number | undefined;
  readonly #handlesSignals: boolean;
  readonly #onProgress: ((progress: WorkProgress) => void) | undefined;
  readonly #onFailure: (failure: WorkFailure<Job>) => void;
  /** The messages in flight that the worker waits for, including those whose ack is pending. None is prefetched. */
  readonly #inFlightTasks = new Set<WorkerTask<Job>>();
  readonly #running = new Set<WorkerTask<Job>>();
  /** The tasks whose handlers have started since the last `#advance`. */
  readonly #newTasks: WorkerTask<Job>[] = [];
  readonly #call: LongRunningCall;
  readonly #retrier: Retrier;
  readonly #removalPoller: RemovalPoller<Job>;
  readonly #drainTimer = new CallbackTimer(() => this.#onDrainTimeout());
  readonly #requeueTimer = new CallbackTimer(() => void this.#requeueRunning());
  readonly #waitingHandlers: WaitingHandlers;
  readonly #ready = new Latch();
  readonly #ended = new Latch();
  #concurrency: number;
  #isReady = false;
  #hasEnded = false;
  /** Set from `pause()` until `resume()`. */
  #pause: WorkerPause | undefined;
  /** False while the worker is paused, and once it is stopped. */
  #takesJobs = true;
  /** The monotonic time at which a graceful shutdown stops waiting for the running handlers. */
  #drainEndsAt_ms = Number.POSITIVE_INFINITY;
  /** The monotonic time at which the application's `drain_ms` requeues the running jobs. */
  #requeueAt_ms = Number.POSITIVE_INFINITY;
  #isDrainOver = false;
  /** The commands without a response that return jobs to the queue. `pause()` and `close()` wait for them. */
  #pendingRequeueCount = 0;
  #fatalFetchError: ConcordError | undefined;
  #isAdvanceScheduled = false;
  #burstEndsAt_ms = 0;
  /**
   * True from when prefetched jobs have expired until a handler ends, so that other workers can take those jobs. Jobs
   * then start on arrival, because in a slow cluster each prefetched job could expire before it arrives.
   */
  #isPrefetchPaused = false;
  /** The `throttle()` calls without a response. Jobs that arrive meanwhile were delivered before the pause. */
  #pendingThrottleCount = 0;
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
    this.#prefetch = checkInteger('`prefetch`', options.prefetch ?? 0, 0, JOBS_MAX);
    const jobTimeout_ms = checkDuration('limit_ms', options.limit_ms, QUEUE_SERVICE.limits.visibility_ms_max.value);
    if (jobTimeout_ms > 0 && jobTimeout_ms < JOB_TIMEOUT_MS_MIN)
      throwInvalid(
        `\`limit_ms\` must be 0 (no limit) or at least ${JOB_TIMEOUT_MS_MIN}, got ${describeValue(options.limit_ms)}`,
      );
    const acks = new AckBatcher(context.inFlight, context.target, false, { timeout_ms: ACK_TIMEOUT_MS });
    const visibility_ms = visibilityForJobTimeout(jobTimeout_ms);
    const host: JobFetcherHost<Job> = {
      canPrefetch: () => this.#prefetch > 0 && !this.#isPrefetchPaused,
      isIdle: () => this.#running.size + this.#prefetched.size === 0,
      freeCapacity: (prefetches) => this.#freeCapacity(prefetches),
      createTask: (message) => new WorkerTask<Job>(context, acks, message, jobTimeout_ms),
      onDelivered: (tasks) => this.#onDelivered(tasks),
      onPrefetched: (tasks, requestedAt_ms) => this.#onPrefetched(tasks, requestedAt_ms),
      onAccepted: () => this.#onAccepted(),
      onAcked: (task) => this.#onSettled(task),
      ackSeparately: (job) => this.#ackSeparately(job),
      onFetchError: (error) => this.#onFetchError(error),
      onResponse: () => this.#scheduleAdvance(),
    };
    this.#fetcher = new JobFetcher(context, host, visibility_ms);
    this.#prefetched = new PrefetchedJobs<Job>(
      context,
      { onExpired: (tasks) => this.#onPrefetchExpired(tasks), wake: () => this.#advance() },
      visibility_ms,
    );
    this.#drain_ms = checkDrain(options.drain_ms);
    if (typeof (options.signals ?? true) !== 'boolean')
      throwInvalid(`\`signals\` must be a boolean, got ${describeValue(options.signals)}`);
    this.#handlesSignals = options.signals ?? true;
    this.#onProgress = options.onProgress ?? undefined;
    this.#onFailure = options.onFailure ?? ((failure) => warnOfFailure(context.target.name, failure));
    this.#removalPoller = new RemovalPoller(context, this.#running);
    this.#waitingHandlers = new WaitingHandlers(context.connection.timers, this.#runHandler, this.#running);
    const { signal } = resolveOptions(options.signal === undefined ? {} : { signal: options.signal }, 1);
    this.#call = context.connection.longRunningCalls.open({
      subject: `the worker of queue ${context.target.name}`,
      groups: [context.target.group],
      onError: options.onFailure && ((error) => this.#onFailure({ error })),
      onRefused: (error) => {
        this.abortHandlers(error);
        this.#endWith(error);
      },
    });
    this.#retrier = new Retrier(context.connection, this.#call);
    this.#cleanups.push(onAbort(signal, () => this.stop()));
    if (signal?.aborted) this.stop();
  }

  /** Runs the worker until it is stopped. Rejects if the cluster rejects a fetch with a permanent error. */
  async run(): Promise<WorkProgress> {
    const { workers } = this.#context.inFlight;
    workers.add(this);
    this.#cleanups.push(() => workers.delete(this));
    if (this.#handlesSignals) this.#cleanups.push(runDetached(() => shutdownSignals.listen(() => this.stop())));
    this.#advance();
    await this.#ended.promise;
    if (this.#fatalFetchError !== undefined) throw this.#fatalFetchError;
    return this.progress;
  }

  get ready(): Promise<void> {
    return this.#ready.promise;
  }

  get state(): WorkerState {
    if (this.#hasEnded) return 'closed';
    if (this.#fetcher.isStopped) return 'closing';
    if (this.#pause !== undefined) return this.#pause.isComplete ? 'paused' : 'pausing';
    return this.#isReady ? 'running' : 'starting';
  }

  get progress(): WorkProgress {
    return { running: this.#running.size, done: this.#doneCount, failed: this.#failedCount };
  }

  get concurrency(): number {
    return this.#concurrency;
  }

  /** @throws ConcordError INVALID */
  set concurrency(value: number) {
    const previous = this.#concurrency;
    this.#concurrency = checkInteger('`concurrency`', value, 1, JOBS_MAX);
    // The waiting request could get more jobs than the worker can now start.
    if (value < previous && this.#fetcher.isFetching) this.#fetcher.withdraw();
    this.#scheduleAdvance();
  }

  async pause(): Promise<void> {
    if (this.#takesJobs) {
      this.#takesJobs = false;
      this.#pause = new WorkerPause(this.#context.connection);
      this.#fetcher.withdraw();
      this.#requeueUnstarted(this.#prefetched.clear());
      this.#scheduleAdvance();
    }
    await this.#waitingHandlers.waitFor(this.#pause?.completed ?? this.#ended.promise);
  }

  resume(): void {
    if (this.#pause === undefined || this.#fetcher.isStopped) return;
    this.#pause.complete();
    this.#pause = undefined;
    this.#takesJobs = true;
    this.#scheduleAdvance();
  }

  async close(options?: WorkerCloseOptions): Promise<WorkProgress> {
    const drain_ms = checkDrain(QUEUE_OPTION_NAMES.closeWorker.check(options)?.drain_ms);
    this.stop(drain_ms);
    // The timers of a closed client would let the process exit before the requeue.
    if (this.#hasEnded && drain_ms === 0) await this.#requeueRunning();
    await this.#waitingHandlers.waitFor(this.#ended.promise);
    return this.progress;
  }

  /** Stops fetching messages, and ends the worker once all messages in flight are settled. The earliest deadline applies. */
  stop(limit_ms = this.#drain_ms): void {
    const { timers } = this.#context.connection;
    const drain_ms = limit_ms ?? DEFAULT_DRAIN_MS;
    const drainEndsAt_ms = timers.now() + drain_ms;
    this.#limitRunning(limit_ms);
    if (this.#hasEnded || drainEndsAt_ms >= this.#drainEndsAt_ms) return;
    this.#drainEndsAt_ms = drainEndsAt_ms;
    const wasStopped = this.#fetcher.isStopped;
    this.#stopFetching();
    const cancelling = wasStopped ? undefined : this.#fetcher.confirmCancellation();
    if (cancelling !== undefined) void this.#trackRequeue(cancelling);
    timers.set(this.#drainTimer, drain_ms);
    this.#advance();
  }

  abortHandlers(error: ConcordError): void {
    for (const task of this.#running) task.abort(error);
    this.#requeueUnstarted(this.#prefetched.clear());
  }

  /** Returns the prefetched jobs, which would call the same overloaded service. */
  onThrottle(queue: string, reply: Promise<unknown>): void {
    if (queue !== this.#context.target.name) return;
    this.#pendingThrottleCount++;
    void Promise.allSettled([reply]).then(() => this.#pendingThrottleCount--);
    this.#requeueUnstarted(this.#prefetched.clear());
  }

  onSessionLost(): void {
    for (const task of this.#inFlightTasks) task.onSessionLost();
    // Other workers can have these jobs by now.
    this.#requeueUnstarted(this.#prefetched.clear());
  }

  /** The worker ends once its finished jobs are acked, and does not wait for the running handlers. */
  onClientClosing(): void {
    this.#stopFetching();
    this.#limitRunning(this.#drain_ms);
    this.#keepRunning(new ConcordError('CLOSED'));
    this.#removeListeners();
    this.#advance();
  }

  /** Requeues the jobs whose handlers are still running after `limit_ms`. The earliest deadline applies. */
  #limitRunning(limit_ms: number | undefined): void {
    const { timers } = this.#context.connection;
    if (limit_ms === undefined || this.#running.size === 0 || timers.now() + limit_ms >= this.#requeueAt_ms) return;
    timers.set(this.#requeueTimer, limit_ms);
    this.#requeueAt_ms = this.#requeueTimer.at_ms;
  }

  /** Aborts the running handlers, which keep their jobs. The worker no longer waits for them. */
  #keepRunning(error: ConcordError): void {
    for (const task of [...this.#running]) {
      this.#inFlightTasks.delete(task);
      task.keep(error);
    }
  }

  #stopFetching(): void {
    this.#takesJobs = false;
    this.#call.close();
    this.#retrier.cancel();
    this.#fetcher.stop();
    this.#requeueUnstarted(this.#prefetched.clear());
  }

  /** Sends the acks and the request for more jobs, and starts prefetched jobs. Ends a stopped worker once it is idle. */
  #advance(): void {
    const isIdle = this.#inFlightTasks.size === 0 && !this.#fetcher.isFetching;
    if (this.#fetcher.isStopped && this.#pendingRequeueCount === 0 && (isIdle || this.#isDrainOver)) {
      this.#end();
      return;
    }
    // The timers are set only now, because many handlers finish immediately and their messages need no extension.
    for (const task of this.#newTasks.splice(0)) task.scheduleExtension();
    this.#removalPoller.ensurePolling();
    this.#waitingHandlers.update();
    this.#pause?.update(this.#running.size, this.#inFlightTasks.size + this.#pendingRequeueCount);
    this.#fetcher.send(this.#needsProbe());
    if (this.#prefetched.size === 0) return;
    this.#burstEndsAt_ms = this.#context.connection.timers.now() + PREFETCH_BURST_MS;
    this.#startPrefetched();
  }

  /** Defers `#advance` to the end of the loop iteration, so that one command serves all handlers that end in it. */
  #scheduleAdvance(): void {
    if (this.#isAdvanceScheduled) return;
    this.#isAdvanceScheduled = true;
    this.#context.connection.timers.defer(() => {
      this.#isAdvanceScheduled = false;
      this.#advance();
    });
  }

  /** A paused worker requests no jobs, but needs one response to be ready and to know that its request is withdrawn. */
  #needsProbe(): boolean {
    if (this.#pause === undefined || this.#retrier.isWaiting) return false;
    return !this.#isReady || !(this.#pause.isWithdrawn || this.#pause.isComplete);
  }

  #onAccepted(): void {
    if (this.#pause !== undefined) this.#pause.isWithdrawn = true;
    if (this.#isReady) return;
    this.#isReady = true;
    this.#ready.resolve();
  }

  #freeCapacity(prefetches: boolean): number {
    if (!this.#takesJobs || this.#retrier.isWaiting) return 0;
    const jobs_max = this.#concurrency + (prefetches ? this.#prefetch : 0);
    // New jobs can arrive while acks are pending, but at most twice as many messages as jobs can be in flight.
    return Math.min(jobs_max - this.#running.size, 2 * jobs_max - this.#inFlightTasks.size) - this.#prefetched.size;
  }

  #onDelivered(tasks: readonly WorkerTask<Job>[]): void {
    this.#retrier.onSuccess();
    if (tasks.length > 0) this.#startHandlers(tasks, this.#context.connection.timers.now());
  }

  #onPrefetched(tasks: readonly WorkerTask<Job>[], requestedAt_ms: number): void {
    this.#retrier.onSuccess();
    if (!this.#takesJobs || this.#pendingThrottleCount > 0) this.#requeueUnstarted(tasks);
    else {
      this.#prefetched.add(tasks, requestedAt_ms);
      this.#burstEndsAt_ms = this.#context.connection.timers.now() + PREFETCH_BURST_MS;
      this.#startPrefetched();
    }
  }

  #startPrefetched(): void {
    if (this.#prefetched.size === 0) return;
    const now_ms = this.#context.connection.timers.now();
    if (now_ms >= this.#burstEndsAt_ms) this.#scheduleAdvance();
    else this.#startHandlers(this.#prefetched.take(this.#concurrency - this.#running.size, now_ms), now_ms);
  }

  #onPrefetchExpired(tasks: readonly WorkerTask<Job>[]): void {
    this.#isPrefetchPaused = true;
    this.#requeueUnstarted(tasks);
  }

  /** Returns jobs whose handlers never ran. */
  #requeueUnstarted(tasks: readonly WorkerTask<Job>[]): void {
    for (let start = 0; start < tasks.length; start += JOBS_MAX) {
      const batch = tasks.slice(start, start + JOBS_MAX);
      for (const task of batch) this.#inFlightTasks.add(task);
      void this.#trackRequeue(Delivery.returnUnstarted(this.#context, batch)).then(() => {
        for (const task of batch) this.#inFlightTasks.delete(task);
      });
    }
  }

  /** Keeps a stopped worker from ending until `requeuing` has settled. Never rejects. */
  async #trackRequeue(requeuing: Promise<unknown>): Promise<void> {
    this.#pendingRequeueCount++;
    await requeuing.catch(() => {});
    this.#pendingRequeueCount--;
    this.#scheduleAdvance();
  }

  #onFetchError(error: unknown): void {
    if (isPermanent(error)) this.#endWith(error as ConcordError);
    else this.#retrier.schedule(error as ConcordError, () => this.#advance());
  }

  #endWith(error: ConcordError): void {
    this.#fatalFetchError = error;
    // The handle rejects only after the handlers have ended, and the application need not await it.
    if (this.#isReady && error.code !== 'CLOSED') this.#call.report(error, 'is shutting down');
    this.stop();
  }

  #startHandlers(tasks: readonly WorkerTask<Job>[], now_ms: number): void {
    if (tasks.length === 0) return;
    this.#scheduleAdvance();
    const unstarted: WorkerTask<Job>[] = [];
    for (const task of tasks) {
      // Since the jobs were requested, the application or an earlier handler of this loop may have changed the worker.
      if (!this.#takesJobs || this.#running.size >= this.#concurrency) {
        unstarted.push(task);
        continue;
      }
      task.start(now_ms);
      this.#newTasks.push(task);
      void this.#runHandler(task);
    }
    this.#requeueUnstarted(unstarted);
  }

  /** Each worker has its own closure, by which `WaitingHandlers` recognizes the worker's handlers. */
  readonly #runHandler = async (task: WorkerTask<Job>): Promise<void> => {
    this.#inFlightTasks.add(task);
    this.#running.add(task);
    if (task.needsDownload) {
      await task.download().catch((error: unknown) => this.#onDownloadError(task, error));
      if (!this.#takesJobs || task.isAborted || !task.isUndecided) return this.#skipHandler(task);
      task.scheduleExtension();
    }
    try {
      const result = await this.#callHandler(task);
      // Every running handler began before the client closed, and was aborted then.
      const mayHaveStoppedEarly = task.mayHaveSeenAbort || (task.isAborted && this.#context.connection.hasRefusedCall);
      if (task.hasSteps) await task.drainSteps(false);
      // A handler that saw its signal aborted, or caught `CLOSED`, may have returned without finishing the job.
      if (task.finalState === undefined && mayHaveStoppedEarly) throw task.signal.reason;
      // The handler may have called `nack()` or `reject()` without awaiting it. An ack now would remove the message.
      if (task.pendingSettlement !== undefined) await task.pendingSettlement;
      const storesResult =
        result !== undefined &&
        task.isUndecided &&
        (task.needsResult || (await this.#context.retentionCheck.isEnabled()));
      if (!task.isUndecided) this.#onSettled(task);
      else if (storesResult) this.#ackWithResult(task, result);
      else this.#fetcher.acknowledge({ task, result: null });
    } catch (error) {
      // The retry must not start beside a step that is still running.
      if (task.hasSteps) await task.drainSteps(true);
      void this.#fail(task, error).then(() => this.#removeTask(task));
    }
    this.#running.delete(task);
    this.#isPrefetchPaused = false;
    this.#scheduleAdvance();
    // A handler that throws synchronously gets here before the other handlers of its batch have started.
    if (this.#prefetched.size > 0) queueMicrotask(() => this.#startPrefetched());
  };

  #onDownloadError(task: WorkerTask<Job>, error: unknown): void {
    if (this.#takesJobs && task.isUndecided && !task.isAborted) this.#onFetchError(error);
    task.abort(error);
  }

  /** Returns a job after its download without counting an attempt. */
  #skipHandler(task: WorkerTask<Job>): void {
    task.stopExtending();
    this.#inFlightTasks.delete(task);
    this.#running.delete(task);
    if (task.isUndecided) this.#requeueUnstarted([task]);
    else if (!task.isSettleRequested) void this.#release(task);
    void task.endKeeping?.();
    this.#scheduleAdvance();
  }

  /** Bound as a whole, so that the job's span is entered within the context of `work()`. */
  readonly #callHandler = runInHandlerScope(() =>
    bindContext((task: WorkerTask<Job>): unknown => {
      const { connection } = this.#context;
      const { telemetry } = connection.settings;
      const call = () => task.untilAttemptEnds(this.#handler(task.body, task));
      return telemetry === undefined ? call() : traceProcess(telemetry, connection, task, call);
    }),
  );

  #ackWithResult(task: WorkerTask<Job>, value: unknown): void {
    let result: Buffer;
    try {
      result = encodeValue(value);
    } catch (error) {
      void this.#ackSeparatelyWithResult(task, () => {
        throw error;
      });
      return;
    }
    this.#fetcher.acknowledge({ task, result });
  }

  /** Acks a message with no timeout, so that the job is not rerun. */
  #ackSeparately({ task, result }: FinishedJob<Job>): void {
    if (result !== null) {
      void this.#ackSeparatelyWithResult(task, () => result);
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

  async #ackSeparatelyWithResult(task: WorkerTask<Job>, encode: () => Buffer): Promise<void> {
    try {
      await task.finishWithResult(encode, { timeout_ms: ACK_TIMEOUT_MS }, () => this.#fetcher.isStopped);
    } catch (error) {
      if (task.hasParent && task.isUndecided) {
        // A retry would repeat the job's side effects, and return a result with the same fault.
        await this.#fail(task, error, !isTemporaryRefusal(error));
        this.#removeTask(task);
        return;
      }
      if (task.finalState === 'done') this.#reportFailure({ error, task, completed: true });
      else if (task.finalState !== 'lost') this.#reportFailure({ error, task });
    }
    if (task.isUndecided) this.#ackSeparately({ task, result: null });
    else this.#onSettled(task);
  }

  /** Records the outcome of a job whose handler has returned, once the cluster has responded. */
  #onSettled(task: WorkerTask<Job>): void {
    if (task.finalState === 'done') this.#doneCount++;
    else if (task.isSleeping) task.abort(cancelledError('the job sleeps, and continues in a later delivery'));
    else if (!task.isThrottled && task.endKeeping === undefined) this.#failedCount++;
    // The handler continued after its signal was aborted, and another worker may run the same job again.
    if (task.finalState === 'lost')
      this.#reportFailure({ error: task.signal.reason ?? new ConcordError('STALE_RECEIPT'), task });
    this.#removeTask(task);
  }

  #removeTask(task: WorkerTask<Job>): void {
    // If the job was removed, its message group waits until the cluster learns that the handler has ended.
    const needsRelease = task.isUndecided || (task.finalState === 'lost' && !task.isSettleRequested);
    if (needsRelease) void this.#release(task).then(task.endKeeping);
    else void task.endKeeping?.();
    task.stopExtending();
    this.#inFlightTasks.delete(task);
    if (this.#onProgress !== undefined) this.#notify('onProgress', this.#onProgress, this.progress);
    this.#scheduleAdvance();
  }

  /** Nacks a failed job, unless the handler has already settled it, and reports the failure. */
  async #fail(task: WorkerTask<Job>, error: unknown, isFinal = false): Promise<void> {
    // A job that a shutdown has interrupted is requeued without a failure.
    if (task.endKeeping !== undefined && !task.hasTimedOut && task.finalState !== 'lost') return;
    // So is one that an outage has interrupted, unless the cluster responds that it has redelivered the job.
    if (task.isInterruptedByOutage(error) && !task.hasTimedOut && task.isUndecided) {
      await this.#release(task);
      if (task.finalState !== 'lost') return;
    }
    this.#failedCount++;
    // The handler may have thrown without awaiting its own `nack()` or `reject()`.
    const settling = task.isUndecided ? task.fail(error, isFinal) : task.pendingSettlement;
    if (settling !== undefined) await this.#trackRequeue(settling);
    const { nackResult } = task;
    this.#reportFailure(nackResult === undefined ? { error, task } : { error, task, outcome: nackResult });
  }

  /** Pending acks are not affected. */
  #onDrainTimeout(): void {
    for (const task of this.#inFlightTasks) if (!this.#running.has(task)) task.abort(shutdownError());
    if (this.#context.connection.timers.now() >= this.#requeueAt_ms) void this.#requeueRunning();
    else this.#keepRunning(shutdownError());
    this.#isDrainOver = true;
    this.#advance();
  }

  #requeueRunning(): Promise<unknown> {
    this.#keepRunning(shutdownError());
    const unsettled = [...this.#running].filter(({ isSettleRequested }) => !isSettleRequested);
    for (const task of this.#running) task.stopExtending();
    return Promise.all(unsettled.map((task) => this.#release(task).then(task.endKeeping)));
  }

  #release(task: WorkerTask<Job>): Promise<void> {
    return this.#trackRequeue(task.nack({ release: true }));
  }

  #end(): void {
    this.#removalPoller.stop();
    const { timers } = this.#context.connection;
    timers.clear(this.#drainTimer);
    if (this.#running.size === 0) timers.clear(this.#requeueTimer);
    this.#removeListeners();
    this.#hasEnded = true;
    this.#pause?.complete();
    if (!this.#isReady)
      this.#ready.reject(this.#fatalFetchError ?? cancelledError('the worker was closed before it was ready'));
    this.#ended.resolve();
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

function checkDrain(drain_ms: number | null | undefined): number | undefined {
  return drain_ms === undefined || drain_ms === null ? undefined : checkDuration('drain_ms', drain_ms);
}

function shutdownError(): ConcordError {
  return new ConcordError('CANCELLED', 'the worker shut down before the job finished (see `drain_ms`)', {
    definite: true,
  });
}

/** The default `onFailure` for a job. Without a warning, a job that always fails would go unnoticed. */
function warnOfFailure(queue: string, { error, task, outcome, completed }: WorkFailure): void {
  if (completed)
    emitErrorWarning(`queue ${queue}: message ${task?.id} completed, but its result was not stored`, error);
  else emitErrorWarning(`queue ${queue}: message ${task?.id} failed ${describeOutcome(task, outcome)}`, error);
}

function describeOutcome(task: WorkFailure['task'], outcome: WorkFailure['outcome']): string {
  if (outcome?.state === 'dead') return 'and is now in the dead-letter queue (see dead() and redrive())';
  if (outcome !== undefined) return `and will be retried in ${Math.ceil(outcome.again_ms / 1000)} s`;
  if (task instanceof WorkerTask && task.isRemoved) return 'and will not be retried, because it was removed';
  return task instanceof WorkerTask && task.finalState === 'done'
    ? 'after it had been acknowledged'
    : 'and will be retried';
}
