/**
 * Locks: held by owners, of which a session may have many, in a mode that says who else may hold them. All of a request is granted, or nothing. The
 * token of a lock rises whenever it enters or leaves exclusive mode: what carries it is refused once a later holder was seen.
 */
import { clamped, identifier, quantity, ranged } from '../bounds.js';
import { either, flag, list, named, orNull, text, tuple, u32, u53 } from '../fields.js';
import { LIMITS } from '../limits.js';
import { counter, gauge, histogram, limited } from '../metric.js';
import { NOTHING, OPERATE, READ_ALL, reads, writes } from '../rights.js';
import { scoped } from './scoped.js';
import { command, limit, read } from './service.js';
import { flagText, ownerText } from './text.js';

/** Modes of a lock as they travel. Two owners hold one at once only in S and S, or in S and U. */
export const LOCK_MODES = { s: 1, u: 2, x: 3 } as const;

/** How a lock is held: s shared; u shared with s, and one u at a time, which may become x; x alone. */
export type LockMode = keyof typeof LOCK_MODES;

/** A mode as it travels. */
export type LockModeNumber = (typeof LOCK_MODES)[LockMode];

const MODE_NAMES = Object.keys(LOCK_MODES) as LockMode[];

/** The mode as people write it; undefined for what is no mode, such as 0. */
export function lockModeName(number: LockModeNumber): LockMode;
export function lockModeName(number: unknown): LockMode | undefined;
export function lockModeName(number: unknown): LockMode | undefined {
  return MODE_NAMES.find((name) => LOCK_MODES[name] === number);
}

/** What `lock.news` tells: a hold ended because its time was up, or because the lock was revoked; or it is asked for. */
export const LOCK_NEWS = { held_too_long: 1, revoked: 2, asked: 3 } as const;

/**
 * The kind of `lock.news` for a lock or permits that were taken because the user has lost the permission. For a lock,
 * `revoked` follows, because release 0.2.0 of the client ignores this kind.
 */
export const FORBIDDEN_NEWS = 4;

const limits = {
  locks_per_request_max: limit(64, 'Locks that one command may ask for.'),
  note_length_max: limit(255, 'Characters of a note that a holder leaves on its lock.'),
  lock_rows_max: limit(500, 'Rows of one answer about locks or semaphores.'),
  lock_sessions_max: limit(8, 'Sessions that a row of `lock.list` names.'),
  locks_max: limit(200_000, 'Locks that are held, waited for or kept from everybody after their holder was lost.'),
  lock_holds_max: limit(400_000, 'Holds of all sessions, and locks that they wait for.'),
  session_holds_max: limit(100_000, 'The same of one session.'),
  reentrancy_max: limit(1000, 'Times that one owner holds a lock.'),
  lock_waiters_max: limit(100_000, 'Commands in line for locks.'),
  lock_queue_max: limit(20_000, 'Commands in line for one lock.'),
  lock_news_max: limit(100_000, 'Rows of `lock.news` that sessions have not confirmed.'),
  session_news_max: limit(500, 'The same of one session; then the oldest goes, and `lock.find` tells what there is.'),
};

const name = text(LIMITS.name_length_max);
const note = text(limits.note_length_max.value);
const rows_max = limits.lock_rows_max.value;

// Fields of arguments.
const byOwner = identifier('owner', u53);
const wantedMode = ranged('mode', u32, LOCK_MODES.s, LOCK_MODES.x);
const wait_ms = quantity('wait_ms', u32);
const birth = identifier('birth', u53);
const shownToken = identifier('token', u53);
const ofSession = identifier('session', u53);
const rows = clamped('limit', u32, rows_max);
const skip = quantity('skip', u32);

// What results hold, by name.
const lock = named('lock', name);
const session = named('session', u53);
const client = named('client', name);
const owner = named('owner', u53);
const mode = named('mode', u32);
const token = named('token', u53);
const ms = (what: string) => named(`${what}_ms`, u53);
const count = (what: string) => named(what, u32);

const granted = tuple(lock, mode, token);
const holder = tuple(session, client, owner, mode, count('times'), ms('held'), ms('hold_left'), named('note', note));
const waiter = tuple(session, client, owner, mode, ms('waited'), ms('left'), named('holds it in a weaker mode', flag));

const LIST = read(38, {
  since: 1,
  needs: READ_ALL,
  argument: either(tuple(name, ofSession, rows), tuple(name, ofSession, rows, name)),
  takes: 'list takes a glob, a session and a limit',
  result: list(
    tuple(lock, token, mode, count('holders'), count('waiters'), list(session, limits.lock_sessions_max.value)),
    rows_max,
  ),
  meaning:
    '`[glob, session, limit]`: locks that are held or waited for, by name, those of one session or with 0 all. With the last name of an answer as a fourth element those that follow.',
  text: ([glob, of]) => (of === 0 ? `locks ${glob}` : `locks ${glob} of ${of}`),
});

const WAITS = read(39, {
  since: 1,
  needs: READ_ALL,
  argument: either(tuple(rows), tuple(rows, skip)),
  takes: 'waits takes a limit',
  result: list(
    tuple(session, owner, named('mode asked', u32), session, owner, lock, named('mode held', u32)),
    rows_max,
  ),
  meaning:
    '`[limit]`, `[limit, skip]`: who waits for whom, without the first `skip`; the mode held is 0 for one who only stands before it in line.',
  text: () => 'waits',
});

export const LOCKS = {
  home: 'c',
  limits,
  metrics: {
    locks: limited(
      'locks',
      ['group'],
      'Locks that are held, waited for or kept from everybody after their holder was lost.',
    ),
    lock_holds: limited('holds', ['group'], 'Holds of all locks.'),
    lock_waiters: limited('commands', ['group'], 'Commands in line for locks.'),
    lock_news: limited('events', ['group'], 'What befell the holds of sessions and is not confirmed by them.'),
    lock_acquires_total: counter(
      'locks',
      ['mode', 'result'],
      'Locks asked for in mode s, u or x: granted at once, waited (then granted), would_block, timeout, deadlock, or refused (also given up).',
    ),
    lock_wait_seconds: histogram('seconds', [], 'Of requests that stood in line, however that ended.'),
    lock_hold_seconds: histogram('seconds', [], 'Of holds, however they ended.'),
    lock_deadlocks_total: counter('requests', [], 'Broken off because owners waited for each other in a circle.'),
    lock_timeouts_total: counter('requests', [], 'Whose time to wait was up.'),
    lock_revoked_total: counter('holds', [], "Taken away on somebody's order."),
    lock_held_too_long_total: counter('holds', [], 'Taken away because their own time was up.'),
    lock_holders_lost_total: counter('holds', [], 'Ended with their sessions.'),
    lock_held: gauge('holds', ['mode'], 'By mode.'),
    lock_contended_seconds: gauge(
      'seconds',
      ['lock'],
      'How long requests have stood in line for a lock, all together: of the 20 that were waited for longest. Never less than the truth.',
    ),
    lock_contended_requests: gauge('requests', ['lock'], 'How many requests that were.'),
  },
  operations: {
    'lock.acquire': command(32, {
      lasting: ['wait', 'hold'],
      since: 1,
      needs: ([, locks]) => locks.map(([one]) => writes('lock', one)),
      grows: true,
      argument: tuple(
        byOwner,
        list(tuple(name, wantedMode), limits.locks_per_request_max.value),
        wait_ms,
        quantity('hold_ms', u32),
        quantity('delay_ms', u32),
        birth,
        note,
      ),
      takes: 'acquire takes an owner, locks with their modes, a wait, a hold, a delay, a birth and a note',
      result: list(granted, limits.locks_per_request_max.value),
      meaning:
        '`[owner, [[lock, mode]...], wait_ms, hold_ms, delay_ms, birth, note]` -> what is held now, in the order asked: all of the locks or none, for this owner of the session. Mode 1 is shared, 2 update, 3 exclusive. What an owner holds already in that mode or a stronger one it gets once more. In conflict with others: WOULD_BLOCK with `wait_ms` 0, else `pending`, and LOCK_TIMEOUT after that time. `hold_ms` > 0 ends the grant by itself; `delay_ms` keeps the locks from others for so long when the session ends while it holds them. `birth` is 0, or what a DEADLOCK told in its details.',
      text: ([by, locks, wait_ms, hold_ms, delay_ms, , why]) => {
        const names = locks.map(([one]) => one).join(' ');
        const modes = locks.map(([, number]) => letterOf(number));
        const all = modes.every((one) => one === modes[0]) ? (modes[0] ?? 'x') : modes.join(',');
        const word = wait_ms === 0 ? 'try' : 'acquire';
        const terms = `${flagText('wait', wait_ms)}${flagText('hold', hold_ms)}${flagText('delay', delay_ms)}`;
        return `${word} ${names} --mode ${all}${terms}${why === '' ? '' : ` --note ${why}`}${ownerText(by)}`;
      },
    }),
    'lock.release': command(33, {
      since: 1,
      // Affects and reveals only a hold of the caller's session.
      needs: NOTHING,
      argument: tuple(byOwner, name, shownToken, quantity('times', u32)),
      takes: 'release takes an owner, a lock, a token and how many times',
      result: tuple(mode, count('times still held'), token),
      meaning:
        '`[owner, lock, token, times]`: gives it back, so many times, or with 0 altogether. A token other than 0 has to be that of the lock, else STALE_TOKEN.',
      text: ([by, one, its, times]) =>
        `release ${one}${its === 0 ? '' : ` --token ${its}`}${times === 0 ? '' : ` x${times}`}${ownerText(by)}`,
    }),
    'lock.convert': command(34, {
      lasting: ['wait', 'hold'],
      since: 1,
      // Converting to shared mode can only weaken a hold of the caller's session.
      needs: ([, one, to]) => (to === LOCK_MODES.s ? NOTHING : [writes('lock', one)]),
      argument: tuple(byOwner, name, wantedMode, wait_ms, birth),
      takes: 'convert takes an owner, a lock, a mode, a wait and a birth',
      result: granted,
      meaning:
        '`[owner, lock, mode, wait_ms, birth]`: changes the mode of what the owner holds, down at once, up before all who wait for the lock, but after others who hold it.',
      text: ([by, one, to, wait_ms]) => `convert ${one} ${letterOf(to)}${flagText('wait', wait_ms)}${ownerText(by)}`,
    }),
    'lock.revoke': command(35, {
      since: 1,
      needs: OPERATE,
      argument: tuple(name, quantity('after_ms', u32)),
      takes: 'revoke takes a lock and the milliseconds until then',
      result: tuple(named('token or 0', u53), count('holders')),
      meaning:
        '`[lock, after_ms]`: takes it from all that hold it, and tells them by `lock.news`; after 0 ms at once (the token is the one that is worth nothing now), else they are asked for it and have so long.',
      text: ([one, after_ms]) => `revoke ${one}${flagText('after', after_ms)}`,
    }),
    'lock.news': command(36, {
      lasting: ['wait'],
      since: 1,
      needs: NOTHING,
      argument: tuple(identifier('seq', u53), wait_ms),
      takes: 'news takes the last number received and the milliseconds to wait',
      result: list(
        tuple(named('seq', u53), named('kind', u53), owner, lock, token, named('ms', u53)),
        limits.session_news_max.value,
      ),
      meaning:
        "`[seq, wait_ms]`: what befell the session's holds without its doing, and forgets the rows up to `seq`. Kind 1: held for longer than `hold_ms`, 2: revoked, 3: asked for, to be given back within `ms`, 4: the user has lost the permission for this lock (kind 2 follows) or semaphore (token 0). Without news `pending`, and an empty list after `wait_ms`. A second one ends the first.",
      text: ([seq, wait_ms]) => `news of locks after ${seq}${flagText('wait', wait_ms)}`,
    }),
    'lock.find': read(37, {
      since: 1,
      needs: ([one]) => [reads('lock', one)],
      argument: either(tuple(name), tuple(name, skip, skip)),
      takes: 'find takes a lock',
      result: orNull(
        tuple(
          lock,
          token,
          list(holder, rows_max),
          list(waiter, rows_max),
          count('holders'),
          count('waiters'),
          ms('delay_left'),
        ),
      ),
      meaning:
        '`[lock]`: who holds it, and who is in the queue; at most 500 of both. `[lock, holders, queue]`: without the first so many of each.',
      text: ([one]) => `lock ${one}`,
    }),
    'lock.list': LIST,
    'lock.list_scoped': scoped(162, 'lock', 'lock.list', LIST),
    'lock.waits': WAITS,
    'lock.waits_scoped': scoped(163, 'lock', 'lock.waits', WAITS),
    'lock.fence': read(40, {
      since: 1,
      needs: ([one]) => [reads('lock', one)],
      argument: tuple(name, shownToken),
      takes: 'fence takes a lock and a token',
      result: tuple(named('valid', flag), token),
      meaning:
        '`[lock, token]`: valid when somebody holds the lock under that token; then the token that it has now, or 0.',
      text: ([one, its]) => `fence ${one}:${its}`,
    }),
  },
} as const;

function letterOf(mode: number): string {
  return lockModeName(mode) ?? '?';
}
