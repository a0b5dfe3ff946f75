/** The row formats of the lock tables. `LockState` resolves references between rows after all rows are loaded. */

import { either, FieldError, flag, list, text, tuple, u32, u53 } from '../../../protocol/encoding/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import { LOCK_SERVICE } from '../../../protocol/schema/services/locks.js';
import { type RowCodec, recordRow } from '../../engine/tables/stored-table.js';
import { tupleKey } from '../../engine/tables/table-keys.js';
import {
  type HoldRecord,
  type Lease,
  type LockOwner,
  type LockRecord,
  type LockRequest,
  newLock,
  newOwner,
  type RequestItem,
} from './model.js';
import { isMode, type Mode } from './modes.js';

type SessionRowKey = readonly [number, number];

/** A hold's row key. It sorts by owner first, so that a lock with thousands of shared holders stays fast. */
export type HoldKey = readonly [session: number, owner: number, lock: string];
export const HOLD_KEY = tupleKey('number', 'number', 'string');

const NAME_FIELD = text(LIMITS.name_length_max);
const NOTE_FIELD = text(LOCK_SERVICE.limits.note_length_max.value);
/**
 * Only a row with a minimum hold has the fields for it, which never appear before `RULES_V9`. Those for an end on the
 * wall-clock timeline come last, and never appear before `RULES_V10`.
 */
const LOCK_FIELDS = either(either(tuple(u53, u53), tuple(u53, u53, u32)), tuple(u53, u53, u32, u53, u32));
const HOLD_ITEMS = [u32, u32, u53, u53, flag, u32, NOTE_FIELD] as const;
/** The longer forms of a hold and of a request never appear before `RULES_V7`, nor `delayCutoff` before `RULES_V11`. */
const HOLD_FIELDS = either(
  either(tuple(...HOLD_ITEMS), tuple(...HOLD_ITEMS, u53)),
  either(
    either(tuple(...HOLD_ITEMS, u53, u53, flag), tuple(...HOLD_ITEMS, u53, u53, flag, u53)),
    tuple(...HOLD_ITEMS, u53, u53, flag, u53, u53),
  ),
);
const ITEM_FIELDS = tuple(NAME_FIELD, u32, u53, flag);
const REQUEST_ITEMS = [
  u53,
  u53,
  u53,
  u53,
  flag,
  list(ITEM_FIELDS, LOCK_SERVICE.limits.locks_per_request_max.value),
  u32,
  u32,
  NOTE_FIELD,
] as const;
const LEASE_KEY_FIELD = text(LIMITS.name_length_max + 1 + LOCK_SERVICE.limits.lease_id_length_max.value);
const REQUEST_FIELDS = either(
  either(tuple(...REQUEST_ITEMS), tuple(...REQUEST_ITEMS, LEASE_KEY_FIELD)),
  tuple(...REQUEST_ITEMS, LEASE_KEY_FIELD, u32),
);

export const LOCK_ROW: RowCodec<string, LockRecord> = {
  pack({ token, blockedUntil, minHoldMode, minHoldRest }) {
    if (minHoldRest !== undefined) return [token, blockedUntil, minHoldMode, minHoldRest.date, minHoldRest.mode];
    return minHoldMode === 0 ? [token, blockedUntil] : [token, blockedUntil, minHoldMode];
  },
  unpack(packed, name) {
    const [token, blockedUntil, mode = 0, date, restMode = 0] = LOCK_FIELDS.check(packed);
    return {
      ...newLock(name, token),
      blockedUntil,
      minHoldMode: mode === 0 ? 0 : parseMode(mode),
      minHoldRest: date === undefined ? undefined : { date, mode: parseMode(restMode) },
      hasRow: true,
    };
  },
};

export const HOLD_ROW: RowCodec<HoldKey, HoldRecord> = {
  pack({
    mode,
    count,
    grantedAt,
    expiresAt,
    revoked,
    delay_ms,
    note,
    revokedAt,
    minHoldEnd,
    isMinHoldUsed,
    delayCutoff,
  }) {
    const packed = [mode, count, grantedAt, expiresAt, revoked, delay_ms, note];
    if (Number.isFinite(delayCutoff))
      return [...packed, revokedAt, minHoldEnd.time, isMinHoldUsed, minHoldEnd.date, delayCutoff];
    if (minHoldEnd.date > 0) return [...packed, revokedAt, minHoldEnd.time, isMinHoldUsed, minHoldEnd.date];
    if (minHoldEnd.time > 0) return [...packed, revokedAt, minHoldEnd.time, isMinHoldUsed];
    return revokedAt === 0 ? packed : [...packed, revokedAt];
  },
  unpack(packed, [session, number, name]) {
    const [
      mode,
      count,
      grantedAt,
      expiresAt,
      revoked,
      delay_ms,
      note,
      revokedAt = 0,
      time = 0,
      isMinHoldUsed = false,
      date = 0,
      delayCutoff = Number.POSITIVE_INFINITY,
    ] = HOLD_FIELDS.check(packed);
    const [lock, owner] = [newLock(name, 0), newOwner(session, number, 0)];
    const minHoldEnd = { time, date };
    const fields = { count, grantedAt, expiresAt, revoked, revokedAt, delay_ms, minHoldEnd, isMinHoldUsed, note };
    return {
      lock,
      owner,
      mode: parseMode(mode),
      ...fields,
      delayCutoff,
      previousOfOwner: undefined,
      nextOfOwner: undefined,
    };
  },
};

export const OWNER_ROW: RowCodec<SessionRowKey, LockOwner> = {
  pack: ({ birthIndex }) => birthIndex,
  unpack: (packed, [session, number]) => newOwner(session, number, u53.check(packed)),
};

export const REQUEST_ROW: RowCodec<SessionRowKey, LockRequest> = {
  pack({ owner, logIndex, requestedAt, deadline, kind, items, hold_ms, delay_ms, note, leaseKey, min_hold_ms }) {
    const packedItems = items.map(({ lock, mode, order, alreadyHeld }) => [lock.name, mode, order, alreadyHeld]);
    const packed = [owner.number, logIndex, requestedAt, deadline, kind === 'convert', packedItems];
    if (min_hold_ms > 0) return [...packed, hold_ms, delay_ms, note, leaseKey, min_hold_ms];
    return [...packed, hold_ms, delay_ms, note, ...(leaseKey === '' ? [] : [leaseKey])];
  },
  unpack(packed, [session, lane]) {
    const [
      number,
      logIndex,
      requestedAt,
      deadline,
      isConversion,
      packedItems,
      hold_ms,
      delay_ms,
      note,
      leaseKey = '',
      min_hold_ms = 0,
    ] = REQUEST_FIELDS.check(packed);
    const owner = newOwner(session, number, 0);
    const kind = isConversion ? 'convert' : 'acquire';
    const items: RequestItem[] = [];
    const request = {
      session,
      lane,
      owner,
      logIndex,
      requestedAt,
      deadline,
      kind,
      items,
      hold_ms,
      delay_ms,
      min_hold_ms,
      note,
      leaseKey,
    } as const;
    for (const [name, mode, order, alreadyHeld] of packedItems)
      items.push({ request, lock: newLock(name, 0), mode: parseMode(mode), order, alreadyHeld });
    return request;
  },
};

export type LeaseKey = readonly [user: string, id: string];

export const LEASE_ROW: RowCodec<LeaseKey, Lease> = {
  ...recordRow({ lock: NAME_FIELD, number: u53, ttl_ms: u32 }, ([user, id]: LeaseKey) => ({ user, id })),
  since: 8,
};

/** A `lock.revoke` that has not reached all holders. `session` and `number` identify the next owner. */
export interface LockRevocation {
  /** Cluster time at which the holds end, in ms. */
  readonly endsAt: number;
  /** See `HoldRecord.delayCutoff`. */
  readonly delayCutoff: number;
  readonly session: number;
  readonly number: number;
}

const REVOCATION_FIELDS = either(tuple(u53, u53, u53), tuple(u53, u53, u53, u53));

export const REVOCATION_ROW: RowCodec<string, LockRevocation> = {
  pack: ({ endsAt, session, number, delayCutoff }) =>
    Number.isFinite(delayCutoff) ? [endsAt, session, number, delayCutoff] : [endsAt, session, number],
  unpack(packed) {
    const [endsAt, session, number, delayCutoff = Number.POSITIVE_INFINITY] = REVOCATION_FIELDS.check(packed);
    return { endsAt, session, number, delayCutoff };
  },
  since: 7,
};

function parseMode(mode: number): Mode {
  if (isMode(mode)) return mode;
  throw new FieldError('expected a lock mode');
}
