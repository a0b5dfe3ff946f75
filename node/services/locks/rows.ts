/** The data of the locks: locks, owners, holds and requests. Only the state (state.ts) changes them. */
import { LIMITS } from '../../../protocol/limits.js';
import { isPrintable } from '../../../protocol/printable.js';
import { LOCK_SERVICE } from '../../../protocol/services/locks.js';
import { type LimitValues, toLimitValues } from '../../../protocol/services/service.js';
import { EXCLUSIVE, type Mode, SHARED } from './modes.js';
import type { LockWaitQueue } from './queue.js';

/** Tests may set lower limits. */
export type LockLimits = LimitValues<typeof LOCK_SERVICE.limits>;

export const LOCK_LIMITS: LockLimits = toLimitValues(LOCK_SERVICE.limits);

export const NO_REQUESTS: readonly LockRequest[] = [];

/** A lock that is held, waited for or delayed. Other locks have no row. */
export interface Lock {
  readonly name: string;
  /**
   * Index of the entry in which the lock was last granted while free, or in which its exclusive mode began or ended. Only rises. All holders have the same
   * token.
   */
  token: number;
  /** By session and owner number. Derived. */
  holds: Hold[];
  /** The hold in mode U or X, if there is one. Derived. */
  strongHold: Hold | undefined;
  /** Waiting requests; undefined when there are none. Derived. */
  queue: LockWaitQueue<RequestItem> | undefined;
  /** Cluster time until which the lock is granted to nobody, ms; 0 when there is no delay. It ends when time is advanced, not before. */
  delayUntil: number;
  /** True when the queue has to be looked at before the entry is done. */
  needsServing: boolean;
  /** True when the row may have to be written or deleted before the entry is done. */
  isDirty: boolean;
  /** True when the lock has a row. */
  hasRow: boolean;
}

/** An owner of holds and requests, named by a number that its session chose. Holds of one owner never conflict with its own requests. */
export interface LockOwner {
  readonly session: number;
  readonly number: number;
  /** Index of the owner's first acquire since it last had no hold and no request, or an earlier one that the client gave. The greatest is the youngest. */
  birthIndex: number;
  /** The first hold of the owner. The others follow by `Hold.next`, in no particular order. Derived. */
  firstHold: Hold | undefined;
  /** The waiting requests of the owner, the oldest first. Derived. */
  requests: readonly LockRequest[];
}

/** An owner's hold of a lock. */
export interface Hold {
  lock: Lock;
  owner: LockOwner;
  mode: Mode;
  /** How often the lock was acquired and not released. */
  count: number;
  /** Cluster time at which the hold was granted, ms. */
  readonly grantedAt: number;
  /** Cluster time at which the hold ends by itself, ms; 0: never. */
  expiresAt: number;
  /** True when it ends then because the lock was revoked. */
  revoked: boolean;
  /** How long the lock stays closed to others after the session has ended, ms. */
  delay_ms: number;
  readonly note: string;
  /** Derived. */
  previous: Hold | undefined;
  next: Hold | undefined;
}

/** One lock that a request asks for. */
export interface RequestItem {
  readonly request: LockRequest;
  lock: Lock;
  readonly mode: Mode;
  /** The place of the item in the lock's queue. */
  readonly order: number;
  /** True when the owner already held the lock in this or a stronger mode when it asked: the item does not wait, and only raises the count of the hold. */
  readonly alreadyHeld: boolean;
}

/** A command that requests locks: it gets all of them at once. */
export interface LockRequest {
  readonly session: number;
  readonly lane: number;
  owner: LockOwner;
  /** Index of the entry with the command. */
  readonly logIndex: number;
  /** Cluster time of that entry, ms. */
  readonly requestedAt: number;
  /** Cluster time until which the request waits, ms. */
  readonly deadline: number;
  /** A conversion is answered with its lock, an acquire with the list of its locks. Only an acquire raises the count of a hold. */
  readonly kind: 'acquire' | 'convert';
  /** In the order of the command. Not changed once it is complete. */
  readonly items: RequestItem[];
  readonly hold_ms: number;
  readonly delay_ms: number;
  readonly note: string;
}

/** Conversions come before all other items. The order of an item is the index of its entry, plus this number for an owner that does not hold the lock. */
const NON_CONVERSION_OFFSET = 2 ** 52;

/** The order of an item that was requested in the entry at `index`. */
export function queueOrderOf(index: number, converts: boolean): number {
  return converts ? index : NON_CONVERSION_OFFSET + index;
}

/** True for an item of a conversion: its owner held the lock when it asked for a stronger mode. */
export function isConversion({ order }: RequestItem): boolean {
  return order < NON_CONVERSION_OFFSET;
}

/** A lock that was never requested. */
export function newLock(name: string, index: number): Lock {
  return {
    name,
    token: index,
    holds: [],
    strongHold: undefined,
    queue: undefined,
    delayUntil: 0,
    needsServing: false,
    isDirty: false,
    hasRow: false,
  };
}

/** An owner without holds and requests. */
export function newOwner(session: number, number: number, birthIndex: number): LockOwner {
  return { session, number, birthIndex, firstHold: undefined, requests: NO_REQUESTS };
}

/** The strongest mode in which the lock is held, 0 when it is free. */
export function strongestModeOf({ holds, strongHold }: Lock): Mode | 0 {
  return strongHold?.mode ?? (holds.length > 0 ? SHARED : 0);
}

/** The owner's hold of the lock. */
export function findHold({ holds }: Lock, owner: LockOwner): Hold | undefined {
  const hold = holds[holdIndexOf(holds, owner)];
  return hold?.owner === owner ? hold : undefined;
}

/** The index in the list that the owner's hold has or would have. */
export function holdIndexOf(holds: readonly Hold[], owner: LockOwner): number {
  let low = 0;
  let high = holds.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    const { session, number } = (holds[middle] as Hold).owner;
    if (session < owner.session || (session === owner.session && number < owner.number)) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** True when a hold of another owner conflicts with the mode. */
export function hasConflictingHold(lock: Lock, mode: Mode, owner: LockOwner): boolean {
  const { holds, strongHold } = lock;
  if (mode !== EXCLUSIVE) {
    const isCompatible = strongHold === undefined || (mode === SHARED && strongHold.mode !== EXCLUSIVE);
    return !isCompatible && strongHold.owner !== owner;
  }
  return holds.length > 1 || (holds.length === 1 && holds[0]?.owner !== owner);
}

/** The first holds of other owners that conflict with the mode, by session and owner number. */
export function conflictingHolds(lock: Lock, mode: Mode, owner: LockOwner, count_max: number): readonly Hold[] {
  const { holds, strongHold } = lock;
  if (!hasConflictingHold(lock, mode, owner)) return [];
  if (mode !== EXCLUSIVE) return strongHold === undefined ? [] : [strongHold];
  return holds
    .slice(0, count_max + 1)
    .filter((hold) => hold.owner !== owner)
    .slice(0, count_max);
}

/** Returns why `name` is invalid for a lock or semaphore, or undefined if it is valid. */
export function validateLockName(name: string): string | undefined {
  const { name_length_max } = LIMITS;
  if (name.length === 0) return 'a lock name must not be empty';
  if (name.length > name_length_max) return `a lock name must have at most ${name_length_max} characters`;
  return isPrintable(name) ? undefined : 'a lock name must not contain control characters';
}
