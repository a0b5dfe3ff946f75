/** Declares the read that leads from a lock to the processes that hold it or wait for it. */

import { list, tuple } from '../../encoding/fields.js';
import { readAccess } from '../primitives/permissions.js';
import { LOCK_SERVICE } from './locks.js';
import { read } from './service.js';
import { SESSION_PROCESS } from './sessions.js';

const FIND_LOCK = LOCK_SERVICE.operations['lock.find'];

export const HOLDER_SERVICE = {
  home: 'c',
  limits: {},
  metrics: {},
  operations: {
    'lock.describe': read(70, {
      since: 9,
      needs: ({ lock }) => [readAccess('lock', lock)],
      argument: FIND_LOCK.argument,
      result: tuple(FIND_LOCK.result, list(SESSION_PROCESS, LOCK_SERVICE.limits.lock_rows_max.value)),
      description:
        'Returns the result of `lock.find`, and the host name and process ID of each session in it that has reported them.',
      text: ({ lock }) => `lock ${lock}`,
    }),
  },
} as const;
