/** Requests counted by what was asked and what came of it. */
import { findOperation } from '../../protocol/operations.js';

/** What may come of a request. */
export const REQUEST_OUTCOMES = { done: 0, refused: 1, pending: 2, failed: 3, unknown: 4 } as const;
export type RequestOutcomeCode = (typeof REQUEST_OUTCOMES)[keyof typeof REQUEST_OUTCOMES];

/** Numbers of operations that are counted apart; all others count as 0. */
const OPERATIONS_MAX = 256;
const OUTCOME_COUNT = Object.keys(REQUEST_OUTCOMES).length;

/** Commands by which clients keep order among their own, and those that the caches of nodes send: nobody asked for the work that they are. */
const OVERHEAD_OPERATIONS = /^(?:session|lane|line)\.|^lock\.news$/;
const APPLICATION_OPERATIONS: readonly number[] = Array.from({ length: OPERATIONS_MAX }, (_, number) => number).filter(
  (number) => {
    const name = findOperation(number)?.name;
    return name !== undefined && !OVERHEAD_OPERATIONS.test(name);
  },
);

/** A count for each operation and outcome. */
export class RequestCounts {
  readonly #counts = new Float64Array(OPERATIONS_MAX * OUTCOME_COUNT);

  /** Counts one. */
  increment(operation: number, outcome: RequestOutcomeCode): void {
    const slot = (operation < OPERATIONS_MAX ? operation : 0) * OUTCOME_COUNT + outcome;
    this.#counts[slot] = (this.#counts[slot] ?? 0) + 1;
  }

  /** Answers of the state machines to what programs and people want done. */
  get applicationTotal(): number {
    let sum = 0;
    for (const number of APPLICATION_OPERATIONS)
      for (const outcome of [REQUEST_OUTCOMES.done, REQUEST_OUTCOMES.refused, REQUEST_OUTCOMES.pending])
        sum += this.#counts[number * OUTCOME_COUNT + outcome] ?? 0;
    return sum;
  }

  /** The counts that are not 0. Operations of no known name are told as `other`. */
  rows(): { operation: string; outcome: string; count: number }[] {
    const rows = new Map<string, { operation: string; outcome: string; count: number }>();
    for (let number = 0; number < OPERATIONS_MAX; number++) {
      const operation = findOperation(number)?.name ?? 'other';
      for (const [outcome, outcomeCode] of Object.entries(REQUEST_OUTCOMES)) {
        const count = this.#counts[number * OUTCOME_COUNT + outcomeCode] ?? 0;
        if (count === 0) continue;
        const key = `${operation} ${outcome}`;
        rows.set(key, { operation, outcome, count: count + (rows.get(key)?.count ?? 0) });
      }
    }
    return [...rows.values()];
  }
}
