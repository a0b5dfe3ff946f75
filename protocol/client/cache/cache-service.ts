/** Provides a client's two caches: the remote cache on the nodes, and the near cache in the application. */
import { getOrInsert } from '../../util/maps.js';
import type { ClientService, ClusterConnection } from '../session/connection.js';
import { CacheHandle, NearCacheHandle } from './cache-handle.js';
import { LocalNearCache } from './near-cache.js';
import { CACHE_OPTIONS, checkDurability } from './options.js';
import { RemoteCache } from './remote-cache.js';
import type { Cache, CacheOptions, Durability, NearCache, NearCacheOptions } from './types.js';

export class CacheService implements ClientService {
  readonly #connection: ClusterConnection;
  readonly #remote: RemoteCache<unknown>;
  readonly #handles = new Map<Durability, Cache>();
  readonly #nearHandles = new Map<Durability, NearCache>();
  #near: LocalNearCache<unknown> | undefined;

  constructor(connection: ClusterConnection) {
    this.#connection = connection;
    this.#remote = new RemoteCache(connection, () => this.#ensureNearCache().copyingReads);
    connection.watch(this);
  }

  cache<T>(options?: CacheOptions): Cache<T> {
    const durability = checkDurability(CACHE_OPTIONS.cache.check(options)?.durability);
    const create = () => new CacheHandle(this.#remote, this.#remote, durability);
    return getOrInsert(this.#handles, durability, create) as Cache<T>;
  }

  near<T>(rawOptions?: NearCacheOptions): NearCache<T> {
    const options = CACHE_OPTIONS.nearCache.check(rawOptions);
    const durability = checkDurability(options?.durability);
    const near = this.#ensureNearCache(options);
    if (options !== undefined) near.resize(options);
    const create = () => new NearCacheHandle(near, this.#remote, durability);
    return getOrInsert(this.#nearHandles, durability, create) as NearCache<T>;
  }

  flushIncrements(): void {
    this.#remote.flushIncrements();
  }

  onSessionLost(): void {
    this.#remote.restoreRegistrations();
  }

  async onClosing(): Promise<void> {
    this.#remote.onClosing();
    await this.#near?.close();
  }

  onDraining(): void {
    if (this.#connection.sessionKeeper.isKept) this.#remote.deleteEphemeralKeys();
  }

  #ensureNearCache(options?: NearCacheOptions): LocalNearCache<unknown> {
    this.#near ??= new LocalNearCache(this.#connection, this.#remote, options);
    return this.#near;
  }
}
