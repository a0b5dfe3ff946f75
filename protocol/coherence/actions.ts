/** The settings of a cache controller, and the actions (I/O) that the controller requests from its host. */
import type { LineState } from '../schema/services/cache.js';
import type { LineRecord } from './cache-line.js';
import type { CacheWrite } from './cache-write.js';

export interface CacheControllerSettings {
  readonly lines_max: number;
  /** Approximate limit on the total size of keys and values. */
  readonly bytes_max: number;
  readonly policy: EvictionPolicyName;
  /** False for a read-only cache, which holds only shared copies of keys. */
  readonly canOwn: boolean;
  /** Maximum time that a write stays only in this cache and its backup replica before a flush to the shard. */
  readonly flush_ms: number;
  /** Predicts that the key's shard would refuse ownership, which saves the request. A wrong prediction is safe. */
  readonly isWriteThrough?: (key: string) => boolean;
}

export type EvictionPolicyName = 'lru' | 'sieve';

/** What a cache requests. `S`: a shared copy. `X`: ownership. `E`: ownership if no other cache has the key, or `S`. */
export type TakeMode = 'S' | 'E' | 'X';

/** Work that a cache controller passes to its host. `R` is the host's request type, returned with each result. */
export type CacheAction<R> =
  | { readonly kind: 'take'; readonly key: string; readonly mode: TakeMode; readonly backup: number }
  | GiveAction
  /** Sends a write through the shard's log, because no cache can own the key. The host responds to `request`. */
  | { readonly kind: 'forward'; readonly key: string; readonly change: CacheWrite; readonly request: R }
  | { readonly kind: 'record'; readonly key: string; readonly backup: number; readonly record: LineRecord }
  | { readonly kind: 'respond'; readonly request: R; readonly record: LineRecord; readonly state: LineState }
  /** A conditional write failed. `record` is the key's current value and version. */
  | { readonly kind: 'conflict'; readonly request: R; readonly record: LineRecord }
  /** Fails a request because the cache's session has ended. If `definite` is true, the request had no effect. */
  | { readonly kind: 'drop'; readonly request: R; readonly definite: boolean }
  /** Clients that read this key from this cache must read it again. */
  | { readonly kind: 'invalidated'; readonly key: string };

/** Relinquishes or flushes a cache line. `keep` is the resulting state: I (none), S (copy) or E (flush only). */
export interface GiveAction {
  readonly kind: 'give';
  readonly key: string;
  readonly grant: number;
  readonly keep: 'I' | 'S' | 'E';
  /** If `keep` is E: the session of the cache that the shard must record as the key's backup replica. */
  readonly backupSession: number;
  /** The value to write back, or null if the shard already has the newest version. */
  readonly record: LineRecord | null;
}

/** A shard's response to a cache's request for a key (`line.take`). */
export interface LineGrant {
  /**
   * The grant ID. For a request for ownership, 0 means that no cache can own the key. For another request, 0 means that
   * too many caches have the key: waiting reads can use the value, but it is not cached.
   */
  readonly grant: number;
  readonly state: 'S' | 'E';
  readonly value: Buffer | null;
  readonly version: number;
  /** Time until the value expires, or 0 if it never expires. */
  readonly expire_left_ms: number;
  readonly isEvictable?: boolean;
  /** The session of the cache that the shard has recorded as the key's backup replica, or 0 for none. */
  readonly backup: number;
}
