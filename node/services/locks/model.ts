/** The data model of the lock service: locks, owners, holds and requests. Only `LockState` modifies them. */
import { LIMITS } from '../../../protocol/limits.js';
import { LOCK_SERVICE } from '../../../protocol/schema/services/locks.js';
import { type LimitValues, toLimitValues } from '../../../protocol/schema/services/service.js';
import { isPrintable } from '../../../protocol/util/printable.js';
import { RULES_V10 } from '../../engine/rules.js';
import type { Instant } from '../../engine/service.js';
import { holdOfOwner, type LockHolds } from './holds.js';
import { CONFLICTING_MODES, EXCLUSIVE, type Mode, SHARED } from './modes.js';
import type { LockWaitQueue } from './wait-queue.js';

export type LockLimits = LimitValues<typeof LOCK_SERVICE.limits>;

export const LOCK_LIMITS: LockLimits = toLimitValues(LOCK_SERVICE.limits);

export const NO_REQUESTS: readonly LockRequest[] = [];

/** A lock has a table row only while it is held, waited for, or in a lock delay or minimum hold. */
export interface LockRecord {
  readonly name: string;
  /** The fencing token: the log index at which the lock last became held, or entered or left exclusive mode. */
  token: number;
  /** The lock's holds, sorted by session and owner number. Derived from the table of holds. */
  holds: LockHolds<HoldRecord>;
  /** The hold in update or exclusive mode, if any. Derived from the table of holds. */
  updateOrExclusiveHold: HoldRecord | undefined;
  /** The lock's wait queue, or undefined if no request is waiting. Derived from the table of requests. */
  queue: LockWaitQueue<RequestItem> | undefined;
  /** Cluster time in ms before which the lock is not granted, or 0. Stays in effect until `advance` clears it. */
  blockedUntil: number;
  /**
   * If the delay is the rest of a minimum hold, the mode of that hold: only conflicting modes wait. Otherwise 0. Set
   * only before `RULES_V10`. Such a delay stays on cluster time afterwards, because it can include a lock delay.
   */
  minHoldMode: Mode | 0;
  /** From `RULES_V10` on: the rest of the minimum holds of ended holds. Stays in effect until `advance` clears it. */
  minHoldRest: MinHoldRest | undefined;
  /** True if the wait queue must be rechecked before the current log entry is finished. */
  needsServing: boolean;
  /** True if the lock's row may need to be written or deleted before the current log entry is finished. */
  isDirty: boolean;
  hasRow: boolean;
}

export interface MinHoldRest {
  /** The end on the wall-clock timeline, in ms. */
  readonly date: number;
  /** The strongest mode of the ended holds. Only conflicting modes wait. */
  readonly mode: Mode;
}

/**
 * When a hold's minimum hold ends, in ms: in cluster time if it was granted before `RULES_V10`, and otherwise on the
 * wall-clock timeline. The unused clock has 0. A hold acquired under both rules has both, and the later counts.
 */
export type MinHoldEnd = Pick<Instant, 'time' | 'date'>;

export const NO_MIN_HOLD: MinHoldEnd = { time: 0, date: 0 };

/** A lock owner, identified by its session and a client-chosen number. Its holds never block its own requests. */
export interface LockOwner {
  readonly session: number;
  readonly number: number;
  /** Ranks owners by age for deadlocks: the log index of the first acquire since idle, or the client's lower value. */
  birthIndex: number;
  /** Head of the unordered linked list of the owner's holds. Not stored. */
  firstHold: HoldRecord | undefined;
  /** The owner's waiting requests, oldest first. Derived from the table of requests. */
  requests: readonly LockRequest[];
}

export interface HoldRecord {
  lock: LockRecord;
  owner: LockOwner;
  mode: Mode;
  /** Reentrancy count: the number of acquires that have not been released. */
  count: number;
  readonly grantedAt: number;
  /** Cluster time at which the hold expires, in ms. 0: never. */
  expiresAt: number;
  /** True if `expiresAt` was set by a revocation, not by the hold's own time limit. */
  revoked: boolean;
  /** From `RULES_V7` on: the end of a revocation's grace period, which no renewal can pass. 0: none. */
  revokedAt: number;
  /** From `RULES_V11` on: the cluster time at which a revocation with `ignore_delay` ends the delay, or Infinity. */
  delayCutoff: number;
  /** Lock delay: how long the lock stays unavailable after the holder's session ends or the hold is revoked. */
  delay_ms: number;
  /** The lock stays unavailable until then, even if the hold ends earlier. */
  minHoldEnd: MinHoldEnd;
  /** True if a caller has used and released a reentrant acquisition, so that no release can drop the minimum hold. */
  isMinHoldUsed: boolean;
  readonly note: string;
  previousOfOwner: HoldRecord | undefined;
  nextOfOwner: HoldRecord | undefined;
}

/** The user and TTL of a hold whose owner is `LEASE_SESSION` and `number`. */
export interface Lease {
  readonly user: string;
  readonly id: string;
  readonly lock: string;
  /** The log index at which the lease began. It distinguishes the lease from a later one with the same id. */
  readonly number: number;
  readonly ttl_ms: number;
}

export interface RequestItem {
  readonly request: LockRequest;
  lock: LockRecord;
  readonly mode: Mode;
  /** The sort key of the item in the lock's wait queue. */
  readonly order: number;
  /** True if the owner already held the lock in this mode or a stronger one, so only the hold count rises. */
  readonly alreadyHeld: boolean;
}

/** A command's request for one or more locks, which are granted atomically. */
export interface LockRequest {
  readonly session: number;
  readonly lane: number;
  owner: LockOwner;
  readonly logIndex: number;
  /** Cluster time of the request's log entry, in ms. */
  readonly requestedAt: number;
  readonly deadline: number;
  /** A conversion responds with one grant, and an acquire with a list. Only an acquire raises the hold count. */
  readonly kind: 'acquire' | 'convert';
  /** The requested locks in command order. Not modified after the request is built. */
  readonly items: RequestItem[];
  readonly hold_ms: number;
  readonly delay_ms: number;
  readonly min_hold_ms: number;
  readonly note: string;
  /** The user and id of the lease that the hold is to become, or ''. */
  readonly leaseKey: string;
}

/** Added to the sort key of a waiter that does not hold the lock yet, so that conversions go first in a wait queue. */
const NON_HOLDER_ORDER_OFFSET = 2 ** 52;

export function queueOrderOf(index: number, converts: boolean): number {
  return converts ? index : NON_HOLDER_ORDER_OFFSET + index;
}

/** True if the item's owner already held the lock when it made the request. */
export function isConversion({ order }: RequestItem): boolean {
  return order < NON_HOLDER_ORDER_OFFSET;
}

export function newLock(name: string, index: number): LockRecord {
  return {
    name,
    token: index,
    holds: [],
    updateOrExclusiveHold: undefined,
    queue: undefined,
    blockedUntil: 0,
    minHoldMode: 0,
    minHoldRest: undefined,
    needsServing: false,
    isDirty: false,
    hasRow: false,
  };
}

export function newOwner(session: number, number: number, birthIndex: number): LockOwner {
  return { session, number, birthIndex, firstHold: undefined, requests: NO_REQUESTS };
}

/** The strongest mode in which the lock is held, or 0 if the lock is free. */
export function strongestModeOf({ holds, updateOrExclusiveHold }: LockRecord): Mode | 0 {
  return updateOrExclusiveHold?.mode ?? (holds.length > 0 ? SHARED : 0);
}

/** True if a lock delay or the rest of a minimum hold prevents a grant in `mode`. */
export function isDelayed(lock: LockRecord, mode: Mode): boolean {
  return isBlockedByDelay(lock, mode) || isBlockedByMinHold(lock, mode);
}

function isBlockedByDelay({ blockedUntil, minHoldMode }: LockRecord, mode: Mode): boolean {
  return blockedUntil > 0 && (minHoldMode === 0 || CONFLICTING_MODES[minHoldMode].includes(mode));
}

function isBlockedByMinHold({ minHoldRest }: LockRecord, mode: Mode): boolean {
  return minHoldRest !== undefined && CONFLICTING_MODES[minHoldRest.mode].includes(mode);
}

/** Returns for how long `isDelayed` stays true for `mode`, and whether a minimum hold is the last cause to end. */
export function delayOf(lock: LockRecord, mode: Mode, now: Instant): { left_ms: number; isMinHold: boolean } {
  const delay_ms = isBlockedByDelay(lock, mode) ? Math.max(0, lock.blockedUntil - now.time) : 0;
  const rest_ms = Math.max(0, (lock.minHoldRest?.date ?? 0) - now.date);
  if (isBlockedByMinHold(lock, mode) && rest_ms >= delay_ms) return { left_ms: rest_ms, isMinHold: true };
  return { left_ms: delay_ms, isMinHold: lock.minHoldMode > 0 };
}

export function isLockUnused({ holds, queue, blockedUntil, minHoldRest }: LockRecord): boolean {
  return holds.length === 0 && queue === undefined && blockedUntil === 0 && minHoldRest === undefined;
}

export function hasMinHold({ minHoldEnd }: HoldRecord): boolean {
  return minHoldEnd.time > 0 || minHoldEnd.date > 0;
}

/** Returns the end of a minimum hold that begins at `at`, or `earlier` if that is later. */
export function minHoldEndOf(min_hold_ms: number, at: Instant, earlier = NO_MIN_HOLD): MinHoldEnd {
  if (min_hold_ms === 0) return earlier;
  if (at.rulesVersion < RULES_V10) return { ...earlier, time: Math.max(earlier.time, at.time + min_hold_ms) };
  return { ...earlier, date: Math.max(earlier.date, dateAfter(min_hold_ms, at)) };
}

/** Returns the value of the wall-clock timeline `ms` after `at`, within the range that a row can store. */
export function dateAfter(ms: number, at: Instant): number {
  return Math.min(at.date + Math.max(0, ms), Number.MAX_SAFE_INTEGER);
}

export function findHold({ holds }: LockRecord, owner: LockOwner): HoldRecord | undefined {
  return holdOfOwner(holds, owner);
}

export function hasConflictingHold(lock: LockRecord, mode: Mode, owner: LockOwner): boolean {
  const { holds, updateOrExclusiveHold } = lock;
  if (mode !== EXCLUSIVE) {
    const isCompatible =
      updateOrExclusiveHold === undefined || (mode === SHARED && updateOrExclusiveHold.mode !== EXCLUSIVE);
    return !isCompatible && updateOrExclusiveHold.owner !== owner;
  }
  return holds.length > 1 || (holds.length === 1 && holdOfOwner(holds, owner) === undefined);
}

/** Returns up to `limit` holds of other owners that conflict with `mode`, sorted by session and owner number. */
export function conflictingHolds(lock: LockRecord, mode: Mode, owner: LockOwner, limit: number): readonly HoldRecord[] {
  const { holds, updateOrExclusiveHold } = lock;
  if (!hasConflictingHold(lock, mode, owner)) return [];
  if (mode !== EXCLUSIVE) return updateOrExclusiveHold === undefined ? [] : [updateOrExclusiveHold];
  return holds
    .slice(0, limit + 1)
    .filter((hold) => hold.owner !== owner)
    .slice(0, limit);
}

/** Returns why `name` is invalid for a lock or semaphore, or undefined if it is valid. */
export function validateLockName(name: string): string | undefined {
  const { name_length_max } = LIMITS;
  if (name.length === 0) return 'a lock name must not be empty';
  if (name.length > name_length_max) return `a lock name must have at most ${name_length_max} characters`;
  return isPrintable(name) ? undefined : 'a lock name must not contain control characters';
}
