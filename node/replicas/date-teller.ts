/**
 * Decides when a leader has to tell its group the date (services/dates.ts): before its first batch, and before any later batch whose dates would be wrong
 * otherwise. The date is that of a majority of clocks; when these no longer agree, it goes on by the leader's own monotonic clock. Free of I/O: it only
 * remembers what it told in its term.
 */
import { encodeTimestampEntry } from '../services/entry.js';
import { RULES_V4 } from '../services/rules.js';

/** Dates may be wrong by less than this, ms. */
const ERROR_MS_MAX = 100;
/**
 * If the clocks jump by more than this against the leader's monotonic clock, they were set, ms. Following a forward jump
 * would make dates early, so its limit is just above the error of a reading. Following a backward jump only delays them.
 */
const JUMP_FORWARD_MS = 850;
const JUMP_BACK_MS = 60_000;
/** If the spread of the clocks has shrunk by more than this, ms, the leader logs that without waiting for a batch. */
const SPREAD_DECREASE_MS = 1000;

/** A date that was told, and the counted time then; both ms. */
export interface ClockReading {
  readonly wall: number;
  /** How much later than `wall` the true time can be. */
  readonly spread: number;
  readonly time: number;
}

export class TimestampProposer {
  /** The term that all other fields are about. */
  #term = 0;
  /** Date of the majority when it was last known, minus monotonic time; undefined when it has not been known. */
  #wallOffset: number | undefined;
  /** The spread that belongs to `#ahead`. */
  #spread = 0;
  #lastProposed: ClockReading | undefined;
  /** True when the next entry has to say that clocks were set: dates then go on from the last one by counted time. */
  hasJumped = false;

  /** True when nothing has been told in that term. */
  isFirstInTerm(term: number): boolean {
    return this.#lastProposed === undefined || term !== this.#term;
  }

  /**
   * The date for the leader of `term`. Its `wall` is 0 if the date is unknown. `clocks`: the date of a majority (`wall`
   * is 0 if there is none) and the counted time. `now`: the monotonic time.
   */
  sample(term: number, clocks: ClockReading, now: number): ClockReading {
    if (term !== this.#term) {
      this.#term = term;
      this.#wallOffset = undefined;
      this.#lastProposed = undefined;
      this.hasJumped = false;
    }
    const { wall, spread, time } = clocks;
    if (wall === 0) {
      if (this.#wallOffset === undefined) return { wall, spread: 0, time };
      return { wall: Math.floor(now + this.#wallOffset), spread: this.#spread, time };
    }
    const offset = wall - now;
    const jump = offset - (this.#wallOffset ?? offset);
    // A move within the spread is no jump: another clock has become known, and has outvoted the wrong one.
    if (jump - this.#spread > JUMP_FORWARD_MS || -jump - spread > JUMP_BACK_MS) this.hasJumped = true;
    this.#wallOffset = offset;
    this.#spread = spread;
    return clocks;
  }

  /**
   * True if an entry is needed even though no batch is waiting. `logged`: the spread in the group's last date entry.
   * While that spread is too wide, dates can run slow, and a stop of the cluster is not counted in full.
   */
  isUrgent(loggedSpread: number): boolean {
    return this.hasJumped || (this.#wallOffset !== undefined && loggedSpread - this.#spread > SPREAD_DECREASE_MS);
  }

  /** True when the dates of a batch at that counted time would be wrong without an entry before it. */
  isEntryNeeded({ wall, spread, time }: ClockReading): boolean {
    const last = this.#lastProposed;
    if (last === undefined || this.hasJumped) return true;
    if (last.wall === 0 || wall === 0) return last.wall !== wall;
    return (
      Math.abs(wall - last.wall - (time - last.time)) >= ERROR_MS_MAX || Math.abs(spread - last.spread) >= ERROR_MS_MAX
    );
  }

  /** The entry that tells a date. Versions before 4 cannot express a spread, so they log such a date as unknown. */
  encodeEntry({ wall, spread }: ClockReading, version: number): Buffer {
    return spread > 0 && version < RULES_V4
      ? encodeTimestampEntry(0, this.hasJumped)
      : encodeTimestampEntry(wall, this.hasJumped, spread);
  }

  /** That entry has been proposed: dates go on from there. */
  onProposed(reading: ClockReading): void {
    this.#lastProposed = reading;
    this.hasJumped = false;
  }

  /** A batch had to go without such an entry, because some member would not understand it. What the batch dates must not come early. */
  onEntryOmitted(): void {
    this.hasJumped = true;
  }
}
