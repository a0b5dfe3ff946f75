/** Implements `LockContext`: one lock owner's requests, its held locks, and its handling of lock events. */

import { ConcordError } from '../../errors.js';
import { LIMITS } from '../../limits.js';
import { CallbackTimer } from '../../platform/timer-heap.js';
import type { ResultOf } from '../../schema/operations.js';
import {
  ACQUIRE_PARAMS,
  CONVERT_PARAMS,
  findLockMode,
  LOCK_MODE_RULE,
  LOCK_MODES,
  LOCK_SERVICE,
  type LockMode,
  type LockModeWord,
  lockModeName,
  RELEASE_PARAMS,
} from '../../schema/services/locks.js';
import {
  checkDuration,
  checkLifetime,
  checkName,
  checkOptions,
  checkWaitMs,
  describeValue,
  throwInvalid,
} from '../session/arguments.js';
import type { CallOptions, CallResponse } from '../session/types.js';
import { WAIT_MS } from './defaults.js';
import { InputClock } from './input-clock.js';
import { LockHandle, type LockHandleOwner, type LockHold } from './lock-handle.js';
import { LOCK_OPTIONS } from './options.js';
import type { SessionHolds } from './session-holds.js';
import type { AcquireOptions, LockContext, LockList } from './types.js';

/** The wire format stores a duration in 32 bits. */
const DURATION_MS_MAX = 2 ** 32 - 1;

const OWNER_REQUESTS_MAX = LIMITS.window_max;
const LOCKS_PER_CALL_MAX = LOCK_SERVICE.limits.locks_per_request_max.value;
const NOTE_LENGTH_MAX = LOCK_SERVICE.limits.note_length_max.value;

/** The reason for the loss of a hold, by the kind of lock event that reports it. */
export const END_REASONS = {
  held_too_long: 'its maximum hold time (`hold_ms`) expired',
  revoked: 'it was revoked',
} as const;

/** The durations with which locks were requested. `clock` is set if `hold_ms` is. */
interface HoldTerms {
  readonly hold_ms: number;
  readonly min_hold_ms: number;
  readonly delay_ms: number;
  readonly clock: InputClock | undefined;
}

interface LockGrant {
  readonly name: string;
  readonly mode: LockMode;
  readonly token: number;
}

export class ClientLockOwner implements LockContext, LockHandleOwner {
  readonly owner: number;
  /** True for the owner of an election's lock, which the application cannot use as a context. */
  readonly #isCandidate: boolean;
  readonly #sessionHolds: SessionHolds;
  /** The owners that hold or are requesting a lock, by owner id. Only these can be affected by lock events. */
  readonly #activeOwners: Map<number, ClientLockOwner>;
  readonly #holdByLock = new Map<string, LockHold>();
  readonly #handles = new Set<LockHandle>();
  /** The handles that have expired on this client since the last acquisition, and that the cluster may still have. */
  readonly #expiredHandles: LockHandle[] = [];
  #requestsInFlight = 0;
  /** The fencing token of each lock lost during a request, because the loss can be reported before the grant. */
  #revokedTokenByLock: Map<string, number> | undefined;
  /** The owner's age from the last DEADLOCK error, or 0. Reset once a retry has succeeded and released its locks. */
  #deadlockBirthIndex = 0;
  #isDeadlockRetry = false;

  constructor(
    owner: number,
    sessionHolds: SessionHolds,
    activeOwners: Map<number, ClientLockOwner>,
    isCandidate = false,
  ) {
    this.owner = owner;
    this.#isCandidate = isCandidate;
    this.#sessionHolds = sessionHolds;
    this.#activeOwners = activeOwners;
  }

  /** True if `context` is an owner of the client that has `sessionHolds`. */
  static isOf(sessionHolds: SessionHolds, context: unknown): context is ClientLockOwner {
    return context instanceof ClientLockOwner && context.#sessionHolds === sessionHolds;
  }

  get held(): readonly LockHandle[] {
    this.checkAllExpiries();
    // The list shows a loss by omitting the lock.
    for (const handle of this.#sessionHolds.keptHandles.keys())
      if (handle instanceof LockHandle && handle.context === this) handle.holdState.isObserved = true;
    return [...this.#handles];
  }

  async acquire(names: string | LockList, rawOptions?: AcquireOptions, ...surplus: unknown[]): Promise<LockHandle[]> {
    const options = checkOptions(LOCK_OPTIONS.acquire.check(rawOptions, surplus));
    const locks = parseLockList(names, options.mode ?? 'x');
    const wait_ms = checkWaitMs(options.wait_ms, WAIT_MS);
    const hold_ms = checkLifetime('hold_ms', options.hold_ms ?? Number.POSITIVE_INFINITY, DURATION_MS_MAX);
    const delay_ms = checkDuration('delay_ms', options.delay_ms, DURATION_MS_MAX);
    const min_hold_ms = checkDuration('min_hold_ms', options.min_hold_ms, DURATION_MS_MAX);
    const { timers } = this.#sessionHolds.connection;
    const { owner } = this;
    const note = checkNote(options.note ?? '');
    if (this.#sessionHolds.keptHandles.size > 0) this.#releaseKept(locks.map(([name]) => name));
    // Cluster time excludes outages, so this request could otherwise reenter an expired hold, and end with it.
    for (const { name, token } of this.#expiredHandles.splice(0)) this.#releaseToken(name, token);
    const buildArgument = () =>
      ACQUIRE_PARAMS.toTuple({
        owner,
        locks,
        wait_ms,
        hold_ms,
        delay_ms,
        birth: this.#deadlockBirthIndex,
        note,
        min_hold_ms,
      });
    const clock = hold_ms > 0 ? new InputClock(timers, hold_ms) : undefined;
    const terms = hold_ms + min_hold_ms + delay_ms > 0 ? { hold_ms, min_hold_ms, delay_ms, clock } : undefined;
    try {
      const handles = await this.#trackRequest(() =>
        this.#sessionHolds.acquire('lock.acquire', buildArgument(), options, wait_ms, {
          subject: `lock ${locks[0]?.[0]}`,
          accept: (response) => this.#acceptGrants(decodeGrants(response), terms),
          discard: (response) => {
            for (const grant of decodeGrants(response)) this.#releaseUnused(grant, terms);
          },
        }),
      );
      this.#isDeadlockRetry = false;
      return handles;
    } finally {
      clock?.stop();
    }
  }

  /**
   * The cluster would count a new request as a reentry of the lost hold, whose late release could then end it.
   * @throws ConcordError LOCK_LOST if a running function keeps the lost hold
   */
  #releaseKept(names: readonly string[]): void {
    const kept = [...this.#sessionHolds.keptHandles.keys()].filter(
      (handle) => handle instanceof LockHandle && handle.context === this && names.includes(handle.name),
    );
    kept.find(({ isGuarding }) => isGuarding)?.holdState.assertHeld();
    for (const handle of kept) void this.#sessionHolds.releaseKept(handle);
  }

  release(handle: LockHandle, options: CallOptions | undefined): Promise<void> {
    return this.#sessionHolds.release(handle, 'lock.release', this.#releaseArgument(handle.name), options);
  }

  async convert(
    handle: LockHandle,
    modeName: LockMode | LockModeWord,
    options: CallOptions & { readonly wait_ms?: number },
  ): Promise<void> {
    handle.holdState.assertHeld();
    const mode = checkMode(modeName);
    const { hold } = handle;
    const previousMode = hold.mode;
    const wait_ms = checkWaitMs(options.wait_ms, WAIT_MS);
    const request = { owner: this.owner, lock: hold.name, wait_ms };
    const buildArgument = () =>
      CONVERT_PARAMS.toTuple({ ...request, mode: LOCK_MODES[mode], birth: this.#deadlockBirthIndex });
    const onConverted = (response: CallResponse<GrantRow>) => updateHold(hold, decodeGrant(response.value));
    try {
      if (LOCK_MODES[mode] <= LOCK_MODES[hold.mode]) {
        // Downgrade locally first: the cluster may admit other owners from now on, even if no response arrives.
        hold.mode = mode;
        await this.#trackRequest(() =>
          this.#sessionHolds.runToCompletion('lock.convert', buildArgument(), options, onConverted),
        );
      } else {
        const discard = (response: CallResponse<GrantRow>) => this.#revertUpgrade(hold, decodeGrant(response.value));
        await this.#trackRequest(() =>
          this.#sessionHolds.acquire('lock.convert', buildArgument(), options, wait_ms, {
            subject: `lock ${hold.name}`,
            accept: onConverted,
            discard,
          }),
        );
      }
    } catch (error) {
      if (!(error instanceof ConcordError) || error.code !== 'NOT_HOLDER') {
        // After a definite error, the lock still has its previous mode.
        if (error instanceof ConcordError && error.definite && hold.mode === mode) hold.mode = previousMode;
        throw error;
      }
      this.#sessionHolds.markLost(
        [...hold.handles],
        'convert() found that the cluster no longer lists this owner as a holder',
      );
    }
    handle.holdState.assertHeld();
  }

  checkAllExpiries(): void {
    this.#sessionHolds.checkLease();
    for (const { hold } of this.#handles) this.#endIfExpired(hold);
  }

  checkExpiry(hold: LockHold): void {
    this.#sessionHolds.checkLease();
    this.#endIfExpired(hold);
  }

  /** Handles the cluster's announcement that it revokes this owner's hold of lock `name` in `after_ms`. */
  onRevocationAnnounced(name: string, token: number, after_ms: number): void {
    const hold = this.#holdByLock.get(name);
    if (hold === undefined || !hold.handles.some((handle) => token >= handle.grantedToken)) return;
    hold.isBeingRevoked = true;
    this.#expireAt(hold, this.#sessionHolds.connection.timers.now() + after_ms, END_REASONS.revoked);
  }

  /** The cluster reports the expiry too, but a blocked event loop or a partition delays that event. */
  #expireAt(hold: LockHold, at_ms: number, reason: string): void {
    if (hold.expiry !== undefined && hold.expiry.at_ms <= at_ms) return;
    const { timers } = this.#sessionHolds.connection;
    if (hold.expiry !== undefined) timers.clear(hold.expiry.timer);
    const timer = new CallbackTimer(() => this.#onExpired(hold, reason));
    hold.expiry = { timer, at_ms };
    timers.set(timer, at_ms - timers.now());
  }

  #onExpired(hold: LockHold, reason: string): void {
    // An announcement can be about an earlier shared hold with the same token, in which case a release is needed now.
    if (hold.isBeingRevoked && hold.mode !== 'x') {
      this.onHoldEnded(hold.name, hold.token, reason);
      return;
    }
    this.#expiredHandles.push(...hold.handles);
    this.#refuseGrantsInFlight(hold.name, hold.token);
    this.#sessionHolds.markLost([...hold.handles], reason);
  }

  #endIfExpired({ expiry, handles }: LockHold): void {
    if (expiry !== undefined && handles.length > 0 && this.#sessionHolds.connection.timers.now() >= expiry.at_ms)
      expiry.timer.fire();
  }

  register(handle: LockHandle): void {
    const existing = this.#holdByLock.get(handle.name);
    if (existing === undefined) this.#holdByLock.set(handle.name, handle.hold);
    else handle.hold = existing;
    const { handles, expiry } = handle.hold;
    const { timers } = this.#sessionHolds.connection;
    // A handle whose release was rejected is registered again.
    if (expiry !== undefined) timers.set(expiry.timer, expiry.at_ms - timers.now());
    handles.push(handle);
    this.#handles.add(handle);
    this.#sessionHolds.add(handle);
    this.#activeOwners.set(this.owner, this);
  }

  unregister(handle: LockHandle): void {
    this.#handles.delete(handle);
    const { hold } = handle;
    const index = hold.handles.indexOf(handle);
    if (index >= 0) hold.handles.splice(index, 1);
    if (hold.handles.length === 0 && hold.expiry !== undefined)
      this.#sessionHolds.connection.timers.clear(hold.expiry.timer);
    if (hold.handles.length === 0 && this.#holdByLock.get(hold.name) === hold) this.#holdByLock.delete(hold.name);
    this.#deactivateIfIdle();
  }

  sendRelease(handle: LockHandle): Promise<void> {
    return this.#sessionHolds.sendInBackground('lock.release', this.#releaseArgument(handle.name));
  }

  /** Handles the cluster's report that this owner's hold of lock `name` with fencing token `token` has ended. */
  onHoldEnded(name: string, token: number, reason: string): void {
    this.#refuseGrantsInFlight(name, token);
    const hold = this.#holdByLock.get(name);
    if (hold === undefined) return;
    // A later grant has a higher token and stays valid. A conversion raises the token of all handles of a hold.
    const lostHandles = hold.handles.filter((handle) => token >= hold.token || token >= handle.grantedToken);
    const isShared = hold.mode !== 'x';
    this.#sessionHolds.markLost(lostHandles, reason);
    // Shared holders have the same token, so a lost handle may belong to a later grant, which must be released.
    if (isShared) for (const _ of lostHandles) this.#releaseToken(name, token);
  }

  #refuseGrantsInFlight(name: string, token: number): void {
    if (this.#requestsInFlight === 0) return;
    this.#revokedTokenByLock ??= new Map();
    this.#revokedTokenByLock.set(name, Math.max(token, this.#revokedTokenByLock.get(name) ?? 0));
  }

  async #trackRequest<T>(run: () => Promise<T>): Promise<T> {
    if (this.#requestsInFlight >= OWNER_REQUESTS_MAX)
      throw new ConcordError(
        'OVERLOADED',
        `lock owner ${this.owner} has reached its limit of ${OWNER_REQUESTS_MAX} requests in flight`,
      );
    this.#requestsInFlight++;
    this.#activeOwners.set(this.owner, this);
    try {
      return await run();
    } catch (error) {
      if (error instanceof ConcordError && error.code === 'DEADLOCK') this.#recordDeadlock(error.details['birth']);
      throw error instanceof ConcordError && error.code === 'LOCK_TIMEOUT' ? this.#explainTimeout(error) : error;
    } finally {
      this.#requestsInFlight--;
      if (this.#requestsInFlight === 0) this.#revokedTokenByLock = undefined;
      this.#deactivateIfIdle();
    }
  }

  /** The cluster cannot detect a deadlock of nested calls that have different owners, so it ends as a timeout. */
  #explainTimeout(error: ConcordError): ConcordError {
    if (this.#isCandidate) return error;
    for (const other of this.#activeOwners.values()) {
      const [name] = other.#holdByLock.keys();
      if (other === this || other.#isCandidate || name === undefined) continue;
      const advice = 'nested calls must share `lock.context`';
      const message = `${error.message}; another call of this client holds lock ${name} (${advice})`;
      return new ConcordError(error.code, message, { details: { ...error.details, other_lock: name } });
    }
    return error;
  }

  #recordDeadlock(birth: unknown): void {
    if (typeof birth !== 'number') return;
    this.#deadlockBirthIndex = birth;
    this.#isDeadlockRetry = true;
  }

  #acceptGrants(grants: readonly LockGrant[], terms: HoldTerms | undefined): LockHandle[] {
    const revoked = grants.filter(({ name, token }) => token <= (this.#revokedTokenByLock?.get(name) ?? 0));
    if (revoked.length === 0) return grants.map((grant) => this.#addHandle(grant, terms));
    for (const grant of grants) {
      if (revoked.includes(grant)) this.#releaseToken(grant.name, grant.token);
      else this.#releaseUnused(grant, terms);
    }
    throw new ConcordError(
      'LOCK_LOST',
      `lock ${revoked[0]?.name} was granted, but expired or was revoked before the response arrived`,
    );
  }

  #addHandle(grant: LockGrant, terms: HoldTerms | undefined): LockHandle {
    let hold = this.#holdByLock.get(grant.name);
    if (hold !== undefined && grant.token > hold.token && LOCK_MODES[grant.mode] <= LOCK_MODES[hold.mode]) {
      // The higher token is not from a conversion, so the earlier hold has ended and its event has not arrived yet.
      this.#sessionHolds.markLost(
        [...hold.handles],
        'it expired or was revoked; its owner has since acquired it again, with a new fencing token',
      );
      hold = undefined;
    }
    if (hold === undefined) hold = createHold(grant);
    else updateHold(hold, grant);
    if (terms !== undefined) this.#applyTerms(hold, terms);
    const handle = new LockHandle(hold, this);
    this.register(handle);
    return handle;
  }

  /** As in the cluster, a reentrant acquisition can lengthen the lock delay, but not `hold_ms`. */
  #applyTerms(hold: LockHold, { hold_ms, delay_ms, clock }: HoldTerms): void {
    hold.delay_ms = Math.max(hold.delay_ms, delay_ms);
    if (clock !== undefined && hold.handles.length === 0)
      this.#expireAt(hold, clock.arrival_ms + hold_ms, END_REASONS.held_too_long);
  }

  /** Releases one grant with this token, which may already have ended. A grant with a higher token is unaffected. */
  #releaseToken(name: string, token: number): void {
    void this.#sessionHolds.sendInBackground('lock.release', this.#releaseArgument(name, token));
  }

  /** Drops the minimum hold too, because the task that it stands for has not run. */
  #releaseUnused(grant: LockGrant, terms: HoldTerms | undefined): void {
    const unused = terms !== undefined && terms.min_hold_ms > 0;
    void this.#sessionHolds.sendInBackground(
      'lock.release',
      RELEASE_PARAMS.toTuple({ owner: this.owner, lock: grant.name, unused }),
    );
    const hold = this.#holdByLock.get(grant.name);
    if (hold !== undefined) this.#revertUpgrade(hold, grant);
  }

  /** Reverts a cancelled lock upgrade, unless the owner has other requests in flight, which may rely on the mode. */
  #revertUpgrade(hold: LockHold, { mode, token }: LockGrant): void {
    if (this.#holdByLock.get(hold.name) !== hold || LOCK_MODES[mode] <= LOCK_MODES[hold.mode]) return;
    const grant = { name: hold.name, mode: this.#requestsInFlight === 0 ? hold.mode : mode, token };
    updateHold(hold, grant);
    if (grant.mode === mode) return;
    const argument = CONVERT_PARAMS.toTuple({ owner: this.owner, lock: hold.name, mode: LOCK_MODES[grant.mode] });
    void this.#sessionHolds.sendInBackground('lock.convert', argument, (response) =>
      updateHold(hold, decodeGrant(response.value)),
    );
  }

  #releaseArgument(lock: string, token?: number) {
    return RELEASE_PARAMS.toTuple({ owner: this.owner, lock, token });
  }

  #deactivateIfIdle(): void {
    if (this.#requestsInFlight > 0 || this.#handles.size > 0) return;
    this.#activeOwners.delete(this.owner);
    if (!this.#isDeadlockRetry) this.#deadlockBirthIndex = 0;
  }
}

function createHold({ name, mode, token }: LockGrant): LockHold {
  return { name, mode, token, handles: [], expiry: undefined, isBeingRevoked: false, delay_ms: 0 };
}

function updateHold(hold: LockHold, { mode, token }: LockGrant): void {
  // Responses can arrive out of order, but tokens only increase, so a lower token is stale.
  if (token < hold.token) return;
  hold.mode = mode;
  hold.token = token;
}

function parseLockList(locks: string | LockList, mode: LockMode | LockModeWord): [string, number][] {
  const list = Array.isArray(locks) ? (locks as readonly (string | readonly [string, LockMode])[]) : [locks as string];
  if (list.length > LOCKS_PER_CALL_MAX)
    throwInvalid(`one call can acquire at most ${LOCKS_PER_CALL_MAX} locks, got ${list.length}`);
  return list.map((item) => {
    if (Array.isArray(item) && item.length > 2)
      throwInvalid(`each lock must be a name or [name, mode], got a list of ${item.length} items`);
    const [name, itemMode] = Array.isArray(item) ? (item as [string, LockMode]) : [item as string, mode];
    return [checkName('the lock name', name), LOCK_MODES[checkMode(itemMode)]];
  });
}

function checkNote(note: unknown): string {
  if (typeof note === 'string' && note.length <= NOTE_LENGTH_MAX) return note;
  return throwInvalid(`\`note\` must be a string of at most ${NOTE_LENGTH_MAX} characters, got ${describeValue(note)}`);
}

type GrantRow = ResultOf<'lock.convert'>;

function checkMode(name: unknown): LockMode {
  return findLockMode(name) ?? throwInvalid(`${LOCK_MODE_RULE}, got ${describeValue(name)}`);
}

function decodeGrants({ value }: CallResponse<GrantRow[]>): LockGrant[] {
  return value.map(decodeGrant);
}

function decodeGrant(value: GrantRow): LockGrant {
  const [name, modeCode, token] = Array.isArray(value) ? value : [];
  const mode = lockModeName(modeCode);
  if (typeof name === 'string' && mode !== undefined && typeof token === 'number') return { name, mode, token };
  throw new ConcordError('INTERNAL', 'the cluster sent a malformed response to a lock request');
}
