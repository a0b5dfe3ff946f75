/** Follows a watched key or prefix in one shard, across reconnects, failovers and the loss of the session. */
import { ConcordError } from '../../errors.js';
import type { ResultOf } from '../../schema/operations.js';
import type { RequestDestination } from '../../schema/routing.js';
import { WATCH_CURSOR, type WatchCursor, type WatchedKeyRow } from '../../schema/services/watches.js';
import type { ClusterConnection } from '../session/connection.js';
import { isPermanent, type LongRunningCall } from '../session/long-running-calls.js';
import { Retrier } from '../session/retrier.js';
import type { Subscription } from '../session/subscriptions.js';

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
  /** An owner that refuses a response must pause the shard, which receives the rows again after `resume`. */
  admitPage(rows: readonly WatchedKeyRow[]): boolean;
  onEvent(event: RawKeyEvent): void;
  /** Called after the events of each response. `hasListedMore` is true if the response has advanced a listing. */
  onPageEnd(hasListedMore: boolean): void;
  onError(error: ConcordError): void;
}

/** The memory of an entry in a map or a buffer, without its key and value. */
export const ENTRY_BYTES = 100;

export class ShardWatch {
  /** The estimated memory of `#versionByKey`. */
  keyBytes = 0;
  readonly #connection: ClusterConnection;
  readonly #destination: RequestDestination;
  readonly #target: WatchTarget;
  readonly #owner: ShardWatchOwner;
  readonly #call: LongRunningCall;
  readonly #retrier: Retrier;
  /** The version of each key whose last event had a value. */
  readonly #versionByKey = new Map<string, number>();
  /** During a listing: the keys of `#versionByKey` that the shard has not mentioned since the listing began. */
  #unlistedKeys: Set<string> | undefined;
  #cursor: WatchCursor | null = null;
  #subscription: Subscription | undefined;
  #state: 'registering' | 'registered' | 'closed' = 'registering';
  #isPaused = false;
  #isOpenInFlight = false;

  constructor(
    connection: ClusterConnection,
    group: string,
    target: WatchTarget,
    owner: ShardWatchOwner,
    call: LongRunningCall,
  ) {
    this.#connection = connection;
    this.#destination = { group, name: '' };
    this.#target = target;
    this.#owner = owner;
    this.#call = call;
    this.#retrier = new Retrier(connection, call);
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

  close(): void {
    this.pause();
    this.#state = 'closed';
    this.#retrier.cancel();
    // An unanswered `watch.open` can move to the next session, and a `watch.close` behind it would not follow.
    if (!this.#isOpenInFlight) this.#unregister();
  }

  #unregister(): void {
    const connection = this.#connection;
    // The end of the session ends the watch. A closing client rejects the command if it ends its session now.
    if (connection.session.info.state === 'ended') return;
    const policy = { mustRun: true, runsWhileClosing: connection.sessionKeeper.isKept };
    connection.request(this.#destination, 'watch.close', [this.#target.id], undefined, policy).catch(() => {});
  }

  #register(): void {
    const { id, name, isPrefix } = this.#target;
    const { timeout_ms } = this.#owner;
    this.#isOpenInFlight = true;
    this.#connection.request(this.#destination, 'watch.open', [id, name, isPrefix], { timeout_ms }).then(
      () => this.#onOpenEnded(undefined),
      (error: ConcordError) => this.#onOpenEnded(error),
    );
  }

  #onOpenEnded(error: ConcordError | undefined): void {
    this.#isOpenInFlight = false;
    if (this.#state === 'closed') this.#unregister();
    else if (error !== undefined) this.#onInterrupted(error);
    else {
      this.#state = 'registered';
      if (!this.#isPaused) this.#subscribe();
    }
  }

  #subscribe(): void {
    const { name, isPrefix } = this.#target;
    this.#subscription = this.#connection.subscriptions.open(
      this.#destination,
      'watch.changes',
      [name, isPrefix, this.#cursor],
      {
        call: this.#call,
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
    if (error !== undefined && (isFatal || isPermanent(error))) this.#owner.onError(error);
    else this.#retrier.schedule(error, () => this.#register());
  }

  #onPage([cursor, startsListing, rows]: NonNullable<ResultOf<'watch.changes'>>): void {
    if (!this.#owner.admitPage(rows)) return;
    const { lastListed } = WATCH_CURSOR.toFields(cursor);
    const hasListedMore = lastListed !== (this.#cursor ? WATCH_CURSOR.toFields(this.#cursor).lastListed : undefined);
    this.#cursor = cursor;
    this.#retrier.onSuccess();
    if (startsListing) this.#unlistedKeys = new Set(this.#versionByKey.keys());
    for (const [key, version, value, hasExpired] of rows) {
      this.#unlistedKeys?.delete(key);
      this.#emitIfNew({ key, version, value, hasExpired });
    }
    if (lastListed === null && this.#unlistedKeys !== undefined) {
      for (const key of this.#unlistedKeys) this.#emitIfNew({ key, version: 0, value: null, hasExpired: false });
      this.#unlistedKeys = undefined;
    }
    this.#owner.onPageEnd(hasListedMore);
  }

  #emitIfNew(event: RawKeyEvent): void {
    const { key, version, value } = event;
    const { size } = this.#versionByKey;
    if (value === null ? !this.#versionByKey.delete(key) : this.#versionByKey.get(key) === version) return;
    if (value !== null) this.#versionByKey.set(key, version);
    this.keyBytes += (this.#versionByKey.size - size) * (key.length + ENTRY_BYTES);
    this.#owner.onEvent(event);
  }
}
