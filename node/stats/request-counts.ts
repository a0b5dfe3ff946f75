/** Counts requests by operation and outcome. */
import { findOperation } from '../../protocol/schema/operations.js';
import { CACHE_SERVICE } from '../../protocol/schema/services/cache.js';
import { KEY_BATCH_SERVICE } from '../../protocol/schema/services/key-batches.js';
import { KEY_SERVICE } from '../../protocol/schema/services/key-operations.js';

export const REQUEST_OUTCOMES = { done: 0, refused: 1, pending: 2, failed: 3, unknown: 4 } as const;
export type RequestOutcomeCode = (typeof REQUEST_OUTCOMES)[keyof typeof REQUEST_OUTCOMES];

/** Operation numbers below this limit are counted separately. All others are counted as operation 0. */
const OPERATIONS_MAX = 320;
const OUTCOME_COUNT = Object.keys(REQUEST_OUTCOMES).length;

/** Omits the protocol overhead that no application requested: housekeeping, and the commands of the nodes' caches. */
const APPLICATION_OPERATIONS: readonly number[] = Array.from({ length: OPERATIONS_MAX }, (_, number) => number).filter(
  (number) => {
    const declared = findOperation(number);
    if (declared === undefined || declared.operation.isHousekeeping) return false;
    return ![CACHE_SERVICE, KEY_SERVICE, KEY_BATCH_SERVICE].some((service) => service === declared.service);
  },
);

export class RequestCounts {
  readonly #counts = new Float64Array(OPERATIONS_MAX * OUTCOME_COUNT);

  increment(operation: number, outcome: RequestOutcomeCode): void {
    const slot = (operation < OPERATIONS_MAX ? operation : 0) * OUTCOME_COUNT + outcome;
    this.#counts[slot] = (this.#counts[slot] ?? 0) + 1;
  }

  /** The number of state machine responses to application requests, excluding protocol overhead. */
  get applicationTotal(): number {
    let sum = 0;
    for (const number of APPLICATION_OPERATIONS)
      for (const outcome of [REQUEST_OUTCOMES.done, REQUEST_OUTCOMES.refused, REQUEST_OUTCOMES.pending])
        sum += this.#counts[number * OUTCOME_COUNT + outcome] ?? 0;
    return sum;
  }

  /** Returns the non-zero counts. Unknown operations are reported as `other`. */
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
