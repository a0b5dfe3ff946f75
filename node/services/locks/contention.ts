/** Finds the locks that are waited for most, however many locks there are. */

/** Names that are counted. */
const TRACKED_LOCKS_MAX = 64;
/** Names that are reported. */
export const REPORTED_LOCKS_MAX = 20;

/** How long requests waited for a lock. */
export interface ContendedLock {
  readonly lock: string;
  /** Requests that waited for it. */
  readonly waits: number;
  /** Their waiting times together, ms of cluster time. */
  readonly wait_ms: number;
}

/**
 * The space-saving count of Metwally, Agrawal and El Abbadi (2005), by time waited: a name that is not counted yet takes over the row with the least time, and
 * its numbers too. So a lock with long waits is always among the rows. Its numbers are never too low, and too high by at most those of the row that it took
 * over.
 */
export class ContentionTracker {
  readonly #rows = new Map<string, { waits: number; wait_ms: number }>();

  /** A request has waited for the lock for that time. */
  recordWait(lock: string, ms: number): void {
    const row = this.#rows.get(lock) ?? this.#trackLock(lock);
    row.waits++;
    row.wait_ms += ms;
  }

  /** The locks with the longest waiting times, the longest first. */
  mostContended(): ContendedLock[] {
    return this.#listTracked()
      .sort((a, b) => b.wait_ms - a.wait_ms || b.waits - a.waits)
      .slice(0, REPORTED_LOCKS_MAX);
  }

  #listTracked(): ContendedLock[] {
    return [...this.#rows].map(([lock, { waits, wait_ms }]) => ({ lock, waits, wait_ms }));
  }

  #trackLock(lock: string): { waits: number; wait_ms: number } {
    let row = { waits: 0, wait_ms: 0 };
    if (this.#rows.size >= TRACKED_LOCKS_MAX) {
      const { lock: leastContended } = this.#listTracked().reduce((a, b) => (b.wait_ms < a.wait_ms ? b : a));
      row = this.#rows.get(leastContended) ?? row;
      this.#rows.delete(leastContended);
    }
    this.#rows.set(lock, row);
    return row;
  }
}
