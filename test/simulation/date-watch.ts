/**
 * Compares dates with the true date at which each entry was made. Dates never go back. Nothing that is due at a date comes early; and it comes late only where
 * an entry says that nobody knew how long the cluster was stopped.
 */
import type { DecodedEntry } from '../../node/services/entry.js';
import { InvariantViolation } from './promise.js';

/** Nothing may come earlier than due by more than this, ms. */
export const EARLY_MS_MAX = 1000;
/** Nothing may come later than due by more than this when dates alone decide, ms. */
const LATE_MS_MAX = 2000;

export class WallTimeChecker {
  #wallTime = 0;
  /** How far dates were behind the true ones when entries were made, ms: at most, and at least since the last entry that knew the date. */
  #lag_max = Number.NEGATIVE_INFINITY;
  #lag_min = Number.POSITIVE_INFINITY;
  #isKnown = true;

  /** An entry has been applied at that date. `made`: the true date at which its leader made it; undefined if that was not seen. @throws BrokenPromise */
  onApplied(entry: DecodedEntry | undefined, wallTime: number, createdAt: number | undefined): void {
    if (wallTime < this.#wallTime)
      throw new InvariantViolation(`wall-clock time decreased from ${this.#wallTime} to ${wallTime}`);
    this.#wallTime = wallTime;
    if (entry?.kind === 'date') {
      // With a spread, the clocks disagree, and dates may be late by as much.
      const isKnown = entry.wall !== 0 && (entry.spread ?? 0) === 0;
      if (!this.#isKnown || !isKnown || entry.isClockReset) this.#lag_min = Number.POSITIVE_INFINITY;
      this.#isKnown = isKnown;
    }
    if (createdAt === undefined) return;
    const lag = createdAt - wallTime;
    const early = this.#lag_max - lag;
    if (early > EARLY_MS_MAX) throw new InvariantViolation(`timed events fire ${early.toFixed(0)} ms early`);
    const late = lag - this.#lag_min;
    if (this.#isKnown && late > LATE_MS_MAX)
      throw new InvariantViolation(
        `timed events fire ${late.toFixed(0)} ms late although the wall-clock time was known`,
      );
    this.#lag_max = Math.max(this.#lag_max, lag);
    this.#lag_min = Math.min(this.#lag_min, lag);
  }
}
