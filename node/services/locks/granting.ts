/** The rules of granting and ending holds, and of serving the queues after either. */
import { type Effects, type Outcome, PENDING, type Position, result, TOO_MANY_UNCONFIRMED } from '../machine.js';
import type { LockCounts } from './counts.js';
import { EXCLUSIVE, type Mode } from './modes.js';
import type { LockWaitQueue } from './queue.js';
import type { LockRejections } from './refusals.js';
import {
  findHold,
  type Hold,
  hasConflictingHold,
  isConversion,
  type Lock,
  type LockRequest,
  type RequestItem,
} from './rows.js';
import type { LockState } from './state.js';
import { encodeGrant, encodeGrants } from './wire.js';

/** The entry that is being applied. */
export interface ApplyContext {
  readonly at: Position;
  readonly effects: Effects;
}

/** Grants and ends holds for all parts of the service. */
export class GrantRules {
  readonly state: LockState;
  readonly #counts: LockCounts;
  readonly #rejections: LockRejections;
  /** Locks whose queues have to be looked at, because a hold has ended or a request has left. */
  #locksToServe: Lock[] = [];
  /** The request of the current command once it is in its queues, and its outcome. */
  #currentRequest: LockRequest | undefined;
  #currentOutcome: Outcome = PENDING;

  constructor(state: LockState, counts: LockCounts, rejections: LockRejections) {
    this.state = state;
    this.#counts = counts;
    this.#rejections = rejections;
  }

  /** True when the owner can have all locks of the request now. */
  canGrant({ items }: LockRequest): boolean {
    for (const item of items) if (!canGrantItem(item)) return false;
    return true;
  }

  /** Grants all locks of a request. Returns the answer to its command. */
  grant(request: LockRequest, { at }: ApplyContext): Outcome {
    for (const item of request.items) this.#grantItem(item, at);
    const [first] = request.items;
    if (request.kind === 'convert' && first !== undefined) return result(encodeGrant(first.lock, heldModeOf(first)));
    return result(encodeGrants(request.items, heldModeOf));
  }

  /**
   * Puts the request of the current command into its queues, then calls `settle`. That may already decide the outcome: breaking a deadlock fails the request,
   * or lets it be granted.
   */
  wait(request: LockRequest, breakDeadlocks: () => void): Outcome {
    this.state.enqueue(request);
    this.#currentRequest = request;
    this.#currentOutcome = PENDING;
    breakDeadlocks();
    this.#currentRequest = undefined;
    return this.#currentOutcome;
  }

  /** Removes a request from its queues, and answers it with that outcome. */
  fail(request: LockRequest, outcome: Outcome, context: ApplyContext): void {
    this.removeRequest(request, context.at.time);
    this.#respond(request, outcome, context);
  }

  /** Removes a request from its queues. */
  removeRequest(request: LockRequest, time: number): void {
    this.state.dequeue(request);
    this.#counts.recordWait(request, time);
    for (const { lock } of request.items) this.#markForServing(lock);
  }

  /**
   * Ends a hold. Fails further requests of its owner that rely on it: an upgrade promises that the lock was held all the time.
   *
   * A hold may end in the entry that granted it, for example when time has passed before the command of that entry. Another grant in the same entry could not
   * raise the token, because a token is the index of its entry. So the lock gets a delay of one millisecond of cluster time: everything that is due by the time
   * of this entry happens in it, and the next grant comes in a later one.
   */
  endHold(hold: Hold, context: ApplyContext): void {
    const { lock, owner } = hold;
    const { index, time } = context.at;
    const isTokenFromThisEntry = lock.token === index;
    this.state.removeHold(hold);
    this.#counts.recordHold(hold, time);
    if (isTokenFromThisEntry) this.state.setDelay(lock, Math.max(lock.delayUntil, time + 1));
    else if (hold.mode === EXCLUSIVE) this.state.renewToken(lock, index);
    this.#markForServing(lock);
    for (const request of owner.requests) {
      if (request.items.some((item) => item.lock === lock && (item.alreadyHeld || isConversion(item))))
        this.fail(request, this.#rejections.notHolder(lock.name), context);
    }
  }

  /** Converts a hold to a weaker mode. */
  downgrade(hold: Hold, mode: Mode, context: ApplyContext): void {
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

  /** The delay of a lock is over. */
  endDelay(lock: Lock): void {
    this.state.setDelay(lock, 0);
    this.#markForServing(lock);
  }

  /** Serves the queues of all locks where a hold has ended or a request has left. Called after each event. */
  serveWaiters(context: ApplyContext): void {
    if (this.#locksToServe.length === 0) return;
    // A request that is served or fails may touch further locks.
    for (let i = 0; i < this.#locksToServe.length; i++) {
      const lock = this.#locksToServe[i] as Lock;
      lock.needsServing = false;
      while (lock.queue !== undefined && lock.delayUntil === 0 && this.#serveQueueFront(lock, lock.queue, context));
    }
    this.#locksToServe = [];
  }

  /**
   * Tries the requests of a queue that could be next: those before the first exclusive one, then that one. While the lock is held exclusively, only further
   * requests of its owner. False when none was served.
   */
  #serveQueueFront(lock: Lock, queue: LockWaitQueue<RequestItem>, context: ApplyContext): boolean {
    const { strongHold } = lock;
    if (strongHold?.mode === EXCLUSIVE) return this.#serveAny(strongHold.owner.requests, context);
    const exclusive = queue.firstInMode(EXCLUSIVE);
    let served = false;
    for (const { request } of queue.grantCandidates()) if (this.#tryToServe(request, context)) served = true;
    return served || (exclusive !== undefined && this.#tryToServe(exclusive.request, context));
  }

  #serveAny(requests: readonly LockRequest[], context: ApplyContext): boolean {
    let served = false;
    for (const request of requests) if (this.#tryToServe(request, context)) served = true;
    return served;
  }

  /** Grants a request if it can have all its locks. Earlier requests of the same owner are granted first, because their settings decide about a new hold. */
  #tryToServe(request: LockRequest, context: ApplyContext): boolean {
    this.#counts.grantChecks++;
    if (!this.canGrant(request)) return false;
    for (const earlier of request.owner.requests) {
      if (earlier.logIndex < request.logIndex && this.canGrant(earlier)) this.#grantWaiting(earlier, context);
    }
    // The loop may have answered this request already, through a request that came before it.
    if (request.owner.requests.includes(request)) this.#grantWaiting(request, context);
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
    // A request that conflicts with this one also conflicts with the hold, unless it has the same owner.
    if (owner.requests.length > 0) for (const { lock } of request.items) this.#markForServing(lock);
    this.#counts.recordWait(request, context.at.time);
    this.#counts.recordAcquire(request, 'waited');
    this.#respond(request, outcome, context);
  }

  #respond(request: LockRequest, outcome: Outcome, { effects }: ApplyContext): void {
    if (request === this.#currentRequest) this.#currentOutcome = outcome;
    else effects.settle(request.session, request.lane, outcome);
  }

  #grantItem({ request, lock, mode }: RequestItem, { index, time }: Position): void {
    const hold = findHold(lock, request.owner);
    if (hold === undefined) {
      this.state.addHold(lock, request.owner, mode, request, time, index);
      return;
    }
    const increment = request.kind === 'acquire' ? 1 : 0;
    this.state.updateHold(hold, hold.count + increment, Math.max(hold.delay_ms, request.delay_ms));
    if (mode <= hold.mode) return;
    this.state.setMode(hold, mode);
    if (mode === EXCLUSIVE) this.state.renewToken(lock, index);
  }

  #markForServing(lock: Lock): void {
    if (lock.needsServing) return;
    lock.needsServing = true;
    this.#locksToServe.push(lock);
  }
}

/** True when the owner can have this lock now: no other owner's hold conflicts, there is no delay, and no earlier request conflicts. */
function canGrantItem({ request, lock, mode, order, alreadyHeld }: RequestItem): boolean {
  if (alreadyHeld) return true;
  if (lock.delayUntil > 0 || hasConflictingHold(lock, mode, request.owner)) return false;
  return lock.queue === undefined || !lock.queue.isBlocked(mode, order);
}

function heldModeOf({ lock, request, mode }: RequestItem): Mode {
  return findHold(lock, request.owner)?.mode ?? mode;
}
