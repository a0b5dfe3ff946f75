/** The rules of granting and ending holds, and of serving the queues after either. */
import { type Effects, type Outcome, PENDING, type Position, result, TOO_MANY_UNCONFIRMED } from '../machine.js';
import type { LockCounts } from './counts.js';
import { EXCLUSIVE, type Mode } from './modes.js';
import type { LockQueue } from './queue.js';
import type { Refusals } from './refusals.js';
import { type Hold, holdOf, type Item, isConversion, isHeldAgainst, type Lock, type Request } from './rows.js';
import type { LockState } from './state.js';
import { writeGrant, writeGrants } from './wire.js';

/** The entry that is being applied. */
export interface Moment {
  readonly at: Position;
  readonly effects: Effects;
}

/** Grants and ends holds for all parts of the service. */
export class Granting {
  readonly state: LockState;
  readonly #counts: LockCounts;
  readonly #refusals: Refusals;
  /** Locks whose queues have to be looked at, because a hold has ended or a request has left. */
  #touched: Lock[] = [];
  /** The request of the current command once it is in its queues, and its outcome. */
  #current: Request | undefined;
  #outcome: Outcome = PENDING;

  constructor(state: LockState, counts: LockCounts, refusals: Refusals) {
    this.state = state;
    this.#counts = counts;
    this.#refusals = refusals;
  }

  /** True when the owner can have all locks of the request now. */
  mayHave({ items }: Request): boolean {
    for (const item of items) if (!mayHave(item)) return false;
    return true;
  }

  /** Grants all locks of a request. Returns the answer to its command. */
  grant(request: Request, { at }: Moment): Outcome {
    for (const item of request.items) this.#give(item, at);
    const [first] = request.items;
    if (request.form === 'convert' && first !== undefined) return result(writeGrant(first.lock, modeHeld(first)));
    return result(writeGrants(request.items, modeHeld));
  }

  /**
   * Puts the request of the current command into its queues, then calls `settle`. That may already decide the outcome: breaking a deadlock fails the request,
   * or lets it be granted.
   */
  wait(request: Request, settle: () => void): Outcome {
    this.state.enqueue(request);
    this.#current = request;
    this.#outcome = PENDING;
    settle();
    this.#current = undefined;
    return this.#outcome;
  }

  /** Removes a request from its queues, and answers it with that outcome. */
  fail(request: Request, outcome: Outcome, now: Moment): void {
    this.leave(request, now.at.time);
    this.#tell(request, outcome, now);
  }

  /** Removes a request from its queues. */
  leave(request: Request, time: number): void {
    this.state.dequeue(request);
    this.#counts.waited(request, time);
    for (const { lock } of request.items) this.#touch(lock);
  }

  /**
   * Ends a hold. Fails further requests of its owner that rely on it: an upgrade promises that the lock was held all the time.
   *
   * A hold may end in the entry that granted it, for example when time has passed before the command of that entry. Another grant in the same entry could not
   * raise the token, because a token is the index of its entry. So the lock gets a delay of one millisecond of cluster time: everything that is due by the time
   * of this entry happens in it, and the next grant comes in a later one.
   */
  end(hold: Hold, now: Moment): void {
    const { lock, owner } = hold;
    const { index, time } = now.at;
    const fresh = lock.token === index;
    this.state.unhold(hold);
    this.#counts.held(hold, time);
    if (fresh) this.state.delay(lock, Math.max(lock.delayUntil, time + 1));
    else if (hold.mode === EXCLUSIVE) this.state.renew(lock, index);
    this.#touch(lock);
    for (const request of owner.requests) {
      if (request.items.some((item) => item.lock === lock && (item.covered || isConversion(item))))
        this.fail(request, this.#refusals.notHolder(lock.name), now);
    }
  }

  /** Converts a hold to a weaker mode. */
  weaken(hold: Hold, mode: Mode, now: Moment): void {
    const { lock, owner } = hold;
    const left = hold.mode === EXCLUSIVE;
    this.state.convert(hold, mode);
    if (left) this.state.renew(lock, now.at.index);
    this.#touch(lock);
    for (const request of owner.requests) {
      if (request.items.some((item) => item.lock === lock && item.covered && item.mode > mode))
        this.fail(request, this.#refusals.notHolder(lock.name), now);
    }
  }

  /** The delay of a lock is over. */
  undelay(lock: Lock): void {
    this.state.delay(lock, 0);
    this.#touch(lock);
  }

  /** Serves the queues of all locks where a hold has ended or a request has left. Called after each event. */
  serve(now: Moment): void {
    if (this.#touched.length === 0) return;
    // A request that is served or fails may touch further locks.
    for (let i = 0; i < this.#touched.length; i++) {
      const lock = this.#touched[i] as Lock;
      lock.touched = false;
      while (lock.queue !== undefined && lock.delayUntil === 0 && this.#pass(lock, lock.queue, now));
    }
    this.#touched = [];
  }

  /**
   * Tries the requests of a queue that could be next: those before the first exclusive one, then that one. While the lock is held exclusively, only further
   * requests of its owner. False when none was served.
   */
  #pass(lock: Lock, queue: LockQueue<Item>, now: Moment): boolean {
    const { strong } = lock;
    if (strong?.mode === EXCLUSIVE) return this.#serveAny(strong.owner.requests, now);
    const exclusive = queue.first(EXCLUSIVE);
    let served = false;
    for (const { request } of queue.beforeExclusive()) if (this.#tryToServe(request, now)) served = true;
    return served || (exclusive !== undefined && this.#tryToServe(exclusive.request, now));
  }

  #serveAny(requests: readonly Request[], now: Moment): boolean {
    let served = false;
    for (const request of requests) if (this.#tryToServe(request, now)) served = true;
    return served;
  }

  /** Grants a request if it can have all its locks. Earlier requests of the same owner are granted first, because their settings decide about a new hold. */
  #tryToServe(request: Request, now: Moment): boolean {
    this.#counts.looked++;
    if (!this.mayHave(request)) return false;
    for (const earlier of request.owner.requests) {
      if (earlier.place < request.place && this.mayHave(earlier)) this.#answer(earlier, now);
    }
    // The loop may have answered this request already, through a request that came before it.
    if (request.owner.requests.includes(request)) this.#answer(request, now);
    return true;
  }

  #answer(request: Request, now: Moment): void {
    const { owner, session } = request;
    if (!now.effects.hasCapacity(session)) {
      this.#counts.acquired(request, 'refused');
      this.fail(request, TOO_MANY_UNCONFIRMED, now);
      return;
    }
    const outcome = this.grant(request, now);
    this.state.dequeue(request);
    // A request that conflicts with this one also conflicts with the hold, unless it has the same owner.
    if (owner.requests.length > 0) for (const { lock } of request.items) this.#touch(lock);
    this.#counts.waited(request, now.at.time);
    this.#counts.acquired(request, 'waited');
    this.#tell(request, outcome, now);
  }

  #tell(request: Request, outcome: Outcome, { effects }: Moment): void {
    if (request === this.#current) this.#outcome = outcome;
    else effects.settle(request.session, request.lane, outcome);
  }

  #give({ request, lock, mode }: Item, { index, time }: Position): void {
    const hold = holdOf(lock, request.owner);
    if (hold === undefined) {
      this.state.hold(lock, request.owner, mode, request, time, index);
      return;
    }
    const again = request.form === 'acquire' ? 1 : 0;
    this.state.count(hold, hold.count + again, Math.max(hold.delay_ms, request.delay_ms));
    if (mode <= hold.mode) return;
    this.state.convert(hold, mode);
    if (mode === EXCLUSIVE) this.state.renew(lock, index);
  }

  #touch(lock: Lock): void {
    if (lock.touched) return;
    lock.touched = true;
    this.#touched.push(lock);
  }
}

/** True when the owner can have this lock now: no other owner's hold conflicts, there is no delay, and no earlier request conflicts. */
function mayHave({ request, lock, mode, order, covered }: Item): boolean {
  if (covered) return true;
  if (lock.delayUntil > 0 || isHeldAgainst(lock, mode, request.owner)) return false;
  return lock.queue === undefined || !lock.queue.isBlocked(mode, order);
}

function modeHeld({ lock, request, mode }: Item): Mode {
  return holdOf(lock, request.owner)?.mode ?? mode;
}
