/** Maximum time charged to the budget, so that a long process pause does not cause equally long rejections. */
const DEBT_MS_MAX = 1000;

/**
 * Limits the share of the event loop that one kind of expensive request takes. Each such request is bounded, but a
 * client can pipeline thousands, and a node handles all that arrive together in one loop iteration.
 */
export class WorkBudget {
  readonly #now: () => number;
  readonly #burst_ms: number;
  /** Monotonic ms at which past work is paid off. Work is charged double, which leaves half the time for other work. */
  #debtPaidAt = Number.NEGATIVE_INFINITY;

  /** `burst_ms` is how long requests can run back to back before the budget is exhausted. */
  constructor(now: () => number, burst_ms: number) {
    this.#now = now;
    this.#burst_ms = burst_ms;
  }

  /** True if the work budget is used up, so that the caller must reject or defer an expensive request. */
  get isExhausted(): boolean {
    return this.debt_ms > this.#burst_ms;
  }

  /** The time until all past work is paid off. */
  get debt_ms(): number {
    return Math.max(0, this.#debtPaidAt - this.#now());
  }

  spend<T>(work: () => T): T {
    const start = this.#now();
    try {
      return work();
    } finally {
      const end = this.#now();
      this.#debtPaidAt = Math.min(Math.max(this.#debtPaidAt, start) + 2 * (end - start), end + DEBT_MS_MAX);
    }
  }
}
