/** What the session holds, locks and permits: how these are acquired and released, and how they are lost when the session may have ended. */
import { ConcordError } from '../../errors.js';
import type { ArgumentOf, OperationName } from '../../operations.js';
import { resolveOptions, timeoutWithWait } from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';
import type { CallOptions, CallResponse } from '../session/types.js';
import { type HoldState, PERMISSION_LOST_REASON } from './life.js';
import { DeferredGrants } from './unsure.js';

// Tests of a program may replace the global.
const { queueMicrotask } = globalThis;

/** Claims that one client may hold at once. */
const HOLDS_MAX = 1 << 18;

/** A lock or permits, held for a program. */
export interface HoldHandle {
  readonly holdState: HoldState;
  /** Lists the claim as held: here, and with its owner. */
  register(): void;
  /** The claim is not held any more. */
  unregister(): void;
  /** Tells the cluster to release the claim, in case it still counts as held there. */
  sendRelease(): void;
}

/** Hears which claims are kept and lost. */
export interface HoldListener {
  onHeld(handle: HoldHandle): void;
  /** The session has ended, or may have, and these claims with it. */
  onLost(handles: readonly HoldHandle[]): void;
}

/** What becomes of a grant: `take` gives it to the program, `giveBack` returns it unused. */
export interface GrantHandler<T> {
  accept(response: CallResponse): T;
  discard(response: CallResponse): void;
}

/** The claims of one client. */
export class SessionHolds {
  readonly #connection: ClusterConnection;
  readonly #listener: HoldListener;
  readonly #held = new Set<HoldHandle>();
  readonly #deferredGrants: DeferredGrants;

  constructor(connection: ClusterConnection, listener: HoldListener) {
    this.#connection = connection;
    this.#listener = listener;
    this.#deferredGrants = new DeferredGrants(connection.timers);
  }

  /** True while the session surely lives. Once the clock says that it may have ended, all claims are lost at this moment. */
  checkLease(): boolean {
    return this.#connection.session.hasValidLease();
  }

  /**
   * Runs a command that ends in a grant, within the time for a call and `wait_ms`. If the caller has given up by then, the grant is given back.
   * @throws ConcordError at once, for what is wrong before anything is sent
   */
  acquire<T, N extends OperationName>(
    name: N,
    argument: ArgumentOf<N>,
    options: CallOptions,
    wait_ms: number,
    { accept, discard }: GrantHandler<T>,
  ): Promise<T> {
    // Lost claims have to be released before a new one is asked for. Their timer may be late, so look at the clock.
    const now_ms = this.#connection.timers.now();
    this.#connection.session.hasValidLease(now_ms);
    if (this.#held.size >= HOLDS_MAX)
      throw new ConcordError('LOCK_LIMIT', `this client has reached its limit of ${HOLDS_MAX} held locks and permits`);
    const timeout_ms = timeoutWithWait(options.timeout_ms, this.#connection.settings.timeout_ms, wait_ms);
    const { signal } = resolveOptions(options, timeout_ms);
    const deadline_ms = now_ms + timeout_ms;
    const acceptOrDefer = (response: CallResponse): T | Promise<T> => {
      if (this.checkLease()) return accept(response);
      return this.#deferredGrants.defer(
        deadline_ms,
        signal,
        () => accept(response),
        () => discard(response),
      );
    };
    const result = this.#connection.run(name, argument, { ...options, timeout_ms }, acceptOrDefer, {
      onLateResult: discard,
    });
    // A promise that is resolved with a promise takes over its value.
    return result as Promise<T>;
  }

  /** Runs a command that is done even if the caller gives up. `take` gets the result, in time or late. */
  runToCompletion<T, N extends OperationName>(
    name: N,
    argument: ArgumentOf<N>,
    options: CallOptions | undefined,
    toResult: (response: CallResponse) => T,
  ): Promise<T> {
    return this.#connection.run(name, argument, options, toResult, { mustRun: true, onLateResult: toResult });
  }

  /** Releases `claim`, as `Hold.release` says. */
  async release<N extends OperationName>(
    handle: HoldHandle,
    name: N,
    argument: ArgumentOf<N>,
    options: CallOptions | undefined,
  ): Promise<void> {
    const { holdState } = handle;
    holdState.assertHeld();
    holdState.markReleased();
    this.#remove(handle);
    try {
      await this.runToCompletion(name, argument, options, noop);
    } catch (error) {
      if (!(error instanceof ConcordError)) throw error;
      // The end of the session has released the claim.
      if (error.code === 'SESSION_EXPIRED') return;
      if (error.code === 'NOT_HOLDER') {
        const lostError = holdState.markLost('release() found that the cluster no longer lists this owner as a holder');
        holdState.abortSignal();
        throw lostError;
      }
      if (error.code === 'FORBIDDEN') {
        // The cluster may have taken the claim already. If only the call's fence was forbidden, a plain release ends it.
        this.markLost([handle], PERMISSION_LOST_REASON);
        handle.sendRelease();
      } else if (error.definite) this.#restore(handle);
      throw error;
    }
  }

  /** As `steadfast`, but nobody waits for the result. */
  sendInBackground<N extends OperationName>(
    name: N,
    argument: ArgumentOf<N>,
    onResponse: (response: CallResponse) => void = noop,
  ): void {
    this.runToCompletion(name, argument, undefined, onResponse).catch(noop);
  }

  add(handle: HoldHandle): void {
    this.#held.add(handle);
    this.#listener.onHeld(handle);
  }

  /** These claims are lost. `why`: for the errors of their handles. */
  markLost(handles: readonly HoldHandle[], reason: string): void {
    for (const handle of handles) {
      handle.holdState.markLost(reason);
      this.#remove(handle);
    }
    // Abort listeners run the program's own code, so call them later.
    queueMicrotask(() => {
      for (const { holdState } of handles) holdState.abortSignal();
    });
  }

  /**
   * The session may have ended: all claims are lost. They are also released, before any new request. If the session lives after all, other clients need not
   * wait for locks that nobody uses.
   */
  onSessionSuspended(): void {
    const handles = [...this.#held];
    this.markLost(handles, 'the client could not renew its session in time, so the session may have expired');
    for (const handle of handles) handle.sendRelease();
    this.#listener.onLost(handles);
  }

  /** The session surely lives again: grants that have waited for this are handed out. */
  onSessionRenewed(): void {
    this.#deferredGrants.deliverAll();
  }

  /** The session has ended, and all claims with it. */
  onSessionLost(session: number): void {
    const handles = [...this.#held];
    this.markLost(handles, `session ${session} has ended`);
    this.#deferredGrants.failAll(
      new ConcordError('LOCK_LOST', `the lock or permits were granted, but session ${session} has since ended`),
    );
    this.#listener.onLost(handles);
  }

  /** The client closes, and its session ends. */
  close(): void {
    this.markLost([...this.#held], 'the client was closed');
    this.#deferredGrants.failAll(new ConcordError('CLOSED'));
  }

  /** A release was refused, and the claim is still held. */
  #restore(handle: HoldHandle): void {
    if (this.checkLease()) {
      handle.holdState.markHeld();
      handle.register();
      return;
    }
    handle.holdState.markLost('the release failed, and the session may have expired');
    handle.sendRelease();
  }

  #remove(handle: HoldHandle): void {
    this.#held.delete(handle);
    handle.unregister();
  }
}

function noop(): void {}
