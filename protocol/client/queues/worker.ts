/** A worker: takes messages of a queue and calls the handler with each. No message is lost, whatever becomes of the handler or of this program. */
import { CallbackTimer } from '../../alarms.js';
import { ConcordError, type ErrorCode } from '../../errors.js';
import { QUEUES } from '../../services/queues.js';
import { callListener, emitErrorWarning } from '../callbacks.js';
import { Backoff } from '../links/backoff.js';
import { onAbort } from '../session/abort.js';
import { invalid, needFunction, shown, spanOf, termsOf, timeWithWait } from '../session/arguments.js';
import type { Manner } from '../session/call.js';
import type { CallResponse } from '../session/types.js';
import { Acks } from './acks.js';
import { countOf } from './arguments.js';
import type { Given, Source } from './message.js';
import { RemovalPoller } from './removals.js';
import { TaskInHand, visibilityFor } from './task.js';
import { termination } from './termination.js';
import type { Handler, WorkFailure, WorkOptions, WorkProgress } from './types.js';

// Tests of a program may replace the global.
const { queueMicrotask } = globalThis;

/** How long one command waits for messages, ms. Then the next one does. */
const WAIT_MS = 30_000;
/** Pauses after failures to take messages, ms. */
const PAUSE_MS = { first: 100, last: 5000 };
const DRAIN_MS = 25_000;
const LIMIT_MS_MIN = 1000;
/** How long an acknowledgement may take, ms: as long as a timer can wait. */
const PATIENCE_MS = 2 ** 31 - 1;
/** Messages are confirmed before a handler gets them: it may compute from then on, and send nothing. */
const RECEIVING: Manner = { prompt: true };
/** After these errors no second attempt helps. UNKNOWN_COMMAND is none of them: the cluster may just be being updated. */
const FINAL: ReadonlySet<ErrorCode> = new Set(['INVALID', 'NOT_ALLOWED', 'FORBIDDEN', 'CLOSED']);

export class Worker<Job> {
  readonly #source: Source;
  readonly #handler: Handler<Job>;
  readonly #concurrency: number;
  /** Time that a handler has for a message, ms; 0: no limit. */
  readonly #limit_ms: number;
  readonly #acks: Acks;
  readonly #drain_ms: number;
  /** Signals end the worker before they end the process. */
  readonly #hearsSignals: boolean;
  readonly #onProgress: ((progress: WorkProgress) => void) | undefined;
  readonly #onFailure: (failure: WorkFailure<Job>) => void;
  /** Messages in hand, also those that are handled and not acknowledged yet. */
  readonly #tasks = new Set<TaskInHand<Job>>();
  /** Messages whose handlers are running. */
  readonly #running = new Set<TaskInHand<Job>>();
  /** Aborted when the worker is to take no more messages. */
  readonly #stop = new AbortController();
  readonly #backoff: Backoff;
  readonly #removals: RemovalPoller<Job>;
  readonly #again = new CallbackTimer(() => this.#look());
  readonly #late = new CallbackTimer(() => this.#giveBack());
  /** Why the cluster refuses for good to give messages. */
  #refusal: ConcordError | undefined;
  #ended: (() => void) | undefined;
  #taking = false;
  #looksSoon = false;
  #done = 0;
  #failed = 0;
  #forget: (() => void)[] = [];

  /** @throws ConcordError INVALID */
  constructor(source: Source, handler: Handler<Job>, options: Partial<WorkOptions<Job>>) {
    needFunction('the job handler', handler);
    for (const name of ['onProgress', 'onFailure'] as const)
      if (options[name] !== undefined && options[name] !== null) needFunction(`\`${name}\``, options[name]);
    this.#source = source;
    this.#handler = handler;
    this.#concurrency = countOf('`concurrency`', options.concurrency);
    this.#limit_ms = spanOf('limit_ms', options.limit_ms, QUEUES.limits.visibility_ms_max.value);
    if (this.#limit_ms > 0 && this.#limit_ms < LIMIT_MS_MIN)
      invalid(`\`limit_ms\` must be 0 (no limit) or at least ${LIMIT_MS_MIN}, got ${shown(options.limit_ms)}`);
    this.#acks = new Acks(source.inHand, source.place, false, { timeout_ms: PATIENCE_MS });
    this.#drain_ms = spanOf('drain_ms', options.drain_ms ?? DRAIN_MS);
    if (typeof (options.signals ?? true) !== 'boolean')
      invalid(`\`signals\` must be a boolean, got ${shown(options.signals)}`);
    this.#hearsSignals = options.signals ?? true;
    this.#onProgress = options.onProgress ?? undefined;
    this.#onFailure = options.onFailure ?? ((failure) => warn(source.place.name, failure));
    this.#removals = new RemovalPoller(source, this.#running);
    this.#backoff = new Backoff(source.connection.random, PAUSE_MS.first, PAUSE_MS.last);
    const { signal } = termsOf(options.signal === undefined ? {} : { signal: options.signal }, 1);
    this.#forget.push(onAbort(signal, () => this.stop()));
    if (signal?.aborted) this.stop();
  }

  /** Works until it is told to end. Rejects when the cluster refuses for good to give messages. */
  async run(): Promise<WorkProgress> {
    const { workers } = this.#source.inHand;
    workers.add(this);
    this.#forget.push(() => workers.delete(this));
    if (this.#hearsSignals) this.#forget.push(termination.listen(() => this.stop()));
    await new Promise<void>((resolve) => {
      this.#ended = resolve;
      this.#look();
    });
    if (this.#refusal !== undefined) throw this.#refusal;
    return this.#progress;
  }

  /** Takes no more messages, and ends once all in hand are done. */
  stop(): void {
    if (this.#stop.signal.aborted) return;
    this.#stop.abort();
    this.#source.connection.alarms.clear(this.#again);
    this.#source.connection.alarms.set(this.#late, this.#drain_ms);
    this.#look();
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
    this.#stop.abort();
    const running = [...this.#running];
    this.#running.clear();
    for (const task of running) {
      this.#tasks.delete(task);
      task.abort(new ConcordError('CLOSED'));
    }
    this.#ignore();
    this.#look();
  }

  get #progress(): WorkProgress {
    return { running: this.#running.size, done: this.#done, failed: this.#failed };
  }

  /** Takes messages if there is room for more. */
  #look(): void {
    if (this.#stop.signal.aborted) {
      if (this.#tasks.size === 0 && !this.#taking) this.#end();
      return;
    }
    // The next messages may be handled while others are being acknowledged, but not any number of them.
    const room = Math.min(this.#concurrency - this.#running.size, 2 * this.#concurrency - this.#tasks.size);
    if (this.#taking || room < 1 || this.#again.slot >= 0) return;
    this.#taking = true;
    void this.#take(room);
  }

  /** Looks at the end of this turn: when many handlers end in it, one command takes messages for all. */
  #lookSoon(): void {
    if (this.#looksSoon) return;
    this.#looksSoon = true;
    this.#source.connection.alarms.defer(() => {
      this.#looksSoon = false;
      this.#look();
    });
  }

  async #take(most: number): Promise<void> {
    const { connection, place } = this.#source;
    const { alarms, settings } = connection;
    try {
      const options = { timeout_ms: timeWithWait(undefined, settings.timeout_ms, WAIT_MS), signal: this.#stop.signal };
      const argument: [number, number, number, boolean] = [most, WAIT_MS, visibilityFor(this.#limit_ms), false];
      const take = ({ value }: CallResponse) => {
        const now_ms = alarms.now();
        const taskOf = (given: Given) => new TaskInHand<Job>(this.#source, this.#acks, given, this.#limit_ms, now_ms);
        return (value as Given[]).map(taskOf);
      };
      const tasks = await connection.runAt(place, 'queue.consume', argument, options, take, RECEIVING);
      this.#backoff.reset();
      if (this.#stop.signal.aborted) await Promise.all(tasks.map((task) => this.#release(task)));
      else {
        for (const task of tasks) void this.#handle(task);
        // Many handlers end at once, and their messages need not be extended.
        alarms.defer(() => {
          for (const task of tasks) task.keep();
          this.#removals.watch();
        });
      }
    } catch (error) {
      this.#missed(error);
    }
    this.#taking = false;
    this.#lookSoon();
  }

  /** No messages could be taken. */
  #missed(error: unknown): void {
    if (this.#stop.signal.aborted) return;
    if (error instanceof ConcordError && FINAL.has(error.code)) {
      this.#refusal = error;
      this.stop();
      return;
    }
    this.#source.connection.alarms.set(this.#again, this.#backoff.next());
    this.#tell({ error });
  }

  async #handle(task: TaskInHand<Job>): Promise<void> {
    this.#tasks.add(task);
    this.#running.add(task);
    try {
      const result = await task.within(this.#handler(task.body, task));
      // The client has closed and given the message back. The handler may have returned for that reason.
      if (!this.#running.has(task)) return;
      // A handler that was told to end may have returned for that reason, and not because it was done.
      if (task.ended === undefined && task.wasTold) throw task.signal.reason;
      // The handler may have given back or rejected the message without waiting for the answer. To acknowledge it now would remove it.
      if (task.saying !== undefined) await task.saying;
      if (result !== undefined && task.ended === undefined && !task.isDecided) await this.#keep(task, result);
      this.#finish(task);
    } catch (error) {
      if (!this.#running.has(task)) return;
      void this.#fail(task, error).then(() => this.#leave(task));
    }
    this.#running.delete(task);
    this.#lookSoon();
  }

  /** Acknowledges a message with its handler's result, if the queue keeps results. */
  async #keep(task: TaskInHand<Job>, result: unknown): Promise<void> {
    if (!(await this.#source.keeping.isOn())) return;
    try {
      await task.finishWith(result, { timeout_ms: PATIENCE_MS });
    } catch (error) {
      if (task.ended === 'done') this.#tell({ error, task, completed: true });
      else if (task.ended !== 'lost') this.#tell({ error, task });
    }
  }

  /** Acknowledges a message, however long that takes: otherwise it would be done again. Called for each message, so without a promise. */
  #finish(task: TaskInHand<Job>): void {
    if (task.ended !== undefined || task.isDecided) {
      this.#finished(task);
      return;
    }
    const failed = (error: unknown) => {
      // After the client has closed nobody listens.
      if (!(error instanceof ConcordError && error.code === 'CLOSED')) {
        this.#failed++;
        this.#tell({ error, task });
      }
      this.#leave(task);
    };
    task.finish(() => this.#finished(task), failed);
  }

  /** The cluster has answered for a message whose handler has returned. */
  #finished(task: TaskInHand<Job>): void {
    if (task.ended === 'done') this.#done++;
    else this.#failed++;
    // The handler has gone on after its signal was aborted. Somebody else may do the same work again.
    if (task.ended === 'lost') this.#tell({ error: task.signal.reason ?? new ConcordError('STALE_RECEIPT'), task });
    this.#leave(task);
  }

  #leave(task: TaskInHand<Job>): void {
    // If the job was removed, its message group waits until the cluster learns that the handler has ended.
    if (task.ended === 'lost' && !task.isDecided) task.nack({ release: true }).catch(() => undefined);
    task.letGo();
    this.#tasks.delete(task);
    if (this.#onProgress !== undefined) this.#call('onProgress', this.#onProgress, this.#progress);
    this.#lookSoon();
  }

  /** Gives back a message that has failed, unless the handler has decided already what becomes of it. */
  async #fail(task: TaskInHand<Job>, error: unknown): Promise<void> {
    // The worker was told to end, and the message was given back: that is no failure.
    if (this.#stop.signal.aborted && task.isAborted && task.isDecided && task.ended !== 'lost') return;
    this.#failed++;
    if (task.ended === undefined && !task.isDecided) await task.nack({ error }).catch(() => undefined);
    const { outcome } = task;
    this.#tell(outcome === undefined ? { error, task } : { error, task, outcome });
  }

  /** The handlers have no more time: gives back their messages. Messages that are done are being acknowledged, and stay. */
  #giveBack(): void {
    const running = [...this.#running];
    for (const task of this.#tasks) task.abort(noMoreTime());
    void Promise.all(running.map((task) => this.#release(task))).then(() => this.#end());
  }

  async #release(task: TaskInHand<Job>): Promise<void> {
    task.abort(noMoreTime());
    await task.nack({ release: true }).catch(() => undefined);
  }

  #end(): void {
    this.#removals.stop();
    this.#source.connection.alarms.clear(this.#late);
    this.#source.connection.alarms.clear(this.#again);
    this.#ignore();
    this.#ended?.();
  }

  /** Stops listening to signals. */
  #ignore(): void {
    for (const forget of this.#forget.splice(0)) forget();
  }

  #tell(failure: WorkFailure<Job>): void {
    this.#call('onFailure', this.#onFailure, failure);
  }

  /** Listeners run the program's own code, so call them later. */
  #call<T>(name: string, listener: (news: T) => void, news: T): void {
    queueMicrotask(() => callListener(`queue ${this.#source.place.name}: ${name}`, listener, news));
  }
}

function noMoreTime(): ConcordError {
  return new ConcordError('CANCELLED', 'the worker shut down before the job finished (see `drain_ms`)', {
    definite: true,
  });
}

/** For programs without `onFailure`: otherwise nobody would see a job that always fails. */
function warn(queue: string, { error, task, outcome, completed }: WorkFailure): void {
  const what = task === undefined ? 'fetching messages failed' : `message ${task.id} failed`;
  if (completed)
    emitErrorWarning(`queue ${queue}: message ${task?.id} completed, but its result was not stored`, error);
  else emitErrorWarning(`queue ${queue}: ${what} ${nextOf(task, outcome)}`, error);
}

function nextOf(task: WorkFailure['task'], outcome: WorkFailure['outcome']): string {
  if (outcome?.state === 'dead') return 'and is now in the dead-letter queue (see dead() and redrive())';
  if (outcome !== undefined) return `and will be retried in ${Math.ceil(outcome.again_ms / 1000)} s`;
  if (task instanceof TaskInHand && task.isRemoved) return 'and will not be retried, because it was removed';
  return task instanceof TaskInHand && task.ended === 'done' ? 'after it had been acknowledged' : 'and will be retried';
}
