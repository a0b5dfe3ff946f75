/** The tables of the lock service and their derived indexes. `GrantRules` decides the changes that are made here. */
import { LEASE_SESSION } from '../../../protocol/schema/services/locks.js';
import { addCount } from '../../../protocol/util/maps.js';
import { ChangeFeed } from '../../engine/change-feed.js';
import { FIRST_CLAIM } from '../../engine/claims.js';
import { DeferredWaiters } from '../../engine/deferred-waiters.js';
import { RecentNames } from '../../engine/recent-names.js';
import { indexBy, totalsBy } from '../../engine/tables/indexes.js';
import { numberRow } from '../../engine/tables/stored-table.js';
import type { ReadonlyIndex, Table } from '../../engine/tables/table.js';
import { numberKey, pairKey, stringKey, tupleKey } from '../../engine/tables/table-keys.js';
import { BadRow, type Tables } from '../../engine/tables/tables.js';
import type { WorkBudget } from '../../engine/tables/work-budget.js';
import { LockDeadlines } from './deadlines.js';
import { deleteHold, withHold } from './holds.js';
import {
  findHold,
  type HoldRecord,
  hasMinHold,
  isLockUnused,
  type Lease,
  type LockOwner,
  type LockRecord,
  type LockRequest,
  type MinHoldEnd,
  type MinHoldRest,
  NO_MIN_HOLD,
  NO_REQUESTS,
  newLock,
  newOwner,
} from './model.js';
import { EXCLUSIVE, type Mode, SHARED, UPDATE } from './modes.js';
import {
  HOLD_KEY,
  HOLD_ROW,
  type HoldKey,
  LEASE_ROW,
  type LeaseKey,
  LOCK_ROW,
  type LockRevocation,
  OWNER_ROW,
  REQUEST_ROW,
  REVOCATION_ROW,
} from './row-formats.js';
import { type HeldTokens, TokenTracker } from './token-tracker.js';
import { LockWaitQueue } from './wait-queue.js';

type SessionKey = readonly [number, number];

export interface HoldOptions {
  readonly hold_ms: number;
  readonly delay_ms: number;
  readonly note: string;
}

export class LockTables {
  readonly locks: Table<string, LockRecord>;
  readonly #holdRows: Table<HoldKey, HoldRecord>;
  /** Owners that have holds or requests, by (session, owner number). */
  readonly #owners: Table<SessionKey, LockOwner>;
  /** Waiting lock requests by (session, sequence number). */
  readonly requests: Table<SessionKey, LockRequest>;
  readonly deferred: DeferredWaiters;
  /** A lock is not granted during its revocation, because a new shared holder would keep the revoked token valid. */
  readonly revocations: Table<string, LockRevocation>;
  /** Owners in a cycle of waits that unfinished work can still break, by (session, owner number). */
  readonly suspectedDeadlocks: Table<SessionKey, number>;
  readonly leases: Table<LeaseKey, Lease>;
  readonly #work: WorkBudget;
  /** The lock deadlines. Like all fields below, they are derived from the tables and are not stored. */
  readonly deadlines: LockDeadlines;
  readonly #leaseByNumber: ReadonlyIndex<number, Lease>;
  readonly leaseCountByUser: ReadonlyMap<string, number>;
  readonly leaseWaits: ReadonlyIndex<readonly [leaseKey: string, logIndex: number], LockRequest>;
  readonly #holdCountsByMode: Record<Mode, number> = { 1: 0, 2: 0, 3: 0 };
  #heldLockCount = 0;
  #waitingItemCount = 0;
  readonly #holdsAndWaitsBySession = new Map<number, number>();
  readonly #tokenTracker = new TokenTracker();
  readonly recentlyGranted = new RecentNames();
  /** Reports the name of each lock that gets a new fencing token. */
  readonly tokenChanges = new ChangeFeed();
  #dirtyLocks: LockRecord[] = [];

  constructor(tables: Tables) {
    this.locks = tables.open('locks', stringKey, LOCK_ROW);
    this.#holdRows = tables.open('locks.holds', HOLD_KEY, HOLD_ROW);
    this.#owners = tables.open('locks.owners', pairKey, OWNER_ROW);
    this.requests = tables.open('locks.requests', pairKey, REQUEST_ROW);
    this.deferred = new DeferredWaiters(tables, 'locks.deferred');
    this.revocations = tables.open('locks.revocations', stringKey, REVOCATION_ROW);
    this.suspectedDeadlocks = tables.open('locks.cycles', pairKey, { ...numberRow, since: 7 });
    this.leases = tables.open('locks.leases', tupleKey('string', 'string'), LEASE_ROW);
    this.#leaseByNumber = indexBy(this.leases, numberKey, (_, { number }) => number);
    this.leaseCountByUser = totalsBy(this.leases, ([user]) => user);
    this.leaseWaits = indexBy(this.requests, tupleKey('string', 'number'), (_, { leaseKey, logIndex }) =>
      leaseKey === '' ? undefined : [leaseKey, logIndex],
    );
    this.#work = tables.work;
    this.deadlines = new LockDeadlines(this.requests);
  }

  /** Links the loaded rows and rebuilds the derived state. Throws `BadRow` if a referenced row is missing. */
  onRestored(): void {
    for (const [[session, number, name], hold] of this.#holdRows.scan()) {
      hold.lock = requireRow(this.locks.get(name), 'a hold refers to a lock');
      hold.owner = requireRow(this.#owners.get([session, number]), 'a hold refers to an owner');
      hold.lock.holds = withHold(hold.lock.holds, hold);
      this.#linkHold(hold);
      this.deadlines.addExpiry(hold);
    }
    for (const [, { number, lock }] of this.leases.scan())
      requireRow(this.#holdRows.get([LEASE_SESSION, number, lock]), 'a lease refers to a hold');
    const heldLocks: LockRecord[] = [];
    for (const [, lock] of this.locks.scan()) {
      this.deadlines.addDelay(lock);
      this.deadlines.addMinHold(lock);
      if (lock.holds.length > 0) heldLocks.push(lock);
    }
    for (const lock of heldLocks.sort((a, b) => a.token - b.token)) {
      this.#tokenTracker.add(lock, this.#heldLockCount);
      this.recentlyGranted.touch(lock.name);
    }
    const requests = [...this.requests.scan()].map(([, request]) => request);
    for (const request of requests.sort((a, b) => a.logIndex - b.logIndex)) {
      const { session, owner, items } = request;
      const { number } = owner;
      request.owner = requireRow(this.#owners.get([session, number]), 'a request refers to an owner');
      for (const item of items) item.lock = requireRow(this.locks.get(item.lock.name), 'a request refers to a lock');
      this.#linkRequest(request);
    }
  }

  get holdCount(): number {
    return this.#holdCountsByMode[SHARED] + this.#holdCountsByMode[UPDATE] + this.#holdCountsByMode[EXCLUSIVE];
  }

  holdCountInMode(mode: Mode): number {
    return this.#holdCountsByMode[mode];
  }

  get holdAndWaitCount(): number {
    return this.holdCount + this.#waitingItemCount;
  }

  holdAndWaitCountOf(session: number): number {
    return this.#holdsAndWaitsBySession.get(session) ?? 0;
  }

  highestHoldAndWaitCount(): number {
    let highest = 0;
    for (const [session, count] of this.#holdsAndWaitsBySession)
      if (session !== LEASE_SESSION) highest = Math.max(highest, count);
    return highest;
  }

  lowestHeldToken(): number {
    return this.#tokenTracker.lowestHeldToken();
  }

  get heldTokens(): HeldTokens {
    return {
      count: this.#heldLockCount,
      from: (lowest) => this.#tokenTracker.heldTokensFrom(lowest),
      has: ({ lock: name, token }) => {
        const lock = this.locks.get(name);
        return lock?.token === token && lock.holds.length > 0;
      },
    };
  }

  /** Returns the named lock. A new lock gets a table row only once it is held, waited for or delayed. */
  getOrCreateLock(name: string, index: number): LockRecord {
    return this.locks.get(name) ?? newLock(name, index);
  }

  /** Returns the owner with that number. A new owner gets a table row only once it has a hold or a request. */
  getOrCreateOwner(session: number, number: number, birthIndex: number): LockOwner {
    return this.#owners.get([session, number]) ?? newOwner(session, number, birthIndex);
  }

  holdOf(session: number, owner: number, name: string): HoldRecord | undefined {
    const lock = this.locks.get(name);
    return lock && findHold(lock, this.getOrCreateOwner(session, owner, 0));
  }

  /** Returns Infinity without a revocation. Includes one that the work budget has not yet let reach the hold. */
  revocationTimeOf({ revokedAt, lock }: HoldRecord): number {
    const endsAt = this.revocations.get(lock.name)?.endsAt ?? Number.POSITIVE_INFINITY;
    return revokedAt > 0 ? Math.min(revokedAt, endsAt) : endsAt;
  }

  /** Returns Infinity without a cutoff. Includes one that the work budget has not yet let reach the hold. */
  delayCutoffOf({ delayCutoff, lock }: HoldRecord): number {
    return Math.min(delayCutoff, this.revocations.get(lock.name)?.delayCutoff ?? delayCutoff);
  }

  /** Yields each session's holds by owner number and lock name. The holds can change during the loop. */
  *holdsOf(sessions: Iterable<number>, from = FIRST_CLAIM): Iterable<HoldRecord> {
    for (const session of sessions)
      for (const [, hold] of this.#holdRows.scan([session, ...from], [session + 1, 0, ''])) yield hold;
  }

  requestsOf(session: number): LockRequest[] {
    return [...this.requests.scan([session, 0], [session + 1, 0])].map(([, request]) => request);
  }

  lowerBirthIndex(owner: LockOwner, birthIndex: number): void {
    if (birthIndex >= owner.birthIndex) return;
    this.#owners.touch([owner.session, owner.number]);
    owner.birthIndex = birthIndex;
  }

  /** Adds a hold. If the lock was free, it gets a new fencing token. */
  addHold(
    lock: LockRecord,
    owner: LockOwner,
    mode: Mode,
    options: HoldOptions,
    time: number,
    index: number,
    minHoldEnd = NO_MIN_HOLD,
  ): void {
    const { hold_ms, delay_ms, note } = options;
    const hold: HoldRecord = {
      lock,
      owner,
      mode,
      count: 1,
      grantedAt: time,
      expiresAt: hold_ms > 0 ? time + hold_ms : 0,
      revoked: false,
      revokedAt: 0,
      delayCutoff: Number.POSITIVE_INFINITY,
      delay_ms,
      minHoldEnd,
      isMinHoldUsed: false,
      note,
      previousOfOwner: undefined,
      nextOfOwner: undefined,
    };
    this.#storeOwnerIfNew(owner);
    this.#holdRows.put(holdKeyOf(hold), hold);
    lock.holds = withHold(lock.holds, hold);
    this.#linkHold(hold);
    this.deadlines.addExpiry(hold);
    this.recentlyGranted.touch(lock.name);
    if (lock.holds.length === 1) this.renewToken(lock, index);
    this.#markDirty(lock);
  }

  /** Replaces a session's hold by that of a lease. The lock is never free in between, so it keeps its fencing token. */
  addLease(lease: Lease, granted: HoldRecord): void {
    const { lock, mode, grantedAt, note } = granted;
    const owner = newOwner(LEASE_SESSION, lease.number, lease.number);
    this.leases.put([lease.user, lease.id], lease);
    this.addHold(lock, owner, mode, { hold_ms: 0, delay_ms: 0, note }, grantedAt, lease.number);
    this.removeHold(granted);
  }

  removeHold(hold: HoldRecord): void {
    const { lock, owner } = hold;
    const lease = owner.session === LEASE_SESSION ? this.#leaseByNumber.get(owner.number) : undefined;
    if (lease !== undefined) this.leases.delete([lease.user, lease.id]);
    this.#holdRows.delete(holdKeyOf(hold));
    deleteHold(lock.holds, hold);
    this.#work.spend(1);
    this.deadlines.removeExpiry(hold);
    this.#unlinkHold(hold);
    this.#markDirty(lock);
    this.#deleteOwnerIfIdle(owner);
  }

  updateHold(hold: HoldRecord, count: number, delay_ms: number): void {
    this.#holdRows.touch(holdKeyOf(hold));
    hold.count = count;
    hold.delay_ms = delay_ms;
  }

  setMinHold(hold: HoldRecord, end: MinHoldEnd, isUsed = hold.isMinHoldUsed): void {
    this.#holdRows.touch(holdKeyOf(hold));
    hold.minHoldEnd = end;
    hold.isMinHoldUsed = isUsed && hasMinHold(hold);
  }

  setMode(hold: HoldRecord, mode: Mode): void {
    const { lock } = hold;
    this.#holdRows.touch(holdKeyOf(hold));
    this.#holdCountsByMode[hold.mode]--;
    this.#holdCountsByMode[mode]++;
    hold.mode = mode;
    if (mode !== SHARED) lock.updateOrExclusiveHold = hold;
    else if (lock.updateOrExclusiveHold === hold) lock.updateOrExclusiveHold = undefined;
  }

  /** Makes a revoked hold expire at the given cluster time, in ms, unless it already expires earlier. */
  scheduleRevocation(hold: HoldRecord, expiresAt: number): void {
    if (hold.expiresAt > 0 && hold.expiresAt <= expiresAt) return;
    this.setExpiry(hold, expiresAt);
    hold.revoked = true;
  }

  lowerRevokedAt(hold: HoldRecord, revokedAt: number): void {
    this.#holdRows.touch(holdKeyOf(hold));
    hold.revokedAt = Math.min(hold.revokedAt || revokedAt, revokedAt);
  }

  lowerDelayCutoff(hold: HoldRecord, delayCutoff: number): void {
    if (delayCutoff >= hold.delayCutoff) return;
    this.#holdRows.touch(holdKeyOf(hold));
    hold.delayCutoff = delayCutoff;
  }

  setExpiry(hold: HoldRecord, expiresAt: number): void {
    this.#holdRows.touch(holdKeyOf(hold));
    this.deadlines.removeExpiry(hold);
    hold.expiresAt = expiresAt;
    this.deadlines.addExpiry(hold);
  }

  renewToken(lock: LockRecord, index: number): void {
    if (lock.hasRow) this.locks.touch(lock.name);
    lock.token = index;
    this.tokenChanges.report(lock.name);
    if (lock.holds.length > 0) this.#tokenTracker.add(lock, this.#heldLockCount);
  }

  /** Blocks grants of the lock in this log entry and until the cluster time `until`, in ms. 0 ends the delay. */
  setDelay(lock: LockRecord, until: number): void {
    if (lock.hasRow) this.locks.touch(lock.name);
    this.deadlines.removeDelay(lock);
    lock.blockedUntil = until;
    if (until === 0) lock.minHoldMode = 0;
    this.deadlines.addDelay(lock);
    this.#markDirty(lock);
  }

  /**
   * Adds a lock delay, or with `minHoldMode` the rest of a minimum hold. A lock has only one delay, so overlapping ones
   * merge: the result has the latest end, and blocks every mode that any of them blocks.
   */
  extendDelay(lock: LockRecord, until: number, minHoldMode: Mode | 0 = 0): void {
    const { blockedUntil } = lock;
    const endsWithMinHold = (until > blockedUntil ? minHoldMode : lock.minHoldMode) > 0;
    const earlierMode = blockedUntil === 0 ? SHARED : lock.minHoldMode || EXCLUSIVE;
    this.setDelay(lock, Math.max(blockedUntil, until));
    lock.minHoldMode = endsWithMinHold ? (Math.max(earlierMode, minHoldMode || EXCLUSIVE) as Mode) : 0;
  }

  setMinHoldRest(lock: LockRecord, rest: MinHoldRest | undefined): void {
    if (lock.hasRow) this.locks.touch(lock.name);
    this.deadlines.removeMinHold(lock);
    lock.minHoldRest = rest;
    this.deadlines.addMinHold(lock);
    this.#markDirty(lock);
  }

  /** Creates or deletes the rows of changed locks, once for all changes of a log entry. */
  flushRows(): void {
    if (this.#dirtyLocks.length === 0) return;
    for (const lock of this.#dirtyLocks) {
      lock.isDirty = false;
      const needsRow = !isLockUnused(lock);
      if (needsRow === lock.hasRow) continue;
      lock.hasRow = needsRow;
      if (needsRow) this.locks.put(lock.name, lock);
      else this.locks.delete(lock.name);
    }
    this.#dirtyLocks = [];
  }

  enqueue(request: LockRequest): void {
    this.#storeOwnerIfNew(request.owner);
    this.requests.put([request.session, request.lane], request);
    for (const { lock } of request.items) this.#markDirty(lock);
    this.#linkRequest(request);
  }

  dequeue(request: LockRequest): void {
    const { session, lane, owner, items } = request;
    this.requests.delete([session, lane]);
    this.#work.spend(items.length);
    for (const item of items) {
      const { lock } = item;
      if (item.alreadyHeld) continue;
      lock.queue?.remove(item);
      if (lock.queue?.size === 0) lock.queue = undefined;
      this.#markDirty(lock);
    }
    owner.requests = owner.requests.length === 1 ? NO_REQUESTS : owner.requests.filter((other) => other !== request);
    this.#waitingItemCount -= items.length;
    addCount(this.#holdsAndWaitsBySession, session, -items.length);
    this.#deleteOwnerIfIdle(owner);
  }

  #markDirty(lock: LockRecord): void {
    if (lock.isDirty) return;
    lock.isDirty = true;
    this.#dirtyLocks.push(lock);
  }

  #storeOwnerIfNew(owner: LockOwner): void {
    if (owner.firstHold === undefined && owner.requests.length === 0)
      this.#owners.put([owner.session, owner.number], owner);
  }

  #deleteOwnerIfIdle(owner: LockOwner): void {
    if (owner.firstHold === undefined && owner.requests.length === 0)
      this.#owners.delete([owner.session, owner.number]);
  }

  #linkHold(hold: HoldRecord): void {
    const { lock, owner, mode } = hold;
    if (lock.holds.length === 1) this.#heldLockCount++;
    if (mode !== SHARED) lock.updateOrExclusiveHold = hold;
    hold.nextOfOwner = owner.firstHold;
    if (owner.firstHold !== undefined) owner.firstHold.previousOfOwner = hold;
    owner.firstHold = hold;
    this.#holdCountsByMode[mode]++;
    addCount(this.#holdsAndWaitsBySession, owner.session, 1);
  }

  #unlinkHold(hold: HoldRecord): void {
    const { lock, owner, previousOfOwner, nextOfOwner } = hold;
    if (lock.holds.length === 0) this.#heldLockCount--;
    if (lock.updateOrExclusiveHold === hold) lock.updateOrExclusiveHold = undefined;
    if (previousOfOwner === undefined) owner.firstHold = nextOfOwner;
    else previousOfOwner.nextOfOwner = nextOfOwner;
    if (nextOfOwner !== undefined) nextOfOwner.previousOfOwner = previousOfOwner;
    this.#holdCountsByMode[hold.mode]--;
    addCount(this.#holdsAndWaitsBySession, owner.session, -1);
  }

  #linkRequest(request: LockRequest): void {
    const { session, owner, items } = request;
    owner.requests = [...owner.requests, request];
    for (const item of items) {
      if (item.alreadyHeld) continue;
      item.lock.queue ??= new LockWaitQueue();
      item.lock.queue.add(item);
    }
    this.#waitingItemCount += items.length;
    addCount(this.#holdsAndWaitsBySession, session, items.length);
  }
}

function holdKeyOf({ owner, lock }: HoldRecord): HoldKey {
  return [owner.session, owner.number, lock.name];
}

function requireRow<T>(row: T | undefined, reference: string): T {
  if (row === undefined) throw new BadRow(`${reference} that has no row`);
  return row;
}
