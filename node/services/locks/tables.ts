/** The tables of the locks, and the format of their rows. References to other rows are set by the state once all rows are read back. */
import { FieldError, flag, list, text, tuple, u32, u53 } from '../../../protocol/fields.js';
import { LIMITS } from '../../../protocol/limits.js';
import { LOCK_SERVICE } from '../../../protocol/services/locks.js';
import type { RowCodec } from '../stored-table.js';
import { isMode, type Mode } from './modes.js';
import { type Hold, type Item, type Lock, newLock, newOwner, type Owner, type Request } from './rows.js';

type Pair = readonly [number, number];

/** The key of a hold. Holds of one owner are next to each other, so that a lock that thousands share is as quick as any other. */
export type HoldKey = readonly [session: number, owner: number, lock: string];

const NAME = text(LIMITS.name_length_max);
const NOTE = text(LOCK_SERVICE.limits.note_length_max.value);
const LOCK = tuple(u53, u53);
const HOLD = tuple(u32, u32, u53, u53, flag, u32, NOTE);
const ITEM = tuple(NAME, u32, u53, flag);
const REQUEST = tuple(
  u53,
  u53,
  u53,
  u53,
  flag,
  list(ITEM, LOCK_SERVICE.limits.locks_per_request_max.value),
  u32,
  u32,
  NOTE,
);

export const LOCK_ROW: RowCodec<string, Lock> = {
  pack: ({ token, delayUntil }) => [token, delayUntil],
  unpack(packed, name) {
    const [token, delayUntil] = LOCK.check(packed);
    return { ...newLock(name, token), delayUntil, stored: true };
  },
};

export const HOLD_ROW: RowCodec<HoldKey, Hold> = {
  pack: ({ mode, count, since, end, revoked, delay_ms, note }) => [mode, count, since, end, revoked, delay_ms, note],
  unpack(packed, [session, number, name]) {
    const [mode, count, since, end, revoked, delay_ms, note] = HOLD.check(packed);
    const [lock, owner] = [newLock(name, 0), newOwner(session, number, 0)];
    const terms = { count, since, end, revoked, delay_ms, note };
    return { lock, owner, mode: modeIn(mode), ...terms, previous: undefined, next: undefined };
  },
};

/** An owner with holds or requests, by (session, number). */
export const OWNER_ROW: RowCodec<Pair, Owner> = {
  pack: ({ birth }) => birth,
  unpack: (packed, [session, number]) => newOwner(session, number, u53.check(packed)),
};

/** A waiting request, by (session, lane). */
export const REQUEST_ROW: RowCodec<Pair, Request> = {
  pack({ owner, place, since, deadline, form, items, hold_ms, delay_ms, note }) {
    const asked = items.map(({ lock, mode, order, covered }) => [lock.name, mode, order, covered]);
    return [owner.number, place, since, deadline, form === 'convert', asked, hold_ms, delay_ms, note];
  },
  unpack(packed, [session, lane]) {
    const [number, place, since, deadline, converts, asked, hold_ms, delay_ms, note] = REQUEST.check(packed);
    const owner = newOwner(session, number, 0);
    const form = converts ? 'convert' : 'acquire';
    const items: Item[] = [];
    const request = { session, lane, owner, place, since, deadline, form, items, hold_ms, delay_ms, note } as const;
    for (const [name, mode, order, covered] of asked)
      items.push({ request, lock: newLock(name, 0), mode: modeIn(mode), order, covered });
    return request;
  },
};

function modeIn(mode: number): Mode {
  if (isMode(mode)) return mode;
  throw new FieldError('expected a lock mode');
}
