/** Lock modes and their conflicts. */
import { LOCK_MODES, type LockModeNumber } from '../../../protocol/schema/services/locks.js';

/** Shared, update or exclusive, from weakest to strongest. Update is compatible with shared, but not with update. */
export type Mode = LockModeNumber;

export const SHARED: Mode = LOCK_MODES.s;
export const UPDATE: Mode = LOCK_MODES.u;
export const EXCLUSIVE: Mode = LOCK_MODES.x;

export const MODES: readonly Mode[] = [SHARED, UPDATE, EXCLUSIVE];

export function isMode(mode: number): mode is Mode {
  return mode === SHARED || mode === UPDATE || mode === EXCLUSIVE;
}

/** For each lock mode, the modes in which no other owner can hold the lock at the same time. */
export const CONFLICTING_MODES: Readonly<Record<Mode, readonly Mode[]>> = {
  [LOCK_MODES.s]: [EXCLUSIVE],
  [LOCK_MODES.u]: [UPDATE, EXCLUSIVE],
  [LOCK_MODES.x]: MODES,
};
