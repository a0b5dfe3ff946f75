/** Finds the most contended locks in bounded memory, regardless of the number of locks. */

const TRACKED_LOCKS_MAX = 64;
export const REPORTED_LOCKS_MAX = 20;

export interface ContendedLock {
  readonly lock: string;
  readonly waits: number;
  /** Total time that requests waited for the lock, in ms of cluster time. */
  readonly wait_ms: number;
}

/**
 * The Space-Saving algorithm (Metwally, Agrawal and El Abbadi, 2005), weighted by wait time. An untracked lock replaces
 * the row with the lowest wait time and inherits its counts, so a lock with long waits always has a row. A lock's
 * counts are never too low, and are too high by at most the inherited counts.
 */
export class ContentionTracker {
  readonly #waitsByLock = new Map<string, { waits: number; wait_ms: number }>();

  recordWait(lock: string, ms: number): void {
    const row = this.#waitsByLock.get(lock) ?? this.#trackLock(lock);
    row.waits++;
    row.wait_ms += ms;
  }

  mostContended(): ContendedLock[] {
    return this.#listTracked()
      .sort((a, b) => b.wait_ms - a.wait_ms || b.waits - a.waits)
      .slice(0, REPORTED_LOCKS_MAX);
  }

  clear(): void {
    this.#waitsByLock.clear();
  }

  #listTracked(): ContendedLock[] {
    return [...this.#waitsByLock].map(([lock, { waits, wait_ms }]) => ({ lock, waits, wait_ms }));
  }

  #trackLock(lock: string): { waits: number; wait_ms: number } {
    let row = { waits: 0, wait_ms: 0 };
    if (this.#waitsByLock.size >= TRACKED_LOCKS_MAX) {
      const { lock: leastContended } = this.#listTracked().reduce((a, b) => (b.wait_ms < a.wait_ms ? b : a));
      row = this.#waitsByLock.get(leastContended) ?? row;
      this.#waitsByLock.delete(leastContended);
    }
    this.#waitsByLock.set(lock, row);
    return row;
  }
}
