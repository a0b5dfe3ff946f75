/** A client's lock and semaphore service: creates owners, tracks their holds and dispatches lock events. */

import { ConcordError } from '../../errors.js';
import { checkFunction, checkOptions } from '../session/arguments.js';
import type { ClientService, ClusterConnection } from '../session/connection.js';
import { registerListener } from '../session/listeners.js';
import { PERMISSION_LOST_REASON } from './hold-state.js';
import { LockEventPoller } from './lock-event-poller.js';
import { LockHandle, type LockHold } from './lock-handle.js';
import { ClientLockOwner } from './lock-owner.js';
import { LOCK_OPTIONS } from './options.js';
import { createSemaphore } from './semaphore.js';
import type { Semaphore } from './semaphore-types.js';
import { type HoldHandle, SessionHolds } from './session-holds.js';
import type { AcquireOptions, Lock, LockContext, LockEvent, NamedLock } from './types.js';

// Capture `queueMicrotask` now, because an application's tests may replace the global with a fake.
const { queueMicrotask } = globalThis;

type LockRequestOptions = AcquireOptions & { readonly context?: LockContext };

export class LockService implements ClientService {
  readonly #connection: ClusterConnection;
  readonly #sessionHolds: SessionHolds;
  readonly #eventPoller: LockEventPoller;
  /** The owners that hold or are requesting a lock, by owner id. */
  readonly #activeOwners = new Map<number, ClientLockOwner>();
  readonly #listeners = new Set<(event: LockEvent) => void>();
  /** The contexts that this client returned to the application, to detect a context from another client. */
  readonly #contexts = new WeakSet<LockContext>();
  readonly #permitsByOwner = new Map<number, HoldHandle>();
  #lastOwnerId = 0;

  constructor(connection: ClusterConnection) {
    connection.watch(this);
    this.#connection = connection;
    this.#sessionHolds = new SessionHolds(connection, {
      onHeld: () => this.#eventPoller.start(),
      onLost: (handles) => this.#onHoldsLost(handles),
    });
    this.#eventPoller = new LockEventPoller(
      connection,
      () => this.#activeOwners.size > 0 || this.#permitsByOwner.size > 0,
      (event) => this.#onEvent(event),
      (owner, name, token) => this.#onPermissionRevoked(owner, name, token),
    );
  }

  lock(name: string): NamedLock {
    return { acquire: (options) => this.#acquire(name, options) };
  }

  createContext(): LockContext {
    const context = this.#createOwner();
    this.#contexts.add(context);
    return context;
  }

  async withLock<T>(name: string, run: (lock: Lock) => T | Promise<T>, rawOptions?: LockRequestOptions): Promise<T> {
    checkFunction('the second argument of withLock()', run);
    const options = LOCK_OPTIONS.acquire.check(rawOptions);
    const lock = await this.#acquire(name, options);
    let result: T;
    try {
      result = await run(lock);
    } catch (error) {
      await releaseAfterRun(lock, options, error);
      throw error;
    }
    await releaseAfterRun(lock, options);
    return result;
  }

  semaphore(name: string): Semaphore {
    return createSemaphore(name, this.#connection, this.#sessionHolds, this.#permitsByOwner, () => ++this.#lastOwnerId);
  }

  /** @throws RangeError if the client already has the maximum number of listeners */
  addListener(listener: (event: LockEvent) => void): () => void {
    return registerListener('onLockNews', this.#listeners, listener);
  }

  onSessionSuspended(): void {
    this.#sessionHolds.onSessionSuspended();
  }

  onSessionRenewed(): void {
    this.#sessionHolds.onSessionRenewed();
  }

  onSessionLost(session: number, cause?: ConcordError): void {
    this.#sessionHolds.onSessionLost(session, cause);
    this.#eventPoller.reset();
  }

  onDraining(): void {
    this.#sessionHolds.close();
    this.#eventPoller.reset();
    this.#listeners.clear();
  }

  async #acquire(name: string, rawOptions?: LockRequestOptions): Promise<Lock> {
    const options = checkOptions(rawOptions);
    const { context } = options;
    if (context !== undefined && context !== null && !this.#contexts.has(context))
      throw new ConcordError('INVALID', '`context` must be the result of lockContext() on the same client');
    const [lock] = await (context ?? this.#createOwner()).acquire(name, options);
    if (lock === undefined)
      throw new ConcordError('INTERNAL', `the cluster sent an empty response to the request for lock ${name}`);
    return lock;
  }

  #createOwner(): ClientLockOwner {
    return new ClientLockOwner(++this.#lastOwnerId, this.#sessionHolds, this.#activeOwners);
  }

  #onEvent(event: LockEvent): void {
    const { kind, owner, lock, token } = event;
    const context = this.#activeOwners.get(owner);
    if (kind === 'held_too_long') context?.onHoldEnded(lock, token, 'its maximum hold time (`hold_ms`) expired');
    if (kind === 'revoked') context?.onHoldEnded(lock, token, 'it was revoked');
    this.#emit(event);
  }

  #onPermissionRevoked(owner: number, name: string, token: number): void {
    const permits = this.#permitsByOwner.get(owner);
    if (permits !== undefined) this.#sessionHolds.markLost([permits], PERMISSION_LOST_REASON);
    else this.#activeOwners.get(owner)?.onHoldEnded(name, token, PERMISSION_LOST_REASON);
  }

  /** Emits one `lost` event per lock, however many times its owner acquired it. */
  #onHoldsLost(handles: readonly HoldHandle[]): void {
    const reported = new Set<LockHold>();
    for (const handle of handles) {
      if (!(handle instanceof LockHandle) || reported.has(handle.hold)) continue;
      reported.add(handle.hold);
      const { name, token, owner } = handle;
      this.#emit({ kind: 'lost', lock: name, token, owner, ms: 0 });
    }
  }

  /** Calls the listeners in a microtask, after the locks' signals are aborted, because they run application code. */
  #emit(event: LockEvent): void {
    for (const listener of this.#listeners)
      queueMicrotask(() => {
        if (this.#listeners.has(listener)) listener(event);
      });
  }
}

/**
 * Releases the lock after the `withLock` callback, which may have failed with `cause`. Errors other than a loss are
 * ignored, because the lock was held throughout and the library releases it anyway.
 * @throws ConcordError LOCK_LOST
 */
async function releaseAfterRun(lock: Lock, options: LockRequestOptions | undefined, cause?: unknown): Promise<void> {
  const { timeout_ms } = options ?? {};
  try {
    if (lock.state !== 'released') await lock.release(timeout_ms === undefined ? {} : { timeout_ms });
  } catch (failure) {
    const isForbidden = failure instanceof ConcordError && failure.code === 'FORBIDDEN';
    const error: unknown = isForbidden ? lock.signal.reason : failure;
    if (!(error instanceof ConcordError) || error.code !== 'LOCK_LOST') return;
    if (cause !== undefined && cause !== error) error.cause = cause;
    throw error;
  }
}
