/** What a program sees of locks and semaphores. */
import type { LockMode } from '../../services/locks.js';
import type { CallOptions } from '../session/types.js';

/** How locks are acquired. Times in ms. */
export interface AcquireOptions extends CallOptions {
  /** The mode of locks for which none is named. Default x. */
  readonly mode?: LockMode;
  /** How long to wait for other holders, besides the time for the call. Then the call ends in LOCK_TIMEOUT; with 0 in WOULD_BLOCK, at once. Default 30,000. */
  readonly wait_ms?: number;
  /** After this time the cluster takes the lock away, even from a session that lives. Default 0: never. */
  readonly hold_ms?: number;
  /** If the session ends while the lock is held, nobody else gets the lock for this time. Default 0. */
  readonly delay_ms?: number;
  /** A note for people who look at the lock. */
  readonly note?: string;
}

/** Something that the session holds. `state` and `signal` tell when it is lost. */
export interface Held extends AsyncDisposable {
  readonly name: string;
  /** lost: the cluster has taken it away, or could not be reached for so long that somebody else may have it. */
  readonly state: 'held' | 'released' | 'lost';
  /** Aborted with a ConcordError LOCK_LOST when the state is `lost`. `signal.aborted` looks at the clock, so it is right even where no timer could run. */
  readonly signal: AbortSignal;
  /**
   * Gives it back. If this call is given up it ends in TIMEOUT or CANCELLED, and the library goes on until it is released. A second call returns the result
   * of the first. @throws ConcordError LOCK_LOST when it was lost before, or FORBIDDEN if it was lost
   * because the user's permission was revoked. After any other definite error it is still held.
   */
  release(options?: CallOptions): Promise<void>;
}

/** A lock that is held: one of these for each time it was acquired. */
export interface Lock extends Held {
  /** The mode in which the owner holds this lock: the same for all its handles. */
  readonly mode: LockMode;
  /** Greater than the token of every earlier holder that this one excludes. Changes with `convert` to and from x. */
  readonly token: number;
  /** "name:token", for the option `fence` of any call. */
  readonly fence: string;
  /** Changes the mode. A stronger one may have to wait for others, at most `wait_ms` (default 30,000). @throws ConcordError DEADLOCK, LOCK_LOST */
  convert(mode: LockMode, options?: CallOptions & { readonly wait_ms?: number }): Promise<void>;
}

/** An owner of locks. It may acquire again and convert what it holds, and excludes all other owners, those of this process too. */
export interface LockContext {
  /** Number of the owner, unique in this client. */
  readonly owner: number;
  /**
   * Acquires all locks or none. In a deadlock the youngest owner has to give way. An owner that tries again after a DEADLOCK keeps its age, so that it is not
   * always the youngest. @throws ConcordError WOULD_BLOCK, LOCK_TIMEOUT, DEADLOCK, LOCK_LOST
   */
  acquire(locks: string | readonly (string | readonly [string, LockMode])[], options?: AcquireOptions): Promise<Lock[]>;
  /** The locks that the owner holds, in the order in which it acquired them. */
  readonly held: readonly Lock[];
}

/** The lock of one name. */
export interface NamedLock {
  /** Acquires the lock for a new owner, or for that of `context`. As `LockContext.acquire`. */
  acquire(options?: AcquireOptions & { readonly context?: LockContext }): Promise<Lock>;
}

/** Permits of a semaphore that are held. */
export interface Permits extends Held {
  readonly permits: number;
}

/** The semaphore of one name. */
export interface Semaphore {
  /** Takes `permits` (default 1) together, in the order of requests. Waits at most `wait_ms` (default 30,000). */
  acquire(permits?: number, options?: CallOptions & { readonly wait_ms?: number }): Promise<Permits>;
}

/**
 * Something that happened to a lock without its holder. asked: somebody wants the lock, and it is taken away in `ms`. held_too_long, revoked: the cluster has
 * taken it away. lost: the session has ended, or may have.
 */
export interface LockNews {
  readonly kind: 'held_too_long' | 'revoked' | 'asked' | 'lost';
  readonly lock: string;
  readonly token: number;
  readonly owner: number;
  readonly ms: number;
}
