/** A client's lock and semaphore service: creates owners, tracks their holds and dispatches lock events. */

import { ConcordError } from '../../errors.js';
import { COORDINATION_DESTINATION } from '../../schema/routing.js';
import { type LockModeNumber, lockModeName, RELEASE_PARAMS } from '../../schema/services/locks.js';
import { checkFunction, checkName, throwInvalid } from '../session/arguments.js';
import { fullResponse } from '../session/calls/results.js';
import type { ClientService, ClusterConnection } from '../session/connection.js';
import { startDeadline } from '../session/deadlines.js';
import { enclosingGuards, type Guard, runInGuard } from '../session/guard-scope.js';
import { registerListener } from '../session/listeners.js';
import { withSurplus } from '../session/option-names.js';
import type { CallOptions } from '../session/types.js';
import { PERMISSION_LOST_REASON } from './hold-state.js';
import { type LockReader, readLock } from './lock-details.js';
import { LockEventPoller } from './lock-event-poller.js';
import { LockHandle, type LockHold } from './lock-handle.js';
import { ClientLockOwner, END_REASONS } from './lock-owner.js';
import { LOCK_OPTIONS } from './options.js';
import { createSemaphore } from './semaphore.js';
import type { Semaphore } from './semaphore-types.js';
import { type HoldHandle, SessionHolds } from './session-holds.js';
import type { AcquireOptions, Lock, LockContext, LockEvent, LockHolder, LockList, NamedLock } from './types.js';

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
  readonly #permitsByOwner = new Map<number, HoldHandle>();
  #lastOwnerId = 0;
  /** Set once the client has begun to close: the handles that it had then, and that no running function keeps. */
  #unkeptHandles: readonly HoldHandle[] | undefined;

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
    return {
      acquire: (options, ...surplus) => this.#acquireOne(name, withSurplus(options, surplus)),
      tryAcquire: (options, ...surplus) => this.#tryAcquire(name, withSurplus(options, surplus)),
      holders: (options, ...surplus) => readHolders(this.#connection, name, withSurplus(options, surplus)),
    };
  }

  createContext(): LockContext {
    return this.#createOwner();
  }

  async withLock<T>(
    names: string | LockList,
    run: (lock: Lock) => T | Promise<T>,
    rawOptions?: LockRequestOptions,
  ): Promise<T> {
    checkFunction('the second argument of withLock()', run);
    const options = LOCK_OPTIONS.acquire.check(rawOptions);
    const locks = await this.#ownerFor(rawOptions).acquire(names, options);
    const first = firstOf(locks);
    // If the client has closed since the grant, it has not kept the locks for the function.
    if (this.#unkeptHandles !== undefined) first.holdState.assertHeld();
    for (const lock of locks) lock.isGuarding = true;
    if (locks.length > 1) first.holdState.abortWith(locks.slice(1).map(({ holdState }) => holdState));
    const guard = {
      hasEnded: false,
      isObserved: () => locks.some(({ holdState }) => holdState.isObserved),
      abandon: () => this.#abandon(locks),
    };
    let result: T;
    try {
      result = await runInGuard(guard, () => run(first));
    } catch (error) {
      await this.#releaseAllAfterRun(locks, guard, options, error);
      throw error;
    }
    await this.#releaseAllAfterRun(locks, guard, options);
    return result;
  }

  async acquireForElection(name: string, options: AcquireOptions): Promise<LockHandle> {
    return firstOf(await this.#createOwner(true).acquire(name, options));
  }

  /** Called when the function that `lock` guards has ended. Returns a promise if the client has closed meanwhile. */
  endGuard(lock: LockHandle): Promise<void> | undefined {
    lock.isGuarding = false;
    if (!this.#sessionHolds.keptHandles.has(lock)) return undefined;
    const released = this.#sessionHolds.releaseKept(lock);
    return this.#unkeptHandles === undefined ? undefined : released;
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

  onClosing(): void {
    this.#unkeptHandles = this.#sessionHolds.close();
    this.#eventPoller.reset();
    this.#listeners.clear();
  }

  onDraining(): void {
    if (this.#connection.sessionKeeper.isKept) this.#sessionHolds.releaseLost(this.#unkeptHandles ?? []);
  }

  async #acquireOne(name: string, options?: LockRequestOptions): Promise<Lock> {
    if (Array.isArray(name))
      throwInvalid('lock() takes one name, got a list: use withLock() or lockContext().acquire() for several locks');
    return firstOf(await this.#ownerFor(options).acquire(name, options));
  }

  async #tryAcquire(name: string, rawOptions?: LockRequestOptions): Promise<Lock | undefined> {
    const options = LOCK_OPTIONS.tryAcquire.check(rawOptions);
    const context = this.#ownerFor(rawOptions);
    try {
      return await this.#acquireOne(name, { ...options, context, wait_ms: options?.wait_ms ?? 0 });
    } catch (error) {
      if (error instanceof ConcordError && (error.code === 'WOULD_BLOCK' || error.code === 'LOCK_TIMEOUT'))
        return undefined;
      throw error;
    }
  }

  #ownerFor(options: LockRequestOptions | undefined): ClientLockOwner {
    // A lock that is passed as the options, for its `fence` and `signal`, does not share its owner.
    const context = options instanceof LockHandle ? undefined : options?.context;
    if (context === undefined || context === null) return this.#createOwner();
    if (ClientLockOwner.isOf(this.#sessionHolds, context)) return context;
    return throwInvalid('`context` must be a `lock.context` or the result of lockContext() on the same client');
  }

  #createOwner(isCandidate = false): ClientLockOwner {
    return new ClientLockOwner(++this.#lastOwnerId, this.#sessionHolds, this.#activeOwners, isCandidate);
  }

  /** Releases the locks of a function that will never end. Their signal stops any parallel branch of that function. */
  #abandon(locks: readonly LockHandle[]): void {
    for (const lock of locks.filter(({ isGuarding }) => isGuarding)) {
      const isHeld = lock.state === 'held';
      void this.endGuard(lock);
      if (!isHeld) continue;
      this.#sessionHolds.markLost([lock], 'its job has left the worker for a sleep, a backoff or its children');
      void lock.sendRelease();
    }
  }

  /** Waits for every release, even if one lock was lost. @throws ConcordError LOCK_LOST */
  #releaseAllAfterRun(
    locks: readonly LockHandle[],
    guard: Guard,
    options: LockRequestOptions | undefined,
    cause?: unknown,
  ): Promise<void> {
    guard.hasEnded = true;
    this.#sessionHolds.checkLease();
    // The function can also have used the signal of an enclosing one.
    if (
      locks.some((lock) => this.#sessionHolds.isSuspended(lock)) &&
      [guard, ...enclosingGuards()].some((each) => each.isObserved())
    )
      this.#sessionHolds.onLossShown();
    if (locks.length === 1) return this.#releaseAfterRun(firstOf(locks), options, cause);
    return Promise.allSettled(locks.map((lock) => this.#releaseAfterRun(lock, options, cause))).then((releases) => {
      for (const release of releases) if (release.status === 'rejected') throw release.reason;
    });
  }

  #releaseAfterRun(lock: LockHandle, options: LockRequestOptions | undefined, cause: unknown): Promise<void> {
    const released = this.#sessionHolds.isSuspended(lock) ? this.#confirmHeld(lock, options) : this.endGuard(lock);
    return released?.then(() => releaseAfterRun(lock, options, cause)) ?? releaseAfterRun(lock, options, cause);
  }

  /** If the cluster accepts the release with the lock's token, it has had the hold throughout the suspension. */
  #confirmHeld(lock: LockHandle, options: LockRequestOptions | undefined): Promise<void> {
    lock.isGuarding = false;
    const argument = RELEASE_PARAMS.toTuple({ owner: lock.owner, lock: lock.name, token: lock.token });
    return this.#sessionHolds.releaseIfStillHeld(lock, argument, options?.timeout_ms);
  }

  #onEvent(event: LockEvent): void {
    const { kind, owner, lock, token, ms } = event;
    const context = this.#activeOwners.get(owner);
    if (kind === 'held_too_long' || kind === 'revoked') context?.onHoldEnded(lock, token, END_REASONS[kind]);
    if (kind === 'asked') context?.onRevocationAnnounced(lock, token, ms);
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
    if (this.#listeners.size > 0) this.#sessionHolds.onLossShown();
    for (const listener of this.#listeners)
      queueMicrotask(() => {
        if (this.#listeners.has(listener)) listener(event);
      });
  }
}

function firstOf(locks: readonly LockHandle[]): LockHandle {
  const first = locks[0];
  if (first === undefined) throw new ConcordError('INTERNAL', 'the cluster sent an empty response to a lock request');
  return first;
}

/**
 * Releases the lock after the `withLock` callback, which may have failed with `cause`. Errors other than a loss are
 * ignored, because the lock was held throughout and the library releases it anyway.
 * @throws ConcordError LOCK_LOST
 */
async function releaseAfterRun(lock: Lock, options: LockRequestOptions | undefined, cause?: unknown): Promise<void> {
  const timeout_ms = options?.timeout_ms;
  try {
    if (lock.state !== 'released') await lock.release(timeout_ms === undefined ? undefined : { timeout_ms });
  } catch (failure) {
    const isForbidden = failure instanceof ConcordError && failure.code === 'FORBIDDEN';
    const error: unknown = isForbidden ? lock.signal.reason : failure;
    if (!(error instanceof ConcordError) || error.code !== 'LOCK_LOST') return;
    if (cause !== undefined && cause !== error) error.cause = cause;
    throw error;
  }
}

async function readHolders(connection: ClusterConnection, name: string, options?: CallOptions): Promise<LockHolder[]> {
  const remainingOptions = startDeadline(connection, LOCK_OPTIONS.holders.check(options));
  const read: LockReader = (operation, argument) =>
    connection.request(COORDINATION_DESTINATION, operation, argument, remainingOptions(), { toResult: fullResponse });
  const { value: lock } = await readLock(read, checkName('the lock name', name));
  if (lock === null) return [];
  return lock.holders.map(({ client, host, pid, session, owner, mode, age, note }) => ({
    clientId: client,
    host,
    pid,
    session,
    owner,
    mode: lockModeName(mode as LockModeNumber),
    token: lock.token,
    held_ms: age,
    note: note ?? '',
  }));
}
