/** A message that a worker has in hand. It stays with the worker for as long as the handler runs, or up to a limit. */

import { CallbackTimer } from '../../alarms.js';
import { ConcordError } from '../../errors.js';
import type { ArgumentOf } from '../../operations.js';
import { QUEUE_SERVICE } from '../../services/queues.js';
import { encodeValue } from '../../user-value.js';
import { tryAsync } from '../session/arguments.js';
import type { CallOptions } from '../session/types.js';
import type { AckBatcher } from './acks.js';
import { checkVisibility } from './arguments.js';
import { Delivery, describeError, type QueueContext, type WireMessage } from './message.js';
import { QUEUE_OPTIONS } from './options.js';
import { ProgressReporter } from './progress.js';
import { checkJobValueSize, encodeResultError } from './results.js';
import type { Task } from './types.js';

/** Time for which a message without a limit is asked for, ms: it ends earlier, when the handler returns or the session ends. */
const VISIBILITY_MS_MAX = QUEUE_SERVICE.limits.visibility_ms_max.value;
/** After this part of the time it is extended. */
const EXTEND_FRACTION = 1 / 3;
/** Pause before the next attempt to extend it, ms. */
const EXTEND_RETRY_MS = 3000;
/** When the session may have ended, somebody else may have the message. If that is not known after this time, ms, the handler is told to stop. */
const RECONFIRM_TIMEOUT_MS = 30_000;
/** At the limit this client says that the message has failed. In case it is busy then, the cluster does so later by this part and time. */
const TIMEOUT_MARGIN = { fraction: 0.05, ms: 1000 };

/** Time for which a message with this limit is asked for, ms. 0: it has no limit. */
export function visibilityFor(limit_ms: number): number {
  return limit_ms === 0
    ? VISIBILITY_MS_MAX
    : Math.min(Math.ceil(limit_ms * (1 + TIMEOUT_MARGIN.fraction) + TIMEOUT_MARGIN.ms), VISIBILITY_MS_MAX);
}

export class WorkerTask<Job> extends Delivery<Job> implements Task<Job> {
  /** The job was removed from its queue while the handler was running. */
  isRemoved = false;
  readonly #context: QueueContext;
  readonly #acks: AckBatcher;
  readonly #limit_ms: number;
  /** Made when the handler asks for the signal: most handlers do not. */
  #abortController: AbortController | undefined;
  /** Why the work was aborted, or undefined. */
  #abortReason: { readonly error: unknown } | undefined;
  readonly #timer = new CallbackTimer(() => void this.#onTimer());
  /** When the limit is reached, monotonic ms; Infinity without a limit. */
  #deadline_ms: number;
  /** Until this time, monotonic ms, nobody else is given the message. */
  #reservedUntil_ms: number;
  #rejectOnTimeout: ((error: ConcordError) => void) | undefined;
  /** Created by the first report: most handlers report no progress. */
  #reporter: ProgressReporter | undefined;
  #lastReport: { readonly sent: Promise<void>; readonly returned: Promise<void> } | undefined;

  /** `acks`: acknowledge it when the handler has returned. `limit_ms`: time that the handler has; 0: no limit. `now_ms`: when the message came. */
  constructor(context: QueueContext, acks: AckBatcher, message: WireMessage, limit_ms: number, now_ms: number) {
    super(context, message);
    this.#context = context;
    this.#acks = acks;
    this.#limit_ms = limit_ms;
    this.#deadline_ms = limit_ms === 0 ? Number.POSITIVE_INFINITY : now_ms + limit_ms;
    this.#reservedUntil_ms = now_ms + visibilityFor(limit_ms);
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

  /** The work was aborted, and the handler may have seen that. */
  get mayHaveSeenAbort(): boolean {
    return this.#abortReason !== undefined && this.#abortController !== undefined;
  }

  /** The result of the handler. At the limit it rejects instead, whatever the handler does. */
  withTimeout(result: unknown): unknown {
    if (this.#limit_ms === 0) return result;
    return Promise.race([
      result,
      new Promise((_, reject) => {
        this.#rejectOnTimeout = reject;
      }),
    ]);
  }

  /** The handler has returned. Exactly one of the two functions is called, however long that takes. */
  finish(done: (result: { readonly late: boolean }) => void, failed: (error: unknown) => void): void {
    this.acknowledge(this.#acks, done, failed);
  }

  /**
   * Acknowledges the job with its handler's result. If the result cannot be stored, the job must still complete, because
   * its side effects have happened: the reason is stored instead, or nothing if the cluster rejects that too.
   * @throws the reason why the result was not stored; `ended` says whether the job has completed
   */
  async finishWithResult(result: unknown, options: CallOptions): Promise<void> {
    try {
      await this.ackWithResult(checkJobValueSize('result', encodeValue(result)), options);
    } catch (error) {
      const [reason] = describeError(error);
      if (this.#isUndecided) await this.ackWithResult(encodeResultError(reason), options).catch(() => {});
      if (this.#isUndecided) await this.ack(options).catch(() => {});
      throw error;
    }
  }

  progress(value: unknown, options?: CallOptions): Promise<void> {
    if (this.#isSettled) return Promise.resolve();
    this.#reporter ??= new ProgressReporter(this.#context.retention, (bytes, sendOptions) =>
      this.#sendProgress(bytes, sendOptions),
    );
    const reporter = this.#reporter;
    const sent = tryAsync(() => reporter.report(encodeValue(value), QUEUE_OPTIONS.progress.check(options)));
    // Coalesced reports share one promise, so that a handler cannot accumulate promises while the cluster is slow.
    if (this.#lastReport?.sent !== sent) this.#lastReport = { sent, returned: this.warnIfIgnored('progress', sent) };
    return this.#lastReport.returned;
  }

  protected override beforeDecision(): void {
    void this.#reporter?.flush();
  }

  async #sendProgress(value: Buffer, options: CallOptions | undefined): Promise<void> {
    const { connection, target } = this.#context;
    const argument: ArgumentOf<'queue.progress'> = [this.id, this.deliveries, checkJobValueSize('progress', value)];
    try {
      await connection.runAt(target, 'queue.progress', argument, options, () => {});
    } catch (error) {
      if (!this.#isSettled) throw error;
    }
  }

  /** This worker has acknowledged, returned or rejected the job, so its progress no longer matters. */
  get #isSettled(): boolean {
    return this.isDecided || this.finalState === 'done' || this.finalState === 'back';
  }

  get #isUndecided(): boolean {
    return this.finalState === undefined && !this.isDecided;
  }

  /** As `Message.extend`, but never shortens the time. */
  protected override async extendVisibility(
    visibility_ms: number | undefined,
    options: CallOptions | undefined,
  ): Promise<number> {
    const start_ms = this.#context.connection.timers.now();
    const requested_ms = checkVisibility(visibility_ms) || this.#limit_ms || VISIBILITY_MS_MAX;
    const limit_ms = Math.max(requested_ms, Math.min(this.#deadline_ms, this.#reservedUntil_ms) - start_ms);
    const extension_ms = Math.min(
      this.#limit_ms === 0 ? Math.ceil(limit_ms) : visibilityFor(limit_ms),
      VISIBILITY_MS_MAX,
    );
    await super.extendVisibility(extension_ms, options);
    this.#reservedUntil_ms = Math.max(this.#reservedUntil_ms, start_ms + extension_ms);
    if (this.#limit_ms > 0) this.#deadline_ms = Math.max(this.#deadline_ms, start_ms + limit_ms);
    this.scheduleExtension();
    return Math.ceil(limit_ms);
  }

  /** Tells the handler that its work is in vain, or has no more time. */
  abort(error: unknown): void {
    this.stopExtending();
    this.#abortReason ??= { error };
    this.#abortController?.abort(error);
  }

  /** Aborts the signal of a removed job. Unlike `abort`, it keeps `limit_ms` in force for a handler that goes on. */
  cancel(error: ConcordError): void {
    this.isRemoved = true;
    this.#abortReason ??= { error };
    this.#abortController?.abort(error);
  }

  /** From now on the message is extended in time, and the work ends at its limit. Does nothing when the message is done. */
  scheduleExtension(): void {
    if (!this.#shouldExtend) return;
    const left_ms = this.#deadline_ms - this.#context.connection.timers.now();
    this.#setTimer(Math.min(left_ms, VISIBILITY_MS_MAX * EXTEND_FRACTION));
  }

  /** The session may have ended, and somebody else may have the message: asks the cluster at once. */
  sessionLost(): void {
    if (!this.#shouldExtend) return;
    this.#reservedUntil_ms = Math.min(
      this.#reservedUntil_ms,
      this.#context.connection.timers.now() + RECONFIRM_TIMEOUT_MS,
    );
    this.#setTimer(0);
  }

  /** The message is not extended any more. */
  stopExtending(): void {
    this.#reservedUntil_ms = Number.NEGATIVE_INFINITY;
    this.#context.connection.timers.clear(this.#timer);
  }

  get #shouldExtend(): boolean {
    return this.finalState === undefined && !this.isDecided && this.#reservedUntil_ms !== Number.NEGATIVE_INFINITY;
  }

  #setTimer(ms: number): void {
    this.#context.connection.timers.set(this.#timer, ms);
  }

  async #onTimer(): Promise<void> {
    if (!this.#shouldExtend) return;
    const now_ms = this.#context.connection.timers.now();
    if (now_ms >= this.#deadline_ms) {
      const error = new ConcordError(
        'TIMEOUT',
        `the handler of message ${this.id} did not finish within ${this.#limit_ms} ms (\`limit_ms\`)`,
      );
      this.abort(error);
      this.#rejectOnTimeout?.(error);
      return;
    }
    try {
      // Ask even when the time is up: if nobody else was given the message, it is ours again. The limit stays where it is.
      const left_ms = this.#limit_ms === 0 ? VISIBILITY_MS_MAX : Math.ceil(this.#deadline_ms - now_ms);
      await this.extendVisibility(left_ms, { timeout_ms: Math.max(this.#reservedUntil_ms - now_ms, EXTEND_RETRY_MS) });
    } catch (error) {
      if (this.finalState === 'lost') this.abort(error);
      if (!this.#shouldExtend) return;
      const isSessionExpired = error instanceof ConcordError && error.code === 'SESSION_EXPIRED';
      if (this.#context.connection.timers.now() < this.#reservedUntil_ms)
        this.#setTimer(isSessionExpired ? 0 : EXTEND_RETRY_MS);
      else this.abort(this.#staleReceiptError(error));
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
