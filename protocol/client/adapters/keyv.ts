/** A storage adapter for Keyv 5 and 6: `new Keyv({ store: new ConcordKeyvStore(cluster) })`. */
import { EventEmitter } from 'node:events';
import type { Cluster } from '../types.js';
import {
  CallOrder,
  checkFlag,
  copyValue,
  describeValue,
  KeySpace,
  mapInBatches,
  OptionNames,
  STORE_ALIASES,
  STORE_KEYS,
  throwInvalid,
  tryConditionalWrite,
} from './key-space.js';
import { warnOfLibraryVersion } from './library-version.js';
import {
  addKeyvRange,
  findPeers,
  isSession,
  type Peers,
  releaseUnnamed,
  reserveUnnamed,
  SHARING_ADVICE,
} from './store-identity.js';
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
/** The namespace of an instance that names none, in Keyv 6 and in Keyv 5. */
const DEFAULT_NAMESPACES = ['', 'keyv'];

interface Entry {
  readonly value: unknown;
  readonly ttl_ms: number;
}

/**
 * A write or deletion that waits for earlier calls. Later calls for the key join it and share its requests, so that a
 * busy key builds no backlog.
 */
interface Changes {
  readonly keys: KeySpace<unknown>;
  /** What the key contains after the last call that has joined. */
  entry: Entry | undefined;
  isOpen: boolean;
  done?: Promise<boolean>;
}

const OPTIONS = new OptionNames('ConcordKeyvStore', KEYS, {
  ...STORE_ALIASES,
  namespace: 'new Keyv({ store, namespace })',
  ttl: 'new Keyv({ store, ttl })',
  expire_ms: 'new Keyv({ store, ttl })',
});

/**
 * Stores the entries of one Keyv instance in the cluster's cache. Keyv calls the methods. `new Keyv()` throws
 * INVALID if the instance could read or clear the entries of another one by accident.
 */
export class ConcordKeyvStore extends EventEmitter {
  /** Keyv 5 offers `iterator()` only for a fixed list of dialects, and this one is on the list of every 5.x. */
  readonly opts: Record<string, unknown> = { dialect: 'redis' };
  /** The namespace of the Keyv instance, which sets this property. */
  declare namespace?: string;
  #namespace: string | undefined;
  readonly #allNamespaces: KeySpace<unknown>;
  /** The keys of the namespace that was last used. */
  #current: { readonly namespace: string; readonly keys: KeySpace<unknown> } | undefined;
  /** The number of error listeners when the namespace was last set. */
  #listenerCount = Number.POSITIVE_INFINITY;
  /** True once a second Keyv instance seems to have set the namespace. */
  #canBeShared = false;
  /** True from the creation of a Keyv instance with this store until `disconnect()`. */
  #hasKeyv = false;
  readonly #peers: Peers;
  readonly #hasPrefix: boolean;
  readonly #evictable: boolean;
  readonly #order = new CallOrder<'read' | 'write' | Changes>();
  /** Set while a call for many keys makes the call for one of them, which must send nothing before this resolves. */
  #previousBatch: Promise<unknown> | undefined;

  /** @throws ConcordError INVALID for an invalid argument */
  constructor(cluster: Cluster, options?: KeyvStoreOptions) {
    super();
    this.#allNamespaces = KeySpace.create(cluster, OPTIONS.check(options), 'keyv:', (value) => !isSession(value));
    this.#peers = findPeers(cluster);
    this.#hasPrefix = Boolean(options?.prefix);
    this.#evictable = checkFlag('evictable', options?.evictable);
    // Unlike a declared accessor, this keeps the property optional, as Keyv's type of a store requires.
    Object.defineProperty(this, 'namespace', { get: () => this.#namespace, set: this.#setNamespace, enumerable: true });
    this.#watchForKeyv6();
  }

  async get<Value>(key: string): Promise<Value | undefined> {
    return (await this.#read(key))?.value as Value | undefined;
  }

  async getMany<Value>(keys: string[]): Promise<(Value | undefined)[]> {
    return this.#mapMany(keys, (key) => this.get<Value>(key));
  }

  async has(key: string): Promise<boolean> {
    return (await this.#read(key)) !== undefined;
  }

  async hasMany(keys: string[]): Promise<boolean[]> {
    return this.#mapMany(keys, (key) => this.has(key));
  }

  /** Stores the value for `ttl` milliseconds. Without `ttl`, or with 0, the value does not expire. */
  async set(key: string, value: unknown, ttl?: number): Promise<boolean> {
    if (Number.isNaN(ttl)) throwInvalid('`ttl` must be a number of milliseconds, or 0 for no expiry, got NaN');
    const ttl_ms = ttl || Number.POSITIVE_INFINITY;
    const keys = this.#keys;
    // The cache orders writes as it receives them, so consecutive ones need not wait for each other.
    if (this.#previousBatch === undefined && !keys.findMissingClaim(key) && this.#order.startsAtOnce(key, 'write'))
      await this.#order.run(key, 'write', (id) => this.#write(keys, id, { value, ttl_ms }));
    else await this.#change(key, { value: copyValue(value), ttl_ms });
    return true;
  }

  /** Resolves to an array with `true` for each entry. If the call fails, some entries may have been written. */
  // biome-ignore lint/suspicious/noExplicitAny: Keyv 5 declares this result as void, but returns it as boolean[].
  async setMany(entries: { key: string; value: unknown; ttl?: number }[]): Promise<any> {
    return this.#mapMany(
      entries,
      ({ key, value, ttl }) => this.set(key, value, ttl),
      ({ value }) => value,
    );
  }

  /** Resolves to true if the key existed. Of several concurrent deletions of one value, only one resolves to true. */
  async delete(key: string): Promise<boolean> {
    return await this.#change(key, undefined);
  }

  /** Resolves to true if all keys existed. */
  async deleteMany(keys: string[]): Promise<boolean> {
    return (await this.#mapMany([...new Set(keys)], (key) => this.delete(key))).every(Boolean);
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

  /** Lets a new store or Keyv instance replace this one, as in a hot reload. The cluster connection stays open. */
  async disconnect(): Promise<void> {
    releaseUnnamed(this.#peers, this);
    this.#hasKeyv = false;
  }

  /** `call` uses the public method for one key, which a subclass can override. */
  #mapMany<I, R>(
    items: readonly I[],
    call: (item: I) => Promise<R>,
    writtenValueOf?: (item: I) => unknown,
  ): Promise<R[]> {
    const callInBatch = (item: I, previousBatch: Promise<unknown> | undefined) => {
      this.#previousBatch = previousBatch;
      try {
        return call(item);
      } finally {
        this.#previousBatch = undefined;
      }
    };
    return mapInBatches(items, callInBatch, writtenValueOf);
  }

  async #read(key: string): Promise<{ readonly value: unknown } | undefined> {
    const [keys, previousBatch, waiting] = [this.#keys, this.#previousBatch, this.#findWaitingChanges(key)];
    if (waiting === undefined)
      return await this.#order.run(key, 'read', (id) => previousBatch?.then(() => keys.read(id)) ?? keys.read(id));
    const { entry } = waiting;
    await waiting.done;
    return exists(entry) ? { value: copyValue(entry.value) } : undefined;
  }

  /** Writes `entry`, or deletes the key without one. For a deletion, resolves to true if the key existed. */
  async #change(key: string, entry: Entry | undefined): Promise<boolean> {
    const [keys, previousBatch, waiting] = [this.#keys, this.#previousBatch, this.#findWaitingChanges(key)];
    if (waiting !== undefined) {
      const existed = exists(waiting.entry);
      waiting.entry = entry;
      await waiting.done;
      return existed;
    }
    const changes: Changes = { keys, entry, isOpen: previousBatch === undefined };
    changes.done = this.#order.run(key, changes, async (id) => {
      changes.isOpen = false;
      if (previousBatch !== undefined) await previousBatch;
      const existed = entry === undefined && (await deleteExisting(keys, id));
      const claim = changes.entry && keys.findMissingClaim(id);
      if (claim !== undefined) await keys.claim(claim);
      if (changes.entry !== undefined) await this.#write(keys, id, changes.entry);
      else if (entry !== undefined) await keys.delete(id);
      return existed;
    });
    return await changes.done;
  }

  #findWaitingChanges(key: string): Changes | undefined {
    const last = this.#previousBatch === undefined ? this.#order.lastKind(key) : undefined;
    return typeof last === 'object' && last.isOpen && last.keys.prefix === this.#keys.prefix ? last : undefined;
  }

  #write(keys: KeySpace<unknown>, id: string, { value, ttl_ms }: Entry): Promise<void> {
    return keys.write(id, value, ttl_ms, { evictable: this.#evictable });
  }

  /**
   * An instance of Keyv 6 without a namespace never sets one. It only reads `capabilities`, and then adds an error
   * listener. That is the last chance to refuse it, because hosts such as cache-manager discard the errors of calls.
   */
  #watchForKeyv6(): void {
    let isKeyvNext = false;
    const get = () => {
      isKeyvNext = true;
    };
    Object.defineProperty(this, 'capabilities', { get, configurable: true });
    this.on('newListener', (event) => {
      if (event !== 'error' || !isKeyvNext) return;
      isKeyvNext = false;
      if (this.#hasKeyv)
        throwInvalid(
          'two Keyv instances cannot share one ConcordKeyvStore, because each would read and clear the entries of the other: create a store for each Keyv instance',
        );
      // An instance with a namespace sets it only afterwards, and so cannot be told apart yet.
      this.#select(this.#namespace ?? '');
      this.#hasKeyv = true;
      this.#listenerCount = this.listenerCount('error') + 1;
    });
  }

  #setNamespace(namespace: string | undefined): void {
    // Each Keyv instance adds a listener before it sets the namespace. A single instance can change its own namespace.
    const listenerCount = this.listenerCount('error');
    const canBeShared = this.#canBeShared || listenerCount === 0 || listenerCount > this.#listenerCount;
    if ((this.#hasKeyv || this.#namespace !== undefined) && namespace !== this.#namespace && canBeShared)
      throwInvalid(
        `the Keyv namespaces ${describeValue(this.#namespace ?? '')} and ${describeValue(namespace)} cannot share one ConcordKeyvStore, because clear() of either would delete the entries of both: create a store for each Keyv instance. With only one instance, pass the namespace to new Keyv()`,
      );
    const previous = this.#current?.keys.prefix ?? '';
    const { prefix } = this.#select(namespace ?? '');
    if (previous !== prefix && this.#peers.unnamed.get(previous) === this) this.#peers.unnamed.delete(previous);
    this.#namespace = namespace;
    this.#hasKeyv ||= listenerCount > 0;
    this.#canBeShared ||= listenerCount > this.#listenerCount;
    this.#listenerCount = listenerCount;
  }

  get #keys(): KeySpace<unknown> {
    return this.#current?.keys ?? this.#select('');
  }

  #select(namespace: string): KeySpace<unknown> {
    const keys = this.#allNamespaces.within(namespace);
    if (!this.#hasPrefix && DEFAULT_NAMESPACES.includes(namespace) && !reserveUnnamed(this.#peers, keys.prefix, this))
      throwInvalid(
        `an earlier Keyv instance has no \`namespace\`, so this one could share and clear its entries: give each its own, as in new Keyv({ store, namespace }), or disconnect() the earlier one first. ${SHARING_ADVICE}`,
      );
    const otherPrefix = addKeyvRange(this.#peers, keys.prefix, this.#allNamespaces.prefix);
    if (otherPrefix !== undefined)
      throwInvalid(
        `the keys ${describeValue(`${keys.prefix}*`)} of this Keyv store overlap with those of the store with the prefix ${describeValue(otherPrefix)}, so clear() could delete the wrong entries: use prefixes of which neither starts with the other`,
      );
    if (namespace !== this.#current?.namespace) this.#current = { namespace, keys };
    return this.#current.keys;
  }
}

function exists(entry: Entry | undefined): entry is Entry {
  return entry !== undefined && entry.ttl_ms > 0;
}

async function deleteExisting(keys: KeySpace<unknown>, id: string): Promise<boolean> {
  const stored = await keys.read(id, 'readForWrite');
  if (stored === undefined) {
    // The deletion of a missing key cancels a `getOrSet()` that is loading it.
    await keys.delete(id);
    return false;
  }
  if (await tryConditionalWrite(keys.delete(id, { ifVersion: stored.version }))) return true;
  if ((await keys.read(id, 'readForWrite')) === undefined) return false;
  // Another client is writing the key, and could make every further conditional deletion fail.
  await keys.delete(id);
  return true;
}
