/** Follows a watched key or prefix in one shard, across reconnects, failovers and the loss of the session. */
import { ConcordError, type ErrorCode } from '../../errors.js';
import { CallbackTimer } from '../../platform/timer-heap.js';
import type { ResultOf } from '../../schema/operations.js';
import type { RequestDestination } from '../../schema/routing.js';
import type { WatchCursor } from '../../schema/services/watches.js';
import { Backoff } from '../links/backoff.js';
import type { ClusterConnection } from '../session/connection.js';
import { fullResponse } from '../session/results.js';
import type { Subscription } from '../session/subscriptions.js';

const BACKOFF_MS = { first: 50, last: 5000 };
const PERMANENT_ERROR_CODES: ReadonlySet<ErrorCode> = new Set([
  'INVALID',
  'NOT_ALLOWED',
  'FORBIDDEN',
  'LOGIN_FAILED',
  'WRONG_CLUSTER',
  'CLOSED',
]);

export interface WatchTarget {
  /** Unique in the client. */
  readonly id: number;
  readonly name: string;
  readonly isPrefix: boolean;
}

/** A change of a key. Its value is still encoded, and is null if the key is gone. */
export interface RawKeyEvent {
  readonly key: string;
  readonly version: number;
  readonly value: Buffer | null;
  readonly hasExpired: boolean;
}

/** The methods can run while a frame is being read, so they must not run application code. */
export interface ShardWatchOwner {
  /** True once all shards have listed their keys. Until then, every error ends the watch. */
  readonly isReady: boolean;
  readonly timeout_ms: number;
  onEvent(event: RawKeyEvent): void;
  /** Called after the events of each response. */
  onPageEnd(): void;
  onError(error: ConcordError): void;
}

export class ShardWatch {
  readonly #connection: ClusterConnection;
  readonly #destination: RequestDestination;
  readonly #target: WatchTarget;
  readonly #owner: ShardWatchOwner;
  /** The version of each key whose last event had a value. */
  readonly #versionByKey = new Map<string, number>();
  /** During a listing: the keys of `#versionByKey` that the shard has not mentioned since the listing began. */
  #unlistedKeys: Set<string> | undefined;
  #cursor: WatchCursor | null = null;
  #subscription: Subscription | undefined;
  #state: 'registering' | 'registered' | 'closed' = 'registering';
  #isPaused = false;
  #retry: { readonly backoff: Backoff; readonly timer: CallbackTimer } | undefined;

  constructor(connection: ClusterConnection, group: string, target: WatchTarget, owner: ShardWatchOwner) {
    this.#connection = connection;
    this.#destination = { group, name: '' };
    this.#target = target;
    this.#owner = owner;
    this.#register();
  }

  get hasListed(): boolean {
    return this.#cursor !== null && this.#unlistedKeys === undefined;
  }

  /** Why the shard has not completed its listing, for a caller that stops waiting. Undefined while it registers. */
  get delayError(): ConcordError | undefined {
    return this.#subscription?.delayError;
  }

  /** Stops receiving. The shard retains the recent changes, and otherwise lists the keys again. */
  pause(): void {
    this.#isPaused = true;
    this.#subscription?.close();
    this.#subscription = undefined;
  }

  resume(): void {
    this.#isPaused = false;
    if (this.#state === 'registered' && this.#subscription === undefined) this.#subscribe();
  }

  /** `unregisters` is false if the client is closing, because the end of its session ends the watch. */
  close(unregisters: boolean): void {
    this.pause();
    this.#state = 'closed';
    const connection = this.#connection;
    if (this.#retry !== undefined) connection.timers.clear(this.#retry.timer);
    // Without a session, the shard has no watch of this client, unless the registration is still waiting for one.
    if (!unregisters || connection.session.info.state === 'ended') return;
    connection
      .runAt(this.#destination, 'watch.close', [this.#target.id], undefined, fullResponse, { mustRun: true })
      .catch(() => {});
  }

  #register(): void {
    const { id, name, isPrefix } = this.#target;
    const { timeout_ms } = this.#owner;
    this.#connection.runAt(this.#destination, 'watch.open', [id, name, isPrefix], { timeout_ms }, fullResponse).then(
      () => {
        if (this.#state === 'closed') return;
        this.#state = 'registered';
        if (!this.#isPaused) this.#subscribe();
      },
      (error: ConcordError) => this.#onInterrupted(error),
    );
  }

  #subscribe(): void {
    const { name, isPrefix } = this.#target;
    this.#subscription = this.#connection.subscriptions.open(
      this.#destination,
      'watch.changes',
      [name, isPrefix, this.#cursor],
      {
        onPage: (page) => page !== null && this.#onPage(page),
        // A final result means that the shard has dropped the registration, because the session has ended.
        onEnd: (outcome) => this.#onInterrupted(outcome instanceof ConcordError ? outcome : undefined),
      },
    );
  }

  #onInterrupted(error: ConcordError | undefined): void {
    if (this.#state === 'closed') return;
    this.#subscription = undefined;
    this.#state = 'registering';
    const isFatal = error !== undefined && error.code !== 'SESSION_EXPIRED' && !this.#owner.isReady;
    if (error !== undefined && (isFatal || PERMANENT_ERROR_CODES.has(error.code))) {
      this.#owner.onError(error);
      return;
    }
    this.#retry ??= {
      backoff: new Backoff(this.#connection.random, BACKOFF_MS.first, BACKOFF_MS.last),
      timer: new CallbackTimer(() => this.#register()),
    };
    this.#connection.timers.set(this.#retry.timer, this.#retry.backoff.nextDelayMs());
  }

  #onPage([cursor, startsListing, rows]: NonNullable<ResultOf<'watch.changes'>>): void {
    this.#cursor = cursor;
    this.#retry?.backoff.reset();
    if (startsListing) this.#unlistedKeys = new Set(this.#versionByKey.keys());
    for (const [key, version, value, hasExpired] of rows) {
      this.#unlistedKeys?.delete(key);
      this.#emitIfNew({ key, version, value, hasExpired });
    }
    const [, , lastListed] = cursor;
    if (lastListed === null && this.#unlistedKeys !== undefined) {
      for (const key of this.#unlistedKeys) this.#emitIfNew({ key, version: 0, value: null, hasExpired: false });
      this.#unlistedKeys = undefined;
    }
    this.#owner.onPageEnd();
  }

  #emitIfNew(event: RawKeyEvent): void {
    const { key, version, value } = event;
    if (value === null ? !this.#versionByKey.delete(key) : this.#versionByKey.get(key) === version) return;
    if (value !== null) this.#versionByKey.set(key, version);
    this.#owner.onEvent(event);
  }
}
