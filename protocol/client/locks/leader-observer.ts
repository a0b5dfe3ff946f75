/** Implements `election.observe()`. It keeps only the latest leader, so a slow consumer needs no buffer. */
import { ConcordError } from '../../errors.js';
import { CallbackTimer } from '../../platform/timer-heap.js';
import type { ResultOf } from '../../schema/operations.js';
import { COORDINATION_DESTINATION } from '../../schema/routing.js';
import { cancelledError, onAbort } from '../session/abort.js';
import { checkName } from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';
import { Latch } from '../session/latch.js';
import type { Subscription } from '../session/subscriptions.js';
import type { ElectionLeader, LeaderIterator, ObserveLeaderOptions } from './election-types.js';
import { decodeLeader } from './election-value.js';
import { ELECTION_OPTIONS } from './options.js';

type LeaderRow = ResultOf<'election.leader'>;

const DONE = Object.freeze({ done: true, value: undefined });

export class LeaderObserver<Value> implements LeaderIterator<Value> {
  readonly #connection: ClusterConnection;
  readonly #subscribed = new Latch();
  readonly #firstPageTimer = new CallbackTimer(() => this.#subscription?.end(this.#subscription.delayError), false);
  #subscription: Subscription | undefined;
  /** Undefined before the first page and after `close`. null if the election has no leader. */
  #latest: LeaderRow | undefined;
  /** The token of the last leader that was yielded, or 0 for no leader. */
  #yieldedToken: number | undefined;
  #changed = new Latch();
  #hasEnded = false;
  /** The error to throw after the latest leader. */
  #failure: { readonly error: unknown } | undefined;
  #removeAbortListener = () => {};

  /** Subscribes immediately. Invalid arguments fail `ready` and the iteration, as any other error does. */
  constructor(connection: ClusterConnection, name: string, options: ObserveLeaderOptions | undefined) {
    this.#connection = connection;
    try {
      const { signal } = ELECTION_OPTIONS.observe.check(options) ?? {};
      const resolved = connection.checkCall(signal === undefined ? {} : { signal });
      checkName('the election name', name);
      this.#removeAbortListener = onAbort(resolved.signal, () => this.close());
      if (resolved.signal?.aborted) this.close();
      else this.#subscribe(name);
    } catch (error) {
      this.#failure = { error };
      this.#end(error);
    }
  }

  get ready(): Promise<void> {
    return this.#subscribed.promise;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async next(): Promise<IteratorResult<ElectionLeader<Value> | undefined, undefined>> {
    for (;;) {
      const latest = this.#latest;
      const token = latest?.[0] ?? 0;
      if (latest !== undefined && token !== this.#yieldedToken) {
        this.#yieldedToken = token;
        return { done: false, value: decodeLeader<Value>(latest) };
      }
      if (this.#hasEnded) break;
      await this.#changed.promise;
    }
    const failure = this.#failure;
    this.#failure = undefined;
    if (failure !== undefined) throw failure.error;
    return DONE;
  }

  close(): void {
    this.#latest = undefined;
    this.#failure = undefined;
    this.#end(cancelledError('the leader iterator was closed before its subscription became active'));
  }

  async return(): Promise<IteratorReturnResult<undefined>> {
    this.close();
    return DONE;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.close();
  }

  #subscribe(name: string): void {
    const { subscriptions, timers, settings } = this.#connection;
    timers.set(this.#firstPageTimer, settings.timeout_ms);
    this.#subscription = subscriptions.open(COORDINATION_DESTINATION, 'election.leader', [name, null], {
      onPage: (leader) => {
        timers.clear(this.#firstPageTimer);
        this.#latest = leader;
        this.#subscribed.resolve();
        this.#wake();
      },
      onEnd: (error) => {
        // Like a worker, the iteration ends normally when the application closes the client.
        if (!(error instanceof ConcordError && error.code === 'CLOSED')) this.#failure = { error };
        this.#end(error);
      },
    });
  }

  /** `readyError` rejects `ready`, unless the subscription has been active. */
  #end(readyError: unknown): void {
    this.#hasEnded = true;
    this.#subscribed.reject(readyError);
    this.#subscription?.close();
    this.#connection.timers.clear(this.#firstPageTimer);
    this.#removeAbortListener();
    this.#wake();
  }

  #wake(): void {
    this.#changed.resolve();
    this.#changed = new Latch();
  }
}
