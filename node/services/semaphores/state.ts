/** The semaphore tables, and the limits and counts that derive from them. */
import { either, tuple, u32, u53 } from '../../../protocol/encoding/fields.js';
import { indexBy, totalsBy } from '../../engine/tables/indexes.js';
import { numberRow, plainRow, recordRow } from '../../engine/tables/stored-table.js';
import type { ReadonlyIndex, Table } from '../../engine/tables/table.js';
import { stringKey, tupleKey } from '../../engine/tables/table-keys.js';
import type { Tables } from '../../engine/tables/tables.js';
import { type Waiter, type WaiterCodec, WaitQueues, waiterKeyFields } from '../../engine/wait-queues.js';

/** What release 0.8.0 does not store about a holder or waiter. */
export interface RequestDetails {
  /** The `limit` argument of the request, or 0 for none. */
  readonly limit: number;
  /** The cluster time at which the hold or the wait began, in ms. */
  readonly startedAt: number;
}

export interface PermitWaiter extends Waiter {
  readonly owner: number;
  readonly permits: number;
  readonly details: RequestDetails | undefined;
}

export type PermitKey = readonly [session: number, owner: number, name: string];
type HolderKey = readonly [name: string, session: number, owner: number];
type LimitKey = readonly [name: string, negatedLimit: number, session: number, owner: number];

const PERMIT_KEY = tupleKey('number', 'number', 'string');
const HOLDER_KEY = tupleKey('string', 'number', 'number');
const LIMIT_KEY = tupleKey('string', 'number', 'number', 'number');
const DETAILS_ROW = { ...recordRow({ limit: u32, startedAt: u53 }), since: 10 };
const WAITER_FIELDS = either(tuple(u53, u53, u53, u53, u53), tuple(u53, u53, u53, u53, u53, u32, u53));

/** Details are appended only under `RULES_V9`, whose row keeps earlier releases from opening the state. */
const WAITER_ROW: WaiterCodec<PermitWaiter> = {
  pack({ session, lane, owner, permits, deadline, details }) {
    const released = [session, lane, owner, permits, deadline];
    return details === undefined ? released : [...released, details.limit, details.startedAt];
  },
  unpack(packed, key) {
    const [session, lane, owner, permits, deadline, limit = 0, startedAt] = WAITER_FIELDS.check(packed);
    const details = startedAt === undefined ? undefined : { limit, startedAt };
    return { ...waiterKeyFields(key), session, lane, owner, permits, deadline, details };
  },
};

/** A semaphore without a stored limit has no row of its own, so nothing remains of it after its last holder. */
export class SemaphoreTables {
  /** The limits that `sem.set` has stored. A limit of 0 stays until the semaphore's permits are released. */
  readonly storedLimits: Table<string, number>;
  readonly permits: Table<PermitKey, number>;
  /** The details of the rows in `permits` that were granted under `RULES_V9`. */
  readonly grants: Table<PermitKey, RequestDetails>;
  readonly waiters: WaitQueues<PermitWaiter>;
  /** Derived index: the `permits` table, keyed by semaphore name first. */
  readonly permitsByHolder: ReadonlyIndex<HolderKey, number>;
  /** The held permits of each semaphore. They can exceed its limit if the limit was lowered. */
  readonly heldByName: ReadonlyMap<string, number>;
  readonly holderCountByName: ReadonlyMap<string, number>;
  readonly #grantsByLimit: ReadonlyIndex<LimitKey, RequestDetails>;

  constructor(tables: Tables) {
    this.storedLimits = tables.open('semaphores', stringKey, plainRow(u32));
    this.permits = tables.open('semaphores.permits', PERMIT_KEY, numberRow);
    this.grants = tables.open('semaphores.grants', PERMIT_KEY, DETAILS_ROW);
    this.waiters = new WaitQueues(tables, 'semaphores.lines', WAITER_ROW);
    this.permitsByHolder = indexBy(this.permits, HOLDER_KEY, ([session, owner, name]) => [name, session, owner]);
    this.heldByName = totalsBy(
      this.permits,
      ([, , name]) => name,
      (permits) => permits,
    );
    this.holderCountByName = totalsBy(this.permits, ([, , name]) => name);
    this.#grantsByLimit = indexBy(this.grants, LIMIT_KEY, ([session, owner, name], { limit }) =>
      limit === 0 ? undefined : ([name, -limit, session, owner] as const),
    );
  }

  exists(name: string): boolean {
    return this.storedLimits.get(name) !== undefined || this.heldByName.has(name) || this.waiters.lengthOf(name) > 0;
  }

  /** Returns the limit that applies to a request with the `limit` argument `requested`. */
  limitFor(name: string, requested = 0): number {
    return this.storedLimits.get(name) || requested;
  }

  /** Returns the limit that reads report: the stored limit, or else the highest limit that a holder has passed. */
  reportedLimitOf(name: string): number {
    const [first] = this.#grantsByLimit.scan([name, Number.NEGATIVE_INFINITY, 0, 0], [name, 0, 0, 0]);
    return this.limitFor(name, first?.[1].limit);
  }

  freePermits(name: string, limit: number): number {
    return Math.max(0, limit - (this.heldByName.get(name) ?? 0));
  }

  /** Yields the holders of a semaphore by session and owner, from the given owner on. */
  *holdersOf(name: string, fromSession = 0, fromOwner = 0) {
    for (const [[rowName, session, owner], permits] of this.permitsByHolder.scan([name, fromSession, fromOwner])) {
      if (rowName !== name) return;
      yield { session, owner, permits };
    }
  }
}
