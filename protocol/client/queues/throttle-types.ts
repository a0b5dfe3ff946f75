/** The public types of timed pauses and rate limits. */
import type { CallOptions } from '../session/types.js';

/** Options of `message.throttle()`. */
export interface ThrottleOptions extends CallOptions {
  /** How long to stop deliveries, in milliseconds, up to 31 days. A longer pause that is already in effect stays. */
  readonly pause_ms: number;
  /**
   * What to pause. `queue`: the whole queue. `group`: only the job's message group, or only the job if it has no group.
   * Default: `queue`.
   */
  readonly scope?: 'queue' | 'group';
}

/** Options of `queue.resume()` and `queue.throttling()`. */
export interface MessageGroupOptions extends CallOptions {
  /** Applies the call to only this message group. Default: the whole queue. */
  readonly group?: string;
}

/** Options of `queue.pause()`. */
export interface PauseOptions extends CallOptions {
  /**
   * Ends the pause automatically after this many milliseconds, up to 31 days. A longer pause that is already in effect
   * stays. Default: the queue is paused until `resume()`.
   */
  readonly for_ms?: number;
  /** Pauses only this message group. Requires `for_ms`. Default: the whole queue. */
  readonly group?: string;
}

/** For how long a queue or message group cannot deliver jobs, as `queue.throttling()` returns it. */
export interface Throttling {
  /**
   * The time until the pause of `message.throttle()` or `queue.pause({ for_ms })` ends, in milliseconds. 0 if there is
   * none. A pause without a time is reported as `paused` by `queue.settings()`.
   */
  readonly paused_ms: number;
  /** The time until the rate limit allows the next delivery, in milliseconds. 0 if it allows one now. */
  readonly rate_limited_ms: number;
}

/** The status of one partition of a queue, as `queue.partition()` returns it. */
export interface PartitionStatus {
  /** The number of the partition's jobs that are ready, including those that a limit holds back. */
  readonly ready: number;
  /** The number of the partition's jobs that are in flight. */
  readonly taken: number;
  /** The limit that the partition has reached, or null. `concurrency` if the partition has reached both limits. */
  readonly limit: 'concurrency' | 'rate' | null;
  /** The time until `partition_rate` allows the next delivery, in milliseconds. 0 if it allows one now. */
  readonly rate_limited_ms: number;
}
