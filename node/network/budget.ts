/**
 * Limits the bytes of running requests, for one connection, one user or the whole node. No request is refused when there are too many bytes: the connection is
 * not read until half of the budget is free.
 */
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

  /** True when there is room. Otherwise `wake` is called once there is. */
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
