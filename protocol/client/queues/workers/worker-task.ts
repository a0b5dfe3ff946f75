/** A message that a worker is processing. The worker keeps it while the handler runs, up to the job timeout. */

import { encodeValue } from '../../../encoding/user-value.js';
import { ConcordError, isUnavailable } from '../../../errors.js';
import { CallbackTimer } from '../../../platform/timer-heap.js';
import { checkJobValueSize, encodeResultError } from '../../../schema/job-results.js';
import type { ArgumentOf } from '../../../schema/operations.js';
import { VISIBILITY_MS_MAX } from '../../../schema/services/queues/queue-model.js';
import { throwInvalid, tryAsync } from '../../session/arguments.js';
import { emitErrorWarning } from '../../session/callbacks.js';
import { ACK_POLICY, type CommandPolicy } from '../../session/calls/call.js';
import type { ClusterConnection } from '../../session/connection.js';
import { withSurplus } from '../../session/option-names.js';
import type { EndOfCode } from '../../session/session-keeper.js';
import type { CallOptions } from '../../session/types.js';
import { checkVisibility } from '../arguments.js';
import type { ChildJob } from '../flows/child-job.js';
import { QUEUE_OPTION_NAMES } from '../options.js';
import { StepRunner } from '../steps/step-runner.js';
import type { StepOptions } from '../steps/step-types.js';
import type { FlowChild, Task } from '../types.js';
import type { AckBatcher } from './ack-batcher.js';
import { Delivery, type DeliveryFields, OWN_RENEWAL_POLICY, type QueueContext } from './delivery.js';
import { describeError } from './error-description.js';
import { ProgressReporter } from './progress-reporter.js';
import { isTemporaryRefusal, resultRetryDelays } from './result-retries.js';

/** The fraction of the visibility timeout after which the worker extends it. */
const EXTEND_AFTER_FRACTION = 1 / 3;
const EXTEND_RETRY_MS = 3000;
/** If the session may have ended, the handler is aborted unless the cluster confirms the delivery within this time. */
const DELIVERY_CHECK_TIMEOUT_MS = 30_000;
/** A worker reports a job timeout itself. If the worker is too busy, the cluster fails the job after this margin. */
const JOB_TIMEOUT_MARGIN = { fraction: 0.05, ms: 1000 };
/** The longest delay that a timer supports, so that an ack or a step result effectively never times out. */
export const ACK_TIMEOUT_MS = 2 ** 31 - 1;
const NO_TIMEOUT: CallOptions = { timeout_ms: ACK_TIMEOUT_MS };

/** The clients whose cluster has accepted `queue.update`. */
const clientsWithSteps = new WeakSet<ClusterConnection>();

/** Returns the visibility timeout to request for a job timeout of `limit_ms` (0: no limit), in ms. */
export function visibilityForJobTimeout(limit_ms: number): number {
  return limit_ms === 0
    ? VISIBILITY_MS_MAX
    : Math.min(Math.ceil(limit_ms * (1 + JOB_TIMEOUT_MARGIN.fraction) + JOB_TIMEOUT_MARGIN.ms), VISIBILITY_MS_MAX);
}

export class WorkerTask<Job> extends Delivery<Job> implements Task<Job> {
  /** True if the job was removed from its queue while the handler was running. */
  isRemoved = false;
  /** True once `sleep()` has requeued the job, which is not a failure. */
  isSleeping = false;
  /** True once `limit_ms` has ended the attempt. */
  hasTimedOut = false;
  /** True once the signal was aborted because the cluster has not confirmed the delivery, as in an outage. */
  #isUnconfirmed = false;
  readonly #earlierSuspensionCount: number;
  /** Set once the handler has outlasted its worker or its client. */
  endKeeping: EndOfCode | undefined;
  readonly #context: QueueContext;
  readonly #acks: AckBatcher;
  readonly #jobTimeout_ms: number;
  /** Created lazily, because most handlers never access `task.signal`. */
  #abortController: AbortController | undefined;
  #abortReason: { readonly error: unknown } | undefined;
  #download: AbortController | undefined;
  readonly #timer = new CallbackTimer(() => void this.#onTimer());
  /** The monotonic time of the job timeout, or Infinity if there is none. */
  #jobDeadline_ms = Number.POSITIVE_INFINITY;
  /** The monotonic time until which the message cannot be redelivered to another worker. */
  #reservedUntil_ms = Number.NEGATIVE_INFINITY;
  #resolveAttempt: ((result: undefined) => void) | undefined;
  #rejectAttempt: ((error: unknown) => void) | undefined;
  /** True once the job timeout or a sleep has ended the attempt without the handler. */
  #isAttemptOver = false;
  /** Created lazily, because most handlers have no steps. */
  #steps: StepRunner | undefined;
  /** Created lazily, because most handlers report no progress. */
  #progressReporter: ProgressReporter | undefined;
  #lastProgressReport: { readonly sent: Promise<void>; readonly returned: Promise<void> } | undefined;

  /** `limit_ms` is the job timeout (0: none). */
  constructor(context: QueueContext, acks: AckBatcher, message: DeliveryFields, limit_ms: number) {
    super(context, message);
    this.#context = context;
    this.#earlierSuspensionCount = context.connection.session.suspensionCount;
    this.#acks = acks;
    this.#jobTimeout_ms = limit_ms;
  }

  /** Starts the job timeout and the visibility timeout, because the handler starts at the monotonic time `now_ms`. */
  start(now_ms: number): void {
    if (this.#jobTimeout_ms > 0) this.#jobDeadline_ms = now_ms + this.#jobTimeout_ms;
    this.#reservedUntil_ms = now_ms + visibilityForJobTimeout(this.#jobTimeout_ms);
  }

  /** Downloads the body, also across an outage, and then restarts the job timeout. Rejects if the task is aborted. */
  async download(): Promise<void> {
    this.stopExtending();
    this.#download = new AbortController();
    const options = { ...NO_TIMEOUT, signal: this.#download.signal };
    const visibility_ms = visibilityForJobTimeout(this.#jobTimeout_ms);
    await this.keepDuring(this.loadBody(options), visibility_ms);
    // The extension also proves that no other worker has got the job meanwhile.
    await super.extendVisibility(visibility_ms, options);
    this.start(this.#context.connection.timers.now());
  }

  get signal(): AbortSignal {
    if (this.#abortController === undefined) {
      this.#abortController = new AbortController();
      if (this.#abortReason !== undefined) this.#abortController.abort(this.#abortReason.error);
    }
    return this.#abortController.signal;
  }

  get isAborted(): boolean {
    return this.#abortReason !== undefined;
  }

  /** True if the task was aborted and the handler has accessed `task.signal`, so it may have seen the abort. */
  get mayHaveSeenAbort(): boolean {
    return this.#abortReason !== undefined && this.#abortController !== undefined;
  }

  /** Returns the handler's result. The job timeout or a sleep ends the attempt even if the handler is still running. */
  untilAttemptEnds(result: unknown): unknown {
    if (typeof (result as Partial<PromiseLike<unknown>> | null | undefined)?.then !== 'function') return result;
    return new Promise((resolve, reject) => {
      this.#resolveAttempt = resolve;
      this.#rejectAttempt = reject;
      Promise.resolve(result).then(resolve, reject);
    });
  }

  step<T>(name: string, run: () => T | PromiseLike<T>, options?: StepOptions, ...surplus: unknown[]): Promise<T> {
    return this.#ensureSteps().step(name, run, withSurplus(options, surplus));
  }

  sleep(name: string, ms: number, ...unused: unknown[]): Promise<void> {
    return tryAsync(() => {
      QUEUE_OPTION_NAMES.sleep.checkSurplusArgument(...unused);
      return this.#ensureSteps().sleep(name, ms);
    });
  }

  runChildren<Result>(name: string, children: readonly FlowChild[], ...unused: unknown[]): Promise<ChildJob<Result>[]> {
    return tryAsync(() => {
      QUEUE_OPTION_NAMES.runChildren.checkSurplusArgument(...unused);
      return this.#ensureSteps().runChildren(name, children);
    });
  }

  get hasSteps(): boolean {
    return this.#steps !== undefined;
  }

  /**
   * Call when the handler has ended. Waits for its running steps until the job timeout, which does not change the
   * handler's outcome. Rejects if the handler has returned with a sleep that cannot be stored.
   */
  async drainSteps(hasFailed: boolean): Promise<void> {
    if (this.#steps === undefined || this.#isAttemptOver) return;
    try {
      await this.untilAttemptEnds(this.#steps.drain(hasFailed));
    } catch (error) {
      if (!hasFailed && (this.#steps.hasNewSleeps || !this.isAborted)) throw error;
    }
  }

  /** Reports the handler's error. If `isFinal`, the job is not retried. */
  fail(error: unknown, isFinal = false): Promise<unknown> {
    const verdict = isFinal ? 'reject' : this.#steps?.onAttemptFailed(error, this.failures + 1 === this.max_deliver);
    if (verdict !== 'reject') return this.nack(verdict === 'release' ? { release: true } : { error });
    return this.reject(error instanceof Error ? error : describeError(error)[0]).catch(() =>
      this.isUndecided ? this.nack({ error }) : undefined,
    );
  }

  #ensureSteps(): StepRunner {
    const { connection } = this.#context;
    this.#steps ??= new StepRunner({
      queue: this.queue,
      loadState: () => this.loadState(NO_TIMEOUT),
      checkActive: () => {
        // After reading `signal`, the worker does not ack the job even if the handler catches the error.
        if (this.isAborted) throw this.signal.reason;
        if (this.finalState === 'lost')
          throw new ConcordError('STALE_RECEIPT', `message ${this.id} was redelivered or removed`);
        if (!this.isUndecided) throwInvalid(`cannot run a step or sleep: the attempt of message ${this.id} has ended`);
      },
      checkSupport: async () => {
        if (clientsWithSteps.has(connection)) return;
        await this.sendUpdate({}, NO_TIMEOUT, ACK_POLICY);
        clientsWithSteps.add(connection);
      },
      isAborted: () => this.isAborted,
      store: (change) => this.sendUpdate(change, NO_TIMEOUT, ACK_POLICY),
      release: async (sleeps, release_ms) => {
        await this.returnWithUpdate({ sleeps, release_ms }, NO_TIMEOUT);
        this.isSleeping = true;
      },
      spawn: async (calls) => {
        await this.returnWithChildren(calls, NO_TIMEOUT);
        this.isSleeping = true;
      },
      children: () => this.children(NO_TIMEOUT),
      endAttempt: (outcome) =>
        void outcome
          .finally(() => {
            this.#isAttemptOver = true;
          })
          .then(
            () => this.#resolveAttempt?.(undefined),
            (error: unknown) => this.#rejectAttempt?.(error),
          ),
      nextIteration: () => new Promise((resolve) => connection.timers.defer(resolve)),
      setTimer: (ms, onDue) => {
        const timer = new CallbackTimer(onDue);
        connection.timers.set(timer, ms);
        return () => connection.timers.clear(timer);
      },
      now: () => connection.timers.now(),
      random: () => connection.env.random.uint32() / 2 ** 32,
      warn: (text, cause) => emitErrorWarning(`queue ${this.queue}: job ${this.id}: ${text}`, cause),
    });
    return this.#steps;
  }

  /** Acks the job after its handler has returned. Exactly one of `done` and `failed` is called, with no timeout. */
  finish(done: (result: { readonly late: boolean }) => void, failed: (error: unknown) => void): void {
    this.acknowledge(this.#acks, done, failed);
  }

  /**
   * Acks the job with the result that `encode` returns. If the result cannot be stored, the job must still complete,
   * because its side effects have happened: the reason is stored instead, or nothing if the cluster rejects that too.
   * A child stays unacknowledged, because its parent needs the result.
   * @throws the reason why the result was not stored; `finalState` shows whether the job has completed
   */
  async finishWithResult(encode: () => Buffer, options: CallOptions, isStopping: () => boolean): Promise<void> {
    try {
      await this.#storeResult(encode(), options, isStopping);
    } catch (error) {
      if (this.hasParent) throw error;
      const [reason] = describeError(error);
      if (this.isUndecided) await this.ackWithResult(encodeResultError(reason), options).catch(() => {});
      if (this.isUndecided) await this.ack(options).catch(() => {});
      throw error;
    }
  }

  /** Retries after temporary errors, and keeps the delivery meanwhile. A stopping worker has no time for that. */
  async #storeResult(result: Buffer, options: CallOptions, isStopping: () => boolean): Promise<void> {
    const { timers } = this.#context.connection;
    for (const delays = resultRetryDelays(); ;)
      try {
        await this.ackWithResult(result, options);
        return;
      } catch (error) {
        const delay_ms = delays.next().value;
        if (delay_ms === undefined || !isTemporaryRefusal(error) || !this.isUndecided || isStopping()) throw error;
        // Unlike the other timers, this one also fires after the client has closed.
        const wait = new Promise<void>((resolve) => timers.setStrict(delay_ms, resolve));
        await this.keepDuring(wait, this.uploadVisibility_ms);
        if (!this.isUndecided) throw error;
      }
  }

  progress(value: unknown, options?: CallOptions, ...surplus: unknown[]): Promise<void> {
    if (this.#isSettled()) return Promise.resolve();
    this.#progressReporter ??= new ProgressReporter(this.#context.retentionCheck, (bytes, sendOptions) =>
      this.#sendProgress(bytes, sendOptions),
    );
    const reporter = this.#progressReporter;
    const sent = tryAsync(() =>
      reporter.report(encodeValue(value), QUEUE_OPTION_NAMES.progress.check(options, surplus)),
    );
    // Coalesced reports share one promise, so that a handler cannot accumulate promises while the cluster is slow.
    if (this.#lastProgressReport?.sent !== sent)
      this.#lastProgressReport = { sent, returned: this.warnIfIgnored('progress', sent) };
    return this.#lastProgressReport.returned;
  }

  /** Concurrent handlers have no order, so the worker's other jobs need not wait for an upload. */
  protected override get uploadScope(): object {
    return this;
  }

  protected override get uploadVisibility_ms(): number {
    const left_ms = Math.floor(this.#reservedUntil_ms - this.#context.connection.timers.now());
    return Math.max(left_ms, visibilityForJobTimeout(this.#jobTimeout_ms));
  }

  protected override beforeSettling(): void {
    void this.#progressReporter?.flush();
  }

  protected override beforeReturning(isRejection: boolean): void {
    this.#steps?.beforeReturning(isRejection);
  }

  async #sendProgress(value: Buffer, options: CallOptions | undefined): Promise<void> {
    const { connection, target } = this.#context;
    const argument: ArgumentOf<'queue.progress'> = [this.id, this.deliveryNumber, checkJobValueSize('progress', value)];
    try {
      await connection.request(target, 'queue.progress', argument, options);
    } catch (error) {
      if (!this.#isSettled()) throw error;
    }
  }

  /** True once this worker has acked, nacked or rejected the job, so that its progress no longer matters. */
  #isSettled(): boolean {
    return this.isSettleRequested || this.finalState === 'done' || this.finalState === 'returned';
  }

  /** True until the job is acked, nacked, rejected or lost. */
  get isUndecided(): boolean {
    return this.finalState === undefined && !this.isSettleRequested;
  }

  /** Like `Message.extend`, but never shortens the visibility timeout or the job timeout. */
  override async extendVisibility(
    visibility_ms: number | undefined,
    options: CallOptions | undefined,
    policy?: CommandPolicy,
  ): Promise<number> {
    const start_ms = this.#context.connection.timers.now();
    const requested_ms = checkVisibility(visibility_ms) || this.#jobTimeout_ms || VISIBILITY_MS_MAX;
    const limit_ms = Math.max(requested_ms, Math.min(this.#jobDeadline_ms, this.#reservedUntil_ms) - start_ms);
    const extension_ms = Math.min(
      this.#jobTimeout_ms === 0 ? Math.ceil(limit_ms) : visibilityForJobTimeout(limit_ms),
      VISIBILITY_MS_MAX,
    );
    await super.extendVisibility(extension_ms, options, policy);
    this.#reservedUntil_ms = Math.max(this.#reservedUntil_ms, start_ms + extension_ms);
    if (this.#jobTimeout_ms > 0) this.#jobDeadline_ms = Math.max(this.#jobDeadline_ms, start_ms + limit_ms);
    this.scheduleExtension();
    return Math.ceil(limit_ms);
  }

  /** Aborts the handler's signal and stops extending the visibility timeout. */
  abort(error: unknown): void {
    this.stopExtending();
    this.#download?.abort();
    this.#abortSignal(error);
  }

  /** Aborts the signal because of a shutdown. The job stays with this client, and `limit_ms` still applies. */
  keep(error: ConcordError): void {
    this.endKeeping ??= this.#isSettled() ? async () => {} : this.keepDelivery();
    this.scheduleExtension();
    this.#download?.abort();
    this.#abortSignal(error);
  }

  /** Aborts the signal of a removed job. Unlike `abort`, it still enforces `limit_ms` if the handler continues. */
  cancel(error: ConcordError): void {
    this.isRemoved = true;
    this.#abortSignal(error);
  }

  #abortSignal(error: unknown): void {
    this.#abortReason ??= { error };
    this.#abortController?.abort(error);
  }

  /** Sets the timer for the next visibility extension or the job timeout. Does nothing if the message is settled. */
  scheduleExtension(): void {
    if (!this.#shouldExtend()) return;
    const left_ms = this.#jobDeadline_ms - this.#context.connection.timers.now();
    this.#setTimer(Math.min(left_ms, VISIBILITY_MS_MAX * EXTEND_AFTER_FRACTION));
  }

  /** Asks the cluster immediately if this worker still has the job, which is redelivered if the session has ended. */
  onSessionLost(): void {
    if (!this.#shouldExtend()) return;
    this.#reservedUntil_ms = Math.min(
      this.#reservedUntil_ms,
      this.#context.connection.timers.now() + DELIVERY_CHECK_TIMEOUT_MS,
    );
    this.#setTimer(0);
  }

  /** True if an outage during this attempt has aborted the handler, or has caused its `error`. */
  isInterruptedByOutage(error: unknown): boolean {
    const { session, links } = this.#context.connection;
    session.hasValidLease();
    const isFromOutage = (reason: unknown) =>
      isUnavailable(reason) || (reason instanceof ConcordError && reason.code === 'LOCK_LOST');
    // The outage of another shard alone does not count, because the job would be redelivered without a backoff.
    const hasSeenOutage =
      session.suspensionCount > this.#earlierSuspensionCount ||
      links.sendBlockerFor(this.#context.target.group) !== undefined;
    return this.#isUnconfirmed || (hasSeenOutage && [error, Object(error).cause].some(isFromOutage));
  }

  stopExtending(): void {
    this.#reservedUntil_ms = Number.NEGATIVE_INFINITY;
    this.#context.connection.timers.clear(this.#timer);
  }

  #shouldExtend(): boolean {
    return (
      this.finalState === undefined && !this.isSettleRequested && this.#reservedUntil_ms !== Number.NEGATIVE_INFINITY
    );
  }

  #setTimer(ms: number): void {
    this.#context.connection.timers.set(this.#timer, ms);
  }

  async #onTimer(): Promise<void> {
    if (!this.#shouldExtend()) return;
    const now_ms = this.#context.connection.timers.now();
    if (now_ms >= this.#jobDeadline_ms) {
      const error = new ConcordError(
        'TIMEOUT',
        `the handler of message ${this.id} did not finish within ${this.#jobTimeout_ms} ms (\`limit_ms\`)`,
      );
      this.abort(error);
      this.hasTimedOut = true;
      this.#isAttemptOver = true;
      this.#rejectAttempt?.(error);
      return;
    }
    // In an outage, the extension can stay in flight beyond the job timeout.
    if (this.#jobTimeout_ms > 0) this.#setTimer(this.#jobDeadline_ms - now_ms);
    try {
      // An extension succeeds even after the visibility timeout, unless the job was redelivered. `limit_ms` still
      // applies.
      const left_ms = this.#jobTimeout_ms === 0 ? VISIBILITY_MS_MAX : Math.ceil(this.#jobDeadline_ms - now_ms);
      const timeout_ms = Math.max(this.#reservedUntil_ms - now_ms, EXTEND_RETRY_MS);
      await this.extendVisibility(left_ms, { timeout_ms }, OWN_RENEWAL_POLICY);
    } catch (error) {
      if (this.finalState === 'lost') this.abort(error);
      if (!this.#shouldExtend()) return;
      const isSessionExpired = error instanceof ConcordError && error.code === 'SESSION_EXPIRED';
      const failed_ms = this.#context.connection.timers.now();
      const isReserved = failed_ms < this.#reservedUntil_ms;
      // The job can still be this worker's, so the extensions and `limit_ms` continue after the abort.
      this.#setTimer(isReserved && isSessionExpired ? 0 : Math.min(EXTEND_RETRY_MS, this.#jobDeadline_ms - failed_ms));
      if (isReserved || failed_ms >= this.#jobDeadline_ms) return;
      this.#isUnconfirmed = true;
      this.#abortSignal(this.#staleReceiptError(error));
    }
  }

  #staleReceiptError(cause: unknown): ConcordError {
    const error = new ConcordError(
      'STALE_RECEIPT',
      `message ${this.id} may have been redelivered to another worker: its visibility timeout could not be extended`,
    );
    error.cause = cause;
    return error;
  }
}
