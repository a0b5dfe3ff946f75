/** Declares semaphores: named pools of permits. An owner acquires several permits atomically, in FIFO order. */

import { list, named, orNull, text, tuple, u32, u53 } from '../../encoding/fields.js';
import { LIMITS } from '../../limits.js';
import { quantity, ranged } from '../primitives/bounds.js';
import { limitedGauge } from '../primitives/metric.js';
import { param, params } from '../primitives/params.js';
import { readAccess, writeAccess } from '../primitives/permissions.js';
import { formatMsFlag, formatOwner } from './command-format.js';
import { LOCK_SERVICE, OWNER, WAIT } from './locks.js';
import { command, limit, read } from './service.js';

const name = text(LIMITS.name_length_max);
const countField = (label: string) => named(label, u32);
const permitCounts = tuple(countField('limit'), countField('free'), countField('held by the owner'));
export const PERMIT_HOLDER = params(
  param('session', named('session', u53), 'the session of the holder'),
  param('client', named('client', name), 'the name of the client'),
  param('owner', named('owner', u53), 'the owner within the session'),
  param('permits', countField('permits'), 'the number of permits held'),
);

const NAME = param('name', name, 'the name of the semaphore');
const PERMITS = param('permits', ranged('permits', u32, 1, 0xffff_ffff), 'the number of permits', { default: 1 });
export const ACQUIRE_PERMITS_PARAMS = params(OWNER, NAME, PERMITS, WAIT);

export const SEMAPHORE_SERVICE = {
  home: 'c',
  limits: {
    semaphores_max: limit(10_000, 'Semaphores in a cluster.'),
    semaphore_holders_max: limit(200_000, 'Owners that hold semaphore permits, in total.'),
    semaphore_waiters_max: limit(100_000, 'Commands that wait for semaphore permits, in total.'),
  },
  metrics: {
    semaphores: limitedGauge('semaphores', ['group'], 'Semaphores that exist in the cluster.'),
    semaphore_holders: limitedGauge('owners', ['group'], 'Owners that hold semaphore permits.'),
    semaphore_waiters: limitedGauge('commands', ['group'], 'Commands that wait for semaphore permits.'),
  },
  operations: {
    'sem.set': command(48, {
      since: 1,
      needs: ({ name }) => [writeAccess('sem', name)],
      grows: true,
      argument: params(NAME, param('limit', quantity('limit', u32), 'the number of permits')),
      malformedMessage: 'invalid argument for sem.set: expected [name, limit]',
      result: tuple(countField('limit'), countField('free'), countField('held in total')),
      description:
        'Creates a semaphore or changes its number of permits. A `limit` of 0 deletes the semaphore as soon as it has no holders or waiters.',
      text: ({ name, limit }) => `sem ${name} set ${limit}`,
    }),
    'sem.acquire': command(49, {
      needsKeepalive: true,
      lasting: ['wait', 'hold'],
      since: 1,
      needs: ({ name }) => [writeAccess('sem', name)],
      argument: ACQUIRE_PERMITS_PARAMS,
      malformedMessage: 'invalid argument for sem.acquire: expected [owner, name, permits, wait_ms]',
      result: permitCounts,
      description:
        'Acquires permits of a semaphore. Requests are served in order of arrival. If the permits are unavailable and `wait_ms` is 0, the command fails with `WOULD_BLOCK`. With a higher `wait_ms`, the leader responds with `pending` and sends the result later, or `LOCK_TIMEOUT` after `wait_ms`.',
      text: ({ owner, name, permits, wait_ms }) =>
        `sem ${name} acquire ${permits}${formatMsFlag('wait', wait_ms)}${formatOwner(owner)}`,
    }),
    'sem.release': command(50, {
      releasesHold: true,
      since: 1,
      needs: ({ name }) => [writeAccess('sem', name)],
      argument: params(OWNER, NAME, PERMITS),
      malformedMessage: 'invalid argument for sem.release: expected [owner, name, permits]',
      result: permitCounts,
      description: 'Releases permits of a semaphore that the owner holds.',
      text: ({ owner, name, permits }) => `sem ${name} release ${permits}${formatOwner(owner)}`,
    }),
    'sem.find': read(51, {
      since: 1,
      needs: ({ name }) => [readAccess('sem', name)],
      argument: params(NAME),
      malformedMessage: 'invalid argument for sem.find: expected [name]',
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
  },
} as const;
