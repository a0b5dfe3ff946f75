/**
 * Compares dates with the true date at which each entry was made. Dates never go back. Nothing that is due at a date comes early; and it comes late only where
 * an entry says that nobody knew how long the cluster was stopped.
 */
import type { DecodedEntry } from '../../node/services/entry.js';
import { BrokenPromise } from './promise.js';

/** Nothing may come earlier than due by more than this, ms. */
export const EARLY_MS_MAX = 1000;
/** Nothing may come later than due by more than this when dates alone decide, ms. */
const LATE_MS_MAX = 2000;

export class DateWatch {
  #date = 0;
  /** How far dates were behind the true ones when entries were made, ms: at most, and at least since the last entry that knew the date. */
  #most = Number.NEGATIVE_INFINITY;
  #least = Number.POSITIVE_INFINITY;
  #isKnown = true;

  /** An entry has been applied at that date. `made`: the true date at which its leader made it; undefined if that was not seen. @throws BrokenPromise */
  applied(entry: DecodedEntry | undefined, date: number, made: number | undefined): void {
    if (date < this.#date) throw new BrokenPromise(`wall-clock time decreased from ${this.#date} to ${date}`);
    this.#date = date;
    if (entry?.kind === 'date') {
      // With a spread, the clocks disagree, and dates may be late by as much.
      const isKnown = entry.wall !== 0 && (entry.spread ?? 0) === 0;
      if (!this.#isKnown || !isKnown || entry.isClockReset) this.#least = Number.POSITIVE_INFINITY;
      this.#isKnown = isKnown;
    }
    if (made === undefined) return;
    const behind = made - date;
    const early = this.#most - behind;
    if (early > EARLY_MS_MAX) throw new BrokenPromise(`timed events fire ${early.toFixed(0)} ms early`);
    const late = behind - this.#least;
    if (this.#isKnown && late > LATE_MS_MAX)
      throw new BrokenPromise(`timed events fire ${late.toFixed(0)} ms late although the wall-clock time was known`);
    this.#most = Math.max(this.#most, behind);
    this.#least = Math.min(this.#least, behind);
  }
}
