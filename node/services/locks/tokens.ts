/** Keeps the lowest token of all locks that are held. Derived from the locks. */
import type { Lock } from './rows.js';

/** Outdated rows that may stay beside the valid ones. */
const STALE_ITEMS_MAX = 1000;

/**
 * Tokens in the order in which they were given, which is ascending. A row is outdated once its lock has another token or is free; the lowest token is that of
 * the first row that is not.
 */
export class TokenTracker {
  #locks: Lock[] = [];
  #tokens: number[] = [];
  #stalePrefixLength = 0;

  /** Adds the new token of a lock that is held. It is the greatest so far. `held`: number of locks that are held now. */
  add(lock: Lock, heldLockCount: number): void {
    this.#locks.push(lock);
    this.#tokens.push(lock.token);
    if (this.#locks.length - this.#stalePrefixLength > 2 * heldLockCount + STALE_ITEMS_MAX) this.#compact();
  }

  /** The lowest token of a lock that is held, or Infinity. */
  lowest(): number {
    for (; this.#stalePrefixLength < this.#locks.length; this.#stalePrefixLength++) {
      const token = this.#tokens[this.#stalePrefixLength] as number;
      if (this.#isCurrent(this.#stalePrefixLength)) return token;
    }
    this.#locks = [];
    this.#tokens = [];
    this.#stalePrefixLength = 0;
    return Number.POSITIVE_INFINITY;
  }

  #isCurrent(index: number): boolean {
    const lock = this.#locks[index] as Lock;
    return lock.holds.length > 0 && lock.token === this.#tokens[index];
  }

  #compact(): void {
    const currentIndexes = [...this.#locks.keys()].filter((index) => this.#isCurrent(index));
    this.#locks = currentIndexes.map((index) => this.#locks[index] as Lock);
    this.#tokens = currentIndexes.map((index) => this.#tokens[index] as number);
    this.#stalePrefixLength = 0;
  }
}
