/** The caches of one client: that of the nodes, and the one that the program itself holds. */
import type { ClusterConnection, Service } from '../session/connection.js';
import { Near } from './near.js';
import { RemoteCache } from './remote.js';
import type { Cache, NearCache, NearCacheOptions } from './types.js';

export class Caches implements Service {
  readonly #connection: ClusterConnection;
  readonly #remote: RemoteCache<unknown>;
  #near: Near<unknown> | undefined;

  constructor(connection: ClusterConnection) {
    this.#connection = connection;
    this.#remote = new RemoteCache(connection, () => this.#held().copies);
    connection.watch(this);
  }

  cache<T>(): Cache<T> {
    return this.#remote as Cache<unknown> as Cache<T>;
  }

  near<T>(options?: NearCacheOptions): NearCache<T> {
    const near = this.#held(options);
    if (options !== undefined) near.resize(options);
    return near as NearCache<unknown> as NearCache<T>;
  }

  async closing(): Promise<void> {
    this.#remote.closing();
    await this.#near?.close();
  }

  #held(options?: NearCacheOptions): Near<unknown> {
    this.#near ??= new Near(this.#connection, this.#remote, options);
    return this.#near;
  }
}
