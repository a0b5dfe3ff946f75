/** Acquires, tracks and releases a session's locks and permits, and marks them lost if the session may have ended. */

import { ConcordError } from '../../errors.js';
import { CallbackTimer } from '../../platform/timer-heap.js';
import type { ArgumentOf, OperationName, ResultOf } from '../../schema/operations.js';
import { COORDINATION_DESTINATION, COORDINATION_GROUP } from '../../schema/routing.js';
import { resolveOptions, timeoutWithWait } from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';
import { checkErrorHandler } from '../session/long-running-calls.js';
import type { EndOfCode } from '../session/session-keeper.js';
import type { CallOptions, CallResponse, LongRunningOptions } from '../session/types.js';
import { DeferredGrants } from './deferred-grants.js';
import { type HoldState, PERMISSION_LOST_REASON } from './hold-state.js';

// Capture `queueMicrotask` now, because an application's tests may replace the global with a fake.
const { queueMicrotask } = globalThis;

const HOLDS_MAX = 1 << 18;
const LOCK_GROUPS = [COORDINATION_GROUP];

/** The library's view of an application's handle to a lock or to semaphore permits. */
export interface HoldHandle {
  readonly holdState: HoldState;
  /** True while running code relies on the hold, so the client must not release it even if it counts as lost. */
  readonly isGuarding?: boolean;
  /** The lock delay, for which the hold stays unavailable after the end of its session. */
  readonly delay_ms?: number;
  /** Registers the handle as held, with both its owner and the session. */
  register(): void;
  unregister(): void;
  /** Sends a release in the background, in case the cluster still counts the lock or permits as held. Never rejects. */
  sendRelease(): Promise<void>;
}

export interface HoldListener {
  onHeld(handle: HoldHandle): void;
  /** Called with all handles that were lost because the session has ended or may have ended. */
  onLost(handles: readonly HoldHandle[]): void;
}

/** Handles a granted lock or permits: `accept` builds the caller's result, and `discard` releases an unused grant. */
export interface GrantHandler<R, T> {
  /** Names the resource in warnings, such as `lock deploy`. */
  readonly subject: string;
  readonly accept: (response: CallResponse<R>) => T;
  readonly discard: (response: CallResponse<R>) => void;
}

export class SessionHolds {
  readonly #connection: ClusterConnection;
  readonly #listener: HoldListener;
  readonly #heldHandles = new Set<HoldHandle>();
  /** The lost handles whose holds the session can still have. Each is released after its function or its lock delay. */
  readonly keptHandles = new Map<HoldHandle, EndOfCode>();
  /** The kept handles that only a suspension has marked lost, until the client shows the application any loss. */
  readonly #suspendedHandles = new Set<HoldHandle>();
  readonly #deferredGrants: DeferredGrants;

  constructor(connection: ClusterConnection, listener: HoldListener) {
    this.#connection = connection;
    this.#listener = listener;
    this.#deferredGrants = new DeferredGrants(connection.timers);
  }

  get connection(): ClusterConnection {
    return this.#connection;
  }

  /** Returns true if the session's lease is valid. If the lease has run out, all holds are marked lost immediately. */
  checkLease(): boolean {
    return this.#connection.session.hasValidLease();
  }

  /**
   * Runs an acquire command, within the call's timeout plus `wait_ms`. A grant that arrives too late is released.
   * @throws ConcordError synchronously, for an error that is detected before sending
   */
  acquire<T, N extends OperationName>(
    name: N,
    argument: ArgumentOf<N>,
    options: CallOptions & LongRunningOptions,
    wait_ms: number,
    { subject, accept, discard }: GrantHandler<ResultOf<N>, T>,
  ): Promise<T> {
    // Lost holds must be released before a new request. The lease timer may be late, so check the clock.
    const now_ms = this.#connection.timers.now();
    this.#connection.session.hasValidLease(now_ms);
    if (this.#heldHandles.size >= HOLDS_MAX)
      throw new ConcordError('LOCK_LIMIT', `this client has reached its limit of ${HOLDS_MAX} held locks and permits`);
    const timeout_ms = timeoutWithWait(options.timeout_ms, this.#connection.settings.timeout_ms, wait_ms);
    const { signal } = resolveOptions(options, timeout_ms);
    const deadline_ms = now_ms + timeout_ms;
    const acceptOrDefer = (response: CallResponse<ResultOf<N>>): T | Promise<T> => {
      if (this.checkLease()) return accept(response);
      return this.#deferredGrants.defer(
        deadline_ms,
        signal,
        () => accept(response),
        () => discard(response),
      );
    };
    checkErrorHandler(options.onError);
    const result = this.#connection.request(
      COORDINATION_DESTINATION,
      name,
      argument,
      { ...options, timeout_ms },
      { toResult: acceptOrDefer, onLateResult: discard },
    );
    // The cast is safe, because a promise that is resolved with another promise adopts its value.
    const granted = result as Promise<T>;
    if (wait_ms === 0) return granted;
    const call = { subject: `the wait for ${subject}`, groups: LOCK_GROUPS, onError: options.onError };
    return this.#connection.longRunningCalls.during(call, () => granted);
  }

  /** Runs a command to completion even if the caller cancels. `toResult` gets the response even if it is late. */
  runToCompletion<T, N extends OperationName>(
    name: N,
    argument: ArgumentOf<N>,
    options: CallOptions | undefined,
    toResult: (response: CallResponse<ResultOf<N>>) => T,
  ): Promise<T> {
    return this.#connection.request(COORDINATION_DESTINATION, name, argument, options, {
      toResult,
      mustRun: true,
      runsWhileClosing: this.#connection.session.isOpen,
      onLateResult: toResult,
    });
  }

  async release<N extends OperationName>(
    handle: HoldHandle,
    name: N,
    argument: ArgumentOf<N>,
    options: CallOptions | undefined,
  ): Promise<void> {
    const { holdState } = handle;
    if (holdState.state === 'lost') void this.releaseKept(handle);
    holdState.assertHeld();
    holdState.markReleased();
    this.#remove(handle);
    try {
      await this.runToCompletion(name, argument, options, noop);
    } catch (error) {
      if (!(error instanceof ConcordError)) throw error;
      // The end of the session has already released the lock or permits.
      if (error.code === 'SESSION_EXPIRED') return;
      // A semaphore without a stored limit ceases to exist with its last holder.
      if (error.code === 'NOT_HOLDER' || error.code === 'NO_SUCH_SEMAPHORE') {
        const lostError = holdState.markLost('release() found that the cluster no longer lists this owner as a holder');
        holdState.triggerAbort();
        throw lostError;
      }
      if (error.code === 'FORBIDDEN') {
        // The hold may already be revoked. If only the call's fence was forbidden, an unfenced release ends the hold.
        this.markLost([handle], PERMISSION_LOST_REASON);
        void handle.sendRelease();
      } else if (error.definite) this.#restore(handle);
      throw error;
    }
  }

  sendInBackground<N extends OperationName>(
    name: N,
    argument: ArgumentOf<N>,
    onResponse: (response: CallResponse<ResultOf<N>>) => void = noop,
  ): Promise<void> {
    return this.runToCompletion(name, argument, undefined, onResponse).catch(noop);
  }

  add(handle: HoldHandle): void {
    this.#heldHandles.add(handle);
    this.#listener.onHeld(handle);
  }

  markLost(handles: readonly HoldHandle[], reason: string): void {
    for (const handle of handles) {
      handle.holdState.markLost(reason);
      this.#remove(handle);
    }
    // Abort listeners run application code, so call them in a microtask.
    queueMicrotask(() => {
      for (const { holdState } of handles) holdState.triggerAbort();
    });
  }

  /**
   * Marks all holds as lost because the session may have expired. Also releases them, so that other clients need not
   * wait for unused locks if the session is still alive. A running function keeps its locks.
   */
  onSessionSuspended(): void {
    const handles = [...this.#heldHandles];
    this.markLost(handles, 'the client could not renew its session in time, so the session may have expired');
    for (const handle of handles) if (handle.isGuarding) this.#suspendedHandles.add(handle);
    this.releaseLost(this.#keepGuarding(handles));
    this.#listener.onLost(handles);
  }

  /** Call if the application can have learned of a loss. */
  onLossShown(): void {
    this.#suspendedHandles.clear();
  }

  /** True if the session may still have the lost hold, and the client has shown the application no loss since. */
  isSuspended(handle: HoldHandle): boolean {
    return this.#suspendedHandles.has(handle);
  }

  /** Releases a kept lock, and takes back its loss if the cluster accepts `argument`. Never rejects. */
  async releaseIfStillHeld(
    handle: HoldHandle,
    argument: ArgumentOf<'lock.release'>,
    timeout_ms?: number,
  ): Promise<void> {
    const onEnded = this.keptHandles.get(handle);
    this.keptHandles.delete(handle);
    this.#suspendedHandles.delete(handle);
    try {
      await this.runToCompletion('lock.release', argument, timeout_ms === undefined ? undefined : { timeout_ms }, noop);
      handle.holdState.markReleased();
    } catch (error) {
      this.onLossShown();
      // A conversion that was in flight has changed the token.
      if (error instanceof ConcordError && error.code === 'STALE_TOKEN') void handle.sendRelease();
    }
    await onEnded?.();
  }

  /** Frees the holds as the end of the session would, which is after their lock delays. */
  releaseLost(handles: readonly HoldHandle[]): void {
    const { timers } = this.#connection;
    if (handles.length > 0) this.onLossShown();
    for (const handle of handles)
      if (!handle.delay_ms) void handle.sendRelease();
      else {
        const timer = new CallbackTimer(() => void this.releaseKept(handle));
        timers.set(timer, handle.delay_ms);
        this.keptHandles.set(handle, async () => timers.clear(timer));
      }
  }

  /** Releases a kept handle. Resolves when the process can exit without leaving the hold or the session behind. */
  async releaseKept(handle: HoldHandle): Promise<void> {
    const onEnded = this.keptHandles.get(handle);
    if (onEnded === undefined) return;
    this.keptHandles.delete(handle);
    this.onLossShown();
    await handle.sendRelease();
    await onEnded();
  }

  /** Returns the other handles. */
  #keepGuarding(handles: readonly HoldHandle[]): HoldHandle[] {
    for (const handle of handles)
      if (handle.isGuarding) this.keptHandles.set(handle, this.#connection.sessionKeeper.keep());
    return handles.filter(({ isGuarding }) => !isGuarding);
  }

  onSessionRenewed(): void {
    this.#deferredGrants.deliverAll();
  }

  onSessionLost(session: number, cause: ConcordError | undefined): void {
    const handles = [...this.#heldHandles];
    this.keptHandles.clear();
    this.onLossShown();
    this.markLost(handles, cause?.message ?? `session ${session} has ended`);
    this.#deferredGrants.failAll(
      new ConcordError('LOCK_LOST', `the lock or permits were granted, but session ${session} has since ended`),
    );
    this.#listener.onLost(handles);
  }

  /** Marks all holds as lost, and returns the handles that no running function keeps. */
  close(): HoldHandle[] {
    const handles = [...this.#heldHandles];
    this.onLossShown();
    this.markLost(handles, 'the client was closed');
    if (this.#deferredGrants.failAll(new ConcordError('CLOSED'))) this.#connection.hasRefusedCall = true;
    return this.#keepGuarding(handles);
  }

  /** Restores a hold after the cluster rejected its release, unless the session may have expired. */
  #restore(handle: HoldHandle): void {
    if (this.checkLease()) {
      handle.holdState.markHeld();
      handle.register();
      return;
    }
    handle.holdState.markLost('the release failed, and the session may have expired');
    void handle.sendRelease();
  }

  #remove(handle: HoldHandle): void {
    this.#heldHandles.delete(handle);
    handle.unregister();
  }
}

function noop(): void {}
