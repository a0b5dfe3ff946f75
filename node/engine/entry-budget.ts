/** Decides whether bulk work continues in the current log entry, or in a later one. */
import type { Instant } from './service.js';

/** Maximum number of timers of one kind that a log entry fires. The next entry follows immediately and fires the rest. */
export const TIMERS_PER_ENTRY_MAX = 1000;

/**
 * True if a loop that has taken `stepCount` steps in this log entry can take another. The first step is always allowed,
 * so that every kind of work makes progress. Entries before `RULES_V6` have no work budget.
 */
export function hasBudget({ work }: Pick<Instant, 'work'>, stepCount: number): boolean {
  return stepCount === 0 || work === undefined || !work.isSpent;
}

/** Yields the items for which `hasBudget` allows a step. Each step must change a row or spend work. */
export function* withinBudget<T>(at: Pick<Instant, 'work'>, items: Iterable<T>): Iterable<T> {
  let steps = 0;
  for (const item of items) {
    if (!hasBudget(at, steps++)) return;
    yield item;
  }
}

/** Returns up to `count_max` items (at least 1) without reading the rest. */
export function firstItems<T>(items: Iterable<T>, count_max: number): T[] {
  const first: T[] = [];
  for (const item of items) if (first.push(item) >= count_max) break;
  return first;
}

/** Like `hasBudget`, for a kind of work that one log entry can start many times. */
export class EntryBudget {
  readonly #perEntry: number;
  /** Identifies the current log entry, because the state machine creates one such object for each entry. */
  #at: Instant | undefined;
  #spent = 0;

  /** `perEntry` is a further limit, in the units of `spend`. It also applies to entries before `RULES_V6`. */
  constructor(perEntry = Number.POSITIVE_INFINITY) {
    this.#perEntry = perEntry;
  }

  isAvailable(at: Instant): boolean {
    if (at !== this.#at) [this.#at, this.#spent] = [at, 0];
    return this.#spent < this.#perEntry && hasBudget(at, this.#spent);
  }

  spend(amount: number): void {
    this.#spent += amount;
  }
}
