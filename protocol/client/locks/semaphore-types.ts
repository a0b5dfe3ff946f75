/** The public types of semaphores. */
import type { CallOptions, LongRunningOptions } from '../session/types.js';
import type { Hold } from './types.js';

/** Permits that were acquired from a semaphore. */
export interface Permits extends Hold {
  /** The number of permits held. */
  readonly permits: number;
}

/** A handle for a counting semaphore, returned by `cluster.semaphore()`. */
export interface Semaphore {
  /**
   * Acquires a number of permits atomically. The default for `permits` is 1. Requests are granted in arrival order. If
   * callers pass different limits, as during a deploy, each request waits until it fits its own.
   * @throws ConcordError WOULD_BLOCK, LOCK_TIMEOUT or LOCK_LOST; NO_SUCH_SEMAPHORE without `limit` or a stored limit;
   * INVALID if `permits` exceeds either limit
   */
  acquire(
    permits?: number,
    options?: CallOptions &
      LongRunningOptions & {
        /**
         * Grants the request only if at most this many permits are then held in total. The semaphore needs no
         * `setLimit()`, and exists only while it is in use. A limit from `setLimit()` overrides this option.
         * Default: the stored limit.
         */
        readonly limit?: number;
        /** How long to wait for free permits, in milliseconds, in addition to `timeout_ms`. Default: 30,000. */
        readonly wait_ms?: number;
      },
  ): Promise<Permits>;
  /**
   * Stores the semaphore's limit, which overrides the `limit` option of `acquire()`. Holders keep their permits if the
   * limit is lowered, but waiting requests for more than `limit` permits fail. A limit of 0 deletes the stored limit.
   * @throws ConcordError LOCK_LIMIT if 10,000 semaphores already have a stored limit
   */
  setLimit(
    limit: number,
    options?: CallOptions,
  ): Promise<{
    /** The semaphore's new limit. */
    readonly limit: number;
    /** The number of permits that are available. */
    readonly free: number;
    /** The number of permits that all clients hold. It can exceed a limit that was lowered. */
    readonly held: number;
  }>;
}
