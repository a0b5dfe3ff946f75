/** The public types of the cache. */
import type { ConcordError } from '../../errors.js';
import type { LineState } from '../../schema/services/cache.js';
import type { CallOptions, Defined } from '../session/types.js';
import type { KeyRegistration, KeyWatch, RegisterOptions, WatchOptions } from './watch-types.js';

/**
 * When a cache write is acknowledged. `quorum`: once it is durable on a majority of replicas. `memory`: once it is in
 * the memory of two nodes, so it is lost if both fail. It becomes durable on a majority about a second later, or before
 * the acknowledgement if no second node is available.
 *
 * A `memory` write is also flushed when either node fails, and a graceful shutdown completes and flushes it. Without a
 * majority, the call waits for the Raft commit. If the node crashes before it responds, the call fails with TIMEOUT
 * once the client learns of the crash, at the latest after its timeout or 45 s.
 */
export type Durability = 'memory' | 'quorum';

/** Options of `cluster.cache()`. */
export interface CacheOptions {
  /** The durability of the returned object's writes, unless a call has its own `durability`. Default: `quorum`. */
  readonly durability?: Durability;
}

/**
 * Options of cache writes.
 *
 * On each node, evictable keys can use the node setting `evictable_bytes`, but at most half of the disk space and of
 * the key limit that other data leaves. A key counts with its value, four times its name and 200 bytes. A shard keeps
 * as much as a majority of its replicas can hold, so one low disk among three evicts nothing, but can fill up. Eviction
 * follows the write, so the keys can exceed the budget briefly. Watches see an eviction as a deletion, and ephemeral
 * keys are never evicted.
 *
 * For eviction, writes and reads count as use. The cluster cannot see the hits of near caches, so a key in a near cache
 * counts as used, up to a quarter of all keys. Hits at a node other than the key's home may not count. `concord keys`,
 * `ttl`, `line` and `read --full` show whether a key is evictable, and the TUI's events show evictions.
 */
export interface WriteOptions extends CallOptions {
  /**
   * The time until the key expires, in milliseconds above 0, or Infinity. The time also passes while the cluster is
   * stopped. The key expires in all caches at once, to within the network latency. Default: `update()` keeps the key's
   * expiry; `set()`, `setMany()` and `cas()` remove it.
   */
  readonly expire_ms?: number;
  /**
   * Writes only if the key has this version, or with 0, only if the key does not exist. Otherwise the call fails with
   * CONFLICT, whose `details` contain the current `version` and `value`. Default: no condition.
   */
  readonly ifVersion?: number;
  /**
   * When the write is acknowledged. `quorum`: once it is durable on a majority of replicas. `memory`: once two nodes
   * have it in memory. A fenced write always uses `quorum`. Default: the `durability` of the cache object (`quorum`).
   */
  readonly durability?: Durability;
  /**
   * If true, the cluster can delete the key to make room, least recently used first. It cannot be combined with
   * `ephemeral`. Default: `update()` keeps the key's setting; `set()`, `setMany()` and `cas()` use false.
   */
  readonly evictable?: boolean;
}

/** Options of `cache.set()` and `cache.setMany()`. */
export interface SetOptions extends WriteOptions {
  /**
   * If true, the key is bound to this client's session, and is deleted when the session ends. Later writes keep the
   * binding. The write always has the durability `quorum`. Default: false.
   */
  readonly ephemeral?: boolean;
}

/** Options of `cache.getOrSet()`. `onReceipt` and `trace` apply to each of its reads of the key. */
export interface GetOrSetOptions extends Omit<WriteOptions, 'ifVersion'> {
  /** If the call stores a value: the time until the key expires, in milliseconds. Default: Infinity. */
  readonly expire_ms?: number;
  /** If the call stores a value: whether the cluster can delete the key to make room. Default: false. */
  readonly evictable?: boolean;
  /** The minimum durability. A loaded value is always stored with `quorum`. Default: `quorum`. */
  readonly durability?: Durability;
  /**
   * How long `load` can run, from 1 to 3,600,000 milliseconds. After that, its signal is aborted, its call fails with
   * DEADLINE, and a waiting call takes over. Default: 30,000.
   */
  readonly load_timeout_ms?: number;
  /**
   * The timeout of the whole call in milliseconds, including `load` and the wait for another call's `load`. Default: the
   * `timeout_ms` of `connect()` for a hit, plus twice `load_timeout_ms` for a miss.
   */
  readonly timeout_ms?: number;
  /**
   * Called if an error such as NO_SPACE or TOO_BIG prevents storing the loaded value, which the call still returns,
   * and if an outage has lasted 5 s. Default: emit a rate-limited process warning.
   */
  readonly onError?: (error: ConcordError) => void;
}

/** Options of `cache.increment()` and `cache.incrementWithTtl()`. */
export interface IncrementOptions extends Omit<WriteOptions, 'ifVersion' | 'expire_ms' | 'evictable'> {
  /** If the call creates the key: the time until the key expires, in milliseconds. Default: Infinity. */
  readonly expire_ms?: number;
  /** If the call creates the key: whether the cluster can delete the key to make room. Default: false. */
  readonly evictable?: boolean;
}

/** A counter after an increment, returned by `cache.incrementWithTtl()`. */
export interface Counter {
  /** The counter's new value. */
  readonly value: number;
  /** The time until the counter expires, in milliseconds, or Infinity if it has no expiry. */
  readonly ttl_ms: number;
}

/** Options of `cache.keys()`. */
export interface KeysOptions extends CallOptions {
  /** Lists only keys that sort after this key, such as the last key of a page. Default: start at the first key. */
  readonly after?: string;
  /**
   * If true, also lists the keys that `getOrSet()` is loading, so that deleting the listed keys cancels those loads.
   * The listing can then contain other keys without a value. Default: false.
   */
  readonly includeLoading?: boolean;
  /**
   * Allows a partial listing. If a shard cannot list all of its keys within `timeout_ms`, this function is called once
   * with the shard's name, and the listing continues. Default: the listing throws the error.
   */
  readonly onUnavailable?: (shard: string, error: ConcordError) => void;
}

/** A cached value with its metadata, returned by `cache.entry()`. */
export interface CacheEntry<T> {
  /** The key's value. */
  readonly value: T;
  /** The key's version, for `ifVersion`. It increases with every write, even if the key was deleted in between. */
  readonly version: number;
  /**
   * The state of the key's cache line in the cache that responded. `M` (modified): newer than the Raft log. `E`
   * (exclusive): no other cache has a copy. `S` (shared): other caches may have copies. `I` (invalid): not cached
   * there.
   */
  readonly state: LineState;
  /** `hit` if the responding cache had the value in memory, and `miss` if it had to fetch the value. */
  readonly source: 'hit' | 'miss';
  /** The id of the node that responded, or `''` for a near cache. */
  readonly node: string;
}

/** The result of a cache write. */
export interface WriteResult {
  /** The key's version after the write. */
  readonly version: number;
  /**
   * The state of the key's cache line in the node cache that performed the write: `M`, `E`, `S` or `I`, as in
   * `CacheEntry.state`. It is `I` if the write went directly through the Raft log.
   */
  readonly state: LineState;
  /** How the write was acknowledged: by a node's cache (`memory`) or through the Raft log (`quorum`). */
  readonly durability: Durability;
}

/**
 * A key-value cache that is coherent across the cluster: whichever node serves a read, it never returns a value that
 * was overwritten before the read began. Keys have 1 to 255 characters. Values are JSON values, bytes and dates, of up
 * to 900,000 bytes when encoded as MessagePack. Returned by `cluster.cache()`.
 *
 * Concurrent calls have no guaranteed order: a `get()` or a transaction can overtake a `set()`, and a `set()` can
 * overtake an `update()`. `getMany()`, `setMany()` and `deleteMany()` take a collection of any size, or up to 1,000,000
 * keys from another iterable, such as a generator.
 *
 * Reads and `memory` writes go to the key's home node, the leader of its shard, unless the call has `node`. While that
 * node is unavailable, all clients use the same substitute. If only the route to it fails, the client resends its
 * writes there through another node. The CLI and clients with `follow: false` use their first available node for all
 * keys.
 */
export interface Cache<T = unknown> {
  /**
   * Returns the key's value, or undefined if the key does not exist.
   *
   * A node caches a key at the second read of one version within 60 s, and the absence of a key after 32 reads within
   * that time. `getMany()` and `entry()` do the same, and a near cache keeps an existing key at its first read. If a
   * key's recent versions were each replaced after fewer than 8 reads, these calls cache a version only once it has had
   * that many reads, so a key that is read and written in turns costs one commit per write. A scan larger than the
   * node's cache displaces no cached key.
   *
   * A read with `node`, or while there is an `onInvalidate` listener, caches the key or its absence immediately.
   * `ttl()`, a durable `update()` and other durable writes never cache it. If another node has the only copy of the
   * key, as after a `memory` write with `node`, the read goes through the Raft log.
   */
  get<V extends T = T>(key: string, options?: CallOptions): Promise<V | undefined>;
  /**
   * Returns the key's value. If the key does not exist, one call among all clients runs its `load` and stores the
   * result, while the others wait. If that `load` throws or times out, its call fails and another takes over. After
   * waiting for 2 loads, a call starts its own. A result is returned but not stored if it is undefined or too large, or
   * if the key was written or deleted while `load` ran.
   *
   * A hit costs as much as a `get()`. A miss costs two commits, and needs write permission. A `load` can call
   * `getOrSet()` for other keys; for its own key, it would wait until it times out. If the key is written or deleted
   * while `load` runs, only calls that began before that `load` can return its result, and a waiting call takes over.
   * `concord line KEY`, `lines` and the TUI show which client is loading a key, for how long, and how many wait.
   *
   * A `load` that returns a cycle or an unsupported type, such as a `Map`, fails as if it had thrown. If two loads in a
   * row throw, one more call tries, and the others that waited for both fail with LOAD_FAILED, or with the original
   * error in the failing client. The calls of one client that stop waiting together share one `load` and its
   * `load_timeout_ms`, so they time out together. If that `load` throws, and is the first of their loads to fail,
   * another of those calls takes over. If the loading process dies, a waiting call takes over when the session expires,
   * or after `load_timeout_ms` if that is earlier. A call that is aborted or times out fails alone, and its `load` is
   * aborted unless other calls of the client share it.
   *
   * If the value cannot be stored (NO_SPACE, KEY_LIMIT, TOO_BIG, or INVALID for its depth or a text, date or key in
   * it), the call returns it and calls `onError`. Each waiting client then runs its own `load`, as after a result of
   * undefined. If the cluster is unavailable before `load`, the call fails like a `get()`. If it is unavailable after
   * `load`, the call returns the value and calls `onError`.
   * @throws ConcordError DEADLINE if `load` exceeds `load_timeout_ms`; LOAD_FAILED if the call has waited for two loads
   * that threw
   */
  getOrSet<V extends T | undefined = T>(
    key: string,
    load: (signal: AbortSignal) => V | PromiseLike<V>,
    options?: GetOrSetOptions,
  ): Promise<V>;
  /** Returns the key's value with its version and cache metadata, or undefined if the key does not exist. */
  entry<V extends T = T>(key: string, options?: CallOptions): Promise<CacheEntry<V> | undefined>;
  /**
   * Sets the key's value.
   * @throws ConcordError CONFLICT if `ifVersion` does not match; TOO_BIG if the encoded value exceeds 900,000 bytes
   */
  set<Given = unknown>(key: string, value: T, options?: Defined<SetOptions, Given>): Promise<WriteResult>;
  /**
   * Compare-and-swap: sets the key only if its current value is `expected`. Pass undefined to require that the key does
   * not exist. Values are compared in encoded form, so the order of an object's properties matters. The call sends both
   * values, so use `ifVersion` if they exceed 1 MB together.
   * @throws ConcordError CONFLICT if the key has a different value
   */
  cas<Given = unknown>(
    key: string,
    expected: T | undefined,
    value: T,
    options?: Defined<Omit<WriteOptions, 'ifVersion'>, Given>,
  ): Promise<WriteResult>;
  /**
   * Atomically replaces the value with the result of `change`, and returns that result. `change` receives undefined if
   * the key does not exist. It must be synchronous and free of side effects, because it runs again after a conflict
   * with another writer. The key keeps its expiry unless `expire_ms` is set. Conflicts are retried until the timeout.
   * One client's concurrent updates of a key run in call order, and can share one write and version. An exception,
   * timeout or abort fails only its own call.
   */
  update<V extends T = T, Given = unknown>(
    key: string,
    change: (value: V | undefined) => V,
    options?: Defined<Omit<WriteOptions, 'ifVersion'>, Given>,
  ): Promise<V>;
  /**
   * Atomically adds `by` (default: 1) to the key's integer value, and returns the new value. `by` is an integer, and
   * can be negative. A key that does not exist counts as 0. An existing key keeps its expiry.
   *
   * One key's increments of one event loop iteration are sent as one write, and share one version. A call is sent
   * separately if it has `timeout_ms`, `signal`, `node`, `fence`, `onReceipt` or `trace`, or if `by` exceeds
   * ±1,048,576. A change of sign starts a new batch.
   * @throws ConcordError INVALID if the key's value is not an integer, or if the result would exceed ±(2^53 - 1)
   */
  increment<Given = unknown>(key: string, by?: number, options?: Defined<IncrementOptions, Given>): Promise<number>;
  /** Like `increment()`, but also returns the time until the key expires, without a further request. */
  incrementWithTtl<Given = unknown>(
    key: string,
    by?: number,
    options?: Defined<IncrementOptions, Given>,
  ): Promise<Counter>;
  /**
   * Returns the time until the key expires, in milliseconds: Infinity if the key has no expiry, and undefined if it does
   * not exist.
   */
  ttl(key: string, options?: CallOptions): Promise<number | undefined>;
  /**
   * Makes the key expire `expire_ms` milliseconds from now, or with Infinity, removes its expiry. The key keeps its
   * value, and gets a new version. Returns false if the key does not exist.
   */
  expire<Given = unknown>(
    key: string,
    expire_ms: number,
    options?: Defined<Omit<WriteOptions, 'ifVersion' | 'expire_ms' | 'evictable'>, Given>,
  ): Promise<boolean>;
  /**
   * Sets an ephemeral key, which is deleted when this client's session ends. If the session expires while the process
   * lives, the client sets the key again in its next session, as soon as no other client has it.
   * @throws ConcordError KEY_LIMIT if the key's shard is at its limit of ephemeral keys (160,000 with 4 shards)
   */
  register<Given = unknown>(
    key: string,
    value: T,
    options?: Defined<RegisterOptions, Given>,
  ): Promise<KeyRegistration<T>>;
  /** Watches one key: yields its current value if it exists, and then each change, deletion and expiry. */
  watch<V extends T = T>(key: string, options?: WatchOptions): KeyWatch<V>;
  /**
   * Watches the keys that start with `prefix`: yields their current values in key order, and then each change, deletion
   * and expiry, in order per key. The user needs read permission for every possible key with the prefix.
   */
  watchPrefix<V extends T = T>(prefix: string, options?: WatchOptions): KeyWatch<V>;
  /**
   * Deletes the key. It also succeeds if the key does not exist.
   * @throws ConcordError CONFLICT if `ifVersion` does not match
   */
  delete<Given = unknown>(
    key: string,
    options?: Defined<Omit<WriteOptions, 'expire_ms' | 'evictable'>, Given>,
  ): Promise<WriteResult>;
  /**
   * Returns the values of the given keys, omitting keys that do not exist. Each key is read separately with its own
   * timeout, so the result is not a snapshot.
   */
  getMany<V extends T = T>(keys: Iterable<string>, options?: CallOptions): Promise<Map<string, V>>;
  /** Sets several keys, each separately and with its own timeout. If the call fails, some may have been written. */
  setMany<Given = unknown>(
    entries: Iterable<readonly [key: string, value: T]>,
    options?: Defined<SetOptions, Given>,
  ): Promise<void>;
  /** Deletes several keys, each separately and with its own timeout. If the call fails, some may have been deleted. */
  deleteMany<Given = unknown>(
    keys: Iterable<string>,
    options?: Defined<Omit<WriteOptions, 'expire_ms' | 'evictable'>, Given>,
  ): Promise<void>;
  /**
   * Deletes the keys that start with `prefix`, on all shards. A `getOrSet()` that is loading such a key still returns
   * its result, but does not store it. The call is not atomic: a key that is written while it runs can remain.
   *
   * Each request has its own timeout, so use `signal` to limit the whole call. If the call fails after it may have
   * deleted a key, the error is indefinite, and `details.count` is the number of confirmed deletions. A retry is safe.
   * @throws ConcordError INVALID if `prefix` is empty; FORBIDDEN if the user cannot read every possible key with the
   * prefix, or cannot write one that exists
   */
  deletePrefix<Given = unknown>(
    prefix: string,
    options?: Defined<Omit<WriteOptions, 'ifVersion' | 'expire_ms' | 'evictable'>, Given>,
  ): Promise<void>;
  /** Lists all keys, as `keys('')` does. */
  keys(): AsyncIterable<string>;
  /**
   * Lists the keys that start with `prefix`, in sorted order, for use with `for await`. With `''`, it lists all
   * keys. A key that is written or deleted during the listing may or may not be included.
   * @throws ConcordError FORBIDDEN if the user can read no key with the prefix; other unreadable keys are omitted
   */
  keys(prefix: string, options?: KeysOptions): AsyncIterable<string>;
  /**
   * Calls `listener` when a key that this client has read has changed, or may have. It is called once per key, until
   * the key is read again. While there are listeners, the client keeps the values that it reads in its near cache.
   * Returns a function that removes the listener.
   */
  onInvalidate(listener: (key: string) => void): () => void;
}

/** Options of `cluster.nearCache()`. At either size limit, the least recently used copies are dropped. */
export interface NearCacheOptions extends CacheOptions {
  /** The maximum number of keys. Default: 10,000. */
  readonly lines?: number;
  /** The approximate maximum size of all keys and values, in bytes. Default: 67,108,864 (64 MiB). */
  readonly bytes?: number;
}

/**
 * A cache that keeps the values it reads in the application's process. Any write to a key first invalidates the copy
 * here, so values are never stale. All reads of a key return the same frozen object, except that a value that contains
 * a `Buffer` or a `Date` is decoded for each read. Returned by `cluster.nearCache()`.
 */
export interface NearCache<T = unknown> extends Cache<T> {
  /**
   * Returns the key's value synchronously from this process's memory. Returns undefined if the key is not in the near
   * cache or does not exist.
   */
  peek<V extends T = T>(key: string): V | undefined;
}
