/**
 * Shares a node fairly among its users. While several users are active, each can have only a few requests in flight.
 * Further requests are queued here, so that they do not delay other users. A sole active user has no limit.
 *
 * An in-flight request can depend on a later request of the same user: an append waits for the previous append's
 * commit, and a read waits for a near cache to relinquish its cache line. Each user therefore also has a guaranteed
 * rate, at which requests start regardless of how many are in flight.
 */

import type { Scheduler, Timer } from '../../protocol/platform/env.js';
import type { BudgetVisitor } from '../../protocol/util/budget-visitor.js';

/** A user counts as active for this long after their last request has finished. */
const ACTIVE_WINDOW_MS = 100;
/**
 * Per-user limits on in-flight requests and their bytes. A single request can exceed the byte limit. The bytes
 * determine how long a loop iteration takes, and another user's command waits for several iterations.
 */
const IN_FLIGHT_MAX = 64;
const IN_FLIGHT_BYTES_MAX = 32 << 10;

/** Each user is guaranteed `IN_FLIGHT_MAX` requests or `IN_FLIGHT_BYTES_MAX` bytes per interval of this length. */
const QUOTA_INTERVAL_MS = 10;
/** Large requests postpone a user's next guaranteed start by at most this time. */
const QUOTA_DEBT_MS_MAX = 50;

interface QueuedRequest {
  readonly bytes: number;
  /** Starts the request. Returns false if it is no longer needed. */
  readonly start: () => boolean;
}

export class FairScheduler {
  readonly scheduler: Scheduler;
  readonly #busyUsers = new Set<UserShare>();
  #lastIdleUser: UserShare | undefined;
  #lastIdleAt = Number.NEGATIVE_INFINITY;
  /** When a user other than `#lastIdleUser` last became idle. */
  #otherUserIdleAt = Number.NEGATIVE_INFINITY;

  constructor(scheduler: Scheduler) {
    this.scheduler = scheduler;
  }

  markBusy(user: UserShare): void {
    this.#busyUsers.add(user);
  }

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

export class UserShare {
  readonly #fairScheduler: FairScheduler;
  #inFlightCount = 0;
  #inFlightBytes = 0;
  readonly #queue: QueuedRequest[] = [];
  #isDraining = false;
  /** The monotonic time after which the guaranteed rate allows another request. Every started request advances it. */
  #quotaAvailableAt = Number.NEGATIVE_INFINITY;
  #timer: Timer | undefined;

  constructor(fairScheduler: FairScheduler) {
    this.#fairScheduler = fairScheduler;
  }

  /** Counts a request and returns true if it can start immediately. Otherwise the caller must use `enqueue`. */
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
    this.#inFlightCount -= requests;
    this.#inFlightBytes -= bytes;
    if (this.#inFlightCount === 0) this.#fairScheduler.markIdle(this);
    if (this.#queue.length > 0 && !this.#isDraining) this.#drainQueue();
  }

  visitBudgets(visit: BudgetVisitor): void {
    visit('running requests of a user', this.#inFlightCount);
    visit('running bytes of a user', this.#inFlightBytes);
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
    this.#timer = this.#fairScheduler.scheduler.after(QUOTA_INTERVAL_MS, () => {
      this.#timer = undefined;
      this.#drainQueue();
    });
  }

  #charge(bytes: number): void {
    if (this.#inFlightCount === 0) this.#fairScheduler.markBusy(this);
    this.#inFlightCount++;
    this.#inFlightBytes += bytes;
    const now = this.#fairScheduler.scheduler.now();
    const cost_ms = QUOTA_INTERVAL_MS * Math.max(1 / IN_FLIGHT_MAX, bytes / IN_FLIGHT_BYTES_MAX);
    this.#quotaAvailableAt = Math.min(
      Math.max(this.#quotaAvailableAt, now - QUOTA_INTERVAL_MS) + cost_ms,
      now + QUOTA_DEBT_MS_MAX,
    );
  }

  #hasCapacity(): boolean {
    if (this.#inFlightCount < IN_FLIGHT_MAX && this.#inFlightBytes < IN_FLIGHT_BYTES_MAX) return true;
    return this.#quotaAvailableAt < this.#fairScheduler.scheduler.now() || this.#fairScheduler.isOnlyActiveUser(this);
  }
}
