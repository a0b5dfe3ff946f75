/**
 * Shares a node among its users. While several of them ask for something, none has more than a small part under way: what a user asks beyond that waits here, so
 * that the others do not wait behind it. A user who is alone has the whole node.
 *
 * A request in flight can wait for a later request of the same user: an append waits for the previous append's commit,
 * and a read waits for a near cache to return its line. So each user also has a guaranteed rate, at which requests start
 * however many are in flight.
 */
import type { Scheduler, Timer } from '../../protocol/env.js';

/** A user counts as there until this long after his last request has ended, ms. */
const ACTIVE_WINDOW_MS = 100;
/**
 * Requests of one user that are carried out at a time, and their bytes: one may have more. The bytes decide how long a turn of a node takes, and a command of
 * somebody else waits for several turns.
 */
const IN_FLIGHT_MAX = 64;
const IN_FLIGHT_BYTES_MAX = 32 << 10;

/** The guaranteed rate is TOGETHER_MAX requests or BYTES_MAX bytes in this time, ms. */
const RATE_INTERVAL_MS = 10;
/** Large requests postpone the next guaranteed start by at most this time, ms. */
const DEBT_MS_MAX = 50;

/** A request that waits until earlier ones have ended. */
interface QueuedRequest {
  readonly bytes: number;
  /** False when nobody wants it any more. */
  readonly start: () => boolean;
}

/** The users who ask this node for something. */
export class FairScheduler {
  readonly scheduler: Scheduler;
  /** Users with requests under way. */
  readonly #busyUsers = new Set<UserShare>();
  /** Who of the others has ended last, and when. */
  #lastIdleUser: UserShare | undefined;
  #lastIdleAt = Number.NEGATIVE_INFINITY;
  /** When somebody else than that one has ended. */
  #otherUserIdleAt = Number.NEGATIVE_INFINITY;

  constructor(scheduler: Scheduler) {
    this.scheduler = scheduler;
  }

  markBusy(user: UserShare): void {
    this.#busyUsers.add(user);
  }

  /** The user has nothing under way any more. */
  markIdle(user: UserShare): void {
    this.#busyUsers.delete(user);
    if (user !== this.#lastIdleUser) {
      this.#otherUserIdleAt = this.#lastIdleAt;
      this.#lastIdleUser = user;
    }
    this.#lastIdleAt = this.scheduler.now();
  }

  isOnlyActiveUser(user: UserShare): boolean {
    if (this.#busyUsers.size > (this.#busyUsers.has(user) ? 1 : 0)) return false;
    return (
      this.scheduler.now() - (user === this.#lastIdleUser ? this.#otherUserIdleAt : this.#lastIdleAt) > ACTIVE_WINDOW_MS
    );
  }
}

/** What one user has under way. */
export class UserShare {
  readonly #fairScheduler: FairScheduler;
  #requests = 0;
  #bytes = 0;
  readonly #queue: QueuedRequest[] = [];
  #isDraining = false;
  /** After this time, monotonic ms, the guaranteed rate allows another request. Every request that starts counts. */
  #guaranteedAt = Number.NEGATIVE_INFINITY;
  #timer: Timer | undefined;

  constructor(fairScheduler: FairScheduler) {
    this.#fairScheduler = fairScheduler;
  }

  /** True when a request may begin at once. Otherwise it has to wait. */
  tryAcquire(bytes: number): boolean {
    if (this.#queue.length > 0 || !this.#hasCapacity()) return false;
    this.#charge(bytes);
    return true;
  }

  enqueue(bytes: number, start: () => boolean): void {
    this.#queue.push({ bytes, start });
    this.#scheduleDrain();
  }

  release(requests: number, bytes: number): void {
    if (requests === 0) return;
    this.#requests -= requests;
    this.#bytes -= bytes;
    if (this.#requests === 0) this.#fairScheduler.markIdle(this);
    if (this.#queue.length > 0 && !this.#isDraining) this.#drainQueue();
  }

  #drainQueue(): void {
    this.#isDraining = true;
    let next = 0;
    for (; next < this.#queue.length && this.#hasCapacity(); next++) {
      const { bytes, start } = this.#queue[next] as QueuedRequest;
      this.#charge(bytes);
      if (!start()) this.release(1, bytes);
    }
    this.#queue.splice(0, next);
    this.#isDraining = false;
    this.#scheduleDrain();
  }

  #scheduleDrain(): void {
    if (this.#timer !== undefined || this.#queue.length === 0) return;
    this.#timer = this.#fairScheduler.scheduler.after(RATE_INTERVAL_MS, () => {
      this.#timer = undefined;
      this.#drainQueue();
    });
  }

  #charge(bytes: number): void {
    if (this.#requests === 0) this.#fairScheduler.markBusy(this);
    this.#requests++;
    this.#bytes += bytes;
    const now = this.#fairScheduler.scheduler.now();
    const cost_ms = RATE_INTERVAL_MS * Math.max(1 / IN_FLIGHT_MAX, bytes / IN_FLIGHT_BYTES_MAX);
    this.#guaranteedAt = Math.min(Math.max(this.#guaranteedAt, now - RATE_INTERVAL_MS) + cost_ms, now + DEBT_MS_MAX);
  }

  #hasCapacity(): boolean {
    if (this.#requests < IN_FLIGHT_MAX && this.#bytes < IN_FLIGHT_BYTES_MAX) return true;
    return this.#guaranteedAt < this.#fairScheduler.scheduler.now() || this.#fairScheduler.isOnlyActiveUser(this);
  }
}
