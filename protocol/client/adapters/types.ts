/** The public types that all adapters share. */
import type { Durability } from '../cache/types.js';

/**
 * Options of the Keyv, session and rate limit stores.
 *
 * Stores are always separate if no prefix starts with another. A key is the prefix, for Keyv the namespace and a colon,
 * and the id, and equal keys are one entry. A rate limiter's keys never equal those of another kind of store. Session
 * and rate limit stores list and clear only their own entries, and Keyv skips those entries. A session that 0.9.0 wrote
 * last belongs to every session or Keyv store whose keys include it.
 *
 * Keyv skips the entries of a Keyv with a longer prefix only if that prefix has at least two colons. Such a store marks
 * each namespace with up to two permanent keys that contain `%!`. After `p:u:` has stored an entry in the namespace
 * `v`, the namespace `u` of `p:` therefore neither lists nor clears its own key `v:1`. Other overlapping Keyv stores
 * clear each other's entries: the namespace `users` of `cache` includes the prefix `cacheusers:`, and the namespace
 * `users` of `app:` has the same keys as `app:users` without a namespace.
 */
export interface StoreOptions {
  /**
   * The start of every cache key of the store, of 1 to 128 characters. Stores of one kind with different prefixes are
   * separate. Default: `keyv:` for Keyv, `session:` for express-session and `rate-limit:` for express-rate-limit.
   */
  readonly prefix?: string;
  /**
   * When a write is acknowledged. `quorum`: once it is durable on a majority of replicas. `memory`: once two nodes have
   * it in memory. Default: `quorum`.
   */
  readonly durability?: Durability;
  /** The timeout of each request to the cluster, in milliseconds. Default: the `timeout_ms` of `connect()`. */
  readonly timeout_ms?: number;
}
