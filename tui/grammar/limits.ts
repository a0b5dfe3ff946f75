/** The limits of what is typed. */

/** Most rows that a list may be asked for: what a node gives in one answer. */
export const COUNT_MAX = 500;

export const DAY_MS = 86_400_000;

/** For how long anything can be held, ms: what travels as 32 bits, 49 days. */
export const DURATION_MS_MAX = 2 ** 32 - 1;

/** For how long anything can be kept, ms. */
export const SPAN_MS_MAX = 36_500 * DAY_MS;

/** For how long anything can be waited for, ms: what a timer can hold, 24 days. */
export const WAIT_MS_MAX = 2 ** 31 - 1;

/** Longest line of input, bytes. */
export const LINE_BYTES_MAX = 1 << 20;

/** Most permits that a semaphore can have. */
export const SEMAPHORE_PERMITS_MAX = 2 ** 32 - 1;
