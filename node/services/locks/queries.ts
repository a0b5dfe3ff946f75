/** Read-only lock operations: inspect one lock, list locks, list wait-for edges and check a fencing token. */

import type { FieldsOf } from '../../../protocol/schema/operations.js';
import { LOCK_SERVICE } from '../../../protocol/schema/services/locks.js';
import { FIRST_CLAIM } from '../../engine/claims.js';
import type { ResultRow, ResultValue } from '../../engine/encoded.js';
import { literalPrefixOf, matchesGlob } from '../../engine/glob.js';
import { PermittedNames } from '../../engine/listing-scope.js';
import { listInSteps } from '../../engine/listing-steps.js';
import { NameScan } from '../../engine/name-scan.js';
import { ResponsePage } from '../../engine/paging.js';
import { encodeResult, type Instant, type OutcomeOf } from '../../engine/service.js';
import { compareStrings } from '../../engine/tables/table-keys.js';
import { holdsFrom } from './holds.js';
import {
  conflictingHolds,
  delayOf,
  findHold,
  type HoldRecord,
  isConversion,
  type LockRecord,
  type RequestItem,
  strongestModeOf,
} from './model.js';
import { CONFLICTING_MODES, EXCLUSIVE, type Mode } from './modes.js';
import type { ClientNameLookup } from './rejections.js';
import type { LockTables } from './state.js';

const RESPONSE_ROWS_MAX = LOCK_SERVICE.limits.lock_rows_max.value;
const SESSIONS_PER_ROW_MAX = LOCK_SERVICE.limits.lock_sessions_max.value;
/** Maximum number of locks in the node status, and of holder and waiter sessions listed for each lock. */
const RECENT_LOCKS_MAX = 8;
const SESSIONS_PER_VIEW_MAX = 3;
const SCANNED_REQUESTS_MAX = 64;
/** The locks, holds or requests that a listing examines before the node handles other work. */
const ROWS_PER_STEP = 10_000;

export interface LockView {
  readonly name: string;
  readonly mode: Mode | 0;
  readonly token: number;
  /** Cluster time at which the earliest listed holder acquired the lock, in ms. 0 if the lock is free. */
  readonly since: number;
  /** Number of holds of the lock. `holders` has the first few. */
  readonly held: number;
  readonly holders: readonly LockParty[];
  /** Number of requests that wait for the lock. `queue` has the first few. */
  readonly waiting: number;
  readonly queue: readonly LockParty[];
}

/** A session that holds a lock in `mode`, or waits for it in `mode`. */
export interface LockParty {
  readonly session: number;
  readonly mode: Mode;
}

type FoundLock = NonNullable<ResultValue<'lock.find'>>;
type HolderRow = FoundLock[2][number];
type WaiterRow = FoundLock[3][number];

interface LockPage {
  /** The result of `lock.find`. */
  readonly value: FoundLock;
  /** The holders and waiters in `value`. */
  readonly parties: readonly (HolderRow | WaiterRow)[];
}

export class LockQueries {
  readonly #tables: LockTables;
  readonly #clientOf: ClientNameLookup;

  constructor(state: LockTables, clientOf: ClientNameLookup) {
    this.#tables = state;
    this.#clientOf = clientOf;
  }

  find(argument: FieldsOf<'lock.find'>, now: Instant): OutcomeOf<'lock.find'> {
    return encodeResult(this.findPage(argument, now)?.value ?? null);
  }

  /** Returns the next holders and waiters of a lock that the client does not have yet. Both share one row limit. */
  findPage({ lock: name, skip_holders, skip_waiters }: FieldsOf<'lock.find'>, now: Instant): LockPage | undefined {
    const lock = this.#tables.locks.get(name);
    if (lock === undefined) return undefined;
    const { token, holds, queue } = lock;
    const waiting = queue?.size ?? 0;
    const holders_max = Math.max(RESPONSE_ROWS_MAX / 2, RESPONSE_ROWS_MAX - Math.max(0, waiting - skip_waiters));
    const pageHolds = holds.slice(skip_holders, skip_holders + holders_max);
    const holders = pageHolds.map((hold) => this.#toHolderRow(hold, now.time));
    const frontItems = queue?.firstItems(skip_waiters + RESPONSE_ROWS_MAX - holders.length) ?? [];
    const waiters = frontItems.slice(skip_waiters).map((item) => this.#toWaiterRow(item, now.time));
    const delay_left_ms = delayOf(lock, EXCLUSIVE, now).left_ms;
    const value: FoundLock = [name, token, holders, waiters, holds.length, waiting, delay_left_ms];
    return { value, parties: [...holders, ...waiters] };
  }

  /** Returns locks that have waiters, followed by the most recently granted locks that are still held. */
  listRecent(): LockView[] {
    const names = new Set<string>();
    let scanned = 0;
    for (const [, { items }] of this.#tables.requests.scan()) {
      if (scanned++ === SCANNED_REQUESTS_MAX || names.size >= RECENT_LOCKS_MAX) break;
      for (const { lock, alreadyHeld } of items) if (!alreadyHeld) names.add(lock.name);
    }
    for (const name of [...this.#tables.recentlyGranted.all()].reverse()) names.add(name);
    const locks = [...names].flatMap((name) => this.#tables.locks.get(name) ?? []);
    return locks
      .filter(({ holds, queue }) => holds.length > 0 || queue !== undefined)
      .slice(0, RECENT_LOCKS_MAX)
      .map(toLockView);
  }

  /** Lists locks in name order, starting after the name `after`. An empty glob matches all locks. */
  list(
    { glob, session, limit, after }: FieldsOf<'lock.list'>,
    now: Instant,
    scope = PermittedNames.ALL,
  ): OutcomeOf<'lock.list'> {
    const page = new ResponsePage<ResultRow<'lock.list'>>(Math.min(limit, RESPONSE_ROWS_MAX));
    const isMatch = (name: string) => name > after && (glob === '' || matchesGlob(name, glob));
    if (session > 0) return this.#listHeldBy(session, (name) => scope.has(name) && isMatch(name), page, now);
    const scan = new NameScan((from) => this.#tables.locks.scan(from), scope, literalPrefixOf(glob), after);
    return listInSteps(now, ROWS_PER_STEP, (locks_max) => {
      for (const [name, lock] of scan.next(locks_max)) {
        if (page.isFull) break;
        if (isMatch(name)) page.add(toLockRow(lock));
      }
      return scan.isPaused ? undefined : encodeResult(page.rows);
    });
  }

  /** Lists wait-for edges by session. If no holder conflicts, the blocker is the nearest conflicting waiter ahead. */
  listWaits(
    { limit, skip }: FieldsOf<'lock.waits'>,
    now: Instant,
    scope = PermittedNames.ALL,
  ): OutcomeOf<'lock.waits'> {
    const page = new ResponsePage<ResultRow<'lock.waits'>>(Math.min(limit, RESPONSE_ROWS_MAX));
    let toSkip = skip;
    let from: readonly [number, number] | undefined;
    return listInSteps(now, ROWS_PER_STEP, (requests_max) => {
      let examined = 0;
      for (const [key, { session, owner, items }] of this.#tables.requests.scan(from)) {
        from = key;
        if (examined++ === requests_max) return undefined;
        for (const item of items) {
          if (page.isFull) return encodeResult(page.rows);
          if (item.alreadyHeld || !scope.has(item.lock.name)) continue;
          // Waiters times holders can be billions of rows, so skipped rows are only counted, never built.
          const count = countBlockers(item);
          if (count > toSkip)
            for (const { blocker, held } of findBlockers(item, toSkip + RESPONSE_ROWS_MAX).slice(toSkip))
              page.add([session, owner.number, item.mode, blocker.session, blocker.number, item.lock.name, held]);
          toSkip = Math.max(0, toSkip - count);
        }
      }
      return encodeResult(page.rows);
    });
  }

  /** Responds with [whether the lock is held with `token`, the lock's current token]. */
  checkFence({ lock: name, token }: FieldsOf<'lock.fence'>): OutcomeOf<'lock.fence'> {
    const lock = this.#tables.locks.get(name);
    const valid = lock !== undefined && lock.holds.length > 0 && lock.token === token;
    return encodeResult([valid, lock?.token ?? 0]);
  }

  #toHolderRow({ owner, mode, count, grantedAt, expiresAt, note }: HoldRecord, time: number): HolderRow {
    const { session, number } = owner;
    const left_ms = expiresAt > 0 ? Math.max(1, expiresAt - time) : 0;
    return [session, this.#clientOf(session), number, mode, count, Math.max(0, time - grantedAt), left_ms, note];
  }

  #toWaiterRow(item: RequestItem, time: number): WaiterRow {
    const { session, owner, requestedAt, deadline } = item.request;
    const waited_ms = Math.max(0, time - requestedAt);
    const left_ms = Math.max(0, deadline - time);
    return [session, this.#clientOf(session), owner.number, item.mode, waited_ms, left_ms, isConversion(item)];
  }

  /** Holds are sorted by owner, so all of them are examined. Each step keeps the lowest locks, enough for one page. */
  #listHeldBy(
    session: number,
    isMatch: (name: string) => boolean,
    page: ResponsePage<ResultRow<'lock.list'>>,
    now: Instant,
  ): OutcomeOf<'lock.list'> {
    let locks = new Map<string, LockRecord>();
    let from = FIRST_CLAIM;
    return listInSteps(now, ROWS_PER_STEP, (holds_max) => {
      let examined = 0;
      for (const { owner, lock } of this.#tables.holdsOf([session], from)) {
        from = [owner.number, lock.name];
        if (++examined > holds_max) break;
        if (isMatch(lock.name)) locks.set(lock.name, lock);
      }
      locks = new Map([...locks].sort(([a], [b]) => compareStrings(a, b)).slice(0, RESPONSE_ROWS_MAX));
      if (examined > holds_max) return undefined;
      for (const lock of locks.values()) if (!page.add(toLockRow(lock))) break;
      return encodeResult(page.rows);
    });
  }
}

function toLockView(lock: LockRecord): LockView {
  const { name, token, holds, queue } = lock;
  const listedHolds = holds.slice(0, SESSIONS_PER_VIEW_MAX);
  return {
    name,
    mode: strongestModeOf(lock),
    token,
    since: listedHolds.length === 0 ? 0 : Math.min(...listedHolds.map(({ grantedAt }) => grantedAt)),
    held: holds.length,
    holders: listedHolds.map(({ owner, mode }) => ({ session: owner.session, mode })),
    waiting: queue?.size ?? 0,
    queue:
      queue?.firstItems(SESSIONS_PER_VIEW_MAX).map(({ request, mode }) => ({ session: request.session, mode })) ?? [],
  };
}

function toLockRow(lock: LockRecord): ResultRow<'lock.list'> {
  const { name, token, holds, queue } = lock;
  const sessions: number[] = [];
  while (sessions.length < SESSIONS_PER_ROW_MAX) {
    const [hold] = holdsFrom(holds, { session: (sessions.at(-1) ?? -1) + 1, number: 0 });
    if (hold === undefined) break;
    sessions.push(hold.owner.session);
  }
  return [name, token, strongestModeOf(lock), holds.length, queue?.size ?? 0, sessions];
}

function countBlockers(item: RequestItem): number {
  const { lock, mode, request } = item;
  const holders = mode === EXCLUSIVE ? lock.holds.length - (findHold(lock, request.owner) === undefined ? 0 : 1) : 0;
  return holders || findBlockers(item, 1).length;
}

function findBlockers(item: RequestItem, count_max: number) {
  const { lock, mode, order, request } = item;
  const holds = conflictingHolds(lock, mode, request.owner, count_max);
  if (holds.length > 0) return holds.map((hold) => ({ blocker: hold.owner, held: hold.mode as number }));
  const waitersAhead = CONFLICTING_MODES[mode].flatMap(
    (conflictingMode) =>
      lock.queue?.itemInMode(conflictingMode, lock.queue.countAheadInMode(conflictingMode, order) - 1) ?? [],
  );
  const nearest = waitersAhead.sort((a, b) => b.order - a.order)[0];
  return nearest === undefined ? [] : [{ blocker: nearest.request.owner, held: 0 }];
}
