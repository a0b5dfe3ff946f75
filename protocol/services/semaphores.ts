/** Semaphores: so many permits under a name. Owners take several together, first come, first served. */
import { identifier, quantity, ranged } from '../bounds.js';
import { list, named, orNull, text, tuple, u32, u53 } from '../fields.js';
import { LIMITS } from '../limits.js';
import { limited } from '../metric.js';
import { reads, writes } from '../rights.js';
import { LOCKS } from './locks.js';
import { command, limit, read } from './service.js';
import { flagText, ownerText } from './text.js';

const name = text(LIMITS.name_length_max);
const count = (what: string) => named(what, u32);
const permits = tuple(count('limit'), count('free'), count('held by the owner'));
const byOwner = identifier('owner', u53);
const somePermits = ranged('permits', u32, 1, 0xffff_ffff);
const holder = tuple(named('session', u53), named('client', name), named('owner', u53), count('permits'));

export const SEMAPHORES = {
  home: 'c',
  limits: {
    semaphores_max: limit(10_000, 'Semaphores.'),
    semaphore_holders_max: limit(200_000, 'Owners that have permits of a semaphore.'),
    semaphore_waiters_max: limit(100_000, 'Commands in line for permits.'),
  },
  metrics: {
    semaphores: limited('semaphores', ['group'], 'Semaphores.'),
    semaphore_holders: limited('owners', ['group'], 'Owners that have permits of a semaphore.'),
    semaphore_waiters: limited('commands', ['group'], 'Commands in line for permits.'),
  },
  operations: {
    'sem.set': command(48, {
      since: 1,
      needs: ([one]) => [writes('sem', one)],
      grows: true,
      argument: tuple(name, quantity('limit', u32)),
      takes: 'set takes a name and a number of permits',
      result: tuple(count('limit'), count('free'), count('held by all')),
      meaning:
        '`[name, limit]`: makes a semaphore or changes its limit. With 0 it goes as soon as nobody has or wants a permit.',
      text: ([of, most]) => `sem ${of} set ${most}`,
    }),
    'sem.acquire': command(49, {
      lasting: ['wait', 'hold'],
      since: 1,
      needs: ([, one]) => [writes('sem', one)],
      grows: true,
      argument: tuple(byOwner, name, somePermits, quantity('wait_ms', u32)),
      takes: 'acquire takes an owner, a name, permits and a wait',
      result: permits,
      meaning:
        '`[owner, name, permits, wait_ms]`: first come, first served. None free: WOULD_BLOCK with `wait_ms` 0, else `pending`, and LOCK_TIMEOUT after that time.',
      text: ([owner, of, wanted, wait_ms]) =>
        `sem ${of} acquire ${wanted}${flagText('wait', wait_ms)}${ownerText(owner)}`,
    }),
    'sem.release': command(50, {
      since: 1,
      needs: ([, one]) => [writes('sem', one)],
      argument: tuple(byOwner, name, somePermits),
      takes: 'release takes an owner, a name and permits',
      result: permits,
      meaning: '`[owner, name, permits]`: gives them back.',
      text: ([owner, of, given]) => `sem ${of} release ${given}${ownerText(owner)}`,
    }),
    'sem.find': read(51, {
      since: 1,
      needs: ([one]) => [reads('sem', one)],
      argument: tuple(name),
      takes: 'find takes a name',
      result: orNull(
        tuple(count('limit'), count('free'), list(holder, LOCKS.limits.lock_rows_max.value), count('waiters')),
      ),
      meaning: '`[name]`: how many permits there are, who has some, and how many commands wait.',
      text: ([of]) => `sem ${of}`,
    }),
  },
} as const;
