/** A storage adapter for Keyv 5 and 6: `new Keyv({ store: new ConcordKeyvStore(cluster) })`. */
import { EventEmitter } from 'node:events';
import type { Cluster } from '../types.js';
import {
  CallOrder,
  checkFlag,
  copyValue,
  describeValue,
  emitStoreWarning,
  KeySpace,
  mapInBatches,
  OptionNames,
  STORE_ALIASES,
  STORE_KEYS,
  tryConditionalWrite,
} from './key-space.js';
import { warnOfLibraryVersion } from './library-version.js';
import type { StoreOptions } from './types.js';

export type { StoreOptions };

/** Options of the Keyv store. */
export interface KeyvStoreOptions extends StoreOptions {
  /**
   * If true, the cluster can delete the least recently used entries once evictable keys exceed their budget. Use it for
   * data that the application can load again. Default: false.
   */
  readonly evictable?: boolean;
}

warnOfLibraryVersion('keyv', { majors: [5, 6] });

const KEYS = { ...STORE_KEYS, evictable: true } as const;
const OPTIONS = new OptionNames('ConcordKeyvStore', KEYS, {
  ...STORE_ALIASES,
  namespace: 'new Keyv({ store, namespace })',
  ttl: 'new Keyv({ store, ttl })',
  expire_ms: 'new Keyv({ store, ttl })',
});

/**
 * Stores the entries of one Keyv instance in the cluster's cache. Keyv calls the methods. `keyv.disconnect()` leaves
 * the cluster connection open.
 */
export class ConcordKeyvStore extends EventEmitter {
  /** Keyv 5 offers `iterator()` only for a fixed list of dialects, and this one is on the list of every 5.x. */
  readonly opts: Record<string, unknown> = { dialect: 'redis' };
  /** The namespace of the Keyv instance, which sets this property. */
  declare namespace?: string;
  #namespace: string | undefined;
  readonly #allNamespaces: KeySpace<unknown>;
  readonly #evictable: boolean;
  readonly #order = new CallOrder<'read' | 'write'>();

  /** @throws ConcordError INVALID for an invalid argument */
  constructor(cluster: Cluster, options?: KeyvStoreOptions) {
    super();
    this.#allNamespaces = KeySpace.create(cluster, OPTIONS.check(options), 'keyv:');
    this.#evictable = checkFlag('evictable', options?.evictable);
    // Unlike a declared accessor, this keeps the property optional, as Keyv's type of a store requires.
    Object.defineProperty(this, 'namespace', { get: () => this.#namespace, set: this.#setNamespace, enumerable: true });
  }

  async get<Value>(key: string): Promise<Value | undefined> {
    return (await this.#read(key))?.value as Value | undefined;
  }

  async getMany<Value>(keys: string[]): Promise<(Value | undefined)[]> {
    return mapInBatches(keys, async (key, after) => (await this.#read(key, after))?.value as Value | undefined);
  }

  async has(key: string): Promise<boolean> {
    return (await this.#read(key)) !== undefined;
  }

  async hasMany(keys: string[]): Promise<boolean[]> {
    return mapInBatches(keys, async (key, after) => (await this.#read(key, after)) !== undefined);
  }

  /** Stores the value for `ttl` milliseconds. Without `ttl`, or with 0, the value does not expire. */
  async set(key: string, value: unknown, ttl?: number): Promise<boolean> {
    return await this.#set(key, value, ttl);
  }

  /** Resolves to an array with `true` for each entry. If the call fails, some entries may have been written. */
  // biome-ignore lint/suspicious/noExplicitAny: Keyv 5 declares this result as void, but returns it as boolean[].
  async setMany(entries: { key: string; value: unknown; ttl?: number }[]): Promise<any> {
    return mapInBatches(entries, ({ key, value, ttl }, after) => this.#set(key, value, ttl, after));
  }

  /** Resolves to true if the key existed. Of several concurrent deletions of one value, only one resolves to true. */
  async delete(key: string): Promise<boolean> {
    return await this.#delete(key);
  }

  /** Resolves to true if all keys existed. */
  async deleteMany(keys: string[]): Promise<boolean> {
    return (await mapInBatches([...new Set(keys)], (key, after) => this.#delete(key, after))).every(Boolean);
  }

  /** Deletes all entries of the namespace. */
  async clear(): Promise<void> {
    await this.#order.runSweep(this.#keys.createSweep());
  }

  /** Lists the keys and values of the namespace. */
  async *iterator<Value>(): AsyncGenerator<[key: string, value: Awaited<Value>], void> {
    const entries = this.#keys.entries() as AsyncGenerator<[string, Awaited<Value>], void>;
    yield* await this.#order.runListing(async () => entries);
  }

  #read(key: string, previousBatch?: Promise<unknown>) {
    const keys = this.#keys;
    return this.#order.run(key, 'read', (id) => previousBatch?.then(() => keys.read(id)) ?? keys.read(id));
  }

  #set(key: string, value: unknown, ttl: number | undefined, previousBatch?: Promise<unknown>): Promise<boolean> {
    const keys = this.#keys;
    const stored = previousBatch === undefined && this.#order.isIdle(key) ? value : copyValue(value);
    // The cache orders writes as it receives them, so a write that waits for a batch must not share its turn.
    return this.#order.run(key, previousBatch === undefined ? 'write' : undefined, async (id) => {
      if (previousBatch !== undefined) await previousBatch;
      await keys.write(id, stored, ttl || Number.POSITIVE_INFINITY, { evictable: this.#evictable });
      return true;
    });
  }

  #delete(key: string, previousBatch?: Promise<unknown>): Promise<boolean> {
    const keys = this.#keys;
    return this.#order.run(key, undefined, async (id) => {
      if (previousBatch !== undefined) await previousBatch;
      const stored = await keys.read(id);
      if (stored === undefined) return false;
      if (await tryConditionalWrite(keys.delete(id, { ifVersion: stored.version }))) return true;
      if ((await keys.read(id)) === undefined) return false;
      // Another client is writing the key, and could make every further conditional deletion fail.
      await keys.delete(id);
      return true;
    });
  }

  #setNamespace(namespace: string | undefined): void {
    // Each Keyv instance adds one listener, and a single instance can change its own namespace.
    if (this.#namespace !== undefined && namespace !== this.#namespace && this.listenerCount('error') !== 1)
      emitStoreWarning(
        'CONCORD_SHARED_STORE',
        `the Keyv namespaces ${describeValue(this.#namespace)} and ${describeValue(namespace)} share one ConcordKeyvStore, so clear() of either deletes the entries of both: create a store for each Keyv instance`,
      );
    this.#namespace = namespace;
  }

  get #keys(): KeySpace<unknown> {
    return this.#allNamespaces.within(this.namespace ?? '');
  }
}
