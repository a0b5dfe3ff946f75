/**
 * Chooses the numbers with which restored data continues: log indexes, and so fencing tokens and session IDs, job IDs
 * and versions. Two restores of one backup know nothing of each other, so only the wall clock can order their numbers.
 */

/** The jump of a counter that the clock cannot raise. At 50,000 per second, the old cluster would need about 250 days. */
export const RESTORE_COUNTER_OFFSET = 2 ** 40;

const LEVEL_EPOCH = Date.UTC(2026, 0, 1);
/** The level outruns a counter that rises more slowly on average. A log index has only 48 bits, which limits the rate. */
const LEVEL_PER_MS = 100;
/** The level of the year 2070. It leaves half of the log indexes. */
const LEVEL_MAX = 2 ** 47;

/**
 * Returns the value at which the counters begin in a cluster that is restored at the Unix time `wall`, in ms. For an
 * implausible time, the result is below `RESTORE_COUNTER_OFFSET`, and only distinguishes one restore from another.
 */
export function counterLevelAt(wall: number): number {
  const level = RESTORE_COUNTER_OFFSET + Math.floor(wall - LEVEL_EPOCH) * LEVEL_PER_MS;
  if (level >= RESTORE_COUNTER_OFFSET && level < LEVEL_MAX) return level;
  return Math.abs(Math.floor(wall) * LEVEL_PER_MS) % RESTORE_COUNTER_OFFSET;
}

/**
 * Returns the new value of a counter of the backup. That is the level itself if possible: a sum would put a restore of
 * an older backup below the preceding restore of a newer one.
 */
export function raiseCounter(counter: number, level: number): number {
  if (level > counter && level >= RESTORE_COUNTER_OFFSET) return level;
  return counter + RESTORE_COUNTER_OFFSET + (level % RESTORE_COUNTER_OFFSET);
}
