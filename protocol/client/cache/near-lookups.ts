/**
 * Lets a near cache read absent keys and frequently written keys without cache lines, for as long as no listener must
 * learn of their changes.
 */
import type { LineRecord } from '../../coherence/cache-line.js';
import type { CacheController } from '../../coherence/controller.js';
import { createLookup } from '../../coherence/lookup.js';
import { ABSENT_LOOKUPS_MAX, type RecentRead, RecentReads } from '../../coherence/recent-reads.js';
import type { ResultOf } from '../../schema/operations.js';
import { routeOperation } from '../../schema/routing.js';
import type { ResolvedOptions } from '../session/arguments.js';
import type { ClusterConnection } from '../session/connection.js';

interface UncachedRead extends RecentRead {
  /** The version that the last lookup has returned to the application. */
  version?: number;
}

export class NearLookups<R> {
  readonly #connection: ClusterConnection;
  readonly #controller: CacheController<R>;
  readonly #reads: RecentReads<UncachedRead>;
  readonly #hasListeners: () => boolean;

  constructor(connection: ClusterConnection, controller: CacheController<R>, hasListeners: () => boolean) {
    this.#connection = connection;
    this.#controller = controller;
    this.#reads = new RecentReads(controller.limits);
    this.#hasListeners = hasListeners;
  }

  /** Calls `done` with the key's record, or without one if the read needs a cache line. */
  lookUp(key: string, options: ResolvedOptions, done: (record?: LineRecord) => void): void {
    const { env, links, timers } = this.#connection;
    const { admission } = this.#controller;
    const isVolatile = admission.isVolatile(key);
    // A key that is cached, requested or recently invalidated probably exists, so a lookup would only add a round trip.
    const state = this.#controller.stateOf(key);
    const isWorthwhile = state === undefined || (isVolatile && state === 'I' && !this.#controller.isRequesting(key));
    const canLookUp = !this.#hasListeners() && !env.usesTextbookCache;
    const read = isWorthwhile && canLookUp ? this.#reads.add(key, 0, timers.now()) : undefined;
    if (read === undefined || read.count > ABSENT_LOOKUPS_MAX) {
      done();
      return;
    }
    const { group } = routeOperation('line.lookup', key, links.shards);
    const onResult = (found: ResultOf<'line.lookup'>) => {
      if (found === null || this.#hasListeners()) return done();
      const [value, version] = found;
      if (value !== null) {
        if (!isVolatile || admission.admit(key, version, value.length, timers.now())) return done();
        // Only the lookups of an absent key count towards `ABSENT_LOOKUPS_MAX`.
        read.count = 0;
      }
      read.version = version;
      done({ value, version, expiresAt_ms: Number.POSITIVE_INFINITY });
    };
    this.#connection
      .query(
        { ...options, onReceipt: undefined },
        { hasEffect: false, responseKind: 'reply', group, prefersLeader: true },
        (correlation, deadline_ms) =>
          createLookup({ correlation, deadline_ms, key }, group, { no_value: !isVolatile, evicted_grant: 0 }),
        ({ value }) => value as ResultOf<'line.lookup'>,
      )
      .then(onResult, () => done());
  }

  /** Called when the key has been read through a cache line, whose recall reports the next change. */
  forget(key: string): void {
    this.#reads.delete(key);
  }

  /** Removes and yields the keys that were read without a cache line, with their versions at that time. */
  *drain(): Iterable<readonly [key: string, version: number]> {
    for (const [key, { version }] of this.#reads.entries()) {
      if (version === undefined) continue;
      this.forget(key);
      yield [key, version];
    }
  }
}
