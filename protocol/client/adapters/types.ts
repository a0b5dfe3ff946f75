/** The public types that all adapters share. */
import type { Durability } from '../cache/types.js';

/** Options of the Keyv, session and rate limit stores. */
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
