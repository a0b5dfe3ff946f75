/** Declares semaphores: named pools of permits. An owner acquires several permits atomically, in FIFO order. */

import { list, named, orNull, text, tuple, u32, u53 } from '../../encoding/fields.js';
import { LIMITS } from '../../limits.js';
import { identifier, quantity, ranged } from '../primitives/bounds.js';
import { limitedGauge } from '../primitives/metric.js';
import { readAccess, writeAccess } from '../primitives/permissions.js';
import { formatMsFlag, formatOwner } from './command-format.js';
import { LOCK_SERVICE } from './locks.js';
import { command, limit, read } from './service.js';

const name = text(LIMITS.name_length_max);
const countField = (label: string) => named(label, u32);
const permitCounts = tuple(countField('limit'), countField('free'), countField('held by the owner'));
const ownerArg = identifier('owner', u53);
const permitsArg = ranged('permits', u32, 1, 0xffff_ffff);
const holder = tuple(named('session', u53), named('client', name), named('owner', u53), countField('permits'));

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
      needs: ([semaphore]) => [writeAccess('sem', semaphore)],
      grows: true,
      argument: tuple(name, quantity('limit', u32)),
      malformedMessage: 'invalid argument for sem.set: expected [name, limit]',
      result: tuple(countField('limit'), countField('free'), countField('held in total')),
      description:
        'Creates a semaphore or changes its number of permits. Argument: `[name, number of permits]`. The number 0 deletes the semaphore as soon as it has no holders or waiters.',
      text: ([semaphore, total]) => `sem ${semaphore} set ${total}`,
    }),
    'sem.acquire': command(49, {
      lasting: ['wait', 'hold'],
      since: 1,
      needs: ([, semaphore]) => [writeAccess('sem', semaphore)],
      argument: tuple(ownerArg, name, permitsArg, quantity('wait_ms', u32)),
      malformedMessage: 'invalid argument for sem.acquire: expected [owner, name, permits, wait_ms]',
      result: permitCounts,
      description:
        'Acquires permits of a semaphore. Requests are served in order of arrival. Argument: `[owner, name, permits, wait_ms]`, where `owner` is a number that identifies the holder within its session. If the permits are unavailable and `wait_ms` is 0, the command fails with `WOULD_BLOCK`. With a higher `wait_ms`, the leader responds with `pending` and sends the result later, or `LOCK_TIMEOUT` after `wait_ms`.',
      text: ([owner, semaphore, requested, wait_ms]) =>
        `sem ${semaphore} acquire ${requested}${formatMsFlag('wait', wait_ms)}${formatOwner(owner)}`,
    }),
    'sem.release': command(50, {
      since: 1,
      needs: ([, semaphore]) => [writeAccess('sem', semaphore)],
      argument: tuple(ownerArg, name, permitsArg),
      malformedMessage: 'invalid argument for sem.release: expected [owner, name, permits]',
      result: permitCounts,
      description:
        'Releases permits of a semaphore. Argument: `[owner that holds them, semaphore name, number of permits]`.',
      text: ([owner, semaphore, released]) => `sem ${semaphore} release ${released}${formatOwner(owner)}`,
    }),
    'sem.find': read(51, {
      since: 1,
      needs: ([semaphore]) => [readAccess('sem', semaphore)],
      argument: tuple(name),
      malformedMessage: 'invalid argument for sem.find: expected [name]',
      result: orNull(
        tuple(
          countField('limit'),
          countField('free'),
          list(holder, LOCK_SERVICE.limits.lock_rows_max.value),
          countField('waiters'),
        ),
      ),
      description:
        'Returns the limit, free permits, holders and number of waiting commands of a semaphore, or nil if it does not exist. Argument: `[name]`.',
      text: ([semaphore]) => `sem ${semaphore}`,
    }),
  },
} as const;
