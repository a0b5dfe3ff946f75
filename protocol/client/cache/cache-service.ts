/** Provides a client's two caches: the remote cache on the nodes, and the near cache in the application. */
import type { ClientService, ClusterConnection } from '../session/connection.js';
import { LocalNearCache } from './near-cache.js';
import { RemoteCache } from './remote-cache.js';
import type { Cache, NearCache, NearCacheOptions } from './types.js';

export class CacheService implements ClientService {
  readonly #connection: ClusterConnection;
  readonly #remote: RemoteCache<unknown>;
  #near: LocalNearCache<unknown> | undefined;

  constructor(connection: ClusterConnection) {
    this.#connection = connection;
    this.#remote = new RemoteCache(connection, () => this.#ensureNearCache().copyingReads);
    connection.watch(this);
  }

  cache<T>(): Cache<T> {
    return this.#remote as Cache<unknown> as Cache<T>;
  }

  near<T>(options?: NearCacheOptions): NearCache<T> {
    const near = this.#ensureNearCache(options);
    if (options !== undefined) near.resize(options);
    return near as NearCache<unknown> as NearCache<T>;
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

  #ensureNearCache(options?: NearCacheOptions): LocalNearCache<unknown> {
    this.#near ??= new LocalNearCache(this.#connection, this.#remote, options);
    return this.#near;
  }
}
