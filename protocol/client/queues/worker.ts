/** A worker: takes messages of a queue and calls the handler with each. No message is lost, whatever becomes of the handler or of this program. */
import { CallbackTimer } from '../../alarms.js';
import { ConcordError, type ErrorCode } from '../../errors.js';
import { QUEUE_SERVICE } from '../../services/queues.js';
import { callListener, emitErrorWarning } from '../callbacks.js';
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
import type { CallResponse } from '../session/types.js';
import { AckBatcher } from './acks.js';
import { checkMessageCount } from './arguments.js';
import type { QueueContext, WireMessage } from './message.js';
import { RemovalPoller } from './removals.js';
import { visibilityFor, WorkerTask } from './task.js';
import { shutdownSignals } from './termination.js';
import type { Handler, WorkFailure, WorkOptions, WorkProgress } from './types.js';

// Tests of a program may replace the global.
const { queueMicrotask } = globalThis;

/** How long one command waits for messages, ms. Then the next one does. */
const LONG_POLL_MS = 30_000;
/** Pauses after failures to take messages, ms. */
const BACKOFF_MS = { first: 100, last: 5000 };
const DEFAULT_DRAIN_MS = 25_000;
const LIMIT_MS_MIN = 1000;
/** How long an acknowledgement may take, ms: as long as a timer can wait. */
const ACK_TIMEOUT_MS = 2 ** 31 - 1;
/** Messages are confirmed before a handler gets them: it may compute from then on, and send nothing. */
const CONFIRM_FIRST: CommandPolicy = { confirmsEagerly: true };
/** After these errors no second attempt helps. UNKNOWN_COMMAND is none of them: the cluster may just be being updated. */
const PERMANENT_CODES: ReadonlySet<ErrorCode> = new Set(['INVALID', 'NOT_ALLOWED', 'FORBIDDEN', 'CLOSED']);

export class QueueWorker<Job> {
  readonly #context: QueueContext;
  readonly #handler: Handler<Job>;
  readonly #concurrency: number;
  /** Time that a handler has for a message, ms; 0: no limit. */
  readonly #limit_ms: number;
  readonly #acks: AckBatcher;
  readonly #drain_ms: number;
  /** Signals end the worker before they end the process. */
  readonly #handlesSignals: boolean;
  readonly #onProgress: ((progress: WorkProgress) => void) | undefined;
  readonly #onFailure: (failure: WorkFailure<Job>) => void;
  /** Messages in hand, also those that are handled and not acknowledged yet. */
  readonly #tasks = new Set<WorkerTask<Job>>();
  /** Messages whose handlers are running. */
  readonly #running = new Set<WorkerTask<Job>>();
  /** Aborted when the worker is to take no more messages. */
  readonly #fetchAbort = new AbortController();
  readonly #backoff: Backoff;
  readonly #removals: RemovalPoller<Job>;
  readonly #backoffTimer = new CallbackTimer(() => this.#advance());
  readonly #drainTimer = new CallbackTimer(() => this.#onDrainTimeout());
  /** Why the cluster refuses for good to give messages. */
  #fatalError: ConcordError | undefined;
  #resolveRun: (() => void) | undefined;
  #isFetching = false;
  #isAdvanceScheduled = false;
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
    this.#limit_ms = checkDuration('limit_ms', options.limit_ms, QUEUE_SERVICE.limits.visibility_ms_max.value);
    if (this.#limit_ms > 0 && this.#limit_ms < LIMIT_MS_MIN)
      throwInvalid(
        `\`limit_ms\` must be 0 (no limit) or at least ${LIMIT_MS_MIN}, got ${describeValue(options.limit_ms)}`,
      );
    this.#acks = new AckBatcher(context.inFlight, context.target, false, { timeout_ms: ACK_TIMEOUT_MS });
    this.#drain_ms = checkDuration('drain_ms', options.drain_ms ?? DEFAULT_DRAIN_MS);
    if (typeof (options.signals ?? true) !== 'boolean')
      throwInvalid(`\`signals\` must be a boolean, got ${describeValue(options.signals)}`);
    this.#handlesSignals = options.signals ?? true;
    this.#onProgress = options.onProgress ?? undefined;
    this.#onFailure = options.onFailure ?? ((failure) => warnOfFailure(context.target.name, failure));
    this.#removals = new RemovalPoller(context, this.#running);
    this.#backoff = new Backoff(context.connection.random, BACKOFF_MS.first, BACKOFF_MS.last);
    const { signal } = resolveOptions(options.signal === undefined ? {} : { signal: options.signal }, 1);
    this.#cleanups.push(onAbort(signal, () => this.stop()));
    if (signal?.aborted) this.stop();
  }

  /** Works until it is told to end. Rejects when the cluster refuses for good to give messages. */
  async run(): Promise<WorkProgress> {
    const { workers } = this.#context.inFlight;
    workers.add(this);
    this.#cleanups.push(() => workers.delete(this));
    if (this.#handlesSignals) this.#cleanups.push(shutdownSignals.listen(() => this.stop()));
    await new Promise<void>((resolve) => {
      this.#resolveRun = resolve;
      this.#advance();
    });
    if (this.#fatalError !== undefined) throw this.#fatalError;
    return this.#progress;
  }

  /** Takes no more messages, and ends once all in hand are done. */
  stop(): void {
    if (this.#fetchAbort.signal.aborted) return;
    this.#fetchAbort.abort();
    this.#context.connection.timers.clear(this.#backoffTimer);
    this.#context.connection.timers.set(this.#drainTimer, this.#drain_ms);
    this.#advance();
  }

  /** The session may have ended: somebody else may have the messages in hand by now. */
  abortHandlers(error: ConcordError): void {
    for (const task of this.#running) task.abort(error);
  }

  sessionLost(): void {
    for (const task of this.#tasks) task.sessionLost();
  }

  /** The client closes, and gives back the messages of running handlers. The worker ends when the others are acknowledged. */
  close(): void {
    this.#fetchAbort.abort();
    const running = [...this.#running];
    this.#running.clear();
    for (const task of running) {
      this.#tasks.delete(task);
      task.abort(new ConcordError('CLOSED'));
    }
    this.#removeListeners();
    this.#advance();
  }

  get #progress(): WorkProgress {
    return { running: this.#running.size, done: this.#doneCount, failed: this.#failedCount };
  }

  /** Takes messages if there is room for more. */
  #advance(): void {
    if (this.#fetchAbort.signal.aborted) {
      if (this.#tasks.size === 0 && !this.#isFetching) this.#end();
      return;
    }
    // The next messages may be handled while others are being acknowledged, but not any number of them.
    const capacity = Math.min(this.#concurrency - this.#running.size, 2 * this.#concurrency - this.#tasks.size);
    if (this.#isFetching || capacity < 1 || this.#backoffTimer.slot >= 0) return;
    this.#isFetching = true;
    void this.#fetchMessages(capacity);
  }

  /** Looks at the end of this turn: when many handlers end in it, one command takes messages for all. */
  #scheduleAdvance(): void {
    if (this.#isAdvanceScheduled) return;
    this.#isAdvanceScheduled = true;
    this.#context.connection.timers.defer(() => {
      this.#isAdvanceScheduled = false;
      this.#advance();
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
      const argument: [number, number, number, boolean] = [limit, LONG_POLL_MS, visibilityFor(this.#limit_ms), false];
      const decode = ({ value }: CallResponse) => {
        const now_ms = timers.now();
        const toTask = (message: WireMessage) =>
          new WorkerTask<Job>(this.#context, this.#acks, message, this.#limit_ms, now_ms);
        return (value as WireMessage[]).map(toTask);
      };
      const tasks = await connection.runAt(target, 'queue.consume', argument, options, decode, CONFIRM_FIRST);
      this.#backoff.reset();
      if (this.#fetchAbort.signal.aborted) await Promise.all(tasks.map((task) => this.#requeue(task)));
      else {
        for (const task of tasks) void this.#handle(task);
        // Many handlers end at once, and their messages need not be extended.
        timers.defer(() => {
          for (const task of tasks) task.scheduleExtension();
          this.#removals.watch();
        });
      }
    } catch (error) {
      this.#onFetchError(error);
    }
    this.#isFetching = false;
    this.#scheduleAdvance();
  }

  /** No messages could be taken. */
  #onFetchError(error: unknown): void {
    if (this.#fetchAbort.signal.aborted) return;
    if (error instanceof ConcordError && PERMANENT_CODES.has(error.code)) {
      this.#fatalError = error;
      this.stop();
      return;
    }
    this.#context.connection.timers.set(this.#backoffTimer, this.#backoff.next());
    this.#reportFailure({ error });
  }

  async #handle(task: WorkerTask<Job>): Promise<void> {
    this.#tasks.add(task);
    this.#running.add(task);
    try {
      const result = await task.withTimeout(this.#handler(task.body, task));
      // The client has closed and given the message back. The handler may have returned for that reason.
      if (!this.#running.has(task)) return;
      // A handler that was told to end may have returned for that reason, and not because it was done.
      if (task.finalState === undefined && task.mayHaveSeenAbort) throw task.signal.reason;
      // The handler may have given back or rejected the message without waiting for the answer. To acknowledge it now would remove it.
      if (task.settling !== undefined) await task.settling;
      if (result !== undefined && task.finalState === undefined && !task.isDecided)
        await this.#ackWithResult(task, result);
      this.#ack(task);
    } catch (error) {
      if (!this.#running.has(task)) return;
      void this.#fail(task, error).then(() => this.#removeTask(task));
    }
    this.#running.delete(task);
    this.#scheduleAdvance();
  }

  /** Acknowledges a message with its handler's result, if the queue keeps results. */
  async #ackWithResult(task: WorkerTask<Job>, result: unknown): Promise<void> {
    if (!(await this.#context.retention.isEnabled())) return;
    try {
      await task.finishWithResult(result, { timeout_ms: ACK_TIMEOUT_MS });
    } catch (error) {
      if (task.finalState === 'done') this.#reportFailure({ error, task, completed: true });
      else if (task.finalState !== 'lost') this.#reportFailure({ error, task });
    }
  }

  /** Acknowledges a message, however long that takes: otherwise it would be done again. Called for each message, so without a promise. */
  #ack(task: WorkerTask<Job>): void {
    if (task.finalState !== undefined || task.isDecided) {
      this.#onSettled(task);
      return;
    }
    const onError = (error: unknown) => {
      // After the client has closed nobody listens.
      if (!(error instanceof ConcordError && error.code === 'CLOSED')) {
        this.#failedCount++;
        this.#reportFailure({ error, task });
      }
      this.#removeTask(task);
    };
    task.finish(() => this.#onSettled(task), onError);
  }

  /** The cluster has answered for a message whose handler has returned. */
  #onSettled(task: WorkerTask<Job>): void {
    if (task.finalState === 'done') this.#doneCount++;
    else this.#failedCount++;
    // The handler has gone on after its signal was aborted. Somebody else may do the same work again.
    if (task.finalState === 'lost')
      this.#reportFailure({ error: task.signal.reason ?? new ConcordError('STALE_RECEIPT'), task });
    this.#removeTask(task);
  }

  #removeTask(task: WorkerTask<Job>): void {
    // If the job was removed, its message group waits until the cluster learns that the handler has ended.
    if (task.finalState === 'lost' && !task.isDecided) task.nack({ release: true }).catch(() => undefined);
    task.stopExtending();
    this.#tasks.delete(task);
    if (this.#onProgress !== undefined) this.#notify('onProgress', this.#onProgress, this.#progress);
    this.#scheduleAdvance();
  }

  /** Gives back a message that has failed, unless the handler has decided already what becomes of it. */
  async #fail(task: WorkerTask<Job>, error: unknown): Promise<void> {
    // The worker was told to end, and the message was given back: that is no failure.
    if (this.#fetchAbort.signal.aborted && task.isAborted && task.isDecided && task.finalState !== 'lost') return;
    this.#failedCount++;
    if (task.finalState === undefined && !task.isDecided) await task.nack({ error }).catch(() => undefined);
    const { outcome } = task;
    this.#reportFailure(outcome === undefined ? { error, task } : { error, task, outcome });
  }

  /** The handlers have no more time: gives back their messages. Messages that are done are being acknowledged, and stay. */
  #onDrainTimeout(): void {
    const running = [...this.#running];
    for (const task of this.#tasks) task.abort(shutdownError());
    void Promise.all(running.map((task) => this.#requeue(task))).then(() => this.#end());
  }

  async #requeue(task: WorkerTask<Job>): Promise<void> {
    task.abort(shutdownError());
    await task.nack({ release: true }).catch(() => undefined);
  }

  #end(): void {
    this.#removals.stop();
    this.#context.connection.timers.clear(this.#drainTimer);
    this.#context.connection.timers.clear(this.#backoffTimer);
    this.#removeListeners();
    this.#resolveRun?.();
  }

  /** Stops listening to signals. */
  #removeListeners(): void {
    for (const cleanup of this.#cleanups.splice(0)) cleanup();
  }

  #reportFailure(failure: WorkFailure<Job>): void {
    this.#notify('onFailure', this.#onFailure, failure);
  }

  /** Listeners run the program's own code, so call them later. */
  #notify<T>(name: string, listener: (event: T) => void, event: T): void {
    queueMicrotask(() => callListener(`queue ${this.#context.target.name}: ${name}`, listener, event));
  }
}

function shutdownError(): ConcordError {
  return new ConcordError('CANCELLED', 'the worker shut down before the job finished (see `drain_ms`)', {
    definite: true,
  });
}

/** For programs without `onFailure`: otherwise nobody would see a job that always fails. */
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
