/** The objects that `cluster.cache()` and `cluster.nearCache()` return: a way to read, and a default durability. */
import { withSurplus } from '../session/option-names.js';
import type { CallOptions } from '../session/types.js';
import type { StreamedWatch, WatchQuota } from './key-watch.js';
import type { LocalNearCache } from './near-cache.js';
import { CACHE_OPTIONS } from './options.js';
import type { CacheReads, RemoteCache } from './remote-cache.js';
import type {
  Cache,
  CacheEntry,
  Counter,
  Durability,
  GetOrSetOptions,
  IncrementOptions,
  KeysOptions,
  NearCache,
  SetOptions,
  WriteOptions,
  WriteResult,
} from './types.js';
import type { KeyRegistration, KeyWatch, RegisterOptions, WatchOptions } from './watch-types.js';

export class CacheHandle<T> implements Cache<T> {
  readonly #reads: CacheReads<T>;
  /** Shared by all handles of a client, so that their writes are batched and ordered together. */
  readonly #remote: RemoteCache<T>;
  readonly #durability: Durability;

  constructor(reads: CacheReads<T>, remote: RemoteCache<T>, durability: Durability) {
    this.#reads = reads;
    this.#remote = remote;
    this.#durability = durability;
  }

  get<V extends T = T>(key: string, options?: CallOptions, ...surplus: unknown[]): Promise<V | undefined> {
    return this.#reads.get<V>(key, withSurplus(options, surplus));
  }

  entry<V extends T = T>(
    key: string,
    options?: CallOptions,
    ...surplus: unknown[]
  ): Promise<CacheEntry<V> | undefined> {
    return this.#reads.entry<V>(key, withSurplus(options, surplus));
  }

  getMany<V extends T = T>(
    keys: Iterable<string>,
    options?: CallOptions,
    ...surplus: unknown[]
  ): Promise<Map<string, V>> {
    return this.#reads.getMany<V>(keys, withSurplus(options, surplus));
  }

  getOrSet<V extends T | undefined = T>(
    key: string,
    load: (signal: AbortSignal) => V | PromiseLike<V>,
    options?: GetOrSetOptions,
    ...surplus: unknown[]
  ): Promise<V> {
    return this.#reads.getOrSet(key, load, withSurplus(options, surplus));
  }

  onInvalidate(listener: (key: string) => void, ...unused: unknown[]): () => void {
    CACHE_OPTIONS.onInvalidate.checkSurplusArgument(...unused);
    return this.#reads.onInvalidate(listener);
  }

  set(key: string, value: T, options?: SetOptions, ...surplus: unknown[]): Promise<WriteResult> {
    return this.#remote.set(key, value, withSurplus(options, surplus), this.#durability);
  }

  cas(
    key: string,
    expected: T | undefined,
    value: T,
    options?: WriteOptions,
    ...surplus: unknown[]
  ): Promise<WriteResult> {
    return this.#remote.cas(key, expected, value, withSurplus(options, surplus), this.#durability);
  }

  update<V extends T = T>(
    key: string,
    change: (value: V | undefined) => V,
    options?: WriteOptions,
    ...surplus: unknown[]
  ): Promise<V> {
    return this.#remote.update<V>(key, change, withSurplus(options, surplus), this.#durability);
  }

  async increment(key: string, by?: number, options?: IncrementOptions, ...surplus: unknown[]): Promise<number> {
    return (await this.#remote.increment(key, by, withSurplus(options, surplus), this.#durability)).value;
  }

  async incrementWithTtl(
    key: string,
    by?: number,
    options?: IncrementOptions,
    ...surplus: unknown[]
  ): Promise<Counter> {
    return await this.#remote.increment(key, by, withSurplus(options, surplus), this.#durability);
  }

  expire(key: string, expire_ms: number, options?: WriteOptions, ...surplus: unknown[]): Promise<boolean> {
    return this.#remote.expire(key, expire_ms, withSurplus(options, surplus), this.#durability);
  }

  delete(key: string, options?: WriteOptions, ...surplus: unknown[]): Promise<WriteResult> {
    return this.#remote.delete(key, withSurplus(options, surplus), this.#durability);
  }

  setMany(entries: Iterable<readonly [string, T]>, options?: SetOptions, ...surplus: unknown[]): Promise<void> {
    return this.#remote.setMany(entries, withSurplus(options, surplus), this.#durability);
  }

  deleteMany(keys: Iterable<string>, options?: WriteOptions, ...surplus: unknown[]): Promise<void> {
    return this.#remote.deleteMany(keys, withSurplus(options, surplus), this.#durability);
  }

  deletePrefix(prefix: string, options?: WriteOptions, ...surplus: unknown[]): Promise<void> {
    return this.#remote.deletePrefix(prefix, withSurplus(options, surplus), this.#durability);
  }

  ttl(key: string, options?: CallOptions, ...surplus: unknown[]): Promise<number | undefined> {
    return this.#remote.ttl(key, withSurplus(options, surplus));
  }

  keys(...args: [prefix?: string, options?: KeysOptions, ...surplus: unknown[]]): AsyncIterable<string> {
    const [prefix, options, ...surplus] = args.length === 0 ? [''] : args;
    return this.#remote.keys(prefix as string, withSurplus(options, surplus));
  }

  register(key: string, value: T, options?: RegisterOptions, ...surplus: unknown[]): Promise<KeyRegistration<T>> {
    return this.#remote.register(key, value, withSurplus(options, surplus));
  }

  watch<V extends T = T>(key: string, options?: WatchOptions, ...surplus: unknown[]): KeyWatch<V> {
    return this.#remote.watch<V>(key, withSurplus(options, surplus));
  }

  watchPrefix<V extends T = T>(prefix: string, options?: WatchOptions, ...surplus: unknown[]): KeyWatch<V> {
    return this.#remote.watchPrefix<V>(prefix, withSurplus(options, surplus));
  }

  /** For the HTTP gateway, which must bound the memory of all its watches. */
  streamWatch(name: string, isPrefix: boolean, options: WatchOptions, quota: WatchQuota): StreamedWatch {
    return this.#remote.streamWatch(name, isPrefix, options, quota);
  }

  /** For the adapters, the gateway and the CLI: like `entry()`, for a read that is part of a write (`forWrite`). */
  readForWrite<V extends T = T>(key: string, options?: CallOptions): Promise<CacheEntry<V> | undefined> {
    return this.#remote.readForWrite<V>(key, options);
  }
}

export class NearCacheHandle<T> extends CacheHandle<T> implements NearCache<T> {
  readonly #near: LocalNearCache<T>;

  constructor(near: LocalNearCache<T>, remote: RemoteCache<T>, durability: Durability) {
    super(near, remote, durability);
    this.#near = near;
  }

  peek<V extends T = T>(key: string, ...unused: unknown[]): V | undefined {
    if (unused.length > 0) CACHE_OPTIONS.peek.checkSurplusArgument(...unused);
    return this.#near.peek<V>(key);
  }
}
