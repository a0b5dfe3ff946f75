/** Long-polls the cluster for events on the session's locks that the client did not cause, such as revocations. */

import type { ConcordError } from '../../errors.js';
import { runDetached } from '../../platform/async-context.js';
import type { ResultOf } from '../../schema/operations.js';
import { COORDINATION_DESTINATION } from '../../schema/routing.js';
import { LOCK_EVENT_KINDS, PERMISSION_LOST_EVENT } from '../../schema/services/locks.js';
import type { ClusterConnection } from '../session/connection.js';
import { isPermanent, LongRunningCall } from '../session/long-running-calls.js';
import { Retrier } from '../session/retrier.js';
import type { CallResponse } from '../session/types.js';
import type { LockEvent } from './types.js';

/** A day, because each poll that ends without an event costs log entries. */
const POLL_WAIT_MS = 86_400_000;
/** The client never times out a lock event poll, because waiting is free and another poll would have to follow. */
const POLL_TIMEOUT_MS = 2 ** 31 - 1;
/** Short, because the client learns of a revoked lock only from a poll. */
const BACKOFF_MS = { first: 1000, last: 1000 };

const EVENT_KIND_BY_CODE: ReadonlyMap<number, keyof typeof LOCK_EVENT_KINDS> = new Map(
  Object.entries(LOCK_EVENT_KINDS).map(([kind, code]) => [code, kind as keyof typeof LOCK_EVENT_KINDS]),
);

export class LockEventPoller {
  readonly #connection: ClusterConnection;
  readonly #shouldPoll: () => boolean;
  readonly #onEvent: (event: LockEvent) => void;
  readonly #onPermissionRevoked: (owner: number, name: string, token: number) => void;
  readonly #retrier: Retrier;
  #isPolling = false;
  #lastEventSequence = 0;

  constructor(
    connection: ClusterConnection,
    shouldPoll: () => boolean,
    onEvent: (event: LockEvent) => void,
    onForbidden: (owner: number, name: string, token: number) => void,
  ) {
    this.#onPermissionRevoked = onForbidden;
    this.#connection = connection;
    this.#shouldPoll = shouldPoll;
    this.#onEvent = onEvent;
    // Holders learn of an outage or a refusal from their locks' signals, so the call needs neither report.
    const call = new LongRunningCall(connection.longRunningCalls, {
      subject: 'the delivery of lock events',
      groups: [],
    });
    this.#retrier = new Retrier(connection, call, BACKOFF_MS);
  }

  /** Starts a poll, unless one is in flight or no lock or permit is held or requested. */
  start(): void {
    if (this.#isPolling || !this.#shouldPoll()) return;
    this.#isPolling = true;
    this.#retrier.cancel();
    runDetached(() => this.#pollAndContinue());
  }

  #pollAndContinue(): void {
    this.#poll().then(
      () => {
        this.#isPolling = false;
        this.start();
      },
      (error: ConcordError) => {
        this.#isPolling = false;
        // A permanent error, such as CLOSED, also ends the holds, whose signals report it.
        if (this.#shouldPoll()) this.#retrier.schedule(isPermanent(error) ? undefined : error, () => this.start());
      },
    );
  }

  /** Called when the session ends, because the next session numbers its events from 1 again. */
  reset(): void {
    this.#lastEventSequence = 0;
    this.#retrier.cancel();
  }

  #poll(): Promise<void> {
    const argument: [number, number] = [this.#lastEventSequence, POLL_WAIT_MS];
    // Process the events synchronously, because later responses may carry new grants that the events do not apply to.
    const toResult = ({ value }: CallResponse<ResultOf<'lock.news'>>) => this.#dispatchEvents(value);
    return this.#connection.request(
      COORDINATION_DESTINATION,
      'lock.news',
      argument,
      { timeout_ms: POLL_TIMEOUT_MS },
      { toResult, mustRun: true },
    );
  }

  #dispatchEvents(rows: ResultOf<'lock.news'>): void {
    for (const [seq, code, owner, lock, token, ms] of rows) {
      if (seq <= this.#lastEventSequence) continue;
      this.#lastEventSequence = seq;
      if (code === PERMISSION_LOST_EVENT) this.#onPermissionRevoked(owner, lock, token);
      const kind = EVENT_KIND_BY_CODE.get(code);
      if (kind !== undefined) this.#onEvent({ kind, lock, token, owner, ms });
    }
  }
}
