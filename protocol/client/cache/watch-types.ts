/** The public types of watches and key registrations. */
import type { CallOptions, LongRunningOptions } from '../session/types.js';

/** Options of `cache.watch()` and `cache.watchPrefix()`. */
export interface WatchOptions extends LongRunningOptions {
  /** Ends the watch when it is aborted. Default: none. */
  readonly signal?: AbortSignal;
  /**
   * While the watch loads the current values, it fails if that makes no progress for this many milliseconds. After
   * that, it waits for the cluster without a limit. Default: the client's `timeout_ms`.
   */
  readonly timeout_ms?: number;
}

/** A watched key's value. */
export interface KeySetEvent<T = unknown> {
  /** `set`: the key exists and has this value. */
  readonly kind: 'set';
  /** The key that has the value. */
  readonly key: string;
  /** The key's value. */
  readonly value: T;
  /** The key's version, for `ifVersion`. */
  readonly version: number;
  /** True for the values that the keys had when the watch became ready. They precede all other events. */
  readonly initial: boolean;
}

/** The end of a watched key, for which the watch has yielded a value before. */
export interface KeyRemovedEvent {
  /**
   * `expired`: the key's time to live has ended. `deleted`: the key was deleted, its session has ended, or it expired
   * while the watch was far behind.
   */
  readonly kind: 'deleted' | 'expired';
  /** The key that no longer exists. */
  readonly key: string;
  /** Always undefined, as `get()` returns for a key that does not exist. */
  readonly value: undefined;
}

/** An event of a watch. The events of one key are in order. */
export type KeyEvent<T = unknown> = KeySetEvent<T> | KeyRemovedEvent;

/**
 * A watch of a key or a prefix, for use with `for await`. It yields the current values, and then the changes. Rapid
 * changes of one key can be coalesced, but the last event of a key always has its latest state.
 *
 * When a watch has buffered 1,000 events or 1 MiB, it stops receiving until the buffer is empty. If it is more than
 * 10,000 changes behind in one shard (16 for a single key), or was interrupted for longer than its session, it lists
 * the keys again. It then yields only the differences, and reports a missing key as `deleted`, even if that key has
 * expired.
 */
export interface KeyWatch<T = unknown> extends AsyncIterableIterator<KeyEvent<T>>, AsyncDisposable {
  /**
   * Resolves when the watch has loaded the current values. It rejects with the error that the iteration throws, such as
   * FORBIDDEN, WAIT_LIMIT or a timeout, or with CANCELLED if the watch is closed first.
   */
  readonly ready: Promise<void>;
  /**
   * Waits for `ready`, and returns the initial values that the iteration has not yielded yet, in key order: `[]` if no
   * key exists. The iteration then continues with the first change. Rejects with CANCELLED if the watch is closed.
   */
  takeInitial(): Promise<KeySetEvent<T>[]>;
  /** Ends the watch and its iteration, as leaving a `for await` loop does. */
  close(): void;
}

/** Options of `cache.register()`. */
export interface RegisterOptions extends CallOptions, LongRunningOptions {
  /** The version that the key must have, or 0 if it must not exist. Default: none, which takes over an existing key. */
  readonly ifVersion?: number;
}

/**
 * An ephemeral key that this client keeps alive, returned by `cache.register()`. `await using` closes it.
 *
 * After `register()`, a registration never overwrites another call's write. After a loss of its session, the client
 * retries, at most 5 s apart, until the key is free. If another client deletes the key, or takes it over and then
 * closes, the registration reports CONFLICT to `onError`. If the user loses the write permission, the registration
 * reports FORBIDDEN, and sets the key when the permission is back. A revocation that ends before the client notices it
 * counts as a deletion.
 */
export interface KeyRegistration<T = unknown> extends AsyncDisposable {
  /** The registered key. */
  readonly key: string;
  /**
   * Aborted with WRONG_CLUSTER or LOGIN_FAILED if the cluster refuses the client permanently, which ends the
   * registration. `close()` does not abort it.
   */
  readonly signal: AbortSignal;
  /**
   * Replaces the key's value, including the value that the client writes after a loss of its session.
   * @throws ConcordError CONFLICT if the key exists and another call has written it since
   */
  update(value: T, options?: CallOptions): Promise<void>;
  /** Stops keeping the key alive, and deletes it unless another call has written it since. */
  close(options?: CallOptions): Promise<void>;
}
