/** A message that a worker has in hand. It stays with the worker for as long as the handler runs, or up to a limit. */

import { CallbackTimer } from '../../alarms.js';
import { ConcordError } from '../../errors.js';
import type { ArgumentOf } from '../../operations.js';
import { QUEUES } from '../../services/queues.js';
import { encodeValue } from '../../user-value.js';
import { promised } from '../session/arguments.js';
import type { CallOptions } from '../session/types.js';
import type { Acks } from './acks.js';
import { visibilityOf } from './arguments.js';
import { describeError, type Given, type Source, Taken } from './message.js';
import { QUEUE_OPTIONS } from './options.js';
import { ProgressReporter } from './progress.js';
import { checkSize, encodeResultError } from './results.js';
import type { Task } from './types.js';

/** Time for which a message without a limit is asked for, ms: it ends earlier, when the handler returns or the session ends. */
const VISIBILITY_MS = QUEUES.limits.visibility_ms_max.value;
/** After this part of the time it is extended. */
const EXTEND_AFTER = 1 / 3;
/** Pause before the next attempt to extend it, ms. */
const TRY_AGAIN_MS = 3000;
/** When the session may have ended, somebody else may have the message. If that is not known after this time, ms, the handler is told to stop. */
const DOUBT_MS = 30_000;
/** At the limit this client says that the message has failed. In case it is busy then, the cluster does so later by this part and time. */
const LATER = { part: 0.05, ms: 1000 };

/** Time for which a message with this limit is asked for, ms. 0: it has no limit. */
export function visibilityFor(limit_ms: number): number {
  return limit_ms === 0 ? VISIBILITY_MS : Math.min(Math.ceil(limit_ms * (1 + LATER.part) + LATER.ms), VISIBILITY_MS);
}

export class TaskInHand<Job> extends Taken<Job> implements Task<Job> {
  /** The job was removed from its queue while the handler was running. */
  isRemoved = false;
  readonly #source: Source;
  readonly #acks: Acks;
  readonly #limit_ms: number;
  /** Made when the handler asks for the signal: most handlers do not. */
  #stop: AbortController | undefined;
  /** Why the work was aborted, or undefined. */
  #reason: { readonly error: unknown } | undefined;
  readonly #reminder = new CallbackTimer(() => void this.#look());
  /** When the limit is reached, monotonic ms; Infinity without a limit. */
  #end_ms: number;
  /** Until this time, monotonic ms, nobody else is given the message. */
  #until_ms: number;
  #tooLong: ((error: ConcordError) => void) | undefined;
  /** Created by the first report: most handlers report no progress. */
  #reporter: ProgressReporter | undefined;
  #lastReport: { readonly sent: Promise<void>; readonly returned: Promise<void> } | undefined;

  /** `acks`: acknowledge it when the handler has returned. `limit_ms`: time that the handler has; 0: no limit. `now_ms`: when the message came. */
  constructor(source: Source, acks: Acks, given: Given, limit_ms: number, now_ms: number) {
    super(source, given);
    this.#source = source;
    this.#acks = acks;
    this.#limit_ms = limit_ms;
    this.#end_ms = limit_ms === 0 ? Number.POSITIVE_INFINITY : now_ms + limit_ms;
    this.#until_ms = now_ms + visibilityFor(limit_ms);
  }

  get signal(): AbortSignal {
    if (this.#stop === undefined) {
      this.#stop = new AbortController();
      if (this.#reason !== undefined) this.#stop.abort(this.#reason.error);
    }
    return this.#stop.signal;
  }

  get isAborted(): boolean {
    return this.#reason !== undefined;
  }

  /** The work was aborted, and the handler may have seen that. */
  get wasTold(): boolean {
    return this.#reason !== undefined && this.#stop !== undefined;
  }

  /** The result of the handler. At the limit it rejects instead, whatever the handler does. */
  within(handled: unknown): unknown {
    if (this.#limit_ms === 0) return handled;
    return Promise.race([
      handled,
      new Promise((_, reject) => {
        this.#tooLong = reject;
      }),
    ]);
  }

  /** The handler has returned. Exactly one of the two functions is called, however long that takes. */
  finish(done: (answer: { readonly late: boolean }) => void, failed: (error: unknown) => void): void {
    this.acknowledge(this.#acks, done, failed);
  }

  /**
   * Acknowledges the job with its handler's result. If the result cannot be stored, the job must still complete, because
   * its side effects have happened: the reason is stored instead, or nothing if the cluster rejects that too.
   * @throws the reason why the result was not stored; `ended` says whether the job has completed
   */
  async finishWith(result: unknown, options: CallOptions): Promise<void> {
    try {
      await this.ackEncoded(checkSize('result', encodeValue(result)), options);
    } catch (error) {
      const [reason] = describeError(error);
      if (this.#isUndecided) await this.ackEncoded(encodeResultError(reason), options).catch(() => {});
      if (this.#isUndecided) await this.ack(options).catch(() => {});
      throw error;
    }
  }

  progress(value: unknown, options?: CallOptions): Promise<void> {
    if (this.#isOver) return Promise.resolve();
    this.#reporter ??= new ProgressReporter(this.#source.keeping, (bytes, terms) => this.#sendProgress(bytes, terms));
    const reporter = this.#reporter;
    const sent = promised(() => reporter.report(encodeValue(value), QUEUE_OPTIONS.progress.check(options)));
    // Coalesced reports share one promise, so that a handler cannot accumulate promises while the cluster is slow.
    if (this.#lastReport?.sent !== sent) this.#lastReport = { sent, returned: this.optional('progress', sent) };
    return this.#lastReport.returned;
  }

  protected override beforeDecision(): void {
    void this.#reporter?.flush();
  }

  async #sendProgress(value: Buffer, options: CallOptions | undefined): Promise<void> {
    const { connection, place } = this.#source;
    const argument: ArgumentOf<'queue.progress'> = [this.id, this.deliveries, checkSize('progress', value)];
    try {
      await connection.runAt(place, 'queue.progress', argument, options, () => {});
    } catch (error) {
      if (!this.#isOver) throw error;
    }
  }

  /** This worker has acknowledged, returned or rejected the job, so its progress no longer matters. */
  get #isOver(): boolean {
    return this.isDecided || this.ended === 'done' || this.ended === 'back';
  }

  get #isUndecided(): boolean {
    return this.ended === undefined && !this.isDecided;
  }

  /** As `Message.extend`, but never shortens the time. */
  protected override async extendVisibility(
    visibility_ms: number | undefined,
    options: CallOptions | undefined,
  ): Promise<number> {
    const asked_ms = this.#source.connection.alarms.now();
    const wanted_ms = visibilityOf(visibility_ms) || this.#limit_ms || VISIBILITY_MS;
    const limit_ms = Math.max(wanted_ms, Math.min(this.#end_ms, this.#until_ms) - asked_ms);
    const given_ms = Math.min(this.#limit_ms === 0 ? Math.ceil(limit_ms) : visibilityFor(limit_ms), VISIBILITY_MS);
    await super.extendVisibility(given_ms, options);
    this.#until_ms = Math.max(this.#until_ms, asked_ms + given_ms);
    if (this.#limit_ms > 0) this.#end_ms = Math.max(this.#end_ms, asked_ms + limit_ms);
    this.keep();
    return Math.ceil(limit_ms);
  }

  /** Tells the handler that its work is in vain, or has no more time. */
  abort(error: unknown): void {
    this.letGo();
    this.#reason ??= { error };
    this.#stop?.abort(error);
  }

  /** Aborts the signal of a removed job. Unlike `abort`, it keeps `limit_ms` in force for a handler that goes on. */
  cancel(error: ConcordError): void {
    this.isRemoved = true;
    this.#reason ??= { error };
    this.#stop?.abort(error);
  }

  /** From now on the message is extended in time, and the work ends at its limit. Does nothing when the message is done. */
  keep(): void {
    if (!this.#keeps) return;
    const left_ms = this.#end_ms - this.#source.connection.alarms.now();
    this.#remind(Math.min(left_ms, VISIBILITY_MS * EXTEND_AFTER));
  }

  /** The session may have ended, and somebody else may have the message: asks the cluster at once. */
  sessionLost(): void {
    if (!this.#keeps) return;
    this.#until_ms = Math.min(this.#until_ms, this.#source.connection.alarms.now() + DOUBT_MS);
    this.#remind(0);
  }

  /** The message is not extended any more. */
  letGo(): void {
    this.#until_ms = Number.NEGATIVE_INFINITY;
    this.#source.connection.alarms.clear(this.#reminder);
  }

  get #keeps(): boolean {
    return this.ended === undefined && !this.isDecided && this.#until_ms !== Number.NEGATIVE_INFINITY;
  }

  #remind(ms: number): void {
    this.#source.connection.alarms.set(this.#reminder, ms);
  }

  async #look(): Promise<void> {
    if (!this.#keeps) return;
    const now_ms = this.#source.connection.alarms.now();
    if (now_ms >= this.#end_ms) {
      const error = new ConcordError(
        'TIMEOUT',
        `the handler of message ${this.id} did not finish within ${this.#limit_ms} ms (\`limit_ms\`)`,
      );
      this.abort(error);
      this.#tooLong?.(error);
      return;
    }
    try {
      // Ask even when the time is up: if nobody else was given the message, it is ours again. The limit stays where it is.
      const left_ms = this.#limit_ms === 0 ? VISIBILITY_MS : Math.ceil(this.#end_ms - now_ms);
      await this.extendVisibility(left_ms, { timeout_ms: Math.max(this.#until_ms - now_ms, TRY_AGAIN_MS) });
    } catch (error) {
      if (this.ended === 'lost') this.abort(error);
      if (!this.#keeps) return;
      const isOver = error instanceof ConcordError && error.code === 'SESSION_EXPIRED';
      if (this.#source.connection.alarms.now() < this.#until_ms) this.#remind(isOver ? 0 : TRY_AGAIN_MS);
      else this.abort(this.#late(error));
    }
  }

  #late(cause: unknown): ConcordError {
    const error = new ConcordError(
      'STALE_RECEIPT',
      `message ${this.id} may have been redelivered to another worker: its visibility timeout could not be extended`,
    );
    error.cause = cause;
    return error;
  }
}
