/** The rules for granting and ending lock holds, and for serving the wait queues afterwards. */
import { NULL_VALUE } from '../../engine/fast-codec.js';
import { RULES_V10 } from '../../engine/rules.js';
import {
  type Effects,
  type OutcomeOf,
  PENDING,
  type Position,
  result,
  TOO_MANY_UNCONFIRMED,
} from '../../engine/service.js';
import type { LockCounts } from './counts.js';
import {
  dateAfter,
  findHold,
  type HoldRecord,
  hasConflictingHold,
  hasMinHold,
  isConversion,
  isDelayed,
  type LockRecord,
  type LockRequest,
  minHoldEndOf,
  type RequestItem,
} from './model.js';
import { EXCLUSIVE, type Mode, SHARED } from './modes.js';
import type { LockRejections } from './rejections.js';
import type { LockTables } from './state.js';
import type { LockWaitQueue } from './wait-queue.js';
import { encodeGrant, encodeGrants } from './wire.js';

/** The position of the log entry being applied, and the side effects that are available to it. */
export interface ApplyContext {
  readonly at: Position;
  readonly effects: Effects;
}

type GrantOperation = 'lock.acquire' | 'lock.convert' | 'lease.acquire';
export type GrantOutcome = OutcomeOf<GrantOperation>;

/** The result with which `lease.acquire` asks its client to send the command again. */
export const REPEAT_LEASE_REQUEST = result(NULL_VALUE);

export class GrantRules {
  readonly state: LockTables;
  readonly #counts: LockCounts;
  readonly #rejections: LockRejections;
  /** Locks whose wait queues must be rechecked because a hold has ended or a request has been removed. */
  #locksToServe: LockRecord[] = [];
  /**
   * The first two requests that have become grantable since the last `serveWaiters`. A lock can have thousands of
   * waiters that only another lock blocks, and each timeout or handover would otherwise examine all of them.
   */
  readonly #grantable = new Set<LockRequest>();
  /** The current command's lock request, while `wait` runs. Its outcome is returned directly, not via `settle`. */
  #currentRequest: LockRequest | undefined;
  #currentOutcome: GrantOutcome = PENDING;

  constructor(state: LockTables, counts: LockCounts, rejections: LockRejections) {
    this.state = state;
    this.#counts = counts;
    this.#rejections = rejections;
  }

  canGrant({ items }: LockRequest): boolean {
    const { revocations } = this.state;
    if (revocations.size > 0 && items.some(({ lock, alreadyHeld }) => !alreadyHeld && revocations.get(lock.name)))
      return false;
    for (const item of items) if (!canGrantItem(item)) return false;
    return true;
  }

  /** Grants all locks of a request, and returns the response to its command. */
  grant(request: LockRequest, { at }: ApplyContext): GrantOutcome {
    for (const item of request.items) this.#grantItem(item, at);
    if (request.leaseKey !== '') return REPEAT_LEASE_REQUEST;
    const [first] = request.items;
    if (request.kind === 'convert' && first !== undefined)
      return result(encodeGrant(first.lock, heldModeOf(first))) satisfies OutcomeOf<'lock.convert'>;
    return result(encodeGrants(request.items, heldModeOf)) satisfies OutcomeOf<'lock.acquire'>;
  }

  /** Enqueues the current command's request, then calls `breakDeadlocks`, which can fail or grant it immediately. */
  wait(request: LockRequest, breakDeadlocks: () => void): GrantOutcome {
    this.state.enqueue(request);
    this.#currentRequest = request;
    this.#currentOutcome = PENDING;
    breakDeadlocks();
    this.#currentRequest = undefined;
    return this.#currentOutcome;
  }

  /** Removes a lock request from its wait queues and responds to it with `outcome`. */
  fail(request: LockRequest, outcome: GrantOutcome, context: ApplyContext): void {
    this.removeRequest(request, context.at.time);
    this.#respond(request, outcome, context);
  }

  removeRequest(request: LockRequest, time: number): void {
    this.state.dequeue(request);
    this.#counts.recordWait(request, time);
    for (const { lock, mode, order } of request.items) this.#markForServing(lock, mode, order);
  }

  /**
   * Ends a hold, and fails the owner's requests that rely on it, because an upgrade guarantees an uninterrupted hold.
   *
   * A hold can end in the log entry that granted it, for example if the grant came from a deadline that passed before
   * the entry's command. A token is the index of its entry, so a second grant in that entry could not raise the token.
   * The lock therefore gets a delay of 1 ms of cluster time, which defers the next grant to a later entry.
   */
  endHold(hold: HoldRecord, context: ApplyContext): void {
    const { lock, owner } = hold;
    const { index, time } = context.at;
    const isTokenFromThisEntry = lock.token === index;
    this.state.removeHold(hold);
    this.#counts.recordHold(hold, time);
    if (isTokenFromThisEntry) this.state.extendDelay(lock, time + 1);
    else if (hold.mode === EXCLUSIVE) this.state.renewToken(lock, index);
    if (hasMinHold(hold)) this.#continueMinHold(hold, context.at);
    this.#markForServing(lock, hold.mode);
    for (const request of owner.requests) {
      if (request.items.some((item) => item.lock === lock && (item.alreadyHeld || isConversion(item))))
        this.fail(request, this.#rejections.notHolder(lock.name), context);
    }
  }

  /** Keeps the lock of an ended hold unavailable for the rest of the minimum hold, or until the hold's revocation. */
  #continueMinHold(hold: HoldRecord, at: Position): void {
    const { lock, mode, minHoldEnd } = hold;
    const left_ms = Math.max(minHoldEnd.time - at.time, minHoldEnd.date - at.date);
    const rest_ms = Math.min(left_ms, this.state.revocationTimeOf(hold) - at.time);
    if (rest_ms <= 0) return;
    if (at.rulesVersion < RULES_V10) {
      this.state.extendDelay(lock, at.time + rest_ms, mode);
      return;
    }
    const earlier = lock.minHoldRest ?? { date: 0, mode };
    const date = Math.max(earlier.date, dateAfter(rest_ms, at));
    this.state.setMinHoldRest(lock, { date, mode: Math.max(earlier.mode, mode) as Mode });
  }

  downgrade(hold: HoldRecord, mode: Mode, context: ApplyContext): void {
    const { lock, owner } = hold;
    const wasExclusive = hold.mode === EXCLUSIVE;
    this.state.setMode(hold, mode);
    if (wasExclusive) this.state.renewToken(lock, context.at.index);
    this.#markForServing(lock);
    for (const request of owner.requests) {
      if (request.items.some((item) => item.lock === lock && item.alreadyHeld && item.mode > mode))
        this.fail(request, this.#rejections.notHolder(lock.name), context);
    }
  }

  endDelay(lock: LockRecord): void {
    this.state.setDelay(lock, 0);
    this.#markForServing(lock);
  }

  endMinHold(lock: LockRecord): void {
    this.state.setMinHoldRest(lock, undefined);
    this.#markForServing(lock);
  }

  /** Serves a lock whose waiters an earlier log entry had to leave waiting. */
  resumeServing(name: string, context: ApplyContext): void {
    const lock = this.state.locks.get(name);
    if (lock !== undefined) this.#markForServing(lock);
    this.serveWaiters(context);
  }

  /** Grants waiting requests on all locks that lost a hold or a waiter. Must be called after each such change. */
  serveWaiters(context: ApplyContext): void {
    if (this.#locksToServe.length === 0) return;
    const isDone = this.#serveWithoutScan(context);
    // Granting or failing a request can append to `#locksToServe` during this loop.
    for (let i = 0; i < this.#locksToServe.length; i++) {
      const lock = this.#locksToServe[i] as LockRecord;
      lock.needsServing = false;
      if (isDone) continue;
      while (lock.queue !== undefined && !isDelayed(lock, SHARED) && this.#serveQueueFront(lock, lock.queue, context));
    }
    this.#locksToServe = [];
    if (this.#grantable.size > 0) this.#grantable.clear();
  }

  /** Returns false if several requests can be served, because only the wait queues determine their order. */
  #serveWithoutScan(context: ApplyContext): boolean {
    if (this.#grantable.size === 0) return true;
    const request = this.#grantable.values().next().value as LockRequest;
    const { requests } = request.owner;
    // A grant can unblock the owner's other requests, and a rejection can unblock any request.
    const isAlone = this.#grantable.size === 1 && requests.length === 1 && requests[0] === request;
    if (!isAlone || !context.effects.hasCapacity(request.session)) return false;
    const { lock } = request.items.find(({ alreadyHeld }) => !alreadyHeld) as RequestItem;
    this.#tryGrant(request, lock, context);
    return true;
  }

  /**
   * Tries the requests ahead of the first exclusive request, then that request. If the lock is held exclusively, tries
   * only the holder's other requests. Returns true if any request was served.
   */
  #serveQueueFront(lock: LockRecord, queue: LockWaitQueue<RequestItem>, context: ApplyContext): boolean {
    const { deferred } = this.state;
    if (deferred.has(lock.name)) return false;
    const { updateOrExclusiveHold } = lock;
    if (updateOrExclusiveHold?.mode === EXCLUSIVE)
      return this.#tryGrantEach(updateOrExclusiveHold.owner.requests, lock, context);
    const exclusive = queue.firstInMode(EXCLUSIVE);
    let served = false;
    for (const { request } of queue.grantCandidates()) {
      if (this.#tryGrant(request, lock, context)) served = true;
      else if (deferred.has(lock.name)) return false;
    }
    return served || (exclusive !== undefined && this.#tryGrant(exclusive.request, lock, context));
  }

  #tryGrantEach(requests: readonly LockRequest[], lock: LockRecord, context: ApplyContext): boolean {
    let served = false;
    for (const request of requests) if (this.#tryGrant(request, lock, context)) served = true;
    return served;
  }

  /** Grants a request if possible. Grants the owner's earlier requests first, as the first sets the hold's options. */
  #tryGrant(request: LockRequest, lock: LockRecord, context: ApplyContext): boolean {
    this.#counts.grantChecks++;
    if (!this.canGrant(request)) return false;
    for (const earlier of request.owner.requests) {
      if (earlier.logIndex < request.logIndex && this.canGrant(earlier) && !this.#grantOrDefer(earlier, lock, context))
        return false;
    }
    // The loop above may have completed this request already, as a side effect of an earlier request.
    return !request.owner.requests.includes(request) || this.#grantOrDefer(request, lock, context);
  }

  /** Returns false if a later log entry must continue to serve `lock`. */
  #grantOrDefer(request: LockRequest, lock: LockRecord, context: ApplyContext): boolean {
    if (!this.state.deferred.admit(lock.name, request, context.at, context.effects)) return false;
    this.#grantWaiting(request, context);
    return true;
  }

  #grantWaiting(request: LockRequest, context: ApplyContext): void {
    const { owner, session } = request;
    if (!context.effects.hasCapacity(session)) {
      this.#counts.recordAcquire(request, 'refused');
      this.fail(request, TOO_MANY_UNCONFIRMED, context);
      return;
    }
    const outcome = this.grant(request, context);
    this.state.dequeue(request);
    // A grant can unblock only the same owner's requests, because the new hold blocks all that the request blocked.
    if (owner.requests.length > 0) for (const { lock } of request.items) this.#markForServing(lock);
    this.#counts.recordWait(request, context.at.time);
    this.#counts.recordAcquire(request, 'waited');
    this.#respond(request, outcome, context);
  }

  #respond(request: LockRequest, outcome: GrantOutcome, { effects }: ApplyContext): void {
    if (request === this.#currentRequest) this.#currentOutcome = outcome;
    else effects.settle<GrantOperation>(request.session, request.lane, outcome);
  }

  #grantItem({ request, lock, mode }: RequestItem, at: Position): void {
    const { index, time } = at;
    const hold = findHold(lock, request.owner);
    if (hold === undefined) {
      this.state.addHold(lock, request.owner, mode, request, time, index, minHoldEndOf(request.min_hold_ms, at));
      return;
    }
    const increment = request.kind === 'acquire' ? 1 : 0;
    this.state.updateHold(hold, hold.count + increment, Math.max(hold.delay_ms, request.delay_ms));
    if (request.min_hold_ms > 0) this.state.setMinHold(hold, minHoldEndOf(request.min_hold_ms, at, hold.minHoldEnd));
    if (mode <= hold.mode) return;
    this.state.setMode(hold, mode);
    if (mode === EXCLUSIVE) this.state.renewToken(lock, index);
  }

  /** Called after the end of a hold in `mode`, or of a wait in `mode` at `order` in the lock's wait queue. */
  #markForServing(lock: LockRecord, mode: Mode = EXCLUSIVE, order = 0): void {
    if (this.#grantable.size < 2)
      lock.queue?.someUnblocked(
        mode,
        order,
        ({ request }) => this.canGrant(request) && this.#grantable.add(request).size > 1,
      );
    if (lock.needsServing) return;
    lock.needsServing = true;
    this.#locksToServe.push(lock);
  }
}

/** True if the lock is already held, or has no lock delay, no conflicting holder and no conflicting earlier waiter. */
function canGrantItem({ request, lock, mode, order, alreadyHeld }: RequestItem): boolean {
  if (alreadyHeld) return true;
  if (isDelayed(lock, mode) || hasConflictingHold(lock, mode, request.owner)) return false;
  return lock.queue === undefined || !lock.queue.isBlocked(mode, order);
}

function heldModeOf({ lock, request, mode }: RequestItem): Mode {
  return findHold(lock, request.owner)?.mode ?? mode;
}
