/** Implements the calls of `cluster.cache()`, which go to the cache of one node or to the key's shard. */

import type { WriteCondition } from '../../coherence/cache-write.js';
import {
  decodeCacheValue,
  encodeCacheValue,
  isUnnamedWrite,
  type WriteOperationName,
  withDecodedValue,
} from '../../coherence/wire.js';
import { encode } from '../../encoding/codec.js';
import { ConcordError } from '../../errors.js';
import { type ArgumentOf, OPERATIONS, type ResultOf } from '../../schema/operations.js';
import { routeOperation } from '../../schema/routing.js';
import { READ_FLAGS } from '../../schema/services/cache.js';
import { INCREMENT_RESULT } from '../../schema/services/key-operations.js';
import { getOrInsert } from '../../util/maps.js';
import {
  checkFlag,
  checkFunction,
  checkLifetime,
  checkName,
  checkOptions,
  describeValue,
  type ResolvedOptions,
  readNow,
  throwInvalid,
  toVersionCondition,
  tryAsync,
} from '../session/arguments.js';
import { abandonedQueryError, toDefiniteError } from '../session/calls/call-errors.js';
import type { QuerySpec } from '../session/calls/query.js';
import { encodeRequestBody } from '../session/calls/request-body.js';
import { fullResponse, withOnReceipt } from '../session/calls/results.js';
import type { ClusterConnection } from '../session/connection.js';
import { startDeadline } from '../session/deadlines.js';
import { createCallEncoder, takeItems } from '../session/input-limits.js';
import type { OptionNames } from '../session/option-names.js';
import type { CallOptions, CallResponse } from '../session/types.js';
import { HomeRouter } from './home-router.js';
import { IncrementBatcher, type IncrementSettings } from './increment-batcher.js';
import { forEachConcurrent, listKeys, splitIntoBatches } from './key-listing.js';
import { KeyLoader, type KeyReader } from './key-loader.js';
import { KeyExistenceProbe } from './key-probe.js';
import { type RegisteredKey, Registration } from './key-registration.js';
import { BufferedKeyWatch, type StreamedWatch, type WatchQuota } from './key-watch.js';
import { CACHE_OPTIONS, checkDurability } from './options.js';
import { deletePrefix } from './prefix-deletion.js';
import { RegistrationMonitor } from './registration-monitor.js';
import type { ShardWatchOwner } from './shard-watch.js';
import type {
  Cache,
  CacheEntry,
  Counter,
  Durability,
  GetOrSetOptions,
  IncrementOptions,
  KeysOptions,
  SetOptions,
  WriteOptions,
  WriteResult,
} from './types.js';
import { type StoredValue, UpdateBatcher, type UpdateTarget } from './update-batcher.js';
import type { KeyRegistration, KeyWatch, RegisterOptions, WatchOptions } from './watch-types.js';

const GENERATED_KEYS_MAX = 1_000_000;

/** The methods that differ between `cluster.cache()` and a near cache. */
export type CacheReads<T> = Pick<Cache<T>, 'get' | 'entry' | 'getMany' | 'getOrSet' | 'onInvalidate'>;

/** The near cache's read methods, which `cluster.cache()` uses while it has `onInvalidate` listeners. */
export type NearReads<T> = Omit<CacheReads<T>, 'getOrSet'>;

/** Each write takes a `fallback`: the durability of the caller's cache object, which its options can override. */
export class RemoteCache<T> implements CacheReads<T> {
  readonly #connection: ClusterConnection;
  readonly #nearReads: () => NearReads<T>;
  readonly #homes: HomeRouter;
  readonly #loader: KeyLoader;
  readonly #updates: UpdateBatcher;
  readonly #increments: IncrementBatcher;
  readonly #groupsWithEphemeralKeys = new Set<string>();
  readonly #registrations = new Set<Registration<T>>();
  readonly #monitorByGroup = new Map<string, RegistrationMonitor>();
  readonly #watches = new Set<ShardWatchOwner>();
  #lastWatchId = 0;
  /** A random ID with which node caches deduplicate this client's writes. 0 before the first write. */
  #writerId = 0;
  #lastWriteSequence = 0;
  /** Sequence numbers of the writes that have no response yet, in ascending order. */
  readonly #pendingWrites = new Set<number>();
  #listenerCount = 0;

  constructor(connection: ClusterConnection, near: () => NearReads<T>) {
    this.#connection = connection;
    this.#nearReads = near;
    this.#homes = new HomeRouter(connection);
    this.#loader = new KeyLoader(connection);
    this.#updates = new UpdateBatcher(connection, (key, durability) => this.#createUpdateTarget(key, durability));
    this.#increments = new IncrementBatcher(connection.iterationEnd, (key, by, settings) =>
      tryAsync(() => this.#sendIncrement(key, by, settings, connection.checkCall(undefined))),
    );
  }

  async get<V extends T = T>(key: string, options?: CallOptions): Promise<V | undefined> {
    if (this.#usesNearCache(options)) return this.#nearReads().get<V>(key, options);
    return (await this.#readEntry<V>(key, options, READ_FLAGS.lookup))?.value;
  }

  entry<V extends T = T>(key: string, options?: CallOptions): Promise<CacheEntry<V> | undefined> {
    if (this.#usesNearCache(options)) return this.#nearReads().entry<V>(key, options);
    return this.#readEntry<V>(key, options, READ_FLAGS.lookup);
  }

  readForWrite<V extends T = T>(key: string, options?: CallOptions): Promise<CacheEntry<V> | undefined> {
    return this.#readEntry<V>(key, options, READ_FLAGS.lookup | READ_FLAGS.forWrite);
  }

  /** `flags` is a sum of `READ_FLAGS`. */
  async #readEntry<V extends T = T>(
    key: string,
    options: CallOptions | undefined,
    flags: number,
  ): Promise<CacheEntry<V> | undefined> {
    checkName('the key', key);
    return decodeEntry<V>(await this.#read(key, this.#connection.checkCall(CACHE_OPTIONS.get.check(options)), flags));
  }

  getOrSet<V>(key: string, load: (signal: AbortSignal) => V | PromiseLike<V>, options?: GetOrSetOptions): Promise<V> {
    const reader = {
      get: this.get.bind(this),
      adopt: (value: unknown) => value,
      keepsCopy: this.#usesNearCache(options),
    };
    return this.getOrSetWith(reader, key, load, options);
  }

  async getOrSetWith<V>(
    reader: KeyReader,
    key: string,
    load: (signal: AbortSignal) => V | PromiseLike<V>,
    rawOptions: GetOrSetOptions | undefined,
  ): Promise<V> {
    const options = CACHE_OPTIONS.getOrSet.check(rawOptions);
    const { expire_ms = 0 } = parseWriteOptions(options);
    const evictable = checkFlag('evictable', options?.evictable);
    return (await this.#loader.run(reader, key, { load, expire_ms, evictable }, options ?? {})) as V;
  }

  set(key: string, value: T, options: SetOptions | undefined, fallback: Durability): Promise<WriteResult> {
    return this.#write(key, () => encodeCacheValue(value), CACHE_OPTIONS.set, options, fallback);
  }

  cas(
    key: string,
    expected: T | undefined,
    value: T,
    options: WriteOptions | undefined,
    fallback: Durability,
  ): Promise<WriteResult> {
    const condition = (): WriteCondition => ['value', expected === undefined ? null : encodeCacheValue(expected)];
    return this.#write(key, () => encodeCacheValue(value), CACHE_OPTIONS.cas, options, fallback, condition);
  }

  async update<V extends T = T>(
    key: string,
    change: (value: V | undefined) => V,
    options: WriteOptions | undefined,
    fallback: Durability,
  ): Promise<V> {
    checkFunction('the second argument of update()', change);
    checkName('the key', key);
    const resolved = this.#connection.checkCall(CACHE_OPTIONS.update.check(options));
    const { durability, expire_ms } = parseWriteOptions(options, fallback);
    const evictable = this.#parseEvictable(options);
    return (await this.#updates.run(key, durability, { change, expire_ms, evictable, options: resolved })) as V;
  }

  increment(key: string, by = 1, options: IncrementOptions | undefined, fallback: Durability): Promise<Counter> {
    checkName('the key', key);
    if (!Number.isSafeInteger(by))
      throwInvalid(`increment() takes (key, by, options), and \`by\` must be an integer, got ${describeValue(by)}`);
    const resolved = this.#connection.checkCall(CACHE_OPTIONS.increment.check(options));
    const { durability, expire_ms = 0 } = parseWriteOptions(options, fallback);
    const { timeout_ms, signal, node, fence, onReceipt, tracer } = resolved;
    // A batch has one timeout, one route and one receipt.
    const canBatch =
      timeout_ms === this.#connection.settings.timeout_ms && !signal && !node && !fence && !onReceipt && !tracer;
    const settings = { expire_ms, evictable: this.#parseEvictable(options) ?? false, durability };
    return canBatch ? this.#increments.add(key, by, settings) : this.#sendIncrement(key, by, settings, resolved);
  }

  async ttl(key: string, rawOptions?: CallOptions): Promise<number | undefined> {
    checkName('the key', key);
    const options = CACHE_OPTIONS.ttl.check(rawOptions);
    const resolved = this.#connection.checkCall(options);
    this.flushIncrements();
    const remainingOptions = startDeadline(this.#connection, options);
    let ttl_ms = this.#canLookUp(resolved) ? await this.#readTtlAtNode(key, resolved) : undefined;
    if (ttl_ms === undefined)
      ttl_ms = await this.#connection.request(this.#shardFor(key), 'line.ttl', [], remainingOptions());
    return ttl_ms === null ? undefined : ttl_ms || Number.POSITIVE_INFINITY;
  }

  async expire(
    key: string,
    expire_ms: number,
    options: WriteOptions | undefined,
    fallback: Durability,
  ): Promise<boolean> {
    checkName('the key', key);
    const resolved = this.#connection.checkCall(CACHE_OPTIONS.expire.check(options));
    const { durability } = parseWriteOptions(options, fallback);
    const { value } = await this.#sendWrite(key, 'line.expire', [encodeNewExpiry(expire_ms)], durability, resolved);
    const [version] = value;
    return version > 0;
  }

  async register(key: string, value: T, rawOptions?: RegisterOptions): Promise<KeyRegistration<T>> {
    checkName('the key', key);
    const options = CACHE_OPTIONS.register.check(rawOptions);
    const shard = this.#shardFor(key);
    const { group } = shard;
    const target: RegisteredKey = {
      shard,
      monitor: getOrInsert(this.#monitorByGroup, group, () => new RegistrationMonitor(this.#connection, group)),
      write: async (bytes, ifVersion, callOptions) => {
        const name = bytes === null ? 'line.write' : 'line.bind';
        const change = [bytes, 0, toVersionCondition(ifVersion)] as const;
        const writing = this.#writeThroughLog(key, name, change, this.#connection.checkCall(callOptions));
        return decodeWriteResult(await writing.catch((error) => Promise.reject(withDecodedValue(error)))).version;
      },
      onClosed: () => this.#registrations.delete(registration),
    };
    const registration = new Registration<T>(this.#connection, key, target, options?.onError);
    this.#registrations.add(registration);
    try {
      await registration.open(value, options);
    } catch (error) {
      registration.close().catch(() => {});
      throw error;
    }
    return registration;
  }

  watch<V extends T = T>(key: string, options?: WatchOptions): KeyWatch<V> {
    return new BufferedKeyWatch(
      this.#connection,
      { id: ++this.#lastWatchId, name: key, isPrefix: false },
      options,
      this.#watches,
    );
  }

  watchPrefix<V extends T = T>(prefix: string, options?: WatchOptions): KeyWatch<V> {
    return new BufferedKeyWatch(
      this.#connection,
      { id: ++this.#lastWatchId, name: prefix, isPrefix: true },
      options,
      this.#watches,
    );
  }

  streamWatch(name: string, isPrefix: boolean, options: WatchOptions, quota: WatchQuota): StreamedWatch {
    return new BufferedKeyWatch(
      this.#connection,
      { id: ++this.#lastWatchId, name, isPrefix },
      options,
      this.#watches,
      quota,
    );
  }

  delete(key: string, options: WriteOptions | undefined, fallback: Durability): Promise<WriteResult> {
    return this.#write(key, () => null, CACHE_OPTIONS.delete, options, fallback);
  }

  async getMany<V extends T = T>(keys: Iterable<string>, rawOptions?: CallOptions): Promise<Map<string, V>> {
    const options = CACHE_OPTIONS.get.check(rawOptions);
    if (this.#usesNearCache(options)) return this.#nearReads().getMany<V>(keys, options);
    const values = new Map<string, V>();
    await forEachConcurrent(new Set(checkKeys(keys)), async (key) => {
      const value = await this.get<V>(key, options);
      if (value !== undefined) values.set(key, value);
    });
    return values;
  }

  async setMany(
    entries: Iterable<readonly [string, T]>,
    rawOptions: SetOptions | undefined,
    fallback: Durability,
  ): Promise<void> {
    if (!isIterableObject(entries))
      throwInvalid(
        `\`entries\` must be an iterable of [key, value] pairs, such as Object.entries(object), got ${describeValue(entries)}`,
      );
    const options = CACHE_OPTIONS.set.check(rawOptions);
    // Most writes start later, when the application may have changed an object. Many keys can share one value.
    const bytesByObject = new Map<unknown, Buffer>();
    const encode = createCallEncoder(encodeCacheValue);
    const writes = [...new Map(Array.from(limitItems('entries', entries), checkEntry))];
    for (const [, value] of writes)
      if (Object(value) === value && !bytesByObject.has(value)) bytesByObject.set(value, encode(value));
    const write = ([key, value]: [string, T]) =>
      this.#write(key, () => bytesByObject.get(value) ?? encodeCacheValue(value), CACHE_OPTIONS.set, options, fallback);
    for (const batch of splitIntoBatches(writes, ([_key, value]) => bytesByObject.get(value) ?? value))
      await forEachConcurrent(batch, write);
  }

  async deleteMany(keys: Iterable<string>, rawOptions: WriteOptions | undefined, fallback: Durability): Promise<void> {
    const options = CACHE_OPTIONS.delete.check(rawOptions);
    await forEachConcurrent(new Set(checkKeys(keys)), (key) => this.delete(key, options, fallback));
  }

  async deletePrefix(prefix: string, rawOptions: WriteOptions | undefined, fallback: Durability): Promise<void> {
    const options = CACHE_OPTIONS.deletePrefix.check(rawOptions);
    const { durability } = parseWriteOptions(options, fallback);
    const { durability: _, ...callOptions } = checkOptions(options);
    this.#connection.checkCall(callOptions);
    this.flushIncrements();
    await deletePrefix(this.#connection, prefix, callOptions, {
      list: () => this.keys(prefix, { ...callOptions, includeLoading: true }, READ_FLAGS.forWrite),
      delete: (key) => this.delete(key, callOptions, durability),
    });
  }

  /** `readFlags` are added to the `READ_FLAGS` of the reads that check whether a cached key exists. */
  keys(prefix: string, rawOptions?: KeysOptions, readFlags = 0): AsyncIterable<string> {
    const options = readNow(() => CACHE_OPTIONS.keys.check(rawOptions));
    const probe = new KeyExistenceProbe(this.#connection, (key, resolved, flags) =>
      this.#readAtNode(key, resolved, flags | readFlags),
    );
    // The probe needs no fencing token, because the shard checked the token when it listed the keys.
    const filterExisting = (keys: readonly string[]) =>
      probe.filterExisting(keys, this.#connection.checkCall(options()));
    return listKeys(this.#connection, prefix, options, filterExisting);
  }

  onInvalidate(listener: (key: string) => void): () => void {
    const stop = this.#nearReads().onInvalidate(listener);
    let isRemoved = false;
    this.#listenerCount++;
    return () => {
      if (!isRemoved) this.#listenerCount--;
      isRemoved = true;
      stop();
    };
  }

  flushIncrements(): void {
    this.#increments.flush();
  }

  restoreRegistrations(): void {
    for (const registration of this.#registrations) registration.restore();
  }

  onClosing(): void {
    this.flushIncrements();
    this.#registrations.clear();
    for (const monitor of this.#monitorByGroup.values()) monitor.clear();
    for (const watch of this.#watches) watch.onError(abandonedQueryError('CLOSED', true));
    this.#updates.close();
    this.#loader.close();
  }

  /** For a session that outlasts `close`. If this fails, the end of the session deletes the keys. */
  deleteEphemeralKeys(): void {
    const policy = { mustRun: true, runsWhileClosing: true };
    const unbind = async (group: string) => {
      while (await this.#connection.request({ group, name: '' }, 'line.unbind', [], undefined, policy));
    };
    for (const group of this.#groupsWithEphemeralKeys) unbind(group).catch(() => {});
  }

  /** Invalidation listeners only work for keys that the client holds, so reads then go through the near cache. */
  #usesNearCache(options: CallOptions | undefined): boolean {
    return this.#listenerCount > 0 && !options?.node && options?.fence === undefined;
  }

  /** Sets or deletes a key. If `condition` is set, it replaces the `ifVersion` option. */
  async #write(
    key: string,
    value: () => Buffer | null,
    names: OptionNames,
    options: SetOptions | undefined,
    fallback: Durability,
    condition?: () => WriteCondition,
  ): Promise<WriteResult> {
    checkName('the key', key);
    const resolved = this.#connection.checkCall(names.check(options));
    const { durability, expire_ms = 0 } = parseWriteOptions(options, fallback);
    const evictable = names !== CACHE_OPTIONS.delete && this.#parseEvictable(options);
    const change = OPERATIONS['line.write'].argument.toTuple({
      value: value(),
      expire_ms,
      condition: condition?.() ?? toVersionCondition(options?.ifVersion),
      evictable,
    });
    const ephemeral = (names === CACHE_OPTIONS.set && options?.ephemeral) ?? false;
    if (typeof ephemeral !== 'boolean')
      throwInvalid(`\`ephemeral\` must be a boolean, got ${describeValue(ephemeral)}`);
    if (ephemeral && evictable) throwInvalid('a key cannot be both `ephemeral` and `evictable`: remove one option');
    try {
      return decodeWriteResult(
        await (ephemeral
          ? this.#writeThroughLog(key, 'line.bind', change as ArgumentOf<'line.bind'>, resolved)
          : this.#sendWrite(key, 'line.write', change, durability, resolved)),
      );
    } catch (error) {
      throw withDecodedValue(error);
    }
  }

  /** Returns undefined if the option is not set. */
  #parseEvictable(options: WriteOptions | undefined): boolean | undefined {
    if ((options?.evictable ?? undefined) === undefined) return undefined;
    return checkFlag('evictable', options?.evictable);
  }

  async #sendIncrement(
    key: string,
    by: number,
    { expire_ms, evictable, durability }: IncrementSettings,
    resolved: ResolvedOptions,
  ): Promise<Counter> {
    const change = OPERATIONS['line.increment'].argument.toTuple({ by, expire_ms, evictable });
    const response = await this.#sendWrite(key, 'line.increment', change, durability, resolved);
    const { value, ttl_ms } = INCREMENT_RESULT.toFields(response.value);
    return { value, ttl_ms: ttl_ms || Number.POSITIVE_INFINITY };
  }

  #canLookUp({ node, fence }: ResolvedOptions): boolean {
    return node === '' && fence === '' && !this.#connection.env.usesTextbookCache;
  }

  /** Returns what `line.ttl` would, or undefined if that command is needed. */
  async #readTtlAtNode(key: string, resolved: ResolvedOptions): Promise<number | null | undefined> {
    // The other flags keep the node from taking the cache line and sending the value.
    const flags = READ_FLAGS.ttl | READ_FLAGS.heldOnly | READ_FLAGS.noValue;
    const response = await this.#withBypass(
      (isFinal) => this.#readAtNode(key, { ...resolved, onReceipt: undefined }, flags, isFinal),
      () => undefined,
    );
    const [value, _version, _state, _source, ttl_ms] = Array.isArray(response?.value) ? response.value : [];
    if (response === undefined || typeof ttl_ms !== 'number') return undefined;
    return withOnReceipt(resolved, () => (value === null ? null : ttl_ms))(response);
  }

  #read(key: string, resolved: ResolvedOptions, flags: number): Promise<CallResponse> {
    this.flushIncrements();
    const readThroughLog = (options: ResolvedOptions) =>
      this.#connection.request(this.#shardFor(key), 'line.read', [], toCallOptions(options), {
        toResult: fullResponse,
      });
    // A fenced read goes through the Raft log, because only a log entry can make the shard reject older tokens later.
    if (resolved.fence !== '') return readThroughLog(resolved);
    return this.#withLogFallback(
      resolved,
      (isFinal) =>
        this.#readAtNode(key, resolved, this.#canLookUp(resolved) ? flags : flags & ~READ_FLAGS.lookup, isFinal),
      // Without a fence, the command changes nothing that the caller can observe.
      (options) => readThroughLog(options).catch((error: unknown) => Promise.reject(toDefiniteError(error))),
    );
  }

  /** A partition can separate a shard's majority from every cache that has a lease, while this client reaches both. */
  #withLogFallback(
    resolved: ResolvedOptions,
    throughCache: (isFinalError: QuerySpec['isFinalError']) => Promise<CallResponse>,
    throughLog: (resolved: ResolvedOptions) => Promise<CallResponse>,
  ): Promise<CallResponse> {
    if (resolved.node !== '') return throughCache(undefined);
    const { timers } = this.#connection;
    const deadline_ms = timers.now() + resolved.timeout_ms;
    return this.#withBypass(throughCache, (error) => {
      const timeout_ms = Math.floor(deadline_ms - timers.now());
      if (timeout_ms <= 0) throw error;
      return throughLog({ ...resolved, timeout_ms });
    });
  }

  /** Calls `bypass` if a cache cannot reach the key's shard, whose leader this client reaches. */
  #withBypass<R>(
    throughCache: (isFinalError: QuerySpec['isFinalError']) => Promise<CallResponse>,
    bypass: (error: ConcordError) => R | Promise<R>,
  ): Promise<CallResponse | R> {
    // The decision is stored, because the shard can lose its leader before the rejection is handled.
    let canBypass = false;
    return throughCache(({ definite, details }) => {
      const group = details['unreachable_shard'];
      canBypass = definite && typeof group === 'string' && this.#connection.links.leaderLink(group) !== undefined;
      return canBypass;
    }).catch((error: ConcordError) => {
      if (!canBypass || !error.definite) throw error;
      return bypass(error);
    });
  }

  #readAtNode(
    key: string,
    resolved: ResolvedOptions,
    flags: number,
    isFinalError?: QuerySpec['isFinalError'],
  ): Promise<CallResponse> {
    return this.#connection.query(
      resolved,
      {
        hasEffect: false,
        responseKind: 'reply',
        group: '',
        isFinalError,
        route: this.#homes.routeRead(key, resolved.node),
      },
      (correlation, deadline_ms) => ({ kind: 'cache_read', correlation, deadline_ms, key, flags }),
      fullResponse,
    );
  }

  #sendWrite<N extends WriteOperationName>(
    key: string,
    name: N,
    change: ArgumentOf<N>,
    durability: Durability,
    resolved: ResolvedOptions,
  ): Promise<CallResponse<ResultOf<N>>> {
    const writeThroughLog = (options: ResolvedOptions) => this.#writeThroughLog(key, name, change, options);
    if (durability === 'quorum' || resolved.fence !== '') return writeThroughLog(resolved);
    this.flushIncrements();
    const body = isUnnamedWrite(name) ? encodeRequestBody(name, change) : encode([name, change]);
    // A node's cache responds to `cache_write` with the operation's result, and can append the line's state.
    return this.#withLogFallback(
      resolved,
      (isFinal) => this.#writeInMemory(key, body, resolved, isFinal),
      writeThroughLog,
    ) as Promise<CallResponse<ResultOf<N>>>;
  }

  #writeThroughLog<N extends WriteOperationName | 'line.bind'>(
    key: string,
    name: N,
    change: ArgumentOf<N>,
    resolved: ResolvedOptions,
  ): Promise<CallResponse<ResultOf<N>>> {
    this.flushIncrements();
    const shard = this.#shardFor(key);
    if (name === 'line.bind') this.#groupsWithEphemeralKeys.add(shard.group);
    // The error of a conflict must have the key's value, for which the result of a batch may have no room.
    const isUnbatched =
      name === 'line.update' || (name === 'line.write' && hasCondition(change as ArgumentOf<'line.write'>));
    return this.#connection.request(shard, name, change, toCallOptions(resolved), {
      toResult: fullResponse,
      isUnbatched,
    });
  }

  #createUpdateTarget(key: string, durability: Durability): UpdateTarget {
    const connection = this.#connection;
    return {
      read: async (resolved) => {
        connection.checkCall(undefined);
        return decodeRead(await this.#read(key, resolved, READ_FLAGS.lookup | READ_FLAGS.forWrite));
      },
      write: async (value, version, { expire_ms, evictable }, resolved) => {
        connection.checkCall(undefined);
        // A key that does not exist has no expiry and no mark to keep.
        if (version !== 0 && expire_ms === undefined) {
          const change = OPERATIONS['line.update'].argument.toTuple({ value, version, evictable });
          return this.#sendWrite(key, 'line.update', change, durability, resolved);
        }
        const change = OPERATIONS['line.write'].argument.toTuple({
          value,
          expire_ms: expire_ms ?? 0,
          condition: ['version', version],
          evictable: evictable ?? (version === 0 ? false : null),
        });
        return this.#sendWrite(key, 'line.write', change, durability, resolved);
      },
    };
  }

  /** Writes through a node's cache. A retry goes only to the same node process, which deduplicates the write. */
  #writeInMemory(
    key: string,
    change: Buffer,
    resolved: ResolvedOptions,
    isFinalError: QuerySpec['isFinalError'],
  ): Promise<CallResponse> {
    const { random } = this.#connection;
    this.#writerId ||= (random.uint32() & 0x1f_ffff) * 2 ** 32 + random.uint32() + 1;
    const number = ++this.#lastWriteSequence;
    this.#pendingWrites.add(number);
    const route = this.#homes.routeWrite(key, resolved.node);
    const kind = { hasEffect: true, atMostOnce: true, responseKind: 'reply', group: '', isFinalError, route } as const;
    const message: QuerySpec['buildMessage'] = (correlation, deadline_ms) => ({
      kind: 'cache_write',
      correlation,
      deadline_ms,
      cache: 0,
      session: this.#writerId,
      number,
      confirmed: this.#confirmedSequence(),
      key,
      change,
    });
    return this.#connection
      .query(resolved, kind, message, fullResponse)
      .finally(() => this.#pendingWrites.delete(number));
  }

  /** The highest sequence number up to which no write will be retried. */
  #confirmedSequence(): number {
    const [oldest = this.#lastWriteSequence + 1] = this.#pendingWrites;
    return oldest - 1;
  }

  #shardFor(key: string) {
    return routeOperation('line.write', key, this.#connection.links.shards);
  }
}

/** Rejects a string, which would otherwise be iterated as characters. @throws ConcordError INVALID */
export function checkKeys(keys: Iterable<string>): Iterable<string> {
  return isIterableObject(keys)
    ? limitItems('keys', keys)
    : throwInvalid(`\`keys\` must be an array or other iterable of strings, got ${describeValue(keys)}`);
}

/** A collection is already in memory, but another iterable can be endless. @throws ConcordError TOO_BIG */
function limitItems<I>(name: string, items: Iterable<I>): Iterable<I> {
  if ('length' in items || 'size' in items) return items;
  const taken = takeItems(items, GENERATED_KEYS_MAX);
  if (taken.length <= GENERATED_KEYS_MAX) return taken;
  const problem = `\`${name}\` yields more than ${GENERATED_KEYS_MAX} items`;
  throw new ConcordError('TOO_BIG', `${problem}: pass an array, or split them into several calls`);
}

function checkEntry<T>(entry: readonly [string, T]): readonly [string, T] {
  if (Array.isArray(entry) && entry.length <= 2) return entry;
  return throwInvalid(
    `each entry of setMany() must be a [key, value] pair, got ${describeValue(entry)}: options are its second argument`,
  );
}

function isIterableObject(value: unknown): boolean {
  return typeof value === 'object' && value !== null && Symbol.iterator in value;
}

function parseWriteOptions(
  options: WriteOptions | undefined,
  fallback?: Durability,
): {
  durability: Durability;
  expire_ms: number | undefined;
} {
  const { durability: rawDurability = fallback, expire_ms: rawExpiry } = checkOptions(options);
  const durability = checkDurability(rawDurability);
  return {
    durability,
    expire_ms: rawExpiry === undefined || rawExpiry === null ? undefined : checkLifetime('expire_ms', rawExpiry),
  };
}

/** In Redis, a lifetime of 0 deletes the key. */
function encodeNewExpiry(expire_ms: number): number {
  if (expire_ms !== 0) return checkLifetime('expire_ms', expire_ms);
  return throwInvalid('expire() needs a time above 0: pass Infinity to remove the expiry, or call delete()');
}

function toCallOptions({ timeout_ms, signal, node, fence, onReceipt, tracer }: ResolvedOptions): CallOptions {
  return { timeout_ms, signal, node, fence: fence || undefined, onReceipt, trace: tracer as unknown } as CallOptions;
}

function decodeRead({ value: reply, node }: CallResponse): StoredValue {
  const [value, version] = Array.isArray(reply) ? (reply as unknown[]) : [];
  if (value === null) return { value, version: 0 };
  if (Buffer.isBuffer(value) && typeof version === 'number') return { value, version };
  throw new ConcordError('INTERNAL', `node ${node} sent a malformed response to a cache read`);
}

/** The reply to a cache read. */
type ReadReply<V> = [value: Buffer, version: number, state?: CacheEntry<V>['state'], source?: CacheEntry<V>['source']];

function decodeEntry<V>(response: CallResponse): CacheEntry<V> | undefined {
  const { value, version } = decodeRead(response);
  if (value === null) return undefined;
  const [_value, _version, state = 'I', source = 'miss'] = response.value as ReadReply<V>;
  return { value: decodeCacheValue(value) as V, version, state, source, node: response.node };
}

/** Decodes the response to a cache write. A shard returns only the version; a node's cache also returns the state. */
function decodeWriteResult({ value, node }: CallResponse): WriteResult {
  const [version, state] = Array.isArray(value) ? (value as [unknown, WriteResult['state'] | undefined]) : [];
  if (typeof version === 'number')
    return { version, state: state ?? 'I', durability: state === undefined ? 'quorum' : 'memory' };
  throw new ConcordError('INTERNAL', `node ${node} sent a response to a cache write without a version`);
}

function hasCondition(write: ArgumentOf<'line.write'>): boolean {
  return OPERATIONS['line.write'].argument.toFields(write).condition !== null;
}
