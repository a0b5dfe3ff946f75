/** Limits the total work of one kind that a log entry causes, however many of its jobs cause it. */
import type { Instant } from '../../../engine/service.js';

/** Maximum number of timers of one kind that a log entry fires. The next entry follows immediately and fires the rest. */
export const TIMERS_PER_ENTRY_MAX = 1000;

export class EntryBudget {
  readonly #perEntry: number;
  /** Identifies the current log entry, because the state machine creates one such object for each entry. */
  #at: Instant | undefined;
  #remaining = 0;

  constructor(perEntry: number) {
    this.#perEntry = perEntry;
  }

  isAvailable(at: Instant): boolean {
    if (at !== this.#at) [this.#at, this.#remaining] = [at, this.#perEntry];
    return this.#remaining > 0;
  }

  spend(amount: number): void {
    this.#remaining -= amount;
  }
}
