/** Stores which session is loading each missing key, and the commands that wait for those loads. */

import { either, tuple, u32, u53 } from '../../../protocol/encoding/fields.js';
import type { KeyLoad } from '../../../protocol/schema/node-state.js';
import type { AwaitedLoad, LoadVerdict } from '../../../protocol/schema/services/loads.js';
import { RULES_V9 } from '../../engine/rules.js';
import { encodeResult, type OutcomeOf, type Position, type Rejection, rejection } from '../../engine/service.js';
import { indexBy } from '../../engine/tables/indexes.js';
import { numberRow, type RowCodec, recordRow } from '../../engine/tables/stored-table.js';
import type { ReadonlyIndex, Table } from '../../engine/tables/table.js';
import { stringKey, tupleKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';
import { type Waiter, WaitQueues, waiterKeyFields } from '../../engine/wait-queues.js';
import type { CacheLineLimits } from './limits.js';

interface LoadLease {
  readonly session: number;
  /** Index of the log entry that granted the lease. */
  readonly id: number;
  /** When the lease ends, in ms of cluster time. */
  readonly deadline: number;
  /** The cluster time of the grant, in ms. Never set before `RULES_V9`. */
  readonly grantedAt?: number | undefined;
}

/** Its `deadline` is unused: every lease ahead of the waiter ends, and its client cancels the command at a timeout. */
export interface LoadWaiter extends Waiter {
  readonly ttl_ms: number;
}

/** Has no value, because 1,000 cached responses with a large one would exceed `lane_bytes_max`. */
export function toVerdict(verdict: LoadVerdict, lease: number, awaited?: AwaitedLoad): OutcomeOf<'line.load'> {
  return encodeResult(awaited === undefined ? [verdict, lease] : [verdict, lease, awaited]);
}

export const NOT_FILLED = encodeResult([0]);

const LEASE_FIELDS = either(tuple(u53, u53, u53), tuple(u53, u53, u53, u53));
const LEASE_ROW: RowCodec<string, LoadLease> = {
  since: 9,
  pack: ({ session, id, deadline, grantedAt }) =>
    grantedAt === undefined ? [session, id, deadline] : [session, id, deadline, grantedAt],
  unpack(packed) {
    const [session, id, deadline, grantedAt] = LEASE_FIELDS.check(packed);
    return { session, id, deadline, grantedAt };
  },
};
const WAITER_ROW = { ...recordRow({ session: u53, lane: u53, deadline: u53, ttl_ms: u32 }, waiterKeyFields), since: 9 };
const INDEX_KEY = tupleKey('number', 'string');

export class LoadLeases {
  /** The `line.lease` commands, which can wait for many loads. */
  readonly waiters: WaitQueues<LoadWaiter>;
  /** The `line.load` commands, which all get a verdict when a lease ends. */
  readonly oneLoadWaiters: WaitQueues<LoadWaiter>;
  readonly waitQueues: readonly WaitQueues<LoadWaiter>[];
  /** Keys of `unserved` -> the log index below which waiters have waited for a load that failed. */
  readonly failures: Table<string, number>;
  /** Keys whose lease has ended and whose waiters must be served -> the log index below which waiters get `bypass`. */
  readonly unserved: Table<string, number>;
  readonly byDeadline: ReadonlyIndex<readonly [deadline: number, key: string], LoadLease>;
  readonly #bySession: ReadonlyIndex<readonly [session: number, key: string], LoadLease>;
  readonly #leases: Table<string, LoadLease>;
  readonly #limits: CacheLineLimits;

  constructor(tables: Tables, limits: CacheLineLimits) {
    this.#limits = limits;
    this.#leases = tables.open('cache.loads', stringKey, LEASE_ROW);
    this.waiters = new WaitQueues(tables, 'cache.loads.waiters', WAITER_ROW);
    this.oneLoadWaiters = new WaitQueues(tables, 'cache.loads.one_load_waiters', { ...WAITER_ROW, since: 10 });
    this.waitQueues = [this.waiters, this.oneLoadWaiters];
    this.failures = tables.open('cache.loads.failures', stringKey, { ...numberRow, since: 10 });
    this.unserved = tables.open('cache.loads.unserved', stringKey, { ...numberRow, since: 9 });
    this.byDeadline = indexBy(this.#leases, INDEX_KEY, (key, { deadline }) => [deadline, key]);
    this.#bySession = indexBy(this.#leases, INDEX_KEY, (key, { session }) => [session, key]);
  }

  get size(): number {
    return this.#leases.size + this.waiters.size + this.oneLoadWaiters.size;
  }

  get leaseCount(): number {
    return this.#leases.size;
  }

  /** Returns undefined if the key has no lease. `time` is the current cluster time. */
  describe(key: string, time: number): Pick<KeyLoad, 'session' | 'since_ms' | 'waiting'> | undefined {
    const lease = this.#leases.get(key);
    if (lease === undefined) return undefined;
    const { session, grantedAt } = lease;
    const waiting = this.waiters.lengthOf(key) + this.oneLoadWaiters.lengthOf(key);
    return { session, since_ms: grantedAt === undefined ? null : Math.max(0, Math.round(time - grantedAt)), waiting };
  }

  /** Returns the ID of the key's lease, which is the log index of its grant, or 0. */
  idOf(key: string): number {
    return this.#leases.get(key)?.id ?? 0;
  }

  /** Yields the keys that have a lease, in order. */
  *keysFrom(from: string): IterableIterator<string> {
    for (const [key] of this.#leases.scan(from)) yield key;
  }

  has(key: string): boolean {
    return this.#leases.size > 0 && this.#leases.get(key) !== undefined;
  }

  isHeld(key: string, session: number, id: number): boolean {
    return this.#bySession.get([session, key])?.id === id;
  }

  *keysOf(session: number, from = ''): Iterable<string> {
    for (const [[, key]] of this.#bySession.scan([session, from], [session + 1, ''])) yield key;
  }

  checkLimit(): Rejection | undefined {
    const { loads_max } = this.#limits;
    if (this.size < loads_max) return undefined;
    return rejection('WAIT_LIMIT', `load limit reached (${loads_max} per shard): load fewer keys at a time`);
  }

  grant(key: string, session: number, ttl_ms: number, at: Position, awaited?: AwaitedLoad): OutcomeOf<'line.load'> {
    const grantedAt = at.rulesVersion >= RULES_V9 ? at.time : undefined;
    this.#leases.put(key, { session, id: at.index, deadline: at.time + ttl_ms, grantedAt });
    return toVerdict('granted', at.index, awaited);
  }

  /** Ends the key's lease, if it has one. The waiters from before the log index `bypassIndex` get no lease. */
  end(key: string, bypassIndex = 0): void {
    if (!this.has(key)) return;
    this.#leases.delete(key);
    if (this.waitQueues.some((queue) => queue.lengthOf(key) > 0))
      this.unserved.put(key, bypassIndex || (this.unserved.get(key) ?? 0));
  }
}
