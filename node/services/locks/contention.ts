/** Finds the locks that are waited for most, however many locks there are. */

/** Names that are counted. */
const NAMES_MAX = 64;
/** Names that are reported. */
export const CONTENDED_TOLD_MAX = 20;

/** How long requests waited for a lock. */
export interface Contended {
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
export class Contention {
  readonly #rows = new Map<string, { waits: number; wait_ms: number }>();

  /** A request has waited for the lock for that time. */
  waited(lock: string, ms: number): void {
    const row = this.#rows.get(lock) ?? this.#add(lock);
    row.waits++;
    row.wait_ms += ms;
  }

  /** The locks with the longest waiting times, the longest first. */
  top(): Contended[] {
    return this.#all()
      .sort((a, b) => b.wait_ms - a.wait_ms || b.waits - a.waits)
      .slice(0, CONTENDED_TOLD_MAX);
  }

  #all(): Contended[] {
    return [...this.#rows].map(([lock, { waits, wait_ms }]) => ({ lock, waits, wait_ms }));
  }

  #add(lock: string): { waits: number; wait_ms: number } {
    let row = { waits: 0, wait_ms: 0 };
    if (this.#rows.size >= NAMES_MAX) {
      const { lock: least } = this.#all().reduce((a, b) => (b.wait_ms < a.wait_ms ? b : a));
      row = this.#rows.get(least) ?? row;
      this.#rows.delete(least);
    }
    this.#rows.set(lock, row);
    return row;
  }
}
