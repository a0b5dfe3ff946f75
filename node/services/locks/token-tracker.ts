/** Tracks the fencing tokens of all held locks. Derived from the locks, and not stored. */
import type { Fence } from '../../../protocol/schema/fence.js';
import { lowerBound } from '../../../protocol/util/binary-search.js';
import type { LockRecord } from './model.js';

const STALE_TOKENS_MAX = 1000;

/** The fencing tokens of the held locks. Valid until the next log entry is applied. */
export interface HeldTokens {
  readonly count: number;
  /** Yields the held tokens from `lowest` on, in ascending order. */
  from(lowest: number): Iterable<Fence>;
  has(fence: Fence): boolean;
}

/** Lists fencing tokens in ascending order of issue. An item is stale once its lock is free or has a new token. */
export class TokenTracker {
  #locks: LockRecord[] = [];
  #tokens: number[] = [];
  #stalePrefixLength = 0;

  /** Appends the new fencing token of a held lock, which must be the highest token so far. */
  add(lock: LockRecord, heldLockCount: number): void {
    this.#locks.push(lock);
    this.#tokens.push(lock.token);
    if (this.#locks.length > 2 * heldLockCount + STALE_TOKENS_MAX) this.#compact();
  }

  lowestHeldToken(): number {
    for (; this.#stalePrefixLength < this.#locks.length; this.#stalePrefixLength++) {
      const token = this.#tokens[this.#stalePrefixLength] as number;
      if (this.#isTokenHeld(this.#stalePrefixLength)) return token;
    }
    this.#locks = [];
    this.#tokens = [];
    this.#stalePrefixLength = 0;
    return Number.POSITIVE_INFINITY;
  }

  *heldTokensFrom(lowest: number): Iterable<Fence> {
    const tokens = this.#tokens;
    for (let i = lowerBound(tokens.length, (at) => (tokens[at] as number) < lowest); i < tokens.length; i++)
      if (this.#isTokenHeld(i)) yield { lock: (this.#locks[i] as LockRecord).name, token: tokens[i] as number };
  }

  #isTokenHeld(index: number): boolean {
    const lock = this.#locks[index] as LockRecord;
    return lock.holds.length > 0 && lock.token === this.#tokens[index];
  }

  #compact(): void {
    const currentIndexes = [...this.#locks.keys()].filter((index) => this.#isTokenHeld(index));
    this.#locks = currentIndexes.map((index) => this.#locks[index] as LockRecord);
    this.#tokens = currentIndexes.map((index) => this.#tokens[index] as number);
    this.#stalePrefixLength = 0;
  }
}
