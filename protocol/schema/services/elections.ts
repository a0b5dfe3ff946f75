/**
 * Declares leader elections for applications. An election is an exclusive lock: a candidate campaigns with
 * `lock.acquire`, whose note is its value, and resigns with `lock.release`. Only reading the leader needs an operation.
 */

import { named, orNull, text, tuple, u53 } from '../../encoding/fields.js';
import { LIMITS } from '../../limits.js';
import { identifier } from '../primitives/bounds.js';
import { param, params } from '../primitives/params.js';
import { readAccess } from '../primitives/permissions.js';
import { LOCK_SERVICE } from './locks.js';
import { read } from './service.js';

const name = text(LIMITS.name_length_max);
const note = text(LOCK_SERVICE.limits.note_length_max.value);

export const ELECTION_SERVICE = {
  home: 'c',
  limits: {},
  metrics: {},
  operations: {
    'election.leader': read(240, {
      since: 4,
      needs: ({ election }) => [readAccess('lock', election)],
      argument: params(
        param('election', name, 'the name of the election'),
        param('token', orNull(identifier('token', u53)), 'the last token received: 0 for no leader, and nil at first'),
      ),
      result: orNull(tuple(named('token', u53), named('client', name), named('note', note))),
      subscription: {
        topic: ({ election }) => ({ name: election }),
        next: ({ election }, leader) => ({ election, token: leader?.[0] ?? 0 }),
        isEmpty: ({ token }, leader) => (leader?.[0] ?? 0) === token,
      },
      description:
        "Returns the leader of an election, which is the exclusive holder of the lock with the election's name. A candidate campaigns with `lock.acquire` in mode 3, with its value as JSON in the note, and resigns with `lock.release`. As a subscription, the read sends the leader whenever it differs from the last one sent. Result: `[fencing token, client ID, note]`, or nil if there is no leader.",
      text: ({ election }) => `election ${election}`,
    }),
  },
} as const;
