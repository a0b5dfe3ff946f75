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
const THERE_MS = 100;
/**
 * Requests of one user that are carried out at a time, and their bytes: one may have more. The bytes decide how long a turn of a node takes, and a command of
 * somebody else waits for several turns.
 */
const TOGETHER_MAX = 64;
const BYTES_MAX = 32 << 10;

/** The guaranteed rate is TOGETHER_MAX requests or BYTES_MAX bytes in this time, ms. */
const SHARE_MS = 10;
/** Large requests postpone the next guaranteed start by at most this time, ms. */
const DEBT_MS_MAX = 50;

/** A request that waits until earlier ones have ended. */
interface Waiting {
  readonly bytes: number;
  /** False when nobody wants it any more. */
  readonly begin: () => boolean;
}

/** The users who ask this node for something. */
export class Sharing {
  readonly scheduler: Scheduler;
  /** Users with requests under way. */
  readonly #busy = new Set<Share>();
  /** Who of the others has ended last, and when. */
  #last: Share | undefined;
  #lastAt = Number.NEGATIVE_INFINITY;
  /** When somebody else than that one has ended. */
  #otherAt = Number.NEGATIVE_INFINITY;

  constructor(scheduler: Scheduler) {
    this.scheduler = scheduler;
  }

  begins(user: Share): void {
    this.#busy.add(user);
  }

  /** The user has nothing under way any more. */
  ends(user: Share): void {
    this.#busy.delete(user);
    if (user !== this.#last) {
      this.#otherAt = this.#lastAt;
      this.#last = user;
    }
    this.#lastAt = this.scheduler.now();
  }

  isAlone(user: Share): boolean {
    if (this.#busy.size > (this.#busy.has(user) ? 1 : 0)) return false;
    return this.scheduler.now() - (user === this.#last ? this.#otherAt : this.#lastAt) > THERE_MS;
  }
}

/** What one user has under way. */
export class Share {
  readonly #sharing: Sharing;
  #requests = 0;
  #bytes = 0;
  readonly #waiting: Waiting[] = [];
  #isGoing = false;
  /** After this time, monotonic ms, the guaranteed rate allows another request. Every request that starts counts. */
  #guaranteedAt = Number.NEGATIVE_INFINITY;
  #timer: Timer | undefined;

  constructor(sharing: Sharing) {
    this.#sharing = sharing;
  }

  /** True when a request may begin at once. Otherwise it has to wait. */
  takes(bytes: number): boolean {
    if (this.#waiting.length > 0 || !this.#hasRoom()) return false;
    this.#begin(bytes);
    return true;
  }

  wait(bytes: number, begin: () => boolean): void {
    this.#waiting.push({ bytes, begin });
    this.#wakeLater();
  }

  ended(requests: number, bytes: number): void {
    if (requests === 0) return;
    this.#requests -= requests;
    this.#bytes -= bytes;
    if (this.#requests === 0) this.#sharing.ends(this);
    if (this.#waiting.length > 0 && !this.#isGoing) this.#go();
  }

  #go(): void {
    this.#isGoing = true;
    let next = 0;
    for (; next < this.#waiting.length && this.#hasRoom(); next++) {
      const { bytes, begin } = this.#waiting[next] as Waiting;
      this.#begin(bytes);
      if (!begin()) this.ended(1, bytes);
    }
    this.#waiting.splice(0, next);
    this.#isGoing = false;
    this.#wakeLater();
  }

  #wakeLater(): void {
    if (this.#timer !== undefined || this.#waiting.length === 0) return;
    this.#timer = this.#sharing.scheduler.after(SHARE_MS, () => {
      this.#timer = undefined;
      this.#go();
    });
  }

  #begin(bytes: number): void {
    if (this.#requests === 0) this.#sharing.begins(this);
    this.#requests++;
    this.#bytes += bytes;
    const now = this.#sharing.scheduler.now();
    const cost_ms = SHARE_MS * Math.max(1 / TOGETHER_MAX, bytes / BYTES_MAX);
    this.#guaranteedAt = Math.min(Math.max(this.#guaranteedAt, now - SHARE_MS) + cost_ms, now + DEBT_MS_MAX);
  }

  #hasRoom(): boolean {
    if (this.#requests < TOGETHER_MAX && this.#bytes < BYTES_MAX) return true;
    return this.#guaranteedAt < this.#sharing.scheduler.now() || this.#sharing.isAlone(this);
  }
}
