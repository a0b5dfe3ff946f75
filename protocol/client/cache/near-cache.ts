/**
 * The near cache keeps read-only copies of keys in the application's process, so a hit is a Map lookup. Every write
 * first invalidates the copy here.
 */

import type { CacheLine, LineRecord } from '../../coherence/cache-line.js';
import { decodeCacheValue } from '../../coherence/wire.js';
import { isPlainObject } from '../../encoding/codec.js';
import { ConcordError } from '../../errors.js';
import { type HeapTimer, UNSET_SLOT } from '../../platform/timer-heap.js';
import { allGroupNames } from '../../schema/routing.js';
import { CACHE_CLIENT_PREFIX, type LineState } from '../../schema/services/cache.js';
import { cancelledError, onAbort } from '../session/abort.js';
import {
  checkName,
  checkOptions,
  deriveClientId,
  describeValue,
  type ResolvedOptions,
  throwInvalid,
} from '../session/arguments.js';
import { createRejecter } from '../session/calls/async-stack.js';
import { abandonedQueryError, explainKeyOutage } from '../session/calls/call-errors.js';
import type { ClusterConnection } from '../session/connection.js';
import { registerListener } from '../session/listeners.js';
import type { CallOptions } from '../session/types.js';
import { CacheHost, type CacheHostHandlers } from './host.js';
import { forEachConcurrent } from './key-listing.js';
import { NearLookups } from './near-lookups.js';
import { CACHE_OPTIONS } from './options.js';
import { type CacheReads, checkKeys, type NearReads, type RemoteCache } from './remote-cache.js';
import type { CacheEntry, GetOrSetOptions, NearCacheOptions } from './types.js';

const DEFAULT_LINES_MAX = 10_000;
const DEFAULT_BYTES_MAX = 64 << 20;

/** Maximum reads in flight for one `getMany`. The other keys are queued, so their timeouts do not start yet. */
const READS_IN_FLIGHT_MAX = 512;
/** Stored in place of a cache line's decoded value if readers cannot safely share that value. */
const UNSHAREABLE_VALUE = Symbol('unshared');

class NearCacheRead implements HeapTimer {
  at_ms = 0;
  slot = UNSET_SLOT;
  skipsGrace = false;
  readonly key: string;
  readonly fire: () => void;
  resolve: (record: LineRecord, state?: LineState) => void = () => {};
  reject: (error: ConcordError) => void = () => {};

  constructor(key: string, onTimeout: () => void) {
    this.key = key;
    this.fire = onTimeout;
  }
}

export class LocalNearCache<T> implements CacheReads<T>, CacheHostHandlers<NearCacheRead> {
  readonly #connection: ClusterConnection;
  readonly #host: CacheHost<NearCacheRead>;
  readonly #remote: RemoteCache<T>;
  readonly #pendingReads = new Set<NearCacheRead>();
  readonly #listeners = new Set<(key: string) => void>();
  /** The number of `#listeners` that belong to `getMany` calls, not to the application. */
  #internalListenerCount = 0;
  readonly #lookups: NearLookups<NearCacheRead>;
  /** The reads that `cluster.cache()` uses. Each returns a private copy of the value, not the shared frozen object. */
  readonly copyingReads: NearReads<T> = {
    get: async <V extends T = T>(key: string, options?: CallOptions) =>
      decodeRecord(this.#tryHit(key, options)?.safeRecord ?? (await this.#loadRecord(key, options))) as V | undefined,
    entry: (key, options) => this.#readEntry(key, options, decodeRecord),
    getMany: (keys, options) => this.#getMany(keys, options, this.copyingReads),
    onInvalidate: (listener) => this.onInvalidate(listener),
  };

  constructor(connection: ClusterConnection, remote: RemoteCache<T>, options: NearCacheOptions | undefined) {
    const { env, links, settings } = connection;
    const { lines = DEFAULT_LINES_MAX, bytes = DEFAULT_BYTES_MAX } = parseSizeLimits(options);
    this.#connection = connection;
    this.#remote = remote;
    this.#host = new CacheHost(
      {
        clientId: deriveClientId(CACHE_CLIENT_PREFIX.near, settings.clientId),
        // Use the cluster's full name, so that a different cluster with the same short name is rejected.
        cluster: links.buildHello('').cluster,
        // Use both lists: the configured addresses may be the only route to the cluster, or may be obsolete by now.
        nodes: () => [...settings.nodes, ...links.members.map(({ address }) => address)],
        mainLinks: links,
        lines_max: lines,
        bytes_max: bytes,
        policy: 'lru',
        canOwn: false,
        flush_ms: 0,
      },
      env,
      this,
    );
    const hasListeners = () => this.#listeners.size > this.#internalListenerCount;
    this.#lookups = new NearLookups(connection, this.#host.controller, hasListeners);
  }

  peek<V extends T = T>(key: string): V | undefined {
    const line = this.#host.tryHit(key);
    return line === undefined ? undefined : (sharedValueOf(line) as V | undefined);
  }

  get<V extends T = T>(key: string, options?: CallOptions): Promise<V | undefined> {
    const line = this.#host.tryHit(key);
    if (line !== undefined && options === undefined) return Promise.resolve(sharedValueOf(line) as V | undefined);
    if (options?.node || options?.fence !== undefined) return this.#remote.get<V>(key, options);
    return this.#loadValue<V>(key, options);
  }

  async entry<V extends T = T>(key: string, options?: CallOptions): Promise<CacheEntry<V> | undefined> {
    if (options?.node || options?.fence !== undefined) return this.#remote.entry<V>(key, options);
    return this.#readEntry<V>(key, options, (record) => deepFreeze(decodeRecord(record)));
  }

  getOrSet<V>(key: string, load: (signal: AbortSignal) => V | PromiseLike<V>, options?: GetOrSetOptions): Promise<V> {
    return this.#remote.getOrSetWith(
      { get: this.get.bind(this), adopt: deepFreeze, keepsCopy: true },
      key,
      load,
      options,
    );
  }

  getMany<V extends T = T>(keys: Iterable<string>, options?: CallOptions): Promise<Map<string, V>> {
    return this.#getMany(keys, options, this);
  }

  async #getMany<V extends T>(
    keys: Iterable<string>,
    rawOptions: CallOptions | undefined,
    reads: Pick<NearReads<T>, 'get'>,
  ): Promise<Map<string, V>> {
    const options = CACHE_OPTIONS.get.check(rawOptions);
    const uniqueKeys = [...new Set(checkKeys(keys))];
    const loaded = new Map<string, V | undefined>();
    const changed = new Set<string>();
    const listener = (key: string) => {
      if (loaded.has(key)) changed.add(key);
    };
    this.#listeners.add(listener);
    this.#internalListenerCount++;
    const load = async (key: string) => loaded.set(key, await reads.get<V>(key, options));
    await forEachConcurrent(uniqueKeys, load, READS_IN_FLIGHT_MAX).finally(() => {
      this.#listeners.delete(listener);
      this.#internalListenerCount--;
    });
    // Some keys changed while others were being read. Notify the listeners once the caller has the values.
    for (const key of changed) this.onLineDropped(key);
    const values = new Map<string, V>();
    for (const key of uniqueKeys) {
      const value = loaded.get(key);
      if (value !== undefined) values.set(key, value);
    }
    return values;
  }

  onInvalidate(listener: (key: string) => void): () => void {
    const unregister = registerListener('onInvalidate', this.#listeners, listener);
    const call = this.#connection.longRunningCalls.open({
      subject: 'an onInvalidate listener',
      groups: allGroupNames(this.#connection.links.shards),
      // No recall can arrive, so every key that the application has read may have changed.
      onRefused: (error) => {
        this.#host.withController((controller, now_ms) => controller.evictAll(now_ms));
        call.report(error, 'receives no invalidations');
      },
    });
    for (const [key, version] of this.#lookups.drain()) this.#watchUncachedKey(key, version);
    return () => {
      call.close();
      unregister();
    };
  }

  /** Takes the cache line of a key that was read without one, and reports any change since that read. */
  #watchUncachedKey(key: string, version: number): void {
    const pending = new NearCacheRead(key, () => {});
    pending.reject = () => this.onLineDropped(key);
    pending.resolve = (record, state) => {
      if (state === 'I') this.onLineDropped(key);
      else if (record.version !== version)
        this.#host.withController((controller, now_ms) => controller.evict(key, now_ms));
    };
    this.#pendingReads.add(pending);
    this.#host.read(key, pending);
  }

  /** Changes the near cache's size limits. An omitted limit keeps its current value. */
  resize(options: NearCacheOptions | undefined): void {
    const { lines, bytes } = parseSizeLimits(options);
    this.#host.withController((controller, now_ms) => controller.resize(lines ?? controller.lines_max, now_ms, bytes));
  }

  close(): Promise<void> {
    this.#listeners.clear();
    return new Promise((resolve) => this.#host.close(resolve));
  }

  onResult(pending: NearCacheRead, record: LineRecord, state?: LineState): void {
    this.#lookups.forget(pending.key);
    if (this.#removePending(pending)) pending.resolve(record, state);
  }

  /** Never called, because only writes can conflict and a near cache performs none. */
  onConflict(): void {}

  onError(pending: NearCacheRead, error: ConcordError): void {
    if (!this.#pendingReads.has(pending)) return;
    // The cache's session expired, so retry the read in the next session.
    if (error.code === 'RETRY') this.#host.read(pending.key, pending);
    else if (this.#removePending(pending)) {
      this.#connection.noteError(error);
      pending.reject(error);
    }
  }

  onLineDropped(key: string): void {
    // Run after any promise that was just resolved with the old value, or the application would keep that value.
    for (const listener of this.#listeners)
      this.#host.timers.defer(() => {
        if (this.#listeners.has(listener)) listener(key);
      });
  }

  async #readEntry<V>(
    key: string,
    options: CallOptions | undefined,
    decode: (record: LineRecord) => unknown,
  ): Promise<CacheEntry<V> | undefined> {
    const line = this.#tryHit(key, options);
    const record = line?.safeRecord ?? (await this.#loadRecord(key, options));
    if (record.value === null) return undefined;
    const source = line === undefined ? 'miss' : 'hit';
    const state = this.#host.controller.stateOf(key) ?? 'I';
    return { value: decode(record) as V, version: record.version, state, source, node: '' };
  }

  /** Invalid options must not fail a call only when its key is not cached. */
  #tryHit(key: string, options: CallOptions | undefined): CacheLine | undefined {
    CACHE_OPTIONS.get.check(options);
    return this.#host.tryHit(key);
  }

  /** Handles a cache miss. The `await` keeps the caller in the stack trace of an error. */
  async #loadValue<V>(key: string, options: CallOptions | undefined): Promise<V | undefined> {
    return deepFreeze(decodeRecord(await this.#loadRecord(key, options))) as V | undefined;
  }

  async #loadRecord(key: string, options: CallOptions | undefined): Promise<LineRecord> {
    checkName('the key', key);
    const resolved = this.#connection.checkCall(CACHE_OPTIONS.get.check(options));
    const { timeout_ms, signal } = resolved;
    if (signal?.aborted === true) throw cancelledError('the call was cancelled before it was sent');
    const fail = (error: ConcordError) => {
      if (this.#removePending(pending)) pending.reject(error);
    };
    const pending = new NearCacheRead(key, () => {
      const timeout = {
        code: 'DEADLINE',
        message: `the near cache could not load key ${key} within ${timeout_ms} ms`,
        details: {},
      } as const;
      const { code, message, details } = this.#host.sendBlockerForKey(key) ?? timeout;
      fail(explainKeyOutage(this.#connection.links, new ConcordError(code, message, { details }), key));
    });
    const loaded = new Promise<unknown>((resolve) => {
      pending.resolve = resolve;
      pending.reject = createRejecter(resolve);
    });
    this.#pendingReads.add(pending);
    this.#host.timers.set(pending, timeout_ms);
    const unlisten = onAbort(signal, () => fail(abandonedQueryError('CANCELLED', true)));
    this.#startRead(pending, resolved);
    try {
      return (await loaded) as LineRecord;
    } finally {
      unlisten();
    }
  }

  #startRead(pending: NearCacheRead, options: ResolvedOptions): void {
    const { key } = pending;
    const onLookedUp = (record?: LineRecord) => {
      if (record !== undefined && this.#removePending(pending)) pending.resolve(record);
      else if (this.#pendingReads.has(pending)) this.#host.read(key, pending);
    };
    this.#host.ensureSession();
    this.#lookups.lookUp(key, options, onLookedUp);
  }

  /** Removes a pending read and clears its timeout. Returns false if the read was no longer pending. */
  #removePending(pending: NearCacheRead): boolean {
    this.#host.timers.clear(pending);
    return this.#pendingReads.delete(pending);
  }
}

function parseSizeLimits(options: NearCacheOptions | undefined) {
  const { lines, bytes } = checkOptions(options);
  const sizes = { lines, bytes };
  for (const [name, size] of Object.entries(sizes))
    if (size !== undefined && !(Number.isSafeInteger(size) && size > 0))
      throwInvalid(`\`${name}\` must be a positive integer, got ${describeValue(size)}`);
  return sizes;
}

/** Returns a cache line's value, which is decoded once and shared by all readers unless it has mutable parts. */
function sharedValueOf(line: CacheLine): unknown {
  if (line.decodedFrom !== line.safeRecord) {
    const value = deepFreeze(decodeRecord(line.safeRecord));
    line.decodedValue = hasMutableParts(value) ? UNSHAREABLE_VALUE : value;
    line.decodedFrom = line.safeRecord;
  }
  return line.decodedValue === UNSHAREABLE_VALUE ? deepFreeze(decodeRecord(line.safeRecord)) : line.decodedValue;
}

function decodeRecord({ value }: LineRecord): unknown {
  return decodeCacheValue(value);
}

/** True if the value contains an object that freezing does not protect, such as a Buffer, a Date or a Map. */
function hasMutableParts(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return false;
  return !(Array.isArray(value) || isPlainObject(value)) || Object.values(value).some(hasMutableParts);
}

/** Freezes a value recursively, so that no reader can change it for others. Buffers cannot be frozen. */
function deepFreeze(value: unknown): unknown {
  if (typeof value !== 'object' || value === null || Buffer.isBuffer(value)) return value;
  for (const child of Object.values(value)) deepFreeze(child);
  return Object.freeze(value);
}
