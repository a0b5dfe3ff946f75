/** The public types of locks. */
import type { LockMode, LockModeWord } from '../../schema/services/locks.js';
import type { CallOptions, LongRunningOptions } from '../session/types.js';

/** Options for acquiring a lock. */
export interface AcquireOptions extends CallOptions, LongRunningOptions {
  /**
   * The lock mode: `shared` (`s`), `update` (`u`) or `exclusive` (`x`). In a list of locks, it applies to those that
   * have no mode of their own. Default: `exclusive`.
   */
  readonly mode?: LockMode | LockModeWord;
  /**
   * How long to wait for other holders, in milliseconds, in addition to `timeout_ms`. The call then fails with
   * LOCK_TIMEOUT. With 0, it fails immediately with WOULD_BLOCK. Default: 30,000.
   */
  readonly wait_ms?: number;
  /**
   * The maximum hold time, in milliseconds. The cluster then releases the lock, even if the session is alive. It must
   * be above 0. Default: Infinity.
   */
  readonly hold_ms?: number;
  /**
   * The minimum hold time, in milliseconds. The lock stays unavailable for this long after its grant, even if it is
   * released or its session ends earlier. It follows the wall clock, so it also elapses while the cluster is down.
   * Default: 0.
   */
  readonly min_hold_ms?: number;
  /**
   * If the session ends while it holds the lock, or the lock is revoked, no other owner can acquire the lock for this
   * many milliseconds. Default: 0.
   */
  readonly delay_ms?: number;
  /** A note of up to 255 characters, which `concord lock` shows with the holder. Default: none. */
  readonly note?: string;
}

/** Locks to acquire atomically. Each item is a name or a `[name, mode]` pair. */
export type LockList = readonly (string | readonly [string, LockMode | LockModeWord])[];

/** A lock or a set of semaphore permits that was acquired. `await using` releases it. */
export interface Hold extends AsyncDisposable {
  /** The name of the lock or semaphore. */
  readonly name: string;
  /**
   * `held`: still valid. `released`: released by this client. `lost`: the cluster has ended the hold, or the session
   * may have expired, so another owner may hold it now.
   */
  readonly state: 'held' | 'released' | 'lost';
  /**
   * Aborted with a LOCK_LOST error when `state` becomes `lost`. Reading `signal.aborted` checks the clock, so it
   * reports an expired session, `hold_ms` or grace period of a revocation even right after the process was paused or
   * the event loop was blocked.
   */
  readonly signal: AbortSignal;
  /**
   * Releases the lock or permits. If the call fails with TIMEOUT or CANCELLED, the library keeps retrying the release
   * in the background. A second call returns the result of the first.
   * @throws ConcordError LOCK_LOST if the hold was already lost, or FORBIDDEN if it was lost because the user's
   * permission was revoked. After any other definite error, it is still held.
   */
  release(options?: CallOptions): Promise<void>;
}

/**
 * An acquired lock. Each acquisition returns a separate handle, which must be released.
 *
 * Once the lock is lost, calls on the handle fail with LOCK_LOST. If the client has reported the loss but the session
 * turns out to have survived, the client releases the lock when the function of `withLock()` or `election.run()` has
 * ended. It releases any other handle after its lock delay, or at its `release()`.
 */
export interface Lock extends Hold {
  /**
   * The mode in which the owner holds the lock: `s` (shared), `u` (update) or `x` (exclusive). It is the same for all
   * of the owner's handles of this lock.
   */
  readonly mode: LockMode;
  /**
   * The fencing token. It is higher than the token of every earlier holder that conflicts with this one. It changes
   * when `convert()` changes the mode to or from `x`. Holders that share a lock have the same token.
   */
  readonly token: number;
  /** The lock name and fencing token as `name:token`, for the `fence` option of other calls. */
  readonly fence: string;
  /**
   * The owner of the lock. Pass it as the `context` option of a nested call, so that the call can reenter the lock and
   * the cluster detects a deadlock.
   */
  readonly context: LockContext;
  /**
   * Changes the mode of the lock without releasing it. A conversion to a stronger mode may have to wait for other
   * holders.
   * @throws ConcordError WOULD_BLOCK, LOCK_TIMEOUT, DEADLOCK or LOCK_LOST
   */
  convert(
    mode: LockMode | LockModeWord,
    options?: CallOptions &
      LongRunningOptions & {
        /** How long to wait for other holders, in milliseconds, in addition to `timeout_ms`. Default: 30,000. */
        readonly wait_ms?: number;
      },
  ): Promise<void>;
}

/**
 * A lock owner, from `cluster.lockContext()` or `lock.context`. It can acquire its locks again (reentrancy) and convert
 * them. It conflicts with all other owners, including those in the same process. A nested call in a stronger mode
 * converts the lock until its last release, and changes `lock.fence`.
 */
export interface LockContext {
  /** The owner's id, which is unique within this client. */
  readonly owner: number;
  /**
   * Acquires up to 64 locks atomically: all of them or none. Each item of `locks` is a name or a `[name, mode]` pair.
   * In a deadlock, the request of the youngest owner, the last to have begun acquiring locks, fails with DEADLOCK. An
   * owner that retries after that keeps its age, so that it does not starve.
   * @throws ConcordError WOULD_BLOCK, LOCK_TIMEOUT, DEADLOCK or LOCK_LOST
   */
  acquire(locks: string | LockList, options?: AcquireOptions): Promise<Lock[]>;
  /** The locks that the owner holds, in the order in which it acquired them. */
  readonly held: readonly Lock[];
}

/** A handle for acquiring one lock, returned by `cluster.lock()`. */
export interface NamedLock {
  /**
   * Acquires the lock, waiting up to `wait_ms` for other holders. Without `context`, each call is a separate owner, so
   * two calls in one process exclude each other. Waiting requests are granted in order, with conversions first. A
   * request that is cancelled or times out never leaves the lock held.
   * @throws ConcordError WOULD_BLOCK, LOCK_TIMEOUT, DEADLOCK or LOCK_LOST
   */
  acquire(
    options?: AcquireOptions & {
      /** The owner that acquires the lock: `lock.context` or `cluster.lockContext()`. Default: a new owner. */
      readonly context?: LockContext;
    },
  ): Promise<Lock>;
  /**
   * Like `acquire()`, but resolves with undefined if the lock is busy, and `wait_ms` is 0 by default. Other errors,
   * such as an unreachable cluster, still reject.
   */
  tryAcquire(
    options?: AcquireOptions & {
      /** The owner that acquires the lock: `lock.context` or `cluster.lockContext()`. Default: a new owner. */
      readonly context?: LockContext;
    },
  ): Promise<Lock | undefined>;
  /**
   * Returns the current holders of the lock. It needs read permission and no session, and writes nothing to the Raft
   * log. A lock in its lock delay, or in the rest of its minimum hold, has no holder. A list of more than 250 holders
   * can take several reads, and is then not a snapshot.
   */
  holders(options?: CallOptions): Promise<LockHolder[]>;
}

/** An owner that holds a lock, as returned by `holders()`. */
export interface LockHolder {
  /** The `clientId` of the holder's client. `lease` for an HTTP lease. */
  readonly clientId: string;
  /** The host name that the holder reports. Null for a lease, and if the holder reports none. */
  readonly host: string | null;
  /** The process id that the holder reports. Null for a lease, and if the holder reports none. */
  readonly pid: number | null;
  /** The id of the holder's session, or 0 for a lease. */
  readonly session: number;
  /** The id of the owner within its client, as in `LockContext.owner`. */
  readonly owner: number;
  /** The mode in which the owner holds the lock: `s` (shared), `u` (update) or `x` (exclusive). */
  readonly mode: LockMode;
  /** The lock's current fencing token. */
  readonly token: number;
  /** The age of the hold: the time since its grant, in milliseconds. */
  readonly held_ms: number;
  /** The `note` with which the lock was acquired, or `''`. */
  readonly note: string;
}

/**
 * An event that affects a held lock and that its holder did not cause. Passed to the listener of
 * `cluster.onLockNews()`.
 */
export interface LockEvent {
  /**
   * `asked`: a revocation was requested, and takes effect in `ms` milliseconds. `revoked`: the lock was revoked.
   * `held_too_long`: the lock's `hold_ms` expired. `lost`: the session has ended, or may have.
   */
  readonly kind: 'held_too_long' | 'revoked' | 'asked' | 'lost';
  /** The name of the lock. */
  readonly lock: string;
  /** The fencing token of the affected hold. */
  readonly token: number;
  /** The id of the affected owner, as in `LockContext.owner`. */
  readonly owner: number;
  /**
   * For `asked`, the time until the lock is revoked. For `revoked` and `held_too_long`, how long the lock was held. For
   * `lost`, 0. In milliseconds.
   */
  readonly ms: number;
}
