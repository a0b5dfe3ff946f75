/** The cache keys of one store. The CommonJS build shares this module between the adapters. */

import { decodeCacheValue, encodeCacheValue } from '../../coherence/wire.js';
import { escapeText, hashIfLonger, isHash, unescapeText } from '../../encoding/key-encoding.js';
import type { ConcordError } from '../../errors.js';
import { LIMITS } from '../../limits.js';
import { isPrintable } from '../../util/printable.js';
import type { CacheHandle } from '../cache/cache-handle.js';
import { forEachConcurrent, splitIntoBatches } from '../cache/key-listing.js';
import { checkDurability } from '../cache/options.js';
import type { Cache, CacheEntry, Durability, KeysOptions } from '../cache/types.js';
import {
  checkDuration,
  checkFlag,
  checkOptions,
  checkTimeout,
  describeValue,
  throwInvalid,
} from '../session/arguments.js';
import { type KeysOf, OptionNames, valueOrOmit } from '../session/option-names.js';
import type { Cluster } from '../types.js';
import { CallOrder, type Sweep } from './call-order.js';
import type { StoreOptions } from './types.js';

export { CallOrder, checkDuration, checkFlag, describeValue, OptionNames, throwInvalid };

/** The longest prefix and the longest namespace together leave room for the hash of an id. */
const PREFIX_LENGTH_MAX = 128;
const NAMESPACE_LENGTH_MAX = 64;
/** Bounds the requests in flight, so that a request's timeout does not include the wait for thousands of others. */
const BATCH_SIZE = 256;
/** Bounds the memory of a sweep, which reads each value to recognize it, to this many values. */
const SWEEP_READS_MAX = 32;
/**
 * The key `<prefix> %!<start>` claims the keys `<prefix><start>*`, so that a store with a shorter prefix skips them.
 * The space makes a listing return the claim before those keys.
 */
const CLAIM_MARK = ' %!';
/** Follows the prefix of a rate limiter. */
const EXCLUSIVE_MARK = '%=';
/** Matches the marks, and a hash after other text. No encoded id contains them. */
const FOREIGN_ID = /%[!=]|.%#/;

export const STORE_KEYS: KeysOf<StoreOptions> = {
  prefix: valueOrOmit('a key prefix', 'for the default prefix'),
  durability: true,
  timeout_ms: true,
};
export const STORE_ALIASES = {
  keyPrefix: 'prefix',
  commandTimeout: 'timeout_ms',
  client: 'the first argument',
  sendCommand: 'the first argument',
};

/** The value of a hashed key. It includes the escaped id, because a listing cannot derive the id from the key. */
type HashedValue<T> = readonly [escapedId: string, value: T];

/** A stored value, and its version for a conditional write. */
export interface VersionedValue<T> {
  readonly value: T;
  readonly version: number;
}

/**
 * The claims of a namespace. Keyv 5 repeats the namespace in each id, so `users` under the prefix `app:users:` contains
 * all keys of `users` under `app:`. Only the narrow claim separates them.
 */
interface Claims {
  /** The encoded namespace, with its colon. */
  readonly name: string;
  readonly whole: string;
  /** Covers only the ids that start with `name`. */
  readonly narrow: string;
  readonly written: Set<string>;
}

/** Recognizes a store's values among those of other stores under its prefix. */
type ValueTest = (value: unknown) => boolean;

/** Stores values by id under a key prefix. An id can be any string. Listings and sweeps skip other stores' keys. */
export class KeySpace<T> {
  readonly cache: Cache & Partial<Pick<CacheHandle<unknown>, 'readForWrite'>>;
  readonly prefix: string;
  readonly readOptions: { readonly timeout_ms?: number };
  readonly writeOptions: { readonly timeout_ms?: number; readonly durability: Durability };
  readonly #isOwn: ValueTest | undefined;
  /** Set for a namespace that can lie within that of another store. */
  #claims: Claims | undefined;

  private constructor(cache: Cache, prefix: string, writeOptions: KeySpace<T>['writeOptions'], isOwn?: ValueTest) {
    const { durability: _, ...readOptions } = writeOptions;
    this.cache = cache;
    this.prefix = prefix;
    this.readOptions = readOptions;
    this.writeOptions = writeOptions;
    this.#isOwn = isOwn;
  }

  /** Validates the arguments of a store's constructor. @throws ConcordError INVALID */
  static create<T>(
    cluster: Cluster,
    options: StoreOptions | undefined,
    defaultPrefix: string,
    isOwn?: ValueTest,
  ): KeySpace<T> {
    if (typeof cluster?.cache !== 'function')
      throwInvalid(
        `the first argument of a store must be the result of \`await connect()\`, got ${describeValue(cluster)}`,
      );
    const { prefix, durability, timeout_ms } = checkOptions(options);
    const writeOptions = {
      durability: checkDurability(durability ?? undefined),
      ...((timeout_ms ?? undefined) !== undefined && { timeout_ms: checkTimeout(timeout_ms, 0) }),
    };
    return new KeySpace(cluster.cache(), checkPrefix(prefix ?? defaultPrefix), writeOptions, isOwn);
  }

  /** Returns a part of this key space. The parts of different namespaces never overlap, not even `a` and `a:b`. */
  within(namespace: string): KeySpace<T> {
    const name = `${hashIfLonger(escapeText(namespace).replaceAll(':', '%3A'), NAMESPACE_LENGTH_MAX)}:`;
    const part = new KeySpace<T>(this.cache, this.prefix + name, this.writeOptions, this.#isOwn);
    const whole = this.prefix + CLAIM_MARK + name;
    // A prefix such as `app:users:` lies within the namespace `users` of the prefix `app:`.
    if (/:.*:/.test(this.prefix))
      part.#claims = { name, whole, narrow: (whole + name).slice(0, LIMITS.name_length_max), written: new Set() };
    return part;
  }

  /** Returns a part of this key space whose keys no other store can have, whatever its prefix and its ids. */
  exclusiveTo(name: string): KeySpace<T> {
    return new KeySpace(this.cache, `${this.prefix}${EXCLUSIVE_MARK}${name}:`, this.writeOptions);
  }

  /** Returns the claim that `claim()` must write before `id` is written, if there is one. */
  findMissingClaim(id: string): string | undefined {
    if (this.#claims === undefined || this.#isHashed(this.keyOf(id))) return undefined;
    const { name, whole, narrow, written } = this.#claims;
    const key = String(id).startsWith(name) ? narrow : whole;
    return written.has(key) ? undefined : key;
  }

  async claim(key: string): Promise<void> {
    await this.cache.set(key, true, this.readOptions);
    this.#claims?.written.add(key);
  }

  /** Converts `id` to a string, because applications also use numbers, such as user ids. */
  keyOf(id: string): string {
    return this.prefix + hashIfLonger(escapeText(String(id)), LIMITS.name_length_max - this.prefix.length);
  }

  /** `method` is `readForWrite` if a write of the key follows. */
  async read(id: string, method: 'entry' | 'readForWrite' = 'entry'): Promise<VersionedValue<T> | undefined> {
    const key = this.keyOf(id);
    const entry = await this.readKey(key, method);
    return entry && { value: this.#decode(key, entry.value)[1], version: entry.version };
  }

  /** An application can pass its own wrapper of a client, whose cache has only the public methods. */
  readKey<V>(key: string, method: 'entry' | 'readForWrite'): Promise<CacheEntry<V> | undefined> {
    return this.cache[method]?.<V>(key, this.readOptions) ?? this.cache.entry<V>(key, this.readOptions);
  }

  /** Stores `value` for `ttl_ms`, which can be Infinity. If `ttl_ms` is not positive, the value has already expired. */
  async write(
    id: string,
    value: T,
    ttl_ms: number,
    { evictable, ...condition }: { readonly ifVersion?: number; readonly evictable?: boolean } = {},
  ): Promise<void> {
    const key = this.keyOf(id);
    const options = { ...this.writeOptions, ...condition };
    if (ttl_ms <= 0) return void (await this.cache.delete(key, options));
    const stored = this.#isHashed(key) ? ([escapeText(String(id)), value] satisfies HashedValue<T>) : value;
    const expiry = ttl_ms > Number.MAX_SAFE_INTEGER ? undefined : { expire_ms: Math.ceil(ttl_ms) };
    await this.cache.set(key, stored, { ...options, ...expiry, ...(evictable && { evictable }) });
  }

  async delete(id: string, condition?: { readonly ifVersion: number }): Promise<void> {
    await this.cache.delete(this.keyOf(id), { ...this.writeOptions, ...condition });
  }

  async *entries(): AsyncGenerator<[id: string, value: T], void> {
    for await (const keys of this.#keyBatches()) {
      const values = await this.cache.getMany(keys, this.readOptions);
      for (const key of keys)
        if (values.has(key) && !this.#isForeign(key, values.get(key))) yield this.#decode(key, values.get(key));
    }
  }

  async count(): Promise<number> {
    let count = 0;
    for await (const _ of this.entries()) count++;
    return count;
  }

  /** Prepares the deletion of all keys. */
  createSweep(): Sweep {
    const earlyDeletionByKey = new Map<string, Promise<void>>();
    let batch: Promise<unknown> = Promise.resolve();
    let isComplete = false;
    return {
      run: async () => {
        for await (const keys of this.#keyBatches({ includeLoading: true })) {
          const foreign = await this.#findForeign(keys);
          batch = this.cache.deleteMany(
            keys.filter((key) => !earlyDeletionByKey.has(key) && !foreign.has(key)),
            this.writeOptions,
          );
          await batch;
        }
        isComplete = true;
        await Promise.all(earlyDeletionByKey.values());
      },
      deleteEarly: async (id) => {
        const key = this.keyOf(id);
        if (isComplete || earlyDeletionByKey.has(key)) return;
        // The batch in flight can contain the key.
        const deletion = Promise.allSettled([batch]).then(() => this.delete(id));
        earlyDeletionByKey.set(key, deletion);
        await deletion;
      },
    };
  }

  async *#keyBatches(options?: KeysOptions): AsyncGenerator<string[], void> {
    const keys: string[] = [];
    const claimed: string[] = [];
    // A listing omits the keys that the user must not read, so only a read fails without the permission.
    const [ownStart] = await Promise.all([this.#readOwnStart(), this.cache.entry(this.prefix, this.readOptions)]);
    for await (const key of this.cache.keys(this.prefix, { ...this.readOptions, ...options })) {
      const id = key.slice(this.prefix.length);
      if (id.includes(CLAIM_MARK)) claimed.push(id.replace(CLAIM_MARK, ''));
      if (FOREIGN_ID.test(id) || claimed.some((start) => id.startsWith(start))) continue;
      if (!id.startsWith(ownStart) && !isHash(id)) continue;
      if (keys.push(key) === BATCH_SIZE) yield keys.splice(0);
    }
    yield keys;
  }

  /** Returns the text with which all ids start that any process has claimed for this store. */
  async #readOwnStart(): Promise<string> {
    if (this.#claims === undefined) return '';
    const { name, whole, narrow } = this.#claims;
    const stored = await this.cache.getMany([whole, narrow], this.readOptions);
    return stored.has(narrow) && !stored.has(whole) ? name : '';
  }

  /** A store of another process can have any prefix, so only the value shows to which store a key belongs. */
  async #findForeign(keys: readonly string[]): Promise<Set<string>> {
    const foreign = new Set<string>();
    const check = async (key: string) => {
      if (this.#isForeign(key, await this.cache.get(key, this.readOptions))) foreign.add(key);
    };
    if (this.#isOwn !== undefined) await forEachConcurrent(keys, check, SWEEP_READS_MAX);
    return foreign;
  }

  #isForeign(key: string, stored: unknown): boolean {
    return stored !== undefined && this.#isOwn?.(this.#decode(key, stored)[1]) === false;
  }

  #isHashed(key: string): boolean {
    return isHash(key.slice(this.prefix.length));
  }

  #decode(key: string, stored: unknown): [id: string, value: T] {
    const [escapedId, value] = this.#isHashed(key)
      ? (stored as HashedValue<T>)
      : [key.slice(this.prefix.length), stored as T];
    return [unescapeText(escapedId), value];
  }
}

export function emitStoreWarning(code: string, text: string): void {
  process.emitWarning(text, { type: 'ConcordWarning', code });
}

/**
 * Makes the calls for all items at once, so that each has its place in the call order. A call must await
 * `previousBatch` before it sends a request, which bounds the requests in flight and stops them after a failure.
 */
export async function mapInBatches<I, R>(
  items: readonly I[],
  call: (item: I, previousBatch: Promise<unknown> | undefined) => Promise<R>,
  writtenValueOf?: (item: I) => unknown,
): Promise<R[]> {
  const batches: Promise<R[]>[] = [];
  for (const batch of splitIntoBatches(items, writtenValueOf, BATCH_SIZE))
    batches.push(Promise.all(batch.map(async (item) => call(item, batches.at(-1)))));
  return (await Promise.all(batches)).flat();
}

/** Returns a value that is stored like `value`, and that later changes do not affect. @throws ConcordError */
export function copyValue(value: unknown): unknown {
  const bytes = encodeCacheValue(value);
  return typeof value === 'object' ? decodeCacheValue(bytes) : value;
}

/** Resolves to false if a conditional write fails because the key has changed. */
export async function tryConditionalWrite(write: Promise<void>): Promise<boolean> {
  try {
    await write;
    return true;
  } catch (error) {
    // The cluster can come from the other package, `concord` or `concord-client`, which has its own error class.
    if ((error as ConcordError).code === 'CONFLICT') return false;
    throw error;
  }
}

/** An empty prefix is invalid, because clearing the store would delete every key of the cluster. */
function checkPrefix(prefix: unknown): string {
  if (typeof prefix === 'string' && prefix !== '' && prefix.length <= PREFIX_LENGTH_MAX && isPrintable(prefix))
    return prefix;
  return throwInvalid(
    `\`prefix\` must have 1 to ${PREFIX_LENGTH_MAX} characters, and no control or invisible characters, got ${describeValue(prefix)}`,
  );
}
