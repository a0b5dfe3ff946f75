/**
 * One call of `cluster.transaction()` with a function: its deadline, its cancellation, and its turn among the client's
 * calls that conflict on one key. Without turns, n such calls would take about n * n attempts.
 */
import { ConcordError } from '../../errors.js';
import { CallbackTimer } from '../../platform/timer-heap.js';
import { getOrInsert } from '../../util/maps.js';
import { cancelledError, onAbort } from '../session/abort.js';
import type { ClusterConnection } from '../session/connection.js';
import { Latch } from '../session/latch.js';
import type { CallOptions } from '../session/types.js';
import { isInTransaction, leaveTransaction } from './nesting.js';

/** The calls that have asked for a turn on one contended key. */
interface TurnQueue {
  /** Resolves when all of the calls have ended. */
  ended: Promise<unknown>;
  /** Resolves at the next conflict of the call that has the turn. */
  nextConflict: Latch;
}

export type Turns = Map<string, TurnQueue>;

export class TransactionCall {
  readonly deadline_ms: number;
  /** When the current attempt started, or stopped waiting for its turn. */
  attemptStart_ms = 0;
  readonly #connection: ClusterConnection;
  readonly #options: CallOptions | undefined;
  readonly #timeout_ms: number;
  readonly #turns: Turns;
  readonly #deadlineTimer = new CallbackTimer(() => this.interrupt(this.#timeoutError()));
  readonly #removeAbortListener: () => void;
  readonly #interrupted = new Latch();
  readonly #ended = new Latch();
  /** A call takes a turn for only one key, so calls cannot wait for each other in a cycle. */
  #turn: Promise<unknown> | undefined;
  #turnQueue: TurnQueue | undefined;
  /** Ends the first attempt's wait for the turn early. Undefined after a conflict. */
  #nextConflict: Promise<unknown> | undefined;
  /** True once the call retries in its own turn. */
  #hasTurn = false;

  /** @throws ConcordError INVALID, CLOSED or CANCELLED */
  constructor(connection: ClusterConnection, options: CallOptions | undefined, turns: Turns) {
    const { timeout_ms, signal } = connection.checkCall(options);
    const abortError = () => cancelledError('the transaction was aborted, and did not commit');
    if (signal?.aborted) throw abortError();
    this.#connection = connection;
    this.#options = options;
    this.#timeout_ms = timeout_ms;
    this.#turns = turns;
    // A nested call takes no turn: the enclosing call, which waits for it, may have the turn or may be ahead of it.
    if (isInTransaction()) this.#turn = Promise.resolve();
    this.deadline_ms = connection.timers.now() + timeout_ms;
    connection.timers.set(this.#deadlineTimer, timeout_ms);
    this.#removeAbortListener = onAbort(signal, () => this.interrupt(abortError()));
  }

  /** Returns the options for the next request. @throws ConcordError TIMEOUT if no time remains */
  remainingOptions(): CallOptions {
    const remaining_ms = Math.ceil(this.deadline_ms - this.#connection.timers.now());
    if (remaining_ms <= 0) throw this.#timeoutError();
    return { ...this.#options, timeout_ms: Math.min(remaining_ms, this.#timeout_ms) };
  }

  /** Fails the current and all later waits. A commit in flight reports its own outcome. */
  interrupt(error: ConcordError): void {
    this.#interrupted.reject(error);
  }

  /** Returns the result of `work`, unless the call is interrupted first. */
  waitFor<T>(work: T | Promise<T>): Promise<T> {
    return Promise.race([this.#interrupted.promise as Promise<never>, work]);
  }

  isContended(key: string): boolean {
    return this.#turns.has(key);
  }

  /**
   * Other writers can keep the call that has the turn from committing for a long time. Its next conflict therefore lets
   * the waiting calls make their first attempt, which is all that a read-only transaction needs.
   */
  async waitForTurn(key: string): Promise<void> {
    this.#turn ??= this.#joinTurns(key);
    await this.waitFor(this.#nextConflict === undefined ? this.#turn : Promise.race([this.#turn, this.#nextConflict]));
    this.attemptStart_ms = this.#connection.timers.now();
  }

  /** Called after a conflict on `key`. Resolves when the call can make its next attempt. */
  async waitToRetry(key: string): Promise<void> {
    if (this.#hasTurn && this.#turnQueue !== undefined) {
      this.#turnQueue.nextConflict.resolve();
      this.#turnQueue.nextConflict = new Latch();
    }
    this.#turn ??= this.#joinTurns(key);
    this.#nextConflict = undefined;
    await this.waitForTurn(key);
    this.#hasTurn = true;
  }

  async sleep(ms: number): Promise<void> {
    const { timers } = this.#connection;
    const elapsed = new Latch();
    const timer = new CallbackTimer(() => elapsed.resolve());
    timers.set(timer, ms);
    await this.waitFor(elapsed.promise).finally(() => timers.clear(timer));
  }

  end(): void {
    this.#connection.timers.clear(this.#deadlineTimer);
    this.#removeAbortListener();
    this.#ended.resolve();
    leaveTransaction(this);
  }

  #joinTurns(key: string): Promise<unknown> {
    const queue = getOrInsert(this.#turns, key, () => ({ ended: Promise.resolve(), nextConflict: new Latch() }));
    const earlier = queue.ended;
    const all: Promise<unknown> = earlier
      .then(() => this.#ended.promise)
      .then(() => queue.ended === all && this.#turns.delete(key));
    queue.ended = all;
    this.#turnQueue = queue;
    this.#nextConflict = queue.nextConflict.promise;
    return earlier;
  }

  #timeoutError(): ConcordError {
    const message = `the transaction did not commit within ${this.#timeout_ms} ms, which includes the time of its function: retry it, or raise \`timeout_ms\``;
    return new ConcordError('TIMEOUT', message, { definite: true });
  }
}
