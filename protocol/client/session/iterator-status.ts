/** The readiness and the end of an iterator over a subscription. It reports a failure that no caller receives. */
import { ConcordError } from '../../errors.js';
import { CallbackTimer } from '../../platform/timer-heap.js';
import type { ClusterConnection } from './connection.js';
import { isInHandler } from './guard-scope.js';
import { Latch } from './latch.js';
import type { LongRunningCall, LongRunningCallSpec, LongRunningCalls } from './long-running-calls.js';

/** How long a failure waits for the consumer, which may be in the body of its loop, before it is reported. */
const UNREAD_FAILURE_MS = 1000;

export const DONE = Object.freeze({ done: true, value: undefined });

export class IteratorStatus {
  readonly #connection: ClusterConnection;
  readonly #calls: LongRunningCalls;
  readonly #isOfHandler = isInHandler();
  readonly #ready = new Latch();
  #call: LongRunningCall | undefined;
  #isReady = false;
  #wasReadyRead = false;
  #hasEnded = false;
  /** The error to throw after the buffered items. */
  #failure: { readonly error: unknown } | undefined;

  constructor(connection: ClusterConnection) {
    this.#connection = connection;
    this.#calls = connection.longRunningCalls;
  }

  /** Registers the iterator as a long-running call until it ends. @throws ConcordError INVALID */
  open(spec: LongRunningCallSpec): LongRunningCall {
    this.#call = this.#calls.open(spec);
    return this.#call;
  }

  get ready(): Promise<void> {
    this.#wasReadyRead = true;
    return this.#ready.promise;
  }

  get isReady(): boolean {
    return this.#isReady;
  }

  get hasEnded(): boolean {
    return this.#hasEnded;
  }

  markReady(): void {
    this.#isReady = true;
    this.#ready.resolve();
  }

  /** Ends the iteration without an error. `readyError` rejects `ready`, unless the iterator has been ready. */
  close(readyError: unknown): void {
    this.#hasEnded = true;
    this.#failure = undefined;
    this.#call?.close();
    this.#ready.reject(readyError);
  }

  fail(error: unknown): void {
    // A handler whose loop ends early has not done its work.
    if (this.#isOfHandler) this.#connection.noteError(error);
    this.close(error);
    // Like a worker, the iteration ends normally when the application closes the client.
    if (this.#call !== undefined && error instanceof ConcordError && error.code === 'CLOSED') return;
    this.#failure = { error };
    this.#calls.timers.set(new CallbackTimer(() => this.#reportIfUnread()), UNREAD_FAILURE_MS);
  }

  /** Returns the end of the iteration. @throws the iterator's failure, once */
  finish(): typeof DONE {
    const failure = this.#failure;
    this.#failure = undefined;
    if (failure !== undefined) throw failure.error;
    return DONE;
  }

  #reportIfUnread(): void {
    if (this.#failure === undefined || (this.#wasReadyRead && !this.#isReady)) return;
    const { error } = this.#failure;
    if (this.#call === undefined) this.#calls.warn('an iterator that is not being read has failed to start', error);
    else this.#call.report(error as ConcordError, 'has ended');
  }
}
