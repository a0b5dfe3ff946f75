/** The modes in which a lock is held, and which of them conflict. */
import { LOCK_MODES, type LockModeNumber } from '../../../protocol/services/locks.js';

/** Shared; update (reads now and means to write: beside shared holds, but only one at a time); exclusive. A greater number is a stronger mode. */
export type Mode = LockModeNumber;

export const SHARED: Mode = LOCK_MODES.s;
export const UPDATE: Mode = LOCK_MODES.u;
export const EXCLUSIVE: Mode = LOCK_MODES.x;

/** All modes, the weakest first. */
export const MODES: readonly Mode[] = [SHARED, UPDATE, EXCLUSIVE];

/** True when `mode` is the number of a mode. */
export function isMode(mode: number): mode is Mode {
  return mode === SHARED || mode === UPDATE || mode === EXCLUSIVE;
}

/** For each mode, the modes in which no other owner can hold the lock at the same time. */
export const CONFLICTING_MODES: Readonly<Record<Mode, readonly Mode[]>> = {
  [LOCK_MODES.s]: [EXCLUSIVE],
  [LOCK_MODES.u]: [UPDATE, EXCLUSIVE],
  [LOCK_MODES.x]: MODES,
};
