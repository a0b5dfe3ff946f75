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

  /** Returns true if the budget is not exhausted. Otherwise calls `wake` once half of it is free again. */
  hasCapacity(wake: () => void): boolean {
    if (this.#used < this.max) return true;
    this.#waiters.add(wake);
    return false;
  }

  release(bytes: number): void {
    this.#used -= bytes;
    if (this.#waiters.size === 0 || this.#used > this.max / 2) return;
    const waiters = [...this.#waiters];
    this.#waiters.clear();
    for (const wake of waiters) wake();
  }
}
