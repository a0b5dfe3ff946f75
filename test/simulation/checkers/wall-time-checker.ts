/**
 * Compares a Raft group's wall-clock time with the true time at which each entry was created. It must never decrease. A
 * timed event must not fire early, and may fire late only if an entry records that the duration of a cluster outage is
 * unknown.
 */
import type { DecodedEntry } from '../../../node/engine/log-entries.js';
import { InvariantViolation } from './invariant-violation.js';

export const TIMER_EARLY_MS_MAX = 1000;
/** Maximum time by which a timed event may fire late while the wall-clock time is known, in ms. */
const TIMER_LATE_MS_MAX = 2000;

export class WallTimeChecker {
  #wallTime = 0;
  /**
   * Largest lag of the Raft group's wall-clock time behind true time so far, in ms. `#lag_min` is the smallest lag
   * since the group's wall-clock time was last uncertain.
   */
  #lag_max = Number.NEGATIVE_INFINITY;
  #lag_min = Number.POSITIVE_INFINITY;
  #isWallTimeKnown = true;

  /**
   * Checks an entry that was applied at wall-clock time `wallTime`. `createdAt` is the true time at which the leader
   * created it, or undefined if that was not observed.
   * @throws InvariantViolation
   */
  onApplied(entry: DecodedEntry | undefined, wallTime: number, createdAt: number | undefined): void {
    if (wallTime < this.#wallTime)
      throw new InvariantViolation(`wall-clock time decreased from ${this.#wallTime} to ${wallTime}`);
    this.#wallTime = wallTime;
    if (entry?.kind === 'date') {
      // A nonzero `spread` means that the nodes' clocks disagree, and the Raft group's wall-clock time can lag by that
      // much.
      const isKnown = entry.wall !== 0 && (entry.spread ?? 0) === 0;
      if (!this.#isWallTimeKnown || !isKnown || entry.isClockReset) this.#lag_min = Number.POSITIVE_INFINITY;
      this.#isWallTimeKnown = isKnown;
    }
    if (createdAt === undefined) return;
    const lag = createdAt - wallTime;
    const early = this.#lag_max - lag;
    if (early > TIMER_EARLY_MS_MAX) throw new InvariantViolation(`timed events fire ${early.toFixed(0)} ms early`);
    const late = lag - this.#lag_min;
    if (this.#isWallTimeKnown && late > TIMER_LATE_MS_MAX)
      throw new InvariantViolation(
        `timed events fire ${late.toFixed(0)} ms late although the wall-clock time was known`,
      );
    this.#lag_max = Math.max(this.#lag_max, lag);
    this.#lag_min = Math.min(this.#lag_min, lag);
  }
}
