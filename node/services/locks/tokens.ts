/** Keeps the lowest token of all locks that are held. Derived from the locks. */
import type { Lock } from './rows.js';

/** Outdated rows that may stay beside the valid ones. */
const OUTDATED_MAX = 1000;

/**
 * Tokens in the order in which they were given, which is ascending. A row is outdated once its lock has another token or is free; the lowest token is that of
 * the first row that is not.
 */
export class Tokens {
  #locks: Lock[] = [];
  #tokens: number[] = [];
  #outdated = 0;

  /** Adds the new token of a lock that is held. It is the greatest so far. `held`: number of locks that are held now. */
  given(lock: Lock, held: number): void {
    this.#locks.push(lock);
    this.#tokens.push(lock.token);
    if (this.#locks.length - this.#outdated > 2 * held + OUTDATED_MAX) this.#tidy();
  }

  /** The lowest token of a lock that is held, or Infinity. */
  lowest(): number {
    for (; this.#outdated < this.#locks.length; this.#outdated++) {
      const token = this.#tokens[this.#outdated] as number;
      if (this.#counts(this.#outdated)) return token;
    }
    this.#locks = [];
    this.#tokens = [];
    this.#outdated = 0;
    return Number.POSITIVE_INFINITY;
  }

  #counts(row: number): boolean {
    const lock = this.#locks[row] as Lock;
    return lock.holds.length > 0 && lock.token === this.#tokens[row];
  }

  #tidy(): void {
    const kept = [...this.#locks.keys()].filter((row) => this.#counts(row));
    this.#locks = kept.map((row) => this.#locks[row] as Lock);
    this.#tokens = kept.map((row) => this.#tokens[row] as number);
    this.#outdated = 0;
  }
}
