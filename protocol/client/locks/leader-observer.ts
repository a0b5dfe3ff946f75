/** Implements `election.observe()`. It keeps only the latest leader, so a slow consumer needs no buffer. */

import { CallbackTimer } from '../../platform/timer-heap.js';
import type { ResultOf } from '../../schema/operations.js';
import { COORDINATION_DESTINATION, COORDINATION_GROUP } from '../../schema/routing.js';
import { cancelledError, onAbort } from '../session/abort.js';
import { checkName } from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';
import { DONE, IteratorStatus } from '../session/iterator-status.js';
import { Latch } from '../session/latch.js';
import { asListener } from '../session/option-names.js';
import type { Subscription } from '../session/subscriptions.js';
import type { ElectionLeader, LeaderIterator, ObserveLeaderOptions } from './election-types.js';
import { decodeLeader } from './election-value.js';
import { ELECTION_OPTIONS } from './options.js';

type LeaderRow = ResultOf<'election.leader'>;

export class LeaderObserver<Value> implements LeaderIterator<Value> {
  readonly #connection: ClusterConnection;
  readonly #status: IteratorStatus;
  readonly #firstPageTimer = new CallbackTimer(() => this.#subscription?.end(this.#subscription.delayError), false);
  #subscription: Subscription | undefined;
  /** Undefined before the first page and after `close`. null if the election has no leader. */
  #latest: LeaderRow | undefined;
  /** The token of the last leader that was yielded, or 0 for no leader. */
  #yieldedToken: number | undefined;
  #changed = new Latch();
  #removeAbortListener = () => {};

  /** Subscribes immediately. Invalid arguments fail `ready` and the iteration, as any other error does. */
  constructor(connection: ClusterConnection, name: string, options: ObserveLeaderOptions | undefined) {
    this.#connection = connection;
    this.#status = new IteratorStatus(connection);
    try {
      const { signal, onError } = ELECTION_OPTIONS.observe.check(options) ?? {};
      const resolved = connection.checkCall(signal === undefined ? {} : { signal });
      checkName('the election name', name);
      this.#removeAbortListener = onAbort(resolved.signal, () => this.close());
      if (resolved.signal?.aborted) this.close();
      else this.#subscribe(name, onError);
    } catch (error) {
      this.#fail(error);
    }
  }

  get ready(): Promise<void> {
    return this.#status.ready;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async next(): Promise<IteratorResult<ElectionLeader<Value> | undefined, undefined>> {
    for (;;) {
      const latest = this.#latest;
      const [token = 0] = latest ?? [];
      if (latest !== undefined && token !== this.#yieldedToken) {
        this.#yieldedToken = token;
        return { done: false, value: decodeLeader<Value>(latest) };
      }
      if (this.#status.hasEnded) return this.#status.finish();
      await this.#changed.promise;
    }
  }

  readonly close = asListener((...unused: unknown[]): void => {
    ELECTION_OPTIONS.closeObserver.checkSurplusArgument(...unused);
    this.#latest = undefined;
    this.#status.close(cancelledError('the leader iterator was closed before its subscription became active'));
    this.#end();
  });

  async return(): Promise<IteratorReturnResult<undefined>> {
    this.close();
    return DONE;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.close();
  }

  #subscribe(name: string, onError: ObserveLeaderOptions['onError']): void {
    const { subscriptions, timers, settings } = this.#connection;
    const call = this.#status.open({
      subject: `the observer of election ${name}`,
      groups: [COORDINATION_GROUP],
      onError,
      onRefused: (error) => this.#fail(error),
    });
    timers.set(this.#firstPageTimer, settings.timeout_ms);
    this.#subscription = subscriptions.open(COORDINATION_DESTINATION, 'election.leader', [name, null], {
      call,
      onPage: (leader) => {
        timers.clear(this.#firstPageTimer);
        this.#latest = leader;
        this.#status.markReady();
        this.#wake();
      },
      onEnd: (error) => this.#fail(error),
    });
  }

  #fail(error: unknown): void {
    this.#status.fail(error);
    this.#end();
  }

  #end(): void {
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
