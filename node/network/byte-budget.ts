/** Waiters resume once half of the budget or this much is free, so that each pause is followed by useful reading. */
const RESUME_BYTES_MAX = 8 << 20;

/** Limits in-flight request bytes per connection, user or node. At the limit, reading pauses; no request fails. */
export class ByteBudget {
  readonly max: number;
  #used = 0;
  readonly #waiters = new Set<() => void>();

  constructor(max: number) {
    this.max = max;
  }

  get used(): number {
    return this.#used;
  }

  acquire(bytes: number): void {
    this.#used += bytes;
  }

  /** Returns true if the budget is not exhausted and has no waiters. Otherwise calls `wake` in the order of arrival. */
  hasCapacity(wake: () => void): boolean {
    if (this.#used < this.max && this.#waiters.size === 0) return true;
    this.#waiters.add(wake);
    return false;
  }

  release(bytes: number): void {
    this.#used -= bytes;
    if (this.#waiters.size === 0 || this.max - this.#used < Math.min(this.max / 2, RESUME_BYTES_MAX)) return;
    const waiters = [...this.#waiters];
    this.#waiters.clear();
    for (const wake of waiters) wake();
  }
}
