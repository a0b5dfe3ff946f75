/** Limits on command-line input. */

/** Maximum number of rows that a listing can request, which is what a node returns in one response. */
export const LISTED_ROWS_MAX = 500;

export const DAY_MS = 86_400_000;

/** Maximum hold time of a lock, about 49 days, because it is sent as a 32-bit number of milliseconds. */
export const DURATION_MS_MAX = 2 ** 32 - 1;

/** Maximum for long durations such as retention periods and delays: 100 years. */
export const LONG_DURATION_MS_MAX = 36_500 * DAY_MS;

/** Maximum wait time, about 24 days, which is the limit of a Node.js timer. */
export const WAIT_MS_MAX = 2 ** 31 - 1;

/** Formats the maximum of a duration as the longest valid input in days, such as `24d`. */
export const formatWholeDays = (max_ms: number) => `${Math.floor(max_ms / DAY_MS)}d`;

export const LINE_BYTES_MAX = 1 << 20;

/** The next step for a command line that is too long. */
export const LONG_LINE_ADVICE = 'read large data from a file, with `produce QUEUE --file FILE` or `put FILE PATH`';

/** The time that a default timeout gains for the upload of large job data: 1 s per whole MB. */
export const uploadTimeOf = (bytes: number) => 1000 * Math.floor(bytes / 1_000_000);

export const SEMAPHORE_PERMITS_MAX = 2 ** 32 - 1;
