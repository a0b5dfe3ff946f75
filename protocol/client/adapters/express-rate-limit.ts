/** A store for express-rate-limit: `rateLimit({ store: new ConcordRateLimitStore(cluster), ... })`. */
import type { Cluster } from '../types.js';
import {
  CallOrder,
  describeValue,
  emitStoreWarning,
  KeySpace,
  OptionNames,
  STORE_ALIASES,
  STORE_KEYS,
  throwInvalid,
} from './key-space.js';
import { warnOfLibraryVersion } from './library-version.js';
import { findPeers, type Peers, releaseUnnamed, reserveUnnamed, SHARING_ADVICE } from './store-identity.js';
import type { StoreOptions } from './types.js';

export type { StoreOptions };

warnOfLibraryVersion('express-rate-limit', { majors: [8] });

/** The state of one client's current window. */
export interface RateLimitWindow {
  /** The number of requests in the window. */
  totalHits: number;
  /** The end of the window, by this process's clock. */
  resetTime: Date;
}

/** Consecutive changes of one counter that are sent without a wait, because the cache orders them. */
interface CounterChanges {
  /** The number of increments minus the number of decrements. */
  surplus: number;
}

interface Limiter {
  readonly counters: KeySpace<number>;
  readonly window_ms: number;
}

const WINDOW_ADVICE = 'rateLimit({ store, windowMs })';
const OPTIONS = new OptionNames('ConcordRateLimitStore', STORE_KEYS, {
  ...STORE_ALIASES,
  windowMs: WINDOW_ADVICE,
  expiry: WINDOW_ADVICE,
  expire_ms: WINDOW_ADVICE,
  limit: 'rateLimit({ store, limit })',
});

/**
 * Counts the requests of one rate limiter across all processes, in a fixed window that starts with a client's first
 * request. Stores share their counters only if their `prefix`, and the `windowMs` and `limit` of their limiters, are
 * equal. The limiter calls the methods.
 */
export class ConcordRateLimitStore {
  /** False, because the stores of one limiter in several processes share their counters. */
  readonly localKeys = false;
  readonly #allLimiters: KeySpace<number>;
  readonly #unnamedPeers: Peers | undefined;
  readonly #order = new CallOrder<'read' | 'decrement' | CounterChanges>();
  #limiter: Limiter | undefined;
  /** Why every call fails, in case a wrapper of the store hides the refusal from `rateLimit()`. */
  #refusal: string | undefined;
  #isDecrementFailing = false;

  /** @throws ConcordError INVALID for an invalid argument */
  constructor(cluster: Cluster, options?: StoreOptions) {
    this.#allLimiters = KeySpace.create(cluster, OPTIONS.check(options), 'rate-limit:');
    this.#unnamedPeers = options?.prefix ? undefined : findPeers(cluster);
  }

  /** The start of every cache key of this store. */
  get prefix(): string {
    return (this.#limiter?.counters ?? this.#allLimiters).prefix;
  }

  /**
   * Selects the counters of the limiter with these options.
   * @throws ConcordError INVALID if `windowMs` is not a positive number, or if two limiters would share their counters
   */
  init({ windowMs, limit }: { readonly windowMs: number; readonly limit?: unknown }): void {
    if (typeof windowMs !== 'number' || !(windowMs > 0 && windowMs <= Number.MAX_SAFE_INTEGER))
      this.#refuse(`\`windowMs\` must be a positive, finite number of milliseconds, got ${describeValue(windowMs)}`);
    const window_ms = Math.ceil(windowMs);
    // Every process derives the same name, in whatever order it creates its limiters.
    const counters = this.#allLimiters.exclusiveTo(`${typeof limit === 'number' ? limit : ''}/${window_ms}`);
    if (this.#limiter !== undefined)
      this.#refuse(
        'two rate limiters use one ConcordRateLimitStore: create a store for each limiter, or use one limiter for both routes',
      );
    if (this.#unnamedPeers && !reserveUnnamed(this.#unnamedPeers, counters.prefix, this))
      this.#refuse(
        `two rate limiters have the same \`windowMs\` and \`limit\`, so they would share their counters: give each limiter's ConcordRateLimitStore its own \`prefix\`. ${SHARING_ADVICE}`,
      );
    this.#limiter = { counters, window_ms };
  }

  /** Returns the client's current window, or undefined if it has none. */
  async get(id: string): Promise<RateLimitWindow | undefined> {
    const { cache, readOptions } = this.#counters;
    const key = this.#counters.keyOf(id);
    const [count, ttl_ms] = await this.#order.run(id, 'read', () =>
      Promise.all([cache.get<number>(key, readOptions), cache.ttl(key, readOptions)]),
    );
    return count === undefined || ttl_ms === undefined ? undefined : this.#toWindow(Math.max(0, count), ttl_ms);
  }

  /** Counts a request atomically, and starts a window if the client has none. */
  async increment(id: string): Promise<RateLimitWindow> {
    const { cache, writeOptions } = this.#counters;
    const key = this.#counters.keyOf(id);
    const last = this.#order.lastKind(id);
    const changes = typeof last === 'object' ? last : { surplus: 0 };
    changes.surplus++;
    return await this.#order.run(id, changes, async () => {
      const { value, ttl_ms } = await this.#add(key, 1);
      // A counter that was set by hand has no expiry, and would block its client forever.
      if (ttl_ms === Number.POSITIVE_INFINITY) await cache.expire(key, this.#requireLimiter().window_ms, writeOptions);
      // The counter can be negative while `decrement()` corrects it, and the limiter requires a positive count.
      return this.#toWindow(Math.max(1, value), ttl_ms);
    });
  }

  /**
   * Takes back a counted request. It has no effect if the window has ended or its count is 0. A failure only causes a
   * process warning, because older limiters leave a rejection unhandled, which would end the process.
   */
  async decrement(id: string): Promise<void> {
    try {
      await this.#subtractOne(id);
      this.#isDecrementFailing = false;
    } catch (error) {
      if (!this.#isDecrementFailing)
        emitStoreWarning(
          'CONCORD_RATE_LIMIT_STORE',
          `a request that the rate limiter skips may still count until its window ends: ${(error as Error).message}`,
        );
      this.#isDecrementFailing = true;
    }
  }

  /** Ends the client's window. */
  async resetKey(id: string): Promise<void> {
    await this.#order.run(id, undefined, (id) => this.#counters.delete(id));
  }

  /** Ends the windows of all clients. */
  async resetAll(): Promise<void> {
    await this.#order.runSweep(this.#counters.createSweep());
  }

  /** Lets a new store without a `prefix` replace this one, as in a hot reload. The cluster connection stays open. */
  shutdown(): void {
    if (this.#unnamedPeers) releaseUnnamed(this.#unnamedPeers, this);
  }

  async #subtractOne(id: string): Promise<void> {
    const key = this.#counters.keyOf(id);
    const last = this.#order.lastKind(id);
    // Earlier increments make the count positive. Without the read, a busy client's next increments need not wait.
    const changes = typeof last === 'object' && last.surplus > 0 ? last : undefined;
    if (changes) changes.surplus--;
    await this.#order.run(id, changes ?? 'decrement', async () => {
      if (!changes && ((await this.#counters.readKey<number>(key, 'readForWrite'))?.value ?? 0) <= 0) return;
      // A conditional write would keep failing during a burst. If the counter has expired or reached 0 since the read,
      // undo the subtraction, which would otherwise admit an extra request.
      if ((await this.#add(key, -1)).value < 0) await this.#add(key, 1);
    });
  }

  #add(key: string, amount: number) {
    const { cache, writeOptions } = this.#counters;
    return cache.incrementWithTtl(key, amount, { ...writeOptions, expire_ms: this.#requireLimiter().window_ms });
  }

  #toWindow(totalHits: number, ttl_ms: number): RateLimitWindow {
    return {
      totalHits,
      resetTime: new Date(Date.now() + (Number.isFinite(ttl_ms) ? ttl_ms : this.#requireLimiter().window_ms)),
    };
  }

  get #counters(): KeySpace<number> {
    return this.#requireLimiter().counters;
  }

  #requireLimiter(): Limiter {
    if (this.#refusal !== undefined) throwInvalid(this.#refusal);
    return this.#limiter ?? throwInvalid(`ConcordRateLimitStore has no limiter: pass it to ${WINDOW_ADVICE}`);
  }

  #refuse(reason: string): never {
    this.#refusal = reason;
    // Newer versions of `rateLimit()` only log an error of `init()`. They then bind `resetKey`, which stops the start.
    Object.defineProperty(this, 'resetKey', { get: () => throwInvalid(reason), configurable: true });
    return throwInvalid(reason);
  }
}
