/**
 * Counts the work of the log entry that is being applied, so that bulk work can stop and continue in a later entry.
 *
 * The count decides results, so it must be equal on all replicas. Tables therefore count only changes of replicated
 * rows: which rows a replica reads, and which derived rows it rewrites, depends on its caches. A service must add the
 * work that changes no row. A change of what an operation counts needs a rules switch.
 */

/**
 * The default budget, in rows. A row that must be read from the state store takes about 10 µs, but up to 70 µs in the
 * first entries of a bulk operation, whose code V8 has not optimized yet.
 */
export const WORK_ROWS_MAX = 500;

/** Copying this many bytes counts as one row. */
export const BYTES_PER_ROW = 4096;

export class WorkBudget {
  rows_max = WORK_ROWS_MAX;
  /** The work of the current or last log entry, in rows. */
  spent = 0;
  #limit = 0;

  get isSpent(): boolean {
    return this.spent >= this.#limit;
  }

  beginEntry(): void {
    this.spent = 0;
    this.renew();
  }

  /** Gives an entry's own command a full budget, so that a backlog of due work cannot starve the command. */
  renew(): void {
    this.#limit = this.spent + this.rows_max;
  }

  spend(rows: number, bytes = 0): void {
    // The divisor is a power of two, so the sum is exact.
    this.spent += rows + bytes / BYTES_PER_ROW;
  }
}
