/**
 * Decides when a leader must log the wall-clock time in its Raft group: before its first batch, and before any later
 * batch whose timestamps would otherwise be wrong. The time comes from a majority of the members' clocks. If they no
 * longer agree, it advances with the leader's monotonic clock. This module performs no I/O.
 */
import { encodeTimestampEntry } from '../../engine/log-entries.js';

/** The leader logs a new timestamp once the time derived from the last one is wrong by this much. */
const TIME_ERROR_MS_MAX = 100;
/**
 * A larger jump against the leader's monotonic clock means that the clocks were set. Following a forward jump would
 * make deadlines fire early, so its limit is just above the sampling error. A backward jump only delays them.
 */
const FORWARD_CLOCK_JUMP_MS = 850;
const BACKWARD_CLOCK_JUMP_MS = 60_000;
/** If the clock uncertainty shrinks by more than this, the leader logs a timestamp without waiting for a batch. */
const UNCERTAINTY_DECREASE_MS = 1000;

/** A wall-clock time and the cluster time at the same instant, both in ms. */
export interface ClockReading {
  readonly wall: number;
  /** How much later than `wall` the true time can be, in ms. */
  readonly uncertainty_ms: number;
  readonly time: number;
}

export class TimestampProposer {
  #sampledInTerm = 0;
  /** The majority's last known wall-clock time minus the monotonic time. Undefined if it was never known. */
  #wallOffset: number | undefined;
  /** The uncertainty of `#wallOffset`, in ms. */
  #uncertainty_ms = 0;
  #lastProposed: ClockReading | undefined;
  /** True if the next timestamp entry must flag a clock jump, so that time continues from the previous timestamp. */
  hasClockJumped = false;

  isFirstInTerm(term: number): boolean {
    return this.#lastProposed === undefined || term !== this.#sampledInTerm;
  }

  /**
   * Returns the current timestamp for the leader of `term`, with `wall` 0 if the time is unknown. `clocks` is the
   * majority's reading (`wall` is 0 if no majority agrees), and `now` is the monotonic time.
   */
  sample(term: number, clocks: ClockReading, now: number): ClockReading {
    if (term !== this.#sampledInTerm) {
      this.#sampledInTerm = term;
      this.#wallOffset = undefined;
      this.#lastProposed = undefined;
      this.hasClockJumped = false;
    }
    const { wall, uncertainty_ms, time } = clocks;
    if (wall === 0) {
      if (this.#wallOffset === undefined) return { wall, uncertainty_ms: 0, time };
      return { wall: Math.floor(now + this.#wallOffset), uncertainty_ms: this.#uncertainty_ms, time };
    }
    const offset = wall - now;
    const jump = offset - (this.#wallOffset ?? offset);
    // A change within the uncertainty is not a jump: another clock has become known and has outvoted the wrong one.
    if (jump - this.#uncertainty_ms > FORWARD_CLOCK_JUMP_MS || -jump - uncertainty_ms > BACKWARD_CLOCK_JUMP_MS)
      this.hasClockJumped = true;
    this.#wallOffset = offset;
    this.#uncertainty_ms = uncertainty_ms;
    return clocks;
  }

  /**
   * Returns true if a timestamp must be logged even without a waiting batch. While `loggedSpread`, the uncertainty in
   * the last timestamp entry, is too wide, time can run slow and a cluster outage is not counted in full.
   */
  isUrgent(loggedSpread: number): boolean {
    return (
      this.hasClockJumped ||
      (this.#wallOffset !== undefined && loggedSpread - this.#uncertainty_ms > UNCERTAINTY_DECREASE_MS)
    );
  }

  /** Returns true if a batch proposed now would get wrong timestamps without a timestamp entry before it. */
  isEntryNeeded({ wall, uncertainty_ms, time }: ClockReading): boolean {
    const last = this.#lastProposed;
    if (last === undefined || this.hasClockJumped) return true;
    if (last.wall === 0 || wall === 0) return last.wall !== wall;
    return (
      Math.abs(wall - last.wall - (time - last.time)) >= TIME_ERROR_MS_MAX ||
      Math.abs(uncertainty_ms - last.uncertainty_ms) >= TIME_ERROR_MS_MAX
    );
  }

  encodeEntry({ wall, uncertainty_ms }: ClockReading): Buffer {
    return encodeTimestampEntry(wall, this.hasClockJumped, uncertainty_ms);
  }

  onProposed(reading: ClockReading): void {
    this.#lastProposed = reading;
    this.hasClockJumped = false;
  }
}
