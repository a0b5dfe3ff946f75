/**
 * Keeps the locks of running functions after their client has closed. Each becomes a lease, which needs no session, no
 * connection and no timer. The session can therefore end with everything else that it holds, and the process can exit.
 */
import { LIMITS } from '../../limits.js';
import { discountClockDrift } from '../../platform/clock.js';
import { CallbackTimer } from '../../platform/timer-heap.js';
import type { ArgumentOf, ResultOf } from '../../schema/operations.js';
import { LEASE_ACQUIRE_PARAMS, LOCK_MODES, LOCK_SERVICE } from '../../schema/services/locks.js';
import { responseValue } from '../session/calls/results.js';
import { ClusterConnection, DRAIN_TIMEOUT_MS } from '../session/connection.js';
import { Latch } from '../session/latch.js';
import { LockHandle, type LockHold } from './lock-handle.js';
import type { HoldHandle } from './session-holds.js';

/** How long `close` waits for the functions, because a process that exits after it could not release their locks. */
const FUNCTION_WAIT_MS_MAX = 2000;
const FUNCTION_WAIT_TTL_FRACTION = 1 / 4;
const CALL_OPTIONS = { timeout_ms: DRAIN_TIMEOUT_MS };

type LeaseReference = ArgumentOf<'lease.release'>;

interface KeptLock {
  /** The handles of the functions that are still running. */
  readonly handles: Set<LockHandle>;
  /** Resolves with undefined if the lock has not become a lease, and therefore stays in the session. */
  readonly lease: Promise<LeaseReference | undefined>;
}

export class KeptLocks {
  readonly #connection: ClusterConnection;
  readonly #session: number;
  readonly #keptByHold = new Map<LockHold, KeptLock>();
  /** The holds that are not known to be leases. The session must not be closed while their functions run. */
  readonly #holdsInSession = new Set<LockHold>();
  readonly #otherHandles: HoldHandle[] = [];
  readonly #allReleased = new Latch();
  readonly #waitEnd_ms: number;
  #isSessionLeftOpen = false;
  #releaser: { readonly connection: ClusterConnection; readonly connected: Promise<void>; users: number } | undefined;

  /** `handles` are all that the session held when the client began to close. */
  constructor(connection: ClusterConnection, handles: readonly HoldHandle[]) {
    this.#connection = connection;
    this.#session = connection.session.info.id;
    const wait_ms = Math.min(FUNCTION_WAIT_MS_MAX, connection.settings.ttl_ms * FUNCTION_WAIT_TTL_FRACTION);
    this.#waitEnd_ms = connection.timers.now() + wait_ms;
    for (const handle of handles)
      if (handle instanceof LockHandle && handle.isGuarding) this.#keep(handle);
      else this.#otherHandles.push(handle);
    if (this.#keptByHold.size === 0) this.#allReleased.resolve();
  }

  has(handle: LockHandle): boolean {
    return this.#keptByHold.has(handle.hold);
  }

  /** Returns true if the end of the session would free the lock of a running function. The session then expires. */
  leaveSessionOpen(): boolean {
    this.#isSessionLeftOpen = this.#holdsInSession.size > 0;
    return this.#isSessionLeftOpen;
  }

  /** Resolves when all functions have ended and their locks are released, or when `close` must not wait any longer. */
  waitForFunctions(): Promise<void> {
    const { timers } = this.#connection;
    if (this.#keptByHold.size > 0)
      timers.set(new CallbackTimer(this.#allReleased.resolve), this.#waitEnd_ms - timers.now());
    return this.#allReleased.promise;
  }

  /** Called when the function of `handle` has ended. Never fails, because a lock that stays behind expires. */
  async release(handle: LockHandle): Promise<void> {
    const { hold } = handle;
    const kept = this.#keptByHold.get(hold);
    if (kept === undefined || !kept.handles.delete(handle) || kept.handles.size > 0) return;
    const lease = await kept.lease;
    const wasLastInSession = this.#holdsInSession.delete(hold) && this.#holdsInSession.size === 0;
    if (lease !== undefined) await this.#send('lease.release', lease);
    else if (wasLastInSession && this.#isSessionLeftOpen) await this.#send('session.close', [this.#session]);
    this.#keptByHold.delete(hold);
    if (this.#keptByHold.size === 0) this.#allReleased.resolve();
  }

  #keep(handle: LockHandle): void {
    const { hold } = handle;
    const kept = this.#keptByHold.get(hold) ?? { handles: new Set(), lease: this.#convertToLease(handle) };
    this.#keptByHold.set(hold, kept);
    kept.handles.add(handle);
  }

  async #convertToLease({ hold, owner }: LockHandle): Promise<LeaseReference | undefined> {
    this.#holdsInSession.add(hold);
    const lease = await this.#requestLease(hold, owner).catch(() => undefined);
    if (lease !== undefined) this.#holdsInSession.delete(hold);
    // The end of the session cannot release the other holds now.
    else
      for (const other of this.#otherHandles.splice(0))
        if (!(other instanceof LockHandle && this.has(other))) other.sendRelease();
    return lease;
  }

  async #requestLease(hold: LockHold, owner: number): Promise<LeaseReference | undefined> {
    // The cluster would end a hold that is being revoked, instead of turning it into a lease.
    if (hold.isBeingRevoked) return undefined;
    const { timers, settings, random } = this.#connection;
    const now_ms = timers.now();
    const holdLeft_ms = (hold.expiry?.at_ms ?? Number.POSITIVE_INFINITY) - now_ms;
    // The lease ends when a killed process's lock would be free again. The cluster adds the clock drift to its TTL.
    const duration_ms = discountClockDrift(Math.min(settings.ttl_ms + hold.delay_ms, holdLeft_ms, LIMITS.ttl_ms_max));
    const id = `closed-${this.#session}-${random.uint32()}-${random.uint32()}`;
    const argument = LEASE_ACQUIRE_PARAMS.toTuple({
      lock: hold.name,
      id,
      owner,
      mode: LOCK_MODES[hold.mode],
      ttl_ms: Math.max(Math.floor(duration_ms), LOCK_SERVICE.limits.lease_ms_min.value),
      // If a revocation has just ended the hold, the lease is a new one, and an election's observers read its note.
      note: hold.note,
      min_hold_ms: Math.max(0, Math.ceil((hold.minHoldEnd_ms ?? now_ms) - now_ms)),
    });
    const toResult = responseValue<ResultOf<'lease.acquire'>>;
    const [number] =
      (await this.#connection.runAtCoordination('lease.acquire', argument, CALL_OPTIONS, toResult)) ?? [];
    return number === undefined ? undefined : [hold.name, id, number];
  }

  /** Sends a command through a temporary connection, which the functions that end at the same time share. */
  async #send<N extends 'lease.release' | 'session.close'>(name: N, argument: ArgumentOf<N>): Promise<void> {
    this.#releaser ??= this.#connect();
    const releaser = this.#releaser;
    releaser.users++;
    await releaser.connected
      .then(() => releaser.connection.runAtCoordination(name, argument, undefined, responseValue))
      .catch(() => {});
    if (--releaser.users > 0) return;
    this.#releaser = undefined;
    await releaser.connection.close();
  }

  #connect() {
    const { settings, links, env } = this.#connection;
    const nodes = [...links.all.map(({ address }) => address), ...settings.nodes];
    const { cluster } = links.buildHello('');
    const connection = new ClusterConnection({ ...settings, ...CALL_OPTIONS, nodes, cluster, follow: true }, env);
    return { connection, connected: connection.connect(), users: 0 };
  }
}
