/** What a program sees of the cache. */
import type { ConcordError } from '../../errors.js';
import type { LineState } from '../../services/cache.js';
import type { CallOptions } from '../session/types.js';

/**
 * Where a write is when it is acknowledged. memory: in the memory of two nodes, and durable on a majority a second or so later; if there is no second node it
 * is durable at once. quorum: durable on a majority.
 */
export type Durability = 'memory' | 'quorum';

/** How a key is written. */
export interface WriteOptions extends CallOptions {
  /**
   * Time until the key expires, in milliseconds; 0 for never. It also passes while the cluster is stopped. Default:
   * `update` keeps the key's expiry; `set`, `setMany` and `cas` remove it.
   */
  readonly expire_ms?: number;
  /** Write only if the key has this version; 0: only if there is no such key. Otherwise CONFLICT, whose details tell `version` and `value`. */
  readonly ifVersion?: number;
  /** Default `memory`. A fenced write is always `quorum`. */
  readonly durability?: Durability;
}

/** Which keys are listed. */
export interface KeysOptions extends CallOptions {
  /** Only those behind this key: the last one of a page, to go on from there. */
  readonly after?: string;
  /**
   * Allows a partial listing. If a shard cannot list all of its keys within `timeout_ms`, this function is called once
   * with the shard's name, and the listing continues. Default: the listing throws the error.
   */
  readonly onUnavailable?: (shard: string, error: ConcordError) => void;
}

/** A key as a cache has it. */
export interface CacheEntry<T> {
  readonly value: T;
  /** Grows with every write of the key, even after it was deleted. */
  readonly version: number;
  /** State of the line in the cache that answered. M: newer than in the log. E: no other cache has it. S: others may have copies. I: not kept there. */
  readonly state: LineState;
  /** hit: the value came from the memory of this cache. */
  readonly source: 'hit' | 'miss';
  /** The node that answered; '' for a near cache. */
  readonly node: string;
}

/** A write that was done. */
export interface Written {
  readonly version: number;
  /** State of the line in the cache that did the write; I when it went through the log. */
  readonly state: LineState;
  readonly durability: Durability;
}

/**
 * Keys and values, coherent over the whole cluster: whichever node is asked, a read never returns a value that was replaced before the read began. Values are
 * JSON values, bytes and dates, up to 900,000 bytes. Keys have 1 to 255 characters.
 */
export interface Cache<T = unknown> {
  /** The value, or undefined when there is no such key. */
  get<V extends T = T>(key: string, options?: CallOptions): Promise<V | undefined>;
  /** As `get`, with version, state and source. */
  entry<V extends T = T>(key: string, options?: CallOptions): Promise<CacheEntry<V> | undefined>;
  /** @throws ConcordError CONFLICT, TOO_BIG */
  set(key: string, value: T, options?: WriteOptions): Promise<Written>;
  /**
   * Writes only if the present value is `expected`; undefined stands for no such key. An object with its keys in another order is another value.
   * @throws ConcordError CONFLICT
   */
  cas(key: string, expected: T | undefined, value: T, options?: Omit<WriteOptions, 'ifVersion'>): Promise<Written>;
  /**
   * Atomically replaces the value with the result of `change`, and returns that result. `change` gets undefined if the
   * key does not exist. It must be synchronous and free of side effects, because it runs again after a conflict with
   * another writer. The key keeps its expiry unless `expire_ms` is given.
   */
  update<V extends T = T>(
    key: string,
    change: (value: V | undefined) => V,
    options?: Omit<WriteOptions, 'ifVersion'>,
  ): Promise<V>;
  /** Deletes the key, if it is there. @throws ConcordError CONFLICT */
  delete(key: string, options?: Omit<WriteOptions, 'expire_ms'>): Promise<Written>;
  /** The values of the keys that exist. Each key is read by itself, so they may be of different moments. */
  getMany<V extends T = T>(keys: Iterable<string>, options?: CallOptions): Promise<Map<string, V>>;
  /** Writes each key by itself. When one write fails, others may have been done. */
  setMany(entries: Iterable<readonly [key: string, value: T]>, options?: WriteOptions): Promise<void>;
  deleteMany(keys: Iterable<string>, options?: Omit<WriteOptions, 'expire_ms'>): Promise<void>;
  /**
   * The keys that begin with `prefix`, in order; '' for all. A key that is written or deleted meanwhile may be there or not: `for await (const key of
   * cache.keys('user:'))`.
   */
  keys(prefix?: string, options?: KeysOptions): AsyncIterable<string>;
  /**
   * Calls `listener` with a key that this client has read when the key has changed, or may have: once, until it is read again. While there are listeners, this
   * program holds the lines that it reads, as a near cache does. Returns a function that removes the listener.
   */
  onInvalidate(listener: (key: string) => void): () => void;
}

/** How much a near cache holds. Keys that were used longest ago go first. */
export interface NearCacheOptions {
  /** Default 10,000. */
  readonly lines?: number;
  /** Bytes of keys and values, roughly. Default 64 MiB. */
  readonly bytes?: number;
}

/**
 * A cache in the program itself. A client that writes a key takes it back from here first, so no value is ever stale. All reads of a key return the same
 * object, which is frozen. A value that contains a Date is decoded for each read.
 */
export interface NearCache<T = unknown> extends Cache<T> {
  /** Returns the value at once if this program has it; undefined if not, or if there is no such key. */
  peek<V extends T = T>(key: string): V | undefined;
}
