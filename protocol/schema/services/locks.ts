/**
 * Declares the lock service. A session can have many lock owners, and each request is granted atomically. A lock's
 * fencing token increases whenever it enters or leaves exclusive mode, so that a former holder's requests are rejected.
 */

import { flag, list, named, orNull, text, tuple, u32, u53 } from '../../encoding/fields.js';
import { LIMITS } from '../../limits.js';
import { clamped, identifier, quantity, ranged } from '../primitives/bounds.js';
import { counter, gauge, histogram, limitedGauge } from '../primitives/metric.js';
import { nil } from '../primitives/nil.js';
import { type Decoded, param, params } from '../primitives/params.js';
import { NO_PERMISSION, OPERATE_ACCESS, READ_ALL_ACCESS, readAccess, writeAccess } from '../primitives/permissions.js';
import { formatMsFlag, formatOwner } from './command-format.js';
import { scopedListing } from './scoped.js';
import { command, limit, read } from './service.js';

/** The wire values of lock modes. Two owners can hold a lock concurrently only as S and S, or as S and U. */
export const LOCK_MODES = { s: 1, u: 2, x: 3 } as const;

/**
 * The mode of a lock. `s` (shared): any number of holders. `u` (update): one holder, compatible with shared holders,
 * and can be upgraded to `x`. `x` (exclusive): one holder and no others.
 */
export type LockMode = keyof typeof LOCK_MODES;

/** The name of a lock mode as a word, which is accepted wherever its letter is. Results contain the letter. */
export type LockModeWord = 'shared' | 'update' | 'exclusive';

export const LOCK_MODE_WORDS = {
  s: 'shared',
  u: 'update',
  x: 'exclusive',
} as const satisfies Record<LockMode, LockModeWord>;

export type LockModeNumber = (typeof LOCK_MODES)[LockMode];

const MODE_NAMES = Object.keys(LOCK_MODES) as LockMode[];

/** Returns the letter of a lock mode, or undefined if the number is not a mode, such as 0. */
export function lockModeName(number: LockModeNumber): LockMode;
export function lockModeName(number: unknown): LockMode | undefined;
export function lockModeName(number: unknown): LockMode | undefined {
  return MODE_NAMES.find((name) => LOCK_MODES[name] === number);
}

/** Returns the word for a lock mode, or undefined if the number is not a mode, such as 0. */
export function lockModeWord(number: number): LockModeWord | undefined {
  const mode = lockModeName(number);
  return mode && LOCK_MODE_WORDS[mode];
}

/** Returns the lock mode that has this letter or word, or undefined if there is none. */
export function findLockMode(name: unknown): LockMode | undefined {
  return MODE_NAMES.find((mode) => mode === name || LOCK_MODE_WORDS[mode] === name);
}

export const LOCK_MODE_RULE = 'the lock mode must be shared (s), update (u) or exclusive (x)';

/** The kinds of `lock.news` events: the hold time expired, the lock was revoked, or its release was requested. */
export const LOCK_EVENT_KINDS = { held_too_long: 1, revoked: 2, asked: 3 } as const;

/**
 * The kind of `lock.news` event for a lock or permits that were revoked because the user lost the permission. For a
 * lock, a `revoked` event follows, because release 0.2.0 of the client ignores this kind.
 */
export const PERMISSION_LOST_EVENT = 4;

/** A lease belongs to no session. Listings show its hold with this session ID and client name. */
export const LEASE_SESSION = 0;
export const LEASE_CLIENT_NAME = 'lease';

const limits = {
  locks_per_request_max: limit(64, 'Locks in one `lock.acquire`.'),
  note_length_max: limit(255, "Length of a holder's note on a lock."),
  lock_rows_max: limit(500, 'Rows in one response about locks or semaphores.'),
  lock_sessions_max: limit(8, 'Sessions in one row of `lock.list`.'),
  locks_max: limit(200_000, 'Locks that are held, waited for, or in a lock delay or minimum hold.'),
  lock_holds_max: limit(400_000, 'Lock holds and lock waits of all sessions.'),
  session_holds_max: limit(100_000, 'Lock holds and lock waits of one session.'),
  user_leases_max: limit(50_000, 'Leases of one user, or of all clients of a cluster without users.'),
  lease_waits_max: limit(16, 'Commands that wait for a lock with the same lease id.'),
  lease_id_length_max: limit(64, 'Length of a lease id.'),
  lease_ms_min: limit(100, 'The shortest TTL of a lease, in ms. The longest is that of a session.'),
  reentrancy_max: limit(1000, 'Reentrant acquisitions of one lock by one owner.'),
  lock_waiters_max: limit(100_000, 'Commands that wait for locks, in total.'),
  lock_queue_max: limit(20_000, 'Commands that wait for one lock.'),
  lock_news_max: limit(100_000, 'Unconfirmed `lock.news` events of all sessions.'),
  session_news_max: limit(
    500,
    'Unconfirmed `lock.news` events of one session. At the limit, the oldest is dropped; `lock.find` returns the current state.',
  ),
};

const name = text(LIMITS.name_length_max);
const note = text(limits.note_length_max.value);
const LOCK_ROWS_MAX = limits.lock_rows_max.value;

export const OWNER = param('owner', identifier('owner', u53), "the client's number for the holder within its session");
export const WAIT = param('wait_ms', quantity('wait_ms', u32), 'the longest time to wait', { default: 0 });
export const NOTE = param('note', note, 'a note that `concord lock` shows next to the holder', { default: '' });
const LOCK = param('lock', name, 'the name of the lock');
const MODE = param('mode', ranged('mode', u32, LOCK_MODES.s, LOCK_MODES.x), '1 (shared), 2 (update) or 3 (exclusive)');
const BIRTH = param(
  'birth',
  identifier('birth', u53),
  '0, except in a retry after `DEADLOCK`: the `birth` detail of that error, with which the owner keeps its seniority in later deadlocks',
  { default: 0 },
);
export const LIMIT = param('limit', clamped('limit', u32, LOCK_ROWS_MAX), 'the maximum number of rows');
export const GLOB = param('glob', name, 'the pattern that the names must match');
const tokenArg = identifier('token', u53);
const skipParam = <const K extends string>(key: K, rows: string) =>
  param(key, quantity('skip', u32), `the number of ${rows} to skip, for a later page`, { default: 0, since: 1 });

export const MIN_HOLD = param(
  'min_hold_ms',
  quantity('min_hold_ms', u32),
  'how long the lock stays unavailable after its grant, even if it is released or lost earlier',
  { default: 0, since: 9 },
);
const UNUSED = param('unused', flag, 'drop the minimum hold, because the grant never reached its caller', {
  default: false,
  since: 9,
});

const REQUESTED_LOCK = params(LOCK, MODE);
export const ACQUIRE_PARAMS = params(
  OWNER,
  param('locks', list(REQUESTED_LOCK, limits.locks_per_request_max.value), 'the locks to acquire'),
  WAIT,
  param('hold_ms', quantity('hold_ms', u32), 'if above 0, the time until the locks are released', { default: 0 }),
  param(
    'delay_ms',
    quantity('delay_ms', u32),
    'how long the locks stay unavailable if their session ends or they are revoked',
  ),
  BIRTH,
  NOTE,
  MIN_HOLD,
);
export const RELEASE_PARAMS = params(
  OWNER,
  LOCK,
  param('token', tokenArg, 'the fencing token, or 0', { default: 0 }),
  param('times', quantity('times', u32), 'the decrease of the hold count; 0 releases the lock fully', { default: 1 }),
  UNUSED,
);
export const REVOKE_PARAMS = params(
  LOCK,
  param('after_ms', quantity('after_ms', u32), 'the time until the revocation'),
  param('ignore_delay', flag, 'also end the lock delays of current and earlier holders', { default: false, since: 11 }),
);
export const CONVERT_PARAMS = params(OWNER, LOCK, MODE, WAIT, BIRTH);

const LEASE_ID = param('id', text(limits.lease_id_length_max.value), "the client's unique name for the lease");
export const LEASE_TTL = param(
  'ttl_ms',
  ranged('ttl_ms', u32, limits.lease_ms_min.value, LIMITS.ttl_ms_max),
  'how long the lease lasts after its grant and after each renewal',
);
export const LEASE_ACQUIRE_PARAMS = params(LOCK, LEASE_ID, OWNER, MODE, LEASE_TTL, WAIT, NOTE, MIN_HOLD);
const LEASE_NUMBER = param('number', identifier('number', u53), 'the number that `lease.acquire` returned');
export const LEASE_PARAMS = params(LOCK, LEASE_ID, LEASE_NUMBER);
export const LEASE_RELEASE_PARAMS = params(LOCK, LEASE_ID, LEASE_NUMBER, UNUSED);

const lock = named('lock', name);
const session = named('session', u53);
const client = named('client', name);
const owner = named('owner', u53);
const mode = named('mode', u32);
const token = named('token', u53);
const durationField = (label: string) => named(`${label}_ms`, u53);
const countField = (label: string) => named(label, u32);

export const GRANT = params(
  param('lock', lock, 'the name of the lock'),
  param('mode', mode, 'the mode that the owner holds'),
  param('token', token, 'the fencing token'),
);
export const RELEASE_RESULT = params(
  param('mode', mode, 'the mode that the owner still holds'),
  param('held', countField('times still held'), 'the remaining hold count'),
  param('token', token, 'the fencing token'),
);

const lease = tuple(named('number', u53), token, durationField('ttl'));
const holderRow = tuple(
  session,
  client,
  owner,
  mode,
  countField('times'),
  durationField('held'),
  durationField('hold_left'),
  named('note', note),
);
const waiterRow = tuple(
  session,
  client,
  owner,
  mode,
  durationField('waited'),
  durationField('left'),
  named('holds it in a weaker mode', flag),
);

export const LISTED_LOCK = params(
  param('name', lock, 'the name of the lock'),
  param('token', token, 'the fencing token'),
  param('mode', mode, 'the mode in which the lock is held'),
  param('holders', countField('holders'), 'the number of holders'),
  param('waiters', countField('waiters'), 'the number of waiters'),
  param('sessions', list(session, limits.lock_sessions_max.value), 'the first sessions that hold the lock'),
);

const LIST_LOCKS = read(38, {
  since: 1,
  needs: READ_ALL_ACCESS,
  argument: params(
    GLOB,
    param('session', identifier('session', u53), 'the session whose locks to list, or 0 for all sessions'),
    LIMIT,
    param('after', name, 'the name after which to start', { default: '', since: 1 }),
  ),
  result: list(LISTED_LOCK, LOCK_ROWS_MAX),
  description: 'Lists the locks that are held or waited for, in name order.',
  text: ({ glob, session }) => (session === 0 ? `locks ${glob}` : `locks ${glob} of ${session}`),
});

const LIST_WAIT_EDGES = read(39, {
  since: 1,
  needs: READ_ALL_ACCESS,
  argument: params(LIMIT, skipParam('skip', 'rows')),
  result: list(
    tuple(session, owner, named('mode requested', u32), session, owner, lock, named('mode held', u32)),
    LOCK_ROWS_MAX,
  ),
  description:
    'Lists which lock requests are blocked by which owners: the edges of the wait-for graph. Each row of the result names a waiter and then the owner that blocks it. The mode held is 0 if that owner does not hold the lock, but is ahead in the wait queue.',
  text: () => 'waits',
});

export const LOCK_SERVICE = {
  home: 'c',
  limits,
  metrics: {
    locks: limitedGauge('locks', ['group'], 'Locks that are held, waited for, or in a lock delay or minimum hold.'),
    lock_holds: limitedGauge('holds', ['group'], 'Current lock holds. A shared lock counts once per holder.'),
    lock_user_leases: limitedGauge('leases', ['group'], 'Leases of the user that has the most.'),
    lock_waiters: limitedGauge('commands', ['group'], 'Commands that wait for locks.'),
    lock_news: limitedGauge(
      'events',
      ['group'],
      'Lock events, such as expiry or revocation, that their sessions have not yet confirmed.',
    ),
    lock_acquires_total: counter(
      'locks',
      ['mode', 'result'],
      'Lock acquisition attempts, by mode (s, u, x) and result: granted (immediately), waited (granted after a wait), would_block, timeout, deadlock, refused (rejected or cancelled).',
    ),
    lock_wait_seconds: histogram(
      'seconds',
      [],
      'Time that lock requests spent in a wait queue, whatever their result.',
    ),
    lock_hold_seconds: histogram('seconds', [], 'Time for which locks were held, however the hold ended.'),
    lock_deadlocks_total: counter('requests', [], 'Lock requests aborted to resolve a deadlock.'),
    lock_timeouts_total: counter('requests', [], 'Lock requests that timed out while waiting.'),
    lock_revoked_total: counter('holds', [], 'Lock holds ended by a revocation.'),
    lock_held_too_long_total: counter(
      'holds',
      [],
      'Lock holds ended because they exceeded their maximum hold time (hold_ms), and leases that expired.',
    ),
    lock_holders_lost_total: counter('holds', [], "Lock holds ended because the holder's session ended."),
    lock_held: gauge('holds', ['mode'], 'Current lock holds, by mode: s (shared), u (update), x (exclusive).'),
    lock_contended_seconds: gauge(
      'seconds',
      ['lock'],
      'Total time that requests have waited for a lock, for the 20 most contended locks. Can be an overestimate, never an underestimate.',
    ),
    lock_contended_requests: gauge(
      'requests',
      ['lock'],
      'Requests that have waited for a lock, for the 20 most contended locks.',
    ),
  },
  operations: {
    'lock.acquire': command(32, {
      needsKeepalive: true,
      lasting: ['wait', 'hold'],
      since: 1,
      needs: ({ locks }) => locks.map(([lock]) => writeAccess('lock', lock)),
      argument: ACQUIRE_PARAMS,
      result: list(GRANT, limits.locks_per_request_max.value),
      description:
        'Acquires one or more locks atomically. Result: `[lock, mode, fencing token]` for each lock, in request order. If the owner already holds a lock in that mode or a stronger one, its hold count increases. If a lock is unavailable and `wait_ms` is 0, the command fails with `WOULD_BLOCK`. With a higher `wait_ms`, the leader responds with `pending` and sends the result later, or `LOCK_TIMEOUT` after `wait_ms`.',
      text: (request) => formatAcquire(request, modeLetter),
      summary: (request) => formatAcquire(request, modeWord),
    }),
    'lock.release': command(33, {
      releasesHold: true,
      since: 1,
      // No permission is needed, because a release affects and reveals only a hold of the caller's own session.
      needs: NO_PERMISSION,
      argument: RELEASE_PARAMS,
      result: RELEASE_RESULT,
      description:
        "Releases a reentrant lock. Fails with `STALE_TOKEN` if the token is neither 0 nor the lock's current token.",
      text: ({ owner, lock, token, times }) =>
        `release ${lock}${token === 0 ? '' : ` --token ${token}`}${times === 0 ? '' : ` x${times}`}${formatOwner(owner)}`,
      summary: ({ owner, lock, token, times }) =>
        `release ${lock}${token === 0 ? '' : ` --token ${token}`}${times > 1 ? ` ${times} times` : ''}${formatOwner(owner)}`,
    }),
    'lock.convert': command(34, {
      releasesHold: true,
      lasting: ['wait', 'hold'],
      since: 1,
      // Converting to shared mode needs no permission, because it can only weaken the caller's own hold.
      needs: ({ lock, mode }) => (mode === LOCK_MODES.s ? NO_PERMISSION : [writeAccess('lock', lock)]),
      argument: CONVERT_PARAMS,
      result: GRANT,
      description:
        'Changes the mode in which an owner holds a lock. A downgrade is immediate. An upgrade waits for the other holders, but goes ahead of all waiters.',
      text: ({ owner, lock, mode, wait_ms }) =>
        `convert ${lock} ${modeLetter(mode)}${formatMsFlag('wait', wait_ms)}${formatOwner(owner)}`,
      summary: ({ owner, lock, mode, wait_ms }) =>
        `convert ${lock} ${modeWord(mode)}${formatMsFlag('wait', wait_ms)}${formatOwner(owner)}`,
    }),
    'lock.revoke': command(35, {
      since: 1,
      needs: OPERATE_ACCESS,
      argument: REVOKE_PARAMS,
      result: tuple(named('token or 0', u53), countField('holders')),
      description:
        'Takes a lock away from all its holders, and notifies them through `lock.news`. If `after_ms` is 0, the revocation is immediate and the result has the revoked fencing token. Otherwise the holders are asked to release the lock within `after_ms`. A minimum hold also ends after `after_ms`. The lock then stays unavailable for the lock delay of each revoked hold. With `ignore_delay`, or until all nodes run 0.11.0, lock delays end after `after_ms` too.',
      text: ({ lock, after_ms, ignore_delay }) =>
        `revoke ${lock}${formatMsFlag('after', after_ms)}${ignore_delay ? ' --ignore-delay' : ''}`,
    }),
    'lease.acquire': command(58, {
      lasting: ['wait', 'hold'],
      since: 7,
      needs: ({ lock }) => [writeAccess('lock', lock)],
      argument: LEASE_ACQUIRE_PARAMS,
      result: orNull(lease),
      description:
        'Acquires a lock as a lease: a hold that belongs to the user and to no session. Result: `[number, fencing token, ttl_ms]`. If the user already has a lease with this id, the command renews and returns that lease. Otherwise it fails or waits as `lock.acquire` does. A wait ends with the result nil: the owner then usually holds the lock in its session, and the client must repeat the command to turn that hold into the lease. Use the owner for nothing else.',
      text: ({ lock, mode, ttl_ms, wait_ms, min_hold_ms }) =>
        `lease ${lock} --mode ${modeLetter(mode)}${formatMsFlag('ttl', ttl_ms)}${formatMsFlag('wait', wait_ms)}${formatMsFlag('min-hold', min_hold_ms)}`,
      summary: ({ lock, mode, ttl_ms, wait_ms, min_hold_ms }) =>
        `acquire ${lock} as a lease --mode ${modeWord(mode)}${formatMsFlag('ttl', ttl_ms)}${formatMsFlag('wait', wait_ms)}${formatMsFlag('min-hold', min_hold_ms)}`,
    }),
    'lease.renew': command(59, {
      since: 7,
      needs: ({ lock }) => [writeAccess('lock', lock)],
      argument: LEASE_PARAMS,
      result: lease,
      description:
        'Restarts the TTL of a lease, from any session of its user. Result: that of `lease.acquire`. Fails with `NOT_HOLDER` if the lease has ended, or would outlast the grace period of a revocation.',
      text: ({ lock, number }) => `renew lease ${number} of ${lock}`,
    }),
    'lease.release': command(60, {
      since: 7,
      needs: ({ lock }) => [writeAccess('lock', lock)],
      argument: LEASE_RELEASE_PARAMS,
      result: nil,
      description: 'Ends a lease, from any session of its user. Fails with `NOT_HOLDER` if the lease has ended.',
      text: ({ lock, number }) => `release lease ${number} of ${lock}`,
    }),
    'lock.news': command(36, {
      isHousekeeping: true,
      lasting: ['wait'],
      since: 1,
      needs: NO_PERMISSION,
      argument: params(param('seq', identifier('seq', u53), 'the number of the last event to confirm'), WAIT),
      result: list(
        tuple(named('seq', u53), named('kind', u53), owner, lock, token, named('ms', u53)),
        limits.session_news_max.value,
      ),
      description:
        "Returns the events that affect a session's locks, and can wait for the next one. The command confirms the events up to the number `seq`, and returns the later ones. Event kind 1: the lock was held longer than its `hold_ms`. Kind 2: the lock was revoked. Kind 3: the holder is asked to release the lock within the event's `ms`. Kind 4: the user has lost the permission for this lock (kind 2 follows) or semaphore (the token is 0). If there are no events, the leader responds with `pending` and sends the result later: an empty list if `wait_ms` passes first. A second `lock.news` of the session ends the wait of the first.",
      text: ({ seq, wait_ms }) => `lock events after ${seq}${formatMsFlag('wait', wait_ms)}`,
      summary: () => 'client listens for the loss or revocation of its locks',
    }),
    'lock.find': read(37, {
      since: 1,
      needs: ({ lock }) => [readAccess('lock', lock)],
      argument: params(LOCK, skipParam('skip_holders', 'holders'), skipParam('skip_waiters', 'waiters')),
      result: orNull(
        tuple(
          lock,
          token,
          list(holderRow, LOCK_ROWS_MAX),
          list(waiterRow, LOCK_ROWS_MAX),
          countField('holders'),
          countField('waiters'),
          durationField('delay_left'),
        ),
      ),
      description: 'Returns up to 500 holders and 500 waiters of a lock, and their total counts.',
      text: ({ lock }) => `lock ${lock}`,
    }),
    'lock.list': LIST_LOCKS,
    'lock.list_scoped': scopedListing(162, 'lock', 'lock.list', LIST_LOCKS),
    'lock.waits': LIST_WAIT_EDGES,
    'lock.waits_scoped': scopedListing(163, 'lock', 'lock.waits', LIST_WAIT_EDGES),
    'lock.fence': read(40, {
      since: 1,
      needs: ({ lock }) => [readAccess('lock', lock)],
      argument: params(LOCK, param('token', tokenArg, 'the fencing token to check')),
      result: tuple(named('valid', flag), token),
      description:
        'Checks whether a fencing token is still valid, which means that the lock is currently held under that token. Result: `[valid, current token or 0]`.',
      text: ({ lock, token }) => `fence ${lock}:${token}`,
    }),
  },
} as const;

function modeLetter(mode: number): string {
  return lockModeName(mode) ?? '?';
}

function modeWord(mode: number): string {
  return lockModeWord(mode) ?? '?';
}

function formatAcquire(
  { owner, locks, wait_ms, hold_ms, delay_ms, note, min_hold_ms }: Decoded<typeof ACQUIRE_PARAMS>,
  formatMode: (mode: number) => string,
): string {
  const names = locks.map(([lock]) => lock).join(' ');
  const modes = locks.map((item) => formatMode(REQUESTED_LOCK.toFields(item).mode));
  const modeText = modes.every((mode) => mode === modes[0]) ? (modes[0] ?? formatMode(LOCK_MODES.x)) : modes.join(',');
  const verb = wait_ms === 0 ? 'try' : 'acquire';
  const flags = `${formatMsFlag('wait', wait_ms)}${formatMsFlag('hold', hold_ms)}${formatMsFlag('delay', delay_ms)}${formatMsFlag('min-hold', min_hold_ms)}`;
  return `${verb} ${names} --mode ${modeText}${flags}${note === '' ? '' : ` --note ${note}`}${formatOwner(owner)}`;
}
