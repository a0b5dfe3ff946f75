/**
 * Limits what responses with large values cost a node. A small request can have a response of almost 1 MiB,
 * and one event, such as a cache line's arrival, can complete thousands of such requests.
 */

import type { Scheduler } from '../../protocol/platform/env.js';
import type { BudgetVisitor } from '../../protocol/util/budget-visitor.js';
import { addCount } from '../../protocol/util/maps.js';

/** After producing such responses for this long, the node continues in the next loop iteration. */
const PRODUCE_MS_MAX = 5;

export class LargeValueBudget {
  readonly #scheduler: Scheduler;
  /** Maximum total size of the distinct values that queued responses keep in memory. */
  readonly #retainedBytes_max: number;
  #spent_ms = 0;
  /** The connections that wait for the next loop iteration, in the order of their turns. */
  readonly #waiters = new Set<() => void>();
  readonly #responseCountByValue = new Map<Buffer, number>();
  #retainedBytes = 0;

  constructor(scheduler: Scheduler, retainedBytes_max: number) {
    this.#retainedBytes_max = retainedBytes_max;
    this.#scheduler = scheduler;
  }

  /** Returns true if a response can be produced now. Otherwise calls `wake` in a later loop iteration. */
  hasTime(wake: () => void): boolean {
    if (!this.#isExhausted) return true;
    this.#waiters.add(wake);
    return false;
  }

  spend(produce: () => void): void {
    const start = this.#scheduler.now();
    produce();
    this.#spent_ms += this.#scheduler.now() - start;
    if (this.#isExhausted) this.#scheduler.defer(() => this.#renew());
  }

  /** Counts a value that a queued response keeps in memory until `release`. Returns false if it does not fit. */
  tryRetain(value: Buffer): boolean {
    if (!this.#responseCountByValue.has(value)) {
      if (this.#retainedBytes + value.length > this.#retainedBytes_max) return false;
      this.#retainedBytes += value.length;
    }
    addCount(this.#responseCountByValue, value, 1);
    return true;
  }

  release(value: Buffer): void {
    addCount(this.#responseCountByValue, value, -1);
    if (!this.#responseCountByValue.has(value)) this.#retainedBytes -= value.length;
  }

  visitBudgets(visit: BudgetVisitor): void {
    visit('bytes of retained values', this.#retainedBytes);
  }

  get #isExhausted(): boolean {
    return this.#spent_ms >= PRODUCE_MS_MAX;
  }

  #renew(): void {
    this.#spent_ms = 0;
    for (const wake of this.#waiters) {
      if (this.#isExhausted) return;
      this.#waiters.delete(wake);
      wake();
    }
  }
}
