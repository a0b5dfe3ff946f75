/** Declares semaphores: named pools of permits. An owner acquires several permits atomically, in FIFO order. */

import { flag, list, named, orNull, text, tuple, u32, u53 } from '../../encoding/fields.js';
import { LIMITS } from '../../limits.js';
import { identifier, quantity, ranged } from '../primitives/bounds.js';
import { limitedGauge } from '../primitives/metric.js';
import { param, params } from '../primitives/params.js';
import { READ_ALL_ACCESS, readAccess, writeAccess } from '../primitives/permissions.js';
import { formatMsFlag, formatOwner } from './command-format.js';
import { GLOB, LIMIT, LOCK_SERVICE, OWNER, WAIT } from './locks.js';
import { scopedListing } from './scoped.js';
import { command, limit, read } from './service.js';
import { SESSION_PROCESS } from './sessions.js';

const name = text(LIMITS.name_length_max);
const countField = (label: string) => named(label, u32);
const permitCounts = tuple(countField('limit'), countField('free'), countField('held by the owner'));
const PERMIT_OWNER = [
  param('session', named('session', u53), 'the session of the owner'),
  param('client', named('client', name), 'the name of the client'),
  param('owner', named('owner', u53), 'the owner within the session'),
  param('permits', countField('permits'), 'the number of permits'),
] as const;
export const PERMIT_HOLDER = params(...PERMIT_OWNER);

const NAME = param('name', name, 'the name of the semaphore');
const PERMITS = param('permits', ranged('permits', u32, 1, 0xffff_ffff), 'the number of permits', { default: 1 });
export const REQUEST_LIMIT = param(
  'limit',
  quantity('limit', u32),
  'if above 0, the limit for this request, unless the semaphore has a stored limit',
  { default: 0, since: 9 },
);
export const ACQUIRE_PERMITS_PARAMS = params(OWNER, NAME, PERMITS, WAIT, REQUEST_LIMIT);

const ROWS_MAX = LOCK_SERVICE.limits.lock_rows_max.value;
/** The holders in one response to `sem.describe`. It has as many waiters. */
export const SEMAPHORE_PARTIES_MAX = ROWS_MAX / 2;

export const SEMAPHORE_STATUS = params(
  param('limit', countField('limit'), 'the stored limit, or else the highest limit that a holder has passed'),
  param('free', countField('free'), 'the number of available permits'),
  param('held', named('held', u53), 'the number of held permits'),
  param('stored', named('stored', flag), 'whether `sem.set` has stored the limit'),
  param('holders', countField('holders'), 'the number of holders'),
  param('waiters', countField('waiters'), 'the number of waiters'),
);
const PARTY_PARAMS = [
  ...PERMIT_OWNER,
  param('limit', countField('limit or 0'), 'the limit that the request has passed, or 0'),
  param('age', orNull(named('age_ms', u53)), 'the time since the grant or request; nil if release 0.8.0 handled it'),
] as const;
export const DESCRIBED_HOLDER = params(...PARTY_PARAMS);
export const DESCRIBED_WAITER = params(
  ...PARTY_PARAMS,
  param('left', named('left_ms', u53), 'the remaining wait time'),
  param('position', named('position', u53), 'a number that increases in order of arrival'),
);
const firstClients = (label: string) => list(named(label, name), LOCK_SERVICE.limits.lock_sessions_max.value);

const LIST_SEMAPHORES = read(72, {
  since: 9,
  needs: READ_ALL_ACCESS,
  argument: params(GLOB, LIMIT, param('after', name, 'the name after which to start')),
  result: tuple(
    list(tuple(named('name', name), SEMAPHORE_STATUS, firstClients('holder'), firstClients('waiter')), ROWS_MAX),
    named('has more', flag),
  ),
  description:
    'Lists the semaphores that have a stored limit or a holder, in name order, with the client names of their first holders and waiters.',
  text: ({ glob }) => `sems ${glob}`,
});

export const SEMAPHORE_SERVICE = {
  home: 'c',
  limits: {
    semaphores_max: limit(10_000, 'Semaphores with a stored limit in a cluster.'),
    semaphore_holders_max: limit(200_000, 'Owners that hold semaphore permits, in total.'),
    semaphore_waiters_max: limit(100_000, 'Commands that wait for semaphore permits, in total.'),
  },
  metrics: {
    semaphores: limitedGauge('semaphores', ['group'], 'Semaphores that have a stored limit.'),
    semaphore_holders: limitedGauge('owners', ['group'], 'Owners that hold semaphore permits.'),
    semaphore_waiters: limitedGauge('commands', ['group'], 'Commands that wait for semaphore permits.'),
  },
  operations: {
    'sem.set': command(48, {
      audit: 'always',
      since: 1,
      needs: ({ name }) => [writeAccess('sem', name)],
      grows: true,
      argument: params(NAME, param('limit', quantity('limit', u32), 'the number of permits')),
      result: tuple(countField('limit'), countField('free'), countField('held in total')),
      description:
        'Stores the limit of a semaphore, which overrides the `limit` of `sem.acquire`. A `limit` of 0 deletes the stored limit as soon as the semaphore has no holders or waiters.',
      text: ({ name, limit }) => `sem ${name} set ${limit}`,
    }),
    'sem.acquire': command(49, {
      needsKeepalive: true,
      lasting: ['wait', 'hold'],
      since: 1,
      needs: ({ name }) => [writeAccess('sem', name)],
      argument: ACQUIRE_PERMITS_PARAMS,
      result: permitCounts,
      description:
        'Acquires permits of a semaphore. Requests are served in order of arrival. If the permits are unavailable and `wait_ms` is 0, the command fails with `WOULD_BLOCK`. With a higher `wait_ms`, the leader responds with `pending` and sends the result later, or `LOCK_TIMEOUT` after `wait_ms`.',
      text: ({ owner, name, permits, wait_ms, limit }) =>
        `sem ${name} acquire ${permits}${limit === 0 ? '' : ` --limit ${limit}`}${formatMsFlag('wait', wait_ms)}${formatOwner(owner)}`,
    }),
    'sem.release': command(50, {
      releasesHold: true,
      since: 1,
      needs: ({ name }) => [writeAccess('sem', name)],
      argument: params(OWNER, NAME, PERMITS),
      result: permitCounts,
      description: 'Releases permits of a semaphore that the owner holds.',
      text: ({ owner, name, permits }) => `sem ${name} release ${permits}${formatOwner(owner)}`,
    }),
    'sem.find': read(51, {
      since: 1,
      needs: ({ name }) => [readAccess('sem', name)],
      argument: params(NAME),
      result: orNull(
        tuple(
          countField('limit'),
          countField('free'),
          list(PERMIT_HOLDER, LOCK_SERVICE.limits.lock_rows_max.value),
          countField('waiters'),
        ),
      ),
      description:
        'Returns the limit, free permits, holders and number of waiting commands of a semaphore, or nil if it does not exist.',
      text: ({ name }) => `sem ${name}`,
    }),
    'sem.describe': read(71, {
      since: 9,
      needs: ({ name }) => [readAccess('sem', name)],
      argument: params(
        NAME,
        param('after_session', identifier('session', u53), 'the session of the last holder received, or 0'),
        param('after_owner', identifier('owner', u53), 'the owner of the last holder received, or 0'),
        param('after_waiter', identifier('position', u53), 'the position of the last waiter received, or 0'),
      ),
      result: orNull(
        tuple(
          SEMAPHORE_STATUS,
          list(DESCRIBED_HOLDER, SEMAPHORE_PARTIES_MAX),
          list(DESCRIBED_WAITER, SEMAPHORE_PARTIES_MAX),
          list(SESSION_PROCESS, ROWS_MAX),
        ),
      ),
      description: `Returns the counts of a semaphore, its next ${SEMAPHORE_PARTIES_MAX} holders and ${SEMAPHORE_PARTIES_MAX} waiters, and the processes of their sessions, or nil if it does not exist.`,
      text: ({ name }) => `sem ${name}`,
    }),
    'sem.list': LIST_SEMAPHORES,
    'sem.list_scoped': scopedListing(73, 'sem', 'sem.list', LIST_SEMAPHORES),
  },
} as const;
