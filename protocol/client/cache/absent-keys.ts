/** Lets a near cache read absent keys without cache lines, for as long as no listener must learn of their creation. */
import type { LineRecord } from '../../coherence/cache-line.js';
import { createLookup } from '../../coherence/lookup.js';
import { ABSENT_LOOKUPS_MAX, type CacheLimits, RecentReads } from '../../coherence/recent-reads.js';
import { isUnknownCommand } from '../../errors.js';
import type { ResultOf } from '../../schema/operations.js';
import { routeOperation } from '../../schema/routing.js';
import type { ResolvedOptions } from '../session/arguments.js';
import { responseValue } from '../session/calls/results.js';
import type { ClusterConnection } from '../session/connection.js';

export class AbsentKeys {
  readonly #connection: ClusterConnection;
  readonly #reads: RecentReads;
  readonly #hasListeners: () => boolean;

  constructor(connection: ClusterConnection, limits: CacheLimits, hasListeners: () => boolean) {
    this.#connection = connection;
    this.#reads = new RecentReads(limits);
    this.#hasListeners = hasListeners;
  }

  /** Calls `done` with the record of an absent key, or without one if the read needs a cache line. */
  lookUp(key: string, options: ResolvedOptions, done: (record?: LineRecord) => void): void {
    const { compatibility, env, links, timers } = this.#connection;
    const canLookUp = !this.#hasListeners() && !env.usesTextbookCache && !compatibility.isRejected('line.lookup');
    const read = canLookUp ? this.#reads.add(key, 0, timers.now()) : undefined;
    if (read === undefined || read.count > ABSENT_LOOKUPS_MAX) {
      done();
      return;
    }
    const { group } = routeOperation('line.lookup', key, links.shards);
    const onResult = (found: ResultOf<'line.lookup'>) => {
      const [value, version = 0] = found ?? [];
      if (value !== null || this.#hasListeners()) return done();
      read.absentVersion = version;
      done({ value, version, expiresAt_ms: Number.POSITIVE_INFINITY });
    };
    this.#connection
      .query(
        { ...options, onReceipt: undefined },
        { hasEffect: false, responseKind: 'reply', group, prefersLeader: true },
        (correlation, deadline_ms) =>
          createLookup({ correlation, deadline_ms, key }, group, { no_value: true, evicted_grant: 0 }),
        responseValue<ResultOf<'line.lookup'>>,
      )
      .then(onResult, (error: unknown) => {
        if (isUnknownCommand(error)) compatibility.onRejected('line.lookup');
        done();
      });
  }

  /** Called when the key has been read through a cache line, whose recall reports the next change. */
  forget(key: string): void {
    this.#reads.delete(key);
  }

  /** Removes and yields the keys that were read as absent, with their versions at that time. */
  *drain(): Iterable<readonly [key: string, version: number]> {
    for (const [key, { absentVersion }] of this.#reads.entries()) {
      if (absentVersion === undefined) continue;
      this.forget(key);
      yield [key, absentVersion];
    }
  }
}
